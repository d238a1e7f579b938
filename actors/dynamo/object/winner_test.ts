import fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { change, put, rewrite, set, termNumber, textsOf, winnerOf } from "../atomic/testing/versions.ts";
import { shownValues } from "./conflicts.ts";
import { merge } from "./merge.ts";
import type { Sibling, StoredObject } from "./object.ts";
import { chooseWinner, isLosingBallot } from "./winner.ts";

const LATER_TERM = { term: termNumber(2) };

/** The winner of the merged objects, and the values that a native client gets. */
function outcome(...objects: StoredObject[]): [winner: string, ...shown: string[]] {
  const object = objects.reduce(merge);
  return [winnerOf(object), ...textsOf(shownValues("siblings", object, () => 0).values)];
}

Deno.test("winner: of two changes of one value, the later term wins, and within a term the later change", () => {
  const value = put(null, "v");
  const [rival, first, second] = [change(value, "rival", LATER_TERM), change(value, "1"), change(value, "2")];
  assertEquals(outcome(first, second), ["2", "2"]);
  assertEquals(outcome(first, second, rival), ["rival", "rival"]);
});

Deno.test("winner: a set beats the changes of an older value, and hides only those that were made before it", () => {
  const first = change(set(null, "v"), "1");
  const newer = set(null, "set");
  assertEquals(outcome(newer, first), ["set", "set"]);
  assertEquals(outcome(newer, change(first, "2", LATER_TERM)), ["set", "2", "set"]);
  assertEquals(outcome(newer, change(first, "new", { replacesAll: true })), ["new", "new", "set"]);
});

Deno.test("winner: a change beats the set that its base has beaten, even within one millisecond", () => {
  const [loser, base] = [set(null, "loser", { wallMs: 5 }), set(null, "base", { wallMs: 5 })];
  assertEquals([winnerOf(merge(loser, base)), winnerOf(merge(loser, change(base, "1")))], ["base", "1"]);
  assertEquals(winnerOf(merge(change(loser, "1"), base)), "base");
});

Deno.test("winner: only the highest ballot competes, so a change of an old term cannot win by a younger base", () => {
  const [older, younger] = [set(null, "older"), set(null, "younger")];
  assertEquals(outcome(change(younger, "old term"), change(older, "new", LATER_TERM)), ["new", "new"]);
});

Deno.test("winner: a put that has not seen a change wins, but readers still get the change", () => {
  const [counted, blind] = [change(null, "1"), put(null, "put")];
  assertEquals(outcome(counted, blind), ["put", "1", "put"]);
  assertEquals(outcome(change(merge(counted, blind), "put!")), ["put!", "1", "put!"]);
});

Deno.test("winner: a change that has lost to a set stays hidden when that value is changed or rewritten", () => {
  const value = put(null, "v");
  const [lost, changed] = [change(value, "lost"), change(set(value, "set"), "set!")];
  for (const one of [changed, rewrite(changed, 2)]) assertEquals(outcome(lost, one), ["set!", "set!"]);
});

Deno.test("winner: a change that found no object beats an older tombstone, and loses to a younger one", () => {
  const tombstone = set(null, null, { wallMs: 1_000 });
  assertEquals(outcome(tombstone, change(null, "created", { wallMs: 1_001 })), ["created", "created"]);
  assertEquals(outcome(tombstone, change(null, "created", { wallMs: 999 })), ["-"]);
});

Deno.test("winner: values need no merge if all came from set, or lost a short race against the winner", () => {
  const [early, winner] = [{ wallMs: 1 }, set(null, "set", { wallMs: 1_000 })];
  const changedAt = (wallMs: number) => change(set(null, "v", early), "1", { wallMs });
  const needsMerge = (other: StoredObject) =>
    !shownValues("siblings", merge(winner, other), () => 0).needsNoMerge;
  assertEquals(
    [set(null, "v", early), set(null, null, { wallMs: 2_000 }), changedAt(1_999)].filter(needsMerge),
    [],
  );
  assert([put(null, "v", early), put(null, "v", { wallMs: 2_000 }), changedAt(2_000)].every(needsMerge));
});

const time = fc.constantFrom(1, 2, 3);
const dotOf = (counter: number) => ({ writerId: "ab".repeat(16), counter });

/** Siblings with few different times and terms, so that ties are frequent. */
const siblings = fc.array(
  fc.record({
    ...{ wallMs: time, tombstone: fc.boolean(), isOverwrite: fc.boolean() },
    change: fc.option(fc.record({ term: fc.nat(1), serial: fc.nat(9), wallMs: time, base: fc.nat(6) }), {
      freq: 2,
    }),
  }),
  { minLength: 1, maxLength: 6 },
).map((all) =>
  all.map(({ wallMs, tombstone, isOverwrite, change }, at): Sibling => ({
    ...{ dot: dotOf(at + 1), requestId: "", tombstone, value: new Uint8Array(0), crc32c: 0, wallMs },
    ...(isOverwrite && { isOverwrite }),
    ...(change && {
      ballot: { term: termNumber(change.term), serial: 10 * change.serial + at },
      ...(change.serial % 2 === 0 && { keepsSiblings: true }),
      // A change is never older than the value on which it builds.
      ...(change.base > 1 &&
        { inherited: { wallMs: Math.min(wallMs, change.wallMs), dot: dotOf(change.base - 1) } }),
    }),
  }))
);

/** The dumb twin: it sorts texts. */
function sortedWinner(all: readonly Sibling[]): Sibling | undefined {
  const pad = (...numbers: number[]) => numbers.map((n) => `${n}`.padStart(9, "0")).join();
  const last = (of: Sibling[], rank: (one: Sibling) => string) =>
    of.sort((a, b) => rank(a) < rank(b) ? -1 : 1).at(-1);
  const highest = last(
    all.filter(({ ballot }) => ballot),
    ({ ballot }) => ballot!.term + pad(ballot!.serial),
  );
  const rivals = all.filter((one) => !one.ballot || one === highest);
  return last(
    rivals,
    (one) => pad((one.inherited ?? one).wallMs, (one.inherited ?? one).dot.counter, +!!one.ballot),
  );
}

Deno.test("winner: it is the one that a sort finds, in any order of the siblings, and is never hidden", () => {
  assertEquals(chooseWinner([]), undefined);
  fc.assert(
    fc.property(siblings, (all) => {
      const winner = chooseWinner(all)!;
      assertEquals([sortedWinner(all), chooseWinner(all.toReversed())], [winner, winner]);
      assert(!isLosingBallot(winner, all));
      assert(all.every((one) => one.ballot || !isLosingBallot(one, all)), "a plain write is hidden");
    }),
    { numRuns: 1_000 },
  );
});
