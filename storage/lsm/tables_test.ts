import { assert } from "../util/testing/assert.ts";
import { simulatedWorld } from "../testing/worlds.ts";
import { Tables } from "./tables.ts";

const NO_BYTES = new Uint8Array(0);

Deno.test("lsm: at the limit of open tables, the least recently used one is closed", () => {
  const tables = new Tables({
    ...simulatedWorld(1).place(),
    openTables: 2,
    cacheBytes: 4096,
    blockBytes: 512,
  });
  const get = (number: number) =>
    tables.get({ number, sizeBytes: 0, seed: 0, age: 1, first: NO_BYTES, last: NO_BYTES, contents: [] });
  const [first, second] = [get(1), get(2)];
  assert(get(1) === first && get(2) === second);
  get(3);
  assert(get(2) === second, "the first table was closed for the third one");
  assert(get(1) !== first);
});
