import fc from "fast-check";
import { encodeUtf8 } from "./bytes.ts";
import { KeyQueue, type Turn, type TurnKind } from "./key_queue.ts";
import { murmur3 } from "./murmur3.ts";
import { assertEquals } from "./testing/assert.ts";

/** Queue these turns on one key. `begun` lists the turns that have begun, in order. */
function line(...kinds: readonly TurnKind[]) {
  const begun: string[] = [];
  const queue = new KeyQueue<string>(({ value }) => begun.push(value));
  const turns = kinds.map((kind, index) => queue.join(encodeUtf8("k"), kind, `${kind}${index}`));
  for (const { state, value } of turns) if (state === "running") begun.push(value);
  return { queue, begun, leave: (index: number) => queue.leave(turns[index]!) };
}

Deno.test("the turns of one key begin in order; reads may overlap, but a write runs exclusively", () => {
  const { leave, begun } = line("read", "read", "write", "read", "read", "write");
  assertEquals(begun, ["read0", "read1"]);
  leave(0);
  assertEquals(begun.length, 2);
  leave(1);
  assertEquals(begun.slice(2), ["write2"]);
  leave(2);
  assertEquals(begun.slice(3), ["read3", "read4"]);
  leave(4);
  leave(3);
  assertEquals(begun.slice(5), ["write5"]);
});

Deno.test("if a queued write is withdrawn, the reads queued behind it begin", () => {
  const { begun, leave } = line("read", "write", "read");
  leave(1);
  assertEquals(begun, ["read0", "read2"]);
  leave(1);
  leave(2);
  assertEquals(begun, ["read0", "read2"]);
});

Deno.test("turns on different keys do not wait for each other", () => {
  const { queue, begun } = line("write");
  assertEquals(queue.join(encodeUtf8("other"), "write", "other").state, "running");
  assertEquals(begun, ["write0"]);
});

Deno.test("a turn runs exactly if a plain list has no earlier turn that conflicts with it, also if keys have one hash", () => {
  const keys = ["user:21620", "user:32611", "other"];
  assertEquals(murmur3(encodeUtf8(keys[0]!)), murmur3(encodeUtf8(keys[1]!)));
  const join = fc.record({ key: fc.constantFrom(...keys), kind: fc.constantFrom<TurnKind>("read", "write") });
  fc.assert(fc.property(fc.array(fc.oneof(join, fc.nat()), { maxLength: 60, size: "max" }), (steps) => {
    const begun = new Set<Turn<null>>();
    const queue = new KeyQueue<null>((turn) => begun.add(turn));
    const twin: { key: string; kind: TurnKind; turn: Turn<null> }[] = [];
    for (const step of steps) {
      if (typeof step !== "number") {
        const turn = queue.join(encodeUtf8(step.key), step.kind, null);
        if (turn.state === "running") begun.add(turn);
        twin.push({ ...step, turn });
      } else if (twin.length > 0) queue.leave(twin.splice(step % twin.length, 1)[0]!.turn);
      twin.forEach(({ key, kind, turn }, at) => {
        const waits = twin.slice(0, at).some((one) => one.key === key && [kind, one.kind].includes("write"));
        assertEquals([turn.state, begun.has(turn)], [waits ? "waiting" : "running", !waits]);
      });
      assertEquals(queue.isEmpty, twin.length === 0);
    }
  }));
});
