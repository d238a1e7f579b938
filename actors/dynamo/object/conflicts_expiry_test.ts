/**
 * Tests what readers get if an expiry, or a change of its time, is concurrent with another write. `conflicts.ts` has
 * the rules.
 *
 * @module
 */

import * as fc from "fast-check";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { change, expire, put, set, termNumber, textsOf } from "../atomic/testing/versions.ts";
import { expiresAt, shownValues, winningValue } from "./conflicts.ts";
import { merge } from "./merge.ts";
import type { StoredObject } from "./object.ts";

/** Expiry times. They are later than the times of all writes. */
const [SOON, LATER, LATEST] = [1e9, 2e9, 3e9];

/** Changes when the value `v` expires, as EXPIRE does. Without a time, it does what PERSIST does. */
function changeExpiry(read: StoredObject, expiresMs?: number): StoredObject {
  return change(read, "v", { expiresMs });
}

/** The values that a native client gets. Checks that a reader of a single value agrees on whether the key exists. */
function visibleValues(object: StoredObject, nowMs: number): string[] {
  const found = shownValues(object, () => nowMs);
  assertEquals(winningValue(found) !== null, found.values.length > 0, "the ports disagree");
  return textsOf(found.values);
}

Deno.test("the tombstone of an expired value hides a PERSIST or EXPIRE only if that has a lower ballot", () => {
  for (const value of [set(null, "v", { expiresMs: SOON }), change(null, "v", { expiresMs: SOON })]) {
    const [before, persisted, extended] = [expire(value), changeExpiry(value), changeExpiry(value, LATEST)];
    for (const object of [persisted, extended]) {
      assertEquals(
        [before, expire(value)].map((tombstone) => visibleValues(merge(object, tombstone), LATER)),
        [["v"], []],
      );
    }
    assertEquals(visibleValues(merge(extended, before), LATEST), []);
    assertEquals([persisted, extended].map((object) => expiresAt(merge(object, before))), [Infinity, LATEST]);
  }
});

Deno.test("an expired value and its tombstone do not hide a newer value that they have not seen", () => {
  const [value, newer] = [put(null, "v", { expiresMs: SOON }), put(null, "newer")];
  for (const object of [value, expire(value)]) {
    assertEquals(visibleValues(merge(object, newer), LATER), ["newer"]);
  }
});

Deno.test("of two changes of the time to live by rival leaders, the one of the later term counts", () => {
  const value = put(null, "v", { expiresMs: SOON });
  for (const [loses, wins] of [[LATER, LATEST], [LATEST, LATER], [LATER, undefined], [undefined, LATER]]) {
    const winner = change(value, "v", { expiresMs: wins, term: termNumber(2) });
    const both = merge(winner, changeExpiry(value, loses));
    assertEquals([0, LATER].map((nowMs) => visibleValues(both, nowMs)), [
      ["v"],
      wins === LATER ? [] : ["v"],
    ]);
    assertEquals(expiresAt(both), wins ?? Infinity);
  }
});

Deno.test("a change that has lost does not return when the winner has expired and is deleted", () => {
  const value = put(null, "v");
  const winner = change(value, "won", { expiresMs: SOON, term: termNumber(2) });
  assertEquals(visibleValues(merge(change(value, "lost"), expire(winner)), LATER), []);
});

Deno.test("a PERSIST is void beside a later delete, and only a sibling beside a much earlier one", () => {
  const value = put(null, "v", { expiresMs: SOON });
  const [before, deleted] = [changeExpiry(value), set(value, null)];
  const after = change(value, "v", { wallMs: deleted.siblings[0]!.wallMs + 1_000 });
  for (const object of [deleted, set(deleted, null)]) {
    assertEquals(visibleValues(merge(before, object), 0), []);
  }
  assertEquals(expiresAt(merge(before, deleted)), 0, "the expirer removes the void change");
  const found = shownValues(merge(after, deleted), () => 0);
  assertEquals([winningValue(found), textsOf(found.values)], [null, ["v"]]);
});

Deno.test("a PERSIST is void beside a later set with a time to live, also after that has expired", () => {
  const value = put(null, "v", { expiresMs: SOON });
  const [persisted, newer] = [changeExpiry(value), set(value, "newer", { expiresMs: LATER })];
  for (const object of [newer, change(newer, "newer", { expiresMs: LATER })]) {
    assertEquals([0, LATER].map((nowMs) => visibleValues(merge(persisted, object), nowMs)), [["newer"], []]);
  }
  assertEquals(visibleValues(merge(persisted, expire(newer)), LATER), []);
});

Deno.test("a value is shown until the expiry time of its last change, at all ports", async () => {
  const step = fc.record({
    is: fc.constantFrom("change", "change", "expire", "merge"),
    from: fc.nat(),
    other: fc.nat(),
    expiresMs: fc.constantFrom(SOON, LATER, LATEST, Infinity),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 16, size: "max" }), (steps) => {
      // Each copy has a model: the number of the last change that it knows, and when the value then ends.
      const copies = [{ object: put(null, "v", { expiresMs: SOON }), last: 0, endMs: SOON }];
      for (const { is, from, other, expiresMs } of steps) {
        const [read, second] = [copies[from % copies.length]!, copies[other % copies.length]!];
        if (is === "merge") {
          const [known] = [read, second].sort((a, b) => b.last - a.last);
          copies.push({ ...known!, object: merge(read.object, second.object) });
        } else if (read.endMs === 0) continue;
        else if (is === "change") {
          const object = changeExpiry(read.object, expiresMs === Infinity ? undefined : expiresMs);
          copies.push({ object, last: copies.length, endMs: expiresMs });
        } else if (read.endMs < Infinity) {
          copies.push({ object: expire(read.object), last: copies.length, endMs: 0 });
        }
        const { object, endMs } = copies.at(-1)!;
        for (const nowMs of [0, SOON, LATER, LATEST]) {
          assertEquals(visibleValues(object, nowMs), nowMs < endMs ? ["v"] : []);
        }
      }
    }),
    { numRuns: 300 },
  );
});

Deno.test("an expired value and its tombstone hide an older value only from readers that expect one value", () => {
  const [older, value] = [put(null, "older"), put(null, "v", { expiresMs: SOON })];
  for (const object of [value, expire(value)]) {
    const { values, isDeleted } = shownValues(merge(object, older), () => LATER);
    assertEquals([textsOf(values), isDeleted], [["older"], true]);
  }
});

Deno.test("a delete whose context is older than a value does not make a PERSIST of that value void", () => {
  const old = put(null, "old");
  const value = put(old, "v", { expiresMs: SOON });
  const persisted = changeExpiry(value);
  for (const local of [old, value, persisted]) {
    const both = merge(persisted, put(local, null, { context: old.vector }));
    const { values } = shownValues(both, () => LATER);
    assertEquals([textsOf(values), expiresAt(both)], [["v"], Infinity]);
  }
});

Deno.test("a delete that came before a value does not make a PERSIST of that value void", () => {
  const old = put(null, "old");
  const deleted = put(old, null);
  const persisted = changeExpiry(put(old, "v", { expiresMs: SOON }));
  assertEquals(visibleValues(merge(persisted, deleted), LATER), ["v"]);
});
