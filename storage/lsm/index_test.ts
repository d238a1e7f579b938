import * as fc from "fast-check";
import { compareBytes, toHex } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { BlockIndex, boundBetween, IndexBuilder } from "./index.ts";

const key = fc.uint8Array({ minLength: 1, maxLength: 8 }).map((bytes) => bytes.map((byte) => byte % 3));

Deno.test("SSTable index: two blocks are separated by a short key that lies between their keys", async () => {
  await fc.assert(fc.property(key, key, (a, b) => {
    const order = compareBytes(a, b);
    if (order === 0) return;
    const [before, after] = order < 0 ? [a, b] : [b, a];
    const bound = boundBetween(before, before.length, after, after.length);
    assert(compareBytes(before, bound) < 0 && compareBytes(bound, after) <= 0);
    assert(compareBytes(before, bound.subarray(0, -1)) >= 0, "one byte less would do");
  }));
});

Deno.test("index: find returns the block that has the key", async () => {
  const blocks = fc.uniqueArray(key, { selector: toHex, minLength: 1, maxLength: 60, size: "max" })
    .map((keys) => keys.toSorted(compareBytes));
  await fc.assert(fc.property(blocks, fc.nat(5), (keys, perBlock) => {
    const builder = new IndexBuilder();
    const firsts: number[] = [];
    for (let i = 0; i < keys.length; i += perBlock + 1) {
      const before = keys[i - 1];
      builder.add(
        firsts.length * 10,
        10,
        before ? boundBetween(before, before.length, keys[i]!, keys[i]!.length) : key0,
      );
      firsts.push(i);
    }
    const index = new BlockIndex(builder.finish());
    assertEquals(index.count, firsts.length);
    keys.forEach((key, i) => {
      const block = index.find(key, key.length);
      assertEquals(block, Math.floor(i / (perBlock + 1)));
      assertEquals([index.offset(block), index.sizeBytes(block)], [block * 10, 10]);
    });
  }));
});

const key0 = new Uint8Array(0);

Deno.test("index: with shared prefixes and heads, it returns what was added, and finds absent keys as a list does", async () => {
  const sorted = fc.uniqueArray(key, { selector: toHex, maxLength: 200, size: "max" })
    .map((keys) => [key0, ...keys.toSorted(compareBytes)]);
  await fc.assert(fc.property(sorted, fc.array(key), fc.nat(1), (bounds, others, headBytes) => {
    const builder = new IndexBuilder();
    bounds.forEach((bound, i) => builder.add(10 * i + headBytes, 10 - headBytes, bound));
    const index = new BlockIndex(builder.finish());
    assertEquals(
      bounds.map((_, i) => [toHex(index.bound(i)), index.offset(i), index.sizeBytes(i), index.headBytes(i)]),
      bounds.map((bound, i) => [toHex(bound), 10 * i + headBytes, 10 - headBytes, headBytes]),
    );
    for (const key of [...bounds, ...others]) {
      const expected = bounds.findLastIndex((bound) => compareBytes(bound, key) <= 0);
      assertEquals(index.find(Uint8Array.of(...key, 1), key.length), expected);
    }
  }));
});
