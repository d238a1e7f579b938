import { assertEquals } from "../../storage/util/testing/assert.ts";
import { KeyQueue, type TurnKind } from "./key_queue.ts";

/** Ask for each of these calls on one key whether it may begin. `begun` lists the calls that have begun, in order. */
function line(...kinds: readonly TurnKind[]): { turns: KeyQueue; begun: string[]; withdraw: (() => void)[] } {
  const turns = new KeyQueue();
  const begun: string[] = [];
  const withdraw: (() => void)[] = [];
  for (const [index, kind] of kinds.entries()) {
    const name = `${kind}${index}`;
    const leave = turns.ask("k", kind, () => begun.push(name));
    if (leave === null) begun.push(name);
    withdraw.push(leave ?? (() => {}));
  }
  return { turns, begun, withdraw };
}

Deno.test("a client starts the calls for one key in order; reads may overlap, but a write runs exclusively", () => {
  const { turns, begun } = line("read", "read", "write", "read", "read", "write");
  assertEquals(begun, ["read0", "read1"]);
  turns.end("k", "read");
  assertEquals(begun.length, 2);
  turns.end("k", "read");
  assertEquals(begun.slice(2), ["write2"]);
  turns.end("k", "write");
  assertEquals(begun.slice(3), ["read3", "read4"]);
  turns.end("k", "read");
  turns.end("k", "read");
  assertEquals(begun.slice(5), ["write5"]);
});

Deno.test("if a client's queued write is aborted, the reads queued behind it begin", () => {
  const { begun, withdraw } = line("read", "write", "read");
  withdraw[1]!();
  assertEquals(begun, ["read0", "read2"]);
  withdraw[1]!();
  withdraw[2]!();
  assertEquals(begun, ["read0", "read2"]);
});

Deno.test("a client's calls on different keys do not wait for each other", () => {
  const { turns, begun } = line("write");
  assertEquals(turns.ask("other", "write", () => {}), null);
  assertEquals(begun, ["write0"]);
});
