import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  BLIND,
  change,
  expire,
  put,
  rewrite,
  set,
  termNumber,
  textsOf,
  winnerOf,
} from "../atomic/testing/versions.ts";
import { shownValues } from "./conflicts.ts";
import { merge } from "./merge.ts";
import type { Sibling, StoredObject } from "./object.ts";
import { isDeleted, withoutHistory } from "./pruning.ts";
import { chooseWinner, isHidden } from "./winner.ts";

const LATER_TERM = { term: termNumber(2) };

/** The winner of the merged objects, and the values that a native client gets. */
function outcome(...objects: StoredObject[]): [winner: string, ...shown: string[]] {
  const object = objects.reduce(merge);
  return [winnerOf(object), ...textsOf(shownValues(object, () => 0).values)];
}

Deno.test("winner: of two changes of one value, the later term wins, and within a term the later change", () => {
  const value = put(null, "v");
  const [rival, first, second] = [change(value, "rival", LATER_TERM), change(value, "1"), change(value, "2")];
  assertEquals(outcome(first, second), ["2", "2"]);
  assertEquals(outcome(first, second, rival), ["rival", "rival"]);
});

Deno.test("winner: a set beats the changes of an older value, and hides them unless they came over a second later", () => {
  const first = change(set(null, "v"), "1");
  const newer = set(null, "set");
  assertEquals(outcome(newer, first), ["set", "set"]);
  assertEquals(outcome(newer, change(first, "2", { ...LATER_TERM, wallMs: 1e9 })), ["set", "2", "set"]);
  assertEquals(outcome(newer, change(first, "new", { replacesAll: true })), ["set", "set"]);
  assertEquals(outcome(newer, change(first, "new", BLIND)), ["new", "new"]);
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
  for (const object of [changed, rewrite(changed, 2)]) assertEquals(outcome(lost, object), ["set!", "set!"]);
});

Deno.test("winner: a change that found no object beats an old tombstone, and loses to one from the last second", () => {
  const tombstone = set(null, null, { wallMs: 1_000 });
  assertEquals(outcome(tombstone, change(null, "created", { nowMs: 2_001, wallMs: 2_001 })), [
    "created",
    "created",
  ]);
  assertEquals(outcome(tombstone, change(null, "created", { nowMs: 1_999, wallMs: 1_999 })), ["-"]);
});

Deno.test("winner: a set hides older sets, and changes that have lost a short race, but no put", () => {
  const [early, winner] = [{ wallMs: 1 }, set(null, "set", { wallMs: 1_000 })];
  const changedAt = (wallMs: number) => change(set(null, "old", early), "v", { wallMs });
  const isShown = (other: StoredObject) => outcome(winner, other).includes("v", 1);
  assertEquals([set(null, "v", early), changedAt(1_999)].filter(isShown), []);
  assert([put(null, "v", early), put(null, "v", { wallMs: 2_000 }), changedAt(2_000)].every(isShown));
});

Deno.test("winner: a set that has lost stays hidden beside a put, also after a change of that put", () => {
  const [loser, winner, blind] = [set(null, "loser"), set(null, "set"), put(null, "put")];
  assertEquals(outcome(loser, winner, blind), ["put", "put", "set"]);
  assertEquals(outcome(loser, change(merge(winner, blind), "put!")), ["put!", "put!", "set"]);
});

Deno.test("winner: a write that replaces only the winning set also removes the set that it has hidden", () => {
  const [loser, winner] = [set(null, "loser"), set(null, "set")];
  const both = merge(loser, winner);
  assertEquals(outcome(loser, put(both, "new", { context: winner.vector })), ["new", "new"]);
  assertEquals(outcome(put(both, null, { context: loser.vector })), ["-", "set"]);
});

Deno.test("winner: a set that arrives late stays hidden after the winner has expired or was deleted", () => {
  const loser = set(null, "loser", { wallMs: 8 });
  const [winner, later] = [set(null, "v", { wallMs: 10, expiresMs: 5 }), set(null, "later", { wallMs: 11 })];
  const deleted = put(winner, null);
  for (
    const end of [expire(winner), deleted, put(deleted, null), put(expire(winner), null), rewrite(deleted, 2)]
  ) {
    assertEquals([outcome(end, loser), outcome(end, later)], [["-"], ["later", "later"]]);
  }
});

Deno.test("winner: a delete with a context hides no change that it has not seen", () => {
  for (const base of [set(null, "v"), set(null, null), change(null, null, BLIND)]) {
    for (const replacesAll of [false, true]) {
      const changed = change(base, "changed", { replacesAll });
      for (const writerId of ["ff".padEnd(32, "0"), "f".repeat(32)]) {
        const deleted = put(base, null, { dot: { writerId, counter: 1 } });
        assertEquals(outcome(deleted, changed), ["changed", "changed"]);
      }
    }
  }
});

Deno.test("winner: a set stores no other set beside itself, but keeps a put that it has not seen", () => {
  const held = merge(set(null, "other"), put(null, "put"));
  assertEquals(textsOf(set(held, "set", { context: [] }).siblings), ["put", "set"]);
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

/** The simple model: it sorts texts. */
function sortedWinner(all: readonly Sibling[]): Sibling | undefined {
  const pad = (...numbers: number[]) => numbers.map((n) => `${n}`.padStart(9, "0")).join();
  const last = (of: Sibling[], rank: (sibling: Sibling) => string) =>
    of.sort((a, b) => rank(a) < rank(b) ? -1 : 1).at(-1);
  const highest = last(
    all.filter(({ ballot }) => ballot),
    ({ ballot }) => ballot!.term + pad(ballot!.serial),
  );
  const rivals = all.filter((sibling) => !sibling.ballot || sibling === highest);
  return last(
    rivals,
    (rival) =>
      pad((rival.inherited ?? rival).wallMs, (rival.inherited ?? rival).dot.counter, +!!rival.ballot),
  );
}

Deno.test("winner: it is the one that a sort finds, in any order of the siblings, and is never hidden", async () => {
  assertEquals(chooseWinner([]), undefined);
  await fc.assert(
    fc.property(siblings, (all) => {
      const winner = chooseWinner(all)!;
      assertEquals([sortedWinner(all), chooseWinner(all.toReversed())], [winner, winner]);
      assert(!isHidden(winner, all));
      assert(
        all.every((sibling) => sibling.ballot || sibling.isOverwrite || !isHidden(sibling, all)),
        "a put is hidden",
      );
      assert(
        all.filter((sibling) => !sibling.ballot && sibling.isOverwrite && !isHidden(sibling, all)).length < 2,
        "two sets are shown",
      );
    }),
    { numRuns: 1_000 },
  );
});

Deno.test("winner: pruning changes neither the winner nor the siblings that readers get", async () => {
  const seen = (
    all: readonly Sibling[],
  ) => [chooseWinner(all), all.filter((sibling) => !isHidden(sibling, all))];
  await fc.assert(
    fc.property(siblings.filter((all) => !isDeleted({ siblings: all })), (all) => {
      assertEquals(seen(withoutHistory({ vector: [], siblings: all })!.siblings), seen(all));
    }),
    { numRuns: 1_000 },
  );
});
