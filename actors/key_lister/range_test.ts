import * as fc from "fast-check";
import { compareBytes, concatBytes, encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { OTHER_DATABASES } from "../messages/listing_protocol.ts";
import { type KeyRange, listRanges, rangeOf, rangesAfter } from "./range.ts";

/** Bytes near both ends, so that many keys begin with the prefix or are close to it. */
const byte = fc.constantFrom(0, 1, 2, 254, 255);
const bytesOf = (minLength: number, maxLength: number) =>
  fc.array(byte, { minLength, maxLength }).map((bytes) => Uint8Array.from(bytes));

function isInside({ after, upTo, reverse }: KeyRange, stored: Uint8Array): boolean {
  const sign = reverse ? -1 : 1;
  return (after === null || sign * compareBytes(stored, after) > 0) &&
    (upTo === null || sign * compareBytes(stored, upTo) <= 0);
}

Deno.test("rangeOf: the range contains exactly the keys that begin with the prefix", async () => {
  await fc.assert(
    fc.property(bytesOf(0, 3), bytesOf(1, 5), fc.boolean(), (prefix, random, isLong) => {
      const long = new Uint8Array(LIMITS.storedKeyBytes).fill(random.at(-1)!);
      long.set(random);
      const key = isLong ? long : random;
      assertEquals(isInside(rangeOf(prefix), key), prefix.every((byte, at) => key[at] === byte));
    }),
    { numRuns: 2_000 },
  );
});

Deno.test("rangesAfter: the ranges cover exactly the keys with a prefix that come after a cursor", async () => {
  await fc.assert(
    fc.property(bytesOf(0, 2), fc.option(bytesOf(1, 3)), bytesOf(1, 3), (prefix, after, key) => {
      const countOf = (stored: Uint8Array) =>
        rangesAfter(prefix, after && storedKeyOf(after)).filter((range) => isInside(range, stored)).length;
      const isWanted = prefix.every((byte, at) => key[at] === byte) &&
        (after === null || compareBytes(key, after) > 0);
      assertEquals(countOf(storedKeyOf(key)), Number(isWanted));
      for (const partition of [0, 1, 256, 65_535]) assertEquals(countOf(termKeyOf(partition)), 0);
      for (const database of [1, 15]) assertEquals(countOf(storedKeyOf(key, database)), 0);
    }),
    { numRuns: 5_000 },
  );
});

Deno.test("rangesAfter: the ranges of the databases 1 to 15 cover exactly their keys with a prefix after a cursor", async () => {
  const stored = fc.record({ key: bytesOf(1, 3), database: fc.constantFrom(0, 1, 2, 15) });
  const listed = fc.constantFrom(OTHER_DATABASES, 1, 2, 15);
  await fc.assert(
    fc.property(
      bytesOf(0, 2),
      listed,
      fc.option(stored),
      stored,
      (prefix, listed, place, { key, database }) => {
        const after = place && storedKeyOf(place.key, place.database);
        const countOf = (probe: Uint8Array) =>
          rangesAfter(prefix, after, listed).filter((range) => isInside(range, probe)).length;
        const isWanted = (listed === OTHER_DATABASES ? database > 0 : database === listed) &&
          prefix.every((byte, at) => key[at] === byte) &&
          (after === null || compareBytes(storedKeyOf(key, database), after) > 0);
        assertEquals(countOf(storedKeyOf(key, database)), Number(isWanted));
        assertEquals(countOf(termKeyOf(65_535)), 0);
      },
    ),
    { numRuns: 2_000 },
  );
});

Deno.test("listRanges: the ranges cover exactly the keys of the prefix, the bounds and the database behind any cursor", async () => {
  const requests = fc.tuple(bytesOf(0, 2), fc.constantFrom("", "", "{t}")).chain(([head, tag]) => {
    const keyOf = (maxLength: number) =>
      bytesOf(0, maxLength).map((rest) => concatBytes(head, encodeUtf8(tag), rest));
    const bound = fc.option(keyOf(2), { freq: 2 });
    const [reverse, database] = [fc.boolean(), fc.nat(1)];
    return fc.record({
      key: keyOf(2).filter(({ length }) => length > 0),
      prefix: keyOf(1),
      from: bound,
      to: bound,
      cursor: bound,
      reverse,
      database,
    });
  });
  await fc.assert(
    fc.property(requests, ({ key, ...request }) => {
      const { prefix, from, to, cursor, reverse, database } = request;
      const ranges = listRanges(request);
      const isWanted = prefix.every((byte, at) => key[at] === byte) &&
        (from === null || compareBytes(key, from) >= 0) && (to === null || compareBytes(key, to) < 0) &&
        (cursor === null || compareBytes(key, cursor) * (reverse ? -1 : 1) > 0);
      const countOf = (stored: Uint8Array) => ranges.filter((range) => isInside(range, stored)).length;
      assertEquals(countOf(storedKeyOf(key, database)), Number(isWanted));
      assertEquals([countOf(storedKeyOf(key, 1 - database)), countOf(termKeyOf(1))], [0, 0]);
    }),
    { numRuns: 3_000 },
  );
});
