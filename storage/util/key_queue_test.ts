import * as fc from "fast-check";
import { encodeUtf8 } from "./bytes.ts";
import { type AccessKind, KeyQueue, type QueueEntry } from "./key_queue.ts";
import { murmur3 } from "./murmur3.ts";
import { assertEquals } from "./testing/assert.ts";

/** Queue these entries on one key. `begun` lists the entries that have begun, in order. */
function line(...kinds: readonly AccessKind[]) {
  const begun: string[] = [];
  const queue = new KeyQueue<string>(({ value }) => begun.push(value));
  const entries = kinds.map((kind, index) => queue.join(encodeUtf8("k"), kind, `${kind}${index}`));
  for (const { state, value } of entries) if (state === "running") begun.push(value);
  return { queue, begun, leave: (index: number) => queue.leave(entries[index]!) };
}

Deno.test("the entries of one key begin in order; reads may overlap, but a write runs exclusively", () => {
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

Deno.test("entries on different keys do not wait for each other", () => {
  const { queue, begun } = line("write");
  assertEquals(queue.join(encodeUtf8("other"), "write", "other").state, "running");
  assertEquals(begun, ["write0"]);
});

Deno.test("an entry runs exactly if a plain list has no earlier entry that conflicts with it, also if keys have one hash", async () => {
  const keys = ["user:21620", "user:32611", "other"];
  assertEquals(murmur3(encodeUtf8(keys[0]!)), murmur3(encodeUtf8(keys[1]!)));
  const join = fc.record({
    key: fc.constantFrom(...keys),
    kind: fc.constantFrom<AccessKind>("read", "write"),
  });
  await fc.assert(fc.property(fc.array(fc.oneof(join, fc.nat()), { maxLength: 60, size: "max" }), (steps) => {
    const begun = new Set<QueueEntry<null>>();
    const queue = new KeyQueue<null>((entry) => begun.add(entry));
    const model: { key: string; kind: AccessKind; entry: QueueEntry<null> }[] = [];
    for (const step of steps) {
      if (typeof step !== "number") {
        const entry = queue.join(encodeUtf8(step.key), step.kind, null);
        if (entry.state === "running") begun.add(entry);
        model.push({ ...step, entry });
      } else if (model.length > 0) queue.leave(model.splice(step % model.length, 1)[0]!.entry);
      model.forEach(({ key, kind, entry }, at) => {
        const waits = model.slice(0, at).some((earlier) =>
          earlier.key === key && [kind, earlier.kind].includes("write")
        );
        assertEquals([entry.state, begun.has(entry)], [waits ? "waiting" : "running", !waits]);
      });
      assertEquals(queue.isEmpty, model.length === 0);
    }
  }));
});
