import fc from "fast-check";
import { compareBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { itemKeyOf, storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { OTHER_DATABASES } from "../messages/listing_protocol.ts";
import { isOfItems, itemRange, type KeyRange, rangeOf, rangesAfter } from "./range.ts";

/** Bytes near both ends, so that many keys begin with the prefix or are close to it. */
const byte = fc.constantFrom(0, 1, 2, 254, 255);
const bytesOf = (minLength: number, maxLength: number) =>
  fc.array(byte, { minLength, maxLength }).map((bytes) => Uint8Array.from(bytes));
const NO_NAME = new Uint8Array(0);

function isInside({ after, upTo }: KeyRange, stored: Uint8Array): boolean {
  return (after === null || compareBytes(stored, after) > 0) &&
    (upTo === null || compareBytes(stored, upTo) <= 0);
}

Deno.test("rangeOf: the range contains exactly the keys that begin with the prefix", () => {
  fc.assert(
    fc.property(bytesOf(0, 3), bytesOf(1, 5), fc.boolean(), (prefix, random, isLong) => {
      const long = new Uint8Array(LIMITS.storedKeyBytes).fill(random.at(-1)!);
      long.set(random);
      const key = isLong ? long : random;
      assertEquals(isInside(rangeOf(prefix), key), prefix.every((byte, at) => key[at] === byte));
    }),
    { numRuns: 2_000 },
  );
});

Deno.test("rangesAfter: the ranges cover exactly the keys with a prefix that come after a cursor, and their items", () => {
  const place = fc.option(fc.record({ key: bytesOf(1, 3), item: fc.option(bytesOf(0, 2)) }));
  fc.assert(
    fc.property(bytesOf(0, 2), place, bytesOf(1, 3), bytesOf(0, 2), (prefix, place, key, item) => {
      const after = place && (place.item ? itemKeyOf(place.key, place.item) : storedKeyOf(place.key));
      const countOf = (stored: Uint8Array) =>
        rangesAfter(prefix, after).filter((range) => isInside(range, stored)).length;
      const isWanted = prefix.every((byte, at) => key[at] === byte);
      const order = place === null ? 1 : compareBytes(key, place.key);
      assertEquals(countOf(storedKeyOf(key)), isWanted && order > 0 ? 1 : 0);
      const isLater = order > 0 || order === 0 && place!.item !== null && compareBytes(item, place!.item) > 0;
      assertEquals(countOf(itemKeyOf(key, item)), isWanted && isLater ? 1 : 0);
      for (const partition of [0, 1, 256, 65_535]) assertEquals(countOf(termKeyOf(partition)), 0);
      for (const database of [1, 15]) assertEquals(countOf(storedKeyOf(key, database)), 0);
      for (const range of rangesAfter(prefix, after)) {
        assert(!isInside(range, isOfItems(range) ? storedKeyOf(key) : itemKeyOf(key, item)));
      }
    }),
    { numRuns: 5_000 },
  );
});

Deno.test("rangesAfter: the ranges of the databases 1 to 15 cover exactly their keys with a prefix after a cursor", () => {
  const stored = fc.record({ key: bytesOf(1, 3), database: fc.constantFrom(0, 1, 2, 15) });
  const listed = fc.constantFrom(OTHER_DATABASES, 1, 2, 15);
  fc.assert(
    fc.property(
      bytesOf(0, 2),
      listed,
      fc.option(stored),
      stored,
      (prefix, listed, place, { key, database }) => {
        const after = place && storedKeyOf(place.key, place.database);
        const countOf = (one: Uint8Array) =>
          rangesAfter(prefix, after, listed).filter((range) => isInside(range, one)).length;
        const isWanted = (listed === OTHER_DATABASES ? database > 0 : database === listed) &&
          prefix.every((byte, at) => key[at] === byte) &&
          (after === null || compareBytes(storedKeyOf(key, database), after) > 0);
        assertEquals(countOf(storedKeyOf(key, database)), Number(isWanted));
        assertEquals([countOf(itemKeyOf(key, key)), countOf(termKeyOf(65_535))], [0, 0]);
      },
    ),
    { numRuns: 2_000 },
  );
});

Deno.test("itemRange: the range covers exactly the items of a key between two item names", () => {
  const name = fc.option(bytesOf(0, 2));
  fc.assert(
    fc.property(bytesOf(1, 2), name, name, bytesOf(1, 2), bytesOf(0, 3), (key, from, to, other, item) => {
      const range = itemRange(key, from, to);
      const isWanted = (from === null || compareBytes(item, from) >= 0) &&
        (to === null || compareBytes(item, to) < 0);
      assertEquals(isInside(range, itemKeyOf(key, item)), isWanted);
      assertEquals(
        isInside(range, Uint8Array.of(...itemKeyOf(key, NO_NAME).subarray(0, -1), 1, ...item)),
        false,
      );
      if (compareBytes(key, other) !== 0) assertEquals(isInside(range, itemKeyOf(other, item)), false);
    }),
  );
});
