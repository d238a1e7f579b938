import fc from "fast-check";
import { compareBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { itemKeyOf, storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { allItems, itemRange, rangeOf, rangesAfter } from "./range.ts";

/** Bytes near both ends, so that many keys begin with the prefix or are close to it. */
const byte = fc.constantFrom(0, 1, 2, 254, 255);
const bytesOf = (minLength: number, maxLength: number) =>
  fc.array(byte, { minLength, maxLength }).map((bytes) => Uint8Array.from(bytes));

Deno.test("rangeOf: the range contains exactly the keys that begin with the prefix", () => {
  fc.assert(
    fc.property(bytesOf(0, 3), bytesOf(1, 5), fc.boolean(), (prefix, random, isLong) => {
      const long = new Uint8Array(LIMITS.storedKeyBytes).fill(random.at(-1)!);
      long.set(random);
      const key = isLong ? long : random;
      const { after, upTo } = rangeOf(prefix);
      const isInside = (after === null || compareBytes(key, after) > 0) &&
        (upTo === null || compareBytes(key, upTo) <= 0);
      assertEquals(isInside, prefix.every((byte, at) => key[at] === byte));
    }),
    { numRuns: 2_000 },
  );
});

Deno.test("rangesAfter: the ranges cover exactly the keys with a prefix that come after a cursor, including items of Redis collections", () => {
  const place = fc.option(fc.record({ key: bytesOf(1, 3), item: fc.option(bytesOf(0, 2)) }));
  fc.assert(
    fc.property(bytesOf(0, 2), place, bytesOf(1, 3), bytesOf(0, 2), (prefix, place, key, item) => {
      const after = place && (place.item ? itemKeyOf(place.key, 1, place.item) : storedKeyOf(place.key));
      const countOf = (stored: Uint8Array) =>
        rangesAfter(prefix, after).filter(({ after, upTo }) =>
          (after === null || compareBytes(stored, after) > 0) &&
          (upTo === null || compareBytes(stored, upTo) <= 0)
        ).length;
      const isWanted = prefix.every((byte, at) => key[at] === byte);
      const order = place === null ? 1 : compareBytes(key, place.key);
      assertEquals(countOf(storedKeyOf(key)), isWanted && order > 0 ? 1 : 0);
      const isLater = order > 0 || order === 0 && place!.item !== null && compareBytes(item, place!.item) > 0;
      assertEquals(countOf(itemKeyOf(key, 1, item)), isWanted && isLater ? 1 : 0);
      for (const partition of [0, 1, 256, 65_535]) assertEquals(countOf(termKeyOf(partition)), 0);
    }),
    { numRuns: 5_000 },
  );
});

Deno.test("itemRange: the range covers exactly the items of a Redis collection between two item names", () => {
  const name = fc.option(bytesOf(0, 2));
  fc.assert(
    fc.property(bytesOf(1, 2), name, name, bytesOf(1, 2), bytesOf(0, 3), (key, from, to, other, item) => {
      const { after, upTo } = itemRange(key, 1, from, to);
      const isInside = (stored: Uint8Array) =>
        compareBytes(stored, after!) > 0 && compareBytes(stored, upTo!) <= 0;
      const isWanted = (from === null || compareBytes(item, from) >= 0) &&
        (to === null || compareBytes(item, to) < 0);
      assertEquals(isInside(itemKeyOf(key, 1, item)), isWanted);
      assertEquals([isInside(itemKeyOf(key, 0, item)), isInside(itemKeyOf(key, 2, item))], [false, false]);
      const all = allItems(key);
      const isItem = (stored: Uint8Array) =>
        compareBytes(stored, all.after!) > 0 && compareBytes(stored, all.upTo!) <= 0;
      assertEquals([0, 1, 3].map((type) => isItem(itemKeyOf(key, type, item))), [true, true, true]);
      assertEquals(isItem(itemKeyOf(other, 1, item)), compareBytes(key, other) === 0);
      if (compareBytes(key, other) !== 0) assertEquals(isInside(itemKeyOf(other, 1, item)), false);
    }),
  );
});
