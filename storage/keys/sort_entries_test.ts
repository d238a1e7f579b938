import * as fc from "fast-check";
import { assertEquals, assertRejects } from "../util/testing/assert.ts";
import { Arena } from "./arena.ts";
import { sortInSlices } from "./sort_entries.ts";

const end = fc.string({ unit: fc.constantFrom("\0", "a", "b"), minLength: 1, maxLength: 12 });
/** Keys with a common prefix. Many share more than that, some are prefixes of others, and some end with zeros. */
const keys = fc.tuple(fc.constantFrom("", "k", "user:"), fc.uniqueArray(end, { maxLength: 300, size: "max" }))
  .map(([start, ends]) => ends.map((end) => start + end));

async function matchesModel(arenaOf: () => Arena): Promise<void> {
  await fc.assert(
    fc.property(keys, fc.constantFrom(30, 1000), (keys, chunkKeys) => {
      const arena = arenaOf();
      const bytes = keys.map((key) => new TextEncoder().encode(key));
      const entries = Int32Array.from(bytes.map((key) => arena.add(0, key, new Uint8Array(0))));
      const model = [...entries].sort((a, b) => arena.compare(a, b));
      for (const _ of sortInSlices(arena, entries, chunkKeys));
      assertEquals([...entries], model);
    }),
    { numRuns: 200, endOnFailure: true },
  );
}

Deno.test("sorting entries: the order is the same as with Array.sort", () => matchesModel(() => new Arena()));

Deno.test("planted bug is caught: keys are compared in the wrong byte order, or one byte is left out", async () => {
  class Reversed extends Arena {
    override keyWord(entry: number, from: number): number {
      const word = super.keyWord(entry, from);
      return (word << 24 | word >>> 24) >>> 0;
    }
  }
  class Gapped extends Arena {
    override keyWord(entry: number, from: number): number {
      return super.keyWord(entry, from + 1);
    }
  }
  await assertRejects(() => matchesModel(() => new Reversed()));
  await assertRejects(() => matchesModel(() => new Gapped()));
});
