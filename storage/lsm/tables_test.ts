import { assert, assertEquals } from "../util/testing/assert.ts";
import { simulatedWorld } from "../testing/worlds.ts";
import { Tables } from "./tables.ts";
import { DIRECTORY, makeTable } from "./testing/make_table.ts";
import { TINY } from "./testing/tiny.ts";

/** Three tables of the same size, with memory for the indexes of `fitting` of them, and one open file. */
function threeTables(fitting: number) {
  const world = simulatedWorld(1);
  const entries = Array.from(
    { length: 200 },
    (_, i) => ({ partition: 0, key: Uint8Array.of(i), record: new Uint8Array(200) }),
  );
  const made = [1, 2, 3].map((number) => makeTable(entries, { number, world }));
  const sample = made[2]!.open();
  assertEquals(sample.index.count, 200);
  const eachBytes = sample.memoryBytes;
  const { disk } = made[2]!;
  const tables = new Tables({
    ...TINY,
    disk,
    directory: DIRECTORY,
    openTables: 1,
    indexBytes: fitting * eachBytes,
  });
  return { tables, eachBytes, indexOf: (number: number) => tables.get(made[number - 1]!.meta).index };
}

Deno.test("lsm: indexes stay in memory although the files of their tables are closed", () => {
  const { indexOf } = threeTables(3);
  [1, 2, 3].map(indexOf).forEach((index, i) => assert(indexOf(i + 1) === index));
});

Deno.test("lsm: when the memory for indexes is spent, the least recently used goes, but still counts as needed", () => {
  const { tables, eachBytes, indexOf } = threeTables(2);
  const [first, second] = [1, 2, 3].map(indexOf);
  assert(indexOf(2) === second && indexOf(1) !== first);
  assertEquals(tables.neededBytes, 3 * eachBytes);
  void tables.remove(1);
  assertEquals(tables.neededBytes, 2 * eachBytes);
  [2, 3].map(indexOf).forEach((index, i) => assert(indexOf(i + 2) === index));
});

Deno.test("lsm: an index that alone exceeds the memory stays until another one is read", () => {
  const { indexOf } = threeTables(0);
  const first = indexOf(1);
  assert(indexOf(1) === first && indexOf(2) !== first && indexOf(1) !== first);
});
