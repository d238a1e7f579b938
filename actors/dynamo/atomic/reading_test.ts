import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import { areEqual, countsForRead, countsForWrite, isFinal, majorityOf } from "./reading.ts";
import { change, expire, set, termNumber } from "./testing/versions.ts";

const OWN = termNumber(2);
/** No term, an earlier one, the lead's own, and a later one. */
const TERMS = [{}, ...[1, 2, 3].map((number) => ({ term: termNumber(number) }))];

Deno.test("reading: two majorities always share an owner, and no smaller number does that", () => {
  for (let owners = 1; owners < 10; owners++) {
    assert(2 * majorityOf(owners) > owners && 2 * (majorityOf(owners) - 1) <= owners);
  }
});

Deno.test("reading: a lead's read counts only replicas that hold its term, and other reads need any term", () => {
  const answers = TERMS.map((term) => ({ ok: true, object: null, ...term } as const));
  assertEquals(answers.map((answer) => countsForRead(answer, OWN)), [false, false, true, false]);
  assertEquals(answers.map((answer) => countsForRead(answer, null)), [false, true, true, true]);
  assert(!countsForRead({ ok: false, code: "incomplete", object: null }, null));
});

Deno.test("reading: an acknowledgement counts unless the replica knows a later term, or has lost data", () => {
  assertEquals(TERMS.map((term) => countsForWrite({ ok: true, ...term }, OWN)), [false, true, true, false]);
  assert(!countsForWrite({ ok: false, code: "overloaded", definite: true }, OWN));
});

Deno.test("reading: answers are never equal while the partition moves", () => {
  assertEquals([areEqual(true, false), areEqual(true, true), areEqual(false, false)], [true, false, false]);
});

Deno.test("reading: a value is final if the answers are equal, and a change only if no later term has begun", () => {
  const finality = (object: StoredObject | null) =>
    ([[OWN, true], [termNumber(3), true], [OWN, false]] as const)
      .map(([term, isEqual]) => isFinal({ object, gcRound: 0, term, isEqual }));
  const changed = change(null, "1", { term: OWN });
  assertEquals(finality(null), [true, true, true]);
  assertEquals(finality(set(null, "v")), [true, true, false]);
  assertEquals(finality(merge(changed, set(null, "wins"))), [true, true, false]);
  for (const object of [changed, change(changed, null, { term: OWN }), expire(changed)]) {
    assertEquals(finality(object), [true, false, false]);
  }
});
