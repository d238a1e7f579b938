import * as fc from "fast-check";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { hashKey } from "../keys/key_table.ts";
import { buildFilter, filterHash, mayHold } from "./bloom.ts";

function hashOf(partition: number, n: number): number {
  return filterHash(partition, hashKey(new TextEncoder().encode(`key ${n}`)));
}

async function findsItsKeys(lookedFor: (hash: number) => number): Promise<void> {
  await fc.assert(fc.property(fc.nat(3000), fc.nat(65535), (count, partition) => {
    const hashes = Array.from({ length: count }, (_, n) => hashOf(partition, n));
    const filter = buildFilter(hashes);
    for (const hash of hashes) assert(mayHold(filter, lookedFor(hash)));
  }));
}

Deno.test("bloom: the filter finds every key that it was built from", () => findsItsKeys((hash) => hash));

Deno.test("planted bug is caught: the Bloom filter is asked for the wrong hash of a key", async () => {
  await assertRejects(() => findsItsKeys((hash) => (hash ^ hash << 1) >>> 0));
});

Deno.test("bloom: about 1 % of absent keys pass the filter; the same key in another partition counts as absent", () => {
  const count = 20_000;
  const filter = buildFilter(Array.from({ length: count }, (_, n) => hashOf(7, n)));
  const passes = (partition: number, from: number) =>
    Array.from({ length: count }, (_, n) => mayHold(filter, hashOf(partition, from + n))).filter(Boolean)
      .length;
  assert(passes(7, count) < count / 80, `${passes(7, count)} of ${count}`);
  assert(passes(8, 0) < count / 80, `${passes(8, 0)} of ${count}`);
  assertEquals(filter.length, count * 10 / 8);
  assertEquals(mayHold(buildFilter([]), 5), false);
});
