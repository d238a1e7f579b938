import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { OutdatedCopies } from "./outdated.ts";

Deno.test("the list of partitions whose local copy may be outdated: a change takes effect at once, and is saved for the next start", async () => {
  const saved: (readonly number[])[] = [];
  const outdated = new OutdatedCopies([1], (partitions) => Promise.resolve(void saved.push(partitions)));
  assertEquals([await outdated.add([]), saved], [true, []]);
  const adding = outdated.add([2, 3]);
  assertEquals([outdated.list(), outdated.has(3), await adding], [[1, 2, 3], true, true]);
  outdated.clear(9);
  outdated.clear(2);
  assertEquals(saved, [[1, 2, 3], [1, 3]]);
});

Deno.test("outdated copies: if saving the list fails, add() returns false but still marks the partition as outdated", async () => {
  const outdated = new OutdatedCopies([], () => Promise.reject(new Error("no disk")));
  assertEquals([await outdated.add([7]), outdated.has(7)], [false, true]);
});
