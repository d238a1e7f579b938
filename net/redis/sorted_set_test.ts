import fc from "fast-check";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { compareMembers, parseRange } from "./sorted_set.ts";

const words = (text: string) => text.split(" ").map(encodeUtf8);

/** A score with its name, which is a letter for each score. */
const scores = fc.uniqueArray(fc.integer({ min: -5, max: 5 }), { maxLength: 8 });
const membersOf = (scores: readonly number[]) =>
  scores.map((score) => ({ name: encodeUtf8(String.fromCharCode(104 + score)), score })).sort(compareMembers);

Deno.test("a range of ranks in a sorted set has the same members as a loop over all ranks", () => {
  fc.assert(
    fc.property(scores, fc.integer({ min: -9, max: 9 }), fc.integer({ min: -9, max: 9 }), fc.boolean(), (
      scores,
      first,
      last,
      isReverse,
    ) => {
      const members = membersOf(scores);
      const range = parseRange(words(`${first} ${last}`), { isReverse });
      const order = scores.toSorted((a, b) => isReverse ? b - a : a - b);
      const rank = (position: number) => position < 0 ? order.length + position : position;
      assertEquals(
        range.select(members).map(({ score }) => score),
        order.filter((_, at) => at >= rank(first) && at <= rank(last)),
      );
    }),
  );
});

Deno.test("a range of scores or names in a sorted set has exactly the members that lie between its ends", () => {
  const end = fc.record({ at: fc.integer({ min: -6, max: 6 }), isOpen: fc.boolean() });
  fc.assert(
    fc.property(scores, end, end, fc.boolean(), fc.nat(3), fc.integer({ min: -1, max: 3 }), (
      scores,
      least,
      greatest,
      isReverse,
      offset,
      count,
    ) => {
      const expected = scores.toSorted((a, b) => a - b).filter((score) =>
        (least.isOpen ? score > least.at : score >= least.at) &&
        (greatest.isOpen ? score < greatest.at : score <= greatest.at)
      );
      if (isReverse) expected.reverse();
      const wanted = expected.slice(offset).filter((_, at) => count < 0 || at < count);
      const ends = isReverse ? [greatest, least] : [least, greatest];
      const byScore = ends.map(({ at, isOpen }) => `${isOpen ? "(" : ""}${at}`);
      const byName = ends.map(({ at, isOpen }) => `${isOpen ? "(" : "["}${String.fromCharCode(104 + at)}`);
      for (const [unit, position] of [["score", byScore], ["lex", byName]] as const) {
        const range = parseRange(words(`${position.join(" ")} LIMIT ${offset} ${count}`), {
          unit,
          isReverse,
          options: ["limit"],
        });
        assertEquals(range.select(membersOf(scores)).map(({ score }) => score), wanted);
      }
    }),
  );
});
