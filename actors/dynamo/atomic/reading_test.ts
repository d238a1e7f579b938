import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import {
  areEqual,
  comesLate,
  countsForRead,
  countsForWrite,
  isFinal,
  majorityOf,
  needsTombstone,
} from "./reading.ts";
import { change, expire, put, set, termNumber } from "./testing/versions.ts";

const OWN = termNumber(2);
/** No term, an earlier one, the leader's own, and a later one. */
const TERMS = [{}, ...[1, 2, 3].map((number) => ({ term: termNumber(number) }))];

Deno.test("reading: two majorities always share an owner, and no smaller number does that", () => {
  for (let owners = 1; owners < 10; owners++) {
    assert(2 * majorityOf(owners) > owners && 2 * (majorityOf(owners) - 1) <= owners);
  }
});

Deno.test("reading: a leader's read counts only replicas that hold its term, and other reads need any term", () => {
  const answers = TERMS.map((term) => ({ ok: true, object: null, ...term } as const));
  assertEquals(answers.map((answer) => countsForRead(answer, OWN)), [false, false, true, false]);
  assertEquals(answers.map((answer) => countsForRead(answer, null)), [false, true, true, true]);
  assert(!countsForRead({ ok: false, code: "incomplete", object: null }, null));
});

Deno.test("reading: an acknowledgement counts unless the replica knows a later term, or has lost data", () => {
  assertEquals(TERMS.map((term) => countsForWrite({ ok: true, ...term }, OWN)), [false, true, true, false]);
  assert(!countsForWrite({ ok: false, code: "overloaded", definite: true }, OWN));
});

Deno.test("reading: while the partition moves, equal answers must also be a majority of the other list", () => {
  assertEquals([areEqual(true, 0, 0), areEqual(false, 0, 0), areEqual(false, 3, 2)], [true, false, false]);
  assertEquals([1, 2, 3].map((others) => areEqual(true, others, 1)), [true, false, false]);
  assertEquals([2, 3, 4].map((others) => areEqual(true, others, 2)), [true, true, false]);
});

Deno.test("reading: a value is final if the answers are equal, and a change only if it came before any later term", () => {
  const finality = (object: StoredObject | null) =>
    ([
      [OWN, true, true],
      [termNumber(3), true, false],
      [termNumber(3), true, true],
      [OWN, false, false],
    ] as const)
      .map(([term, isEqual, needsLateCopy]) => isFinal({ object, gcRound: 0, term, isEqual, needsLateCopy }));
  const changed = change(null, "1", { term: OWN });
  assertEquals(finality(null), [true, true, true, true]);
  assertEquals(finality(set(null, "v")), [true, true, true, false]);
  assertEquals(finality(merge(changed, set(null, "wins"))), [true, true, true, false]);
  for (const object of [changed, change(changed, null, { term: OWN })]) {
    assertEquals(finality(object), [true, true, false, false]);
  }
});

Deno.test("reading: a change comes late after a later term or without a term, unless it came in time before", () => {
  const earlier = change(null, "1", { term: OWN });
  const changed = change(earlier, "2", { term: OWN });
  const lateness = (object: StoredObject, timely: StoredObject | null) =>
    [undefined, termNumber(1), OWN, termNumber(3)].map((term) => comesLate(object, timely, term));
  for (const timely of [null, earlier, set(null, "v")]) {
    assertEquals(lateness(changed, timely), [true, false, false, true]);
  }
  assertEquals(lateness(merge(changed, set(null, "v")), changed), [false, false, false, false]);
  assertEquals(lateness(set(null, "v"), null), [false, false, false, false]);
});

Deno.test("reading: a key needs a tombstone once its winner or its last value has expired", () => {
  const [older, value, younger] = [set(null, "a"), set(null, "v", { expiresMs: 5 }), set(null, "b")];
  for (const object of [value, merge(older, value), merge(value, put(null, null))]) {
    assertEquals([needsTombstone(object, 4), needsTombstone(object, 5)], [false, true]);
    assert(!needsTombstone(expire(object), 5));
  }
  assert(!needsTombstone(null, 5) && !needsTombstone(merge(value, younger), 5));
  assert(needsTombstone(merge(older, set(null, null)), 0), "a set that has lost to a delete is never freed");
});
