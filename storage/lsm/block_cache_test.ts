import * as fc from "fast-check";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { BlockCache } from "./block_cache.ts";

const MAX_BYTES = 16;
const LONGEST = new Uint8Array(MAX_BYTES);

Deno.test("block cache: within its size, it returns a block as it was put, or not at all", async () => {
  const contentOf = (table: number, block: number) =>
    Uint8Array.from({ length: 1 + block % (MAX_BYTES + 1) }, (_, i) => 61 * table + block + i);
  const steps = fc.array(fc.tuple(fc.nat(3), fc.nat(60), fc.nat(200)), { maxLength: 800, size: "max" });
  await fc.assert(fc.property(fc.integer({ min: MAX_BYTES, max: 1_600 }), steps, (sizeBytes, steps) => {
    const cache = new BlockCache(sizeBytes, MAX_BYTES);
    for (const [table, block, chance] of steps) {
      const content = contentOf(table, block);
      cache.put(table, block, content);
      if (chance === 77) cache.forgetTable(table);
      const found = cache.find(table, block);
      const isKept = chance !== 77 && content.length <= MAX_BYTES;
      assertEquals(found?.bytes.subarray(found.from, found.to).join(), isKept ? content.join() : undefined);
      assert(cache.sizeBytes <= sizeBytes);
    }
  }));
});

Deno.test("block cache: a block in use stays while many others come and go", () => {
  const cache = new BlockCache(128 * MAX_BYTES, MAX_BYTES);
  for (let block = 0; block < 1_000; block++) {
    cache.put(1, block, LONGEST);
    assert(block < 5 || cache.find(1, 5));
  }
  assertEquals([4, 950].map((block) => cache.find(1, block) !== undefined), [false, true]);
});

Deno.test("block cache: it holds twice as many blocks of half the size", () => {
  const cache = new BlockCache(128 * MAX_BYTES, MAX_BYTES);
  for (let block = 0; block < 256; block++) cache.put(1, block, LONGEST.subarray(MAX_BYTES / 2));
  for (let block = 0; block < 256; block++) assert(cache.find(1, block));
});

Deno.test("block cache: it uses the room of forgotten tables before it takes more memory", () => {
  const cache = new BlockCache(10_000 * MAX_BYTES, MAX_BYTES);
  cache.put(99, 0, LONGEST);
  for (let table = 1; table < 50; table++) {
    for (let block = 0; block < 200; block++) cache.put(table, block, LONGEST);
    cache.forgetTable(table);
  }
  assert(cache.sizeBytes < 400 * MAX_BYTES && cache.find(99, 0));
});

Deno.test("block cache: it admits a block at its second miss, unless many other misses came between", () => {
  const cache = new BlockCache(128 * MAX_BYTES, MAX_BYTES);
  assertEquals([cache.admits(1, 1), cache.admits(2, 1), cache.admits(1, 1)], [false, false, true]);
  for (let block = 0; block < 20_000; block++) assert(!cache.admits(3, block));
  assert(!cache.admits(2, 1));
});
