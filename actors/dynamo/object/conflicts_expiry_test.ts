/**
 * Tests what readers get if an expiry, or a change of its time, is concurrent with another write. `conflicts.ts` has
 * the rules.
 *
 * @module
 */

import fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { CONFLICT_POLICIES, type ConflictPolicy, expiresAt, shownValues, youngest } from "./conflicts.ts";
import { merge } from "./merge.ts";
import { causalContextOf, createVersion, type StoredObject, type Write } from "./object.ts";
import { writeTimeOf } from "./age.ts";

let writes = 0;

/** A new store that holds `read` creates a version that replaces it. Each write is later than the one before. */
function write(read: StoredObject | null, text: string | null, over: Partial<Write> = {}): StoredObject {
  const id = `${++writes}`.padStart(30, "0");
  const value = text === null ? null : encodeUtf8(text);
  const outcome = createVersion(read, {
    ...{ context: read?.vector ?? [], tally: read ? causalContextOf(read).tally : undefined, wallMs: writes },
    ...{ value, crc32c: value === null ? 0 : crc32c(value), requestId: `00${id}` },
    dot: { writerId: `ff${id}`, counter: 1 },
    ...over,
  });
  assert(outcome.ok);
  return outcome.object;
}

/** Marks a write as a `set` or `delete` of all values. */
const ALL = { afterMs: 0 };

/** Expiry times. They are later than the times of all writes. */
const [SOON, LATER, LATEST] = [1e9, 2e9, 3e9];

/** Changes when the value expires, as EXPIRE does. Without a time, it does what PERSIST does. */
function changeExpiry(read: StoredObject, expiresMs?: number): StoredObject {
  const { value, writtenMs } = winningValue(shownValues("siblings", read, () => 0))!;
  return write(read, decodeUtf8(value), { writtenAtMs: writtenMs, expiresMs });
}

/** Deletes the expired values, as the expirer does. */
function expire(read: StoredObject): StoredObject {
  return write(read, null, {
    writtenAtMs: Math.max(...read.siblings.map(writeTimeOf)),
    expiresMs: expiresAt(read),
  });
}

/** The values that a native client gets. Checks that a reader of a single value agrees on whether the key exists. */
function shown(policy: ConflictPolicy, object: StoredObject, nowMs: number): string[] {
  const found = shownValues(policy, object, () => nowMs);
  assertEquals(winningValue(found) !== null, found.values.length > 0, "the ports disagree");
  return found.values.map(({ value }) => decodeUtf8(value));
}

for (const policy of CONFLICT_POLICIES) {
  Deno.test(`${policy}: the tombstone of an expired value does not hide a concurrent PERSIST or EXPIRE`, () => {
    const value = write(null, "v", { expiresMs: SOON });
    const [before, persisted, extended] = [expire(value), changeExpiry(value), changeExpiry(value, LATEST)];
    for (const tombstone of [before, expire(value)]) {
      for (const change of [persisted, extended]) {
        assertEquals(shown(policy, merge(change, tombstone), LATER), ["v"]);
      }
      assertEquals(shown(policy, merge(extended, tombstone), LATEST), []);
      assertEquals([persisted, extended].map((one) => expiresAt(merge(one, tombstone))), [Infinity, LATEST]);
    }
  });

  Deno.test(`${policy}: an expired value and its tombstone do not hide a newer value that they have not seen`, () => {
    const [value, newer] = [write(null, "v", { expiresMs: SOON }), write(null, "newer")];
    for (const one of [value, expire(value)]) {
      assertEquals(shown(policy, merge(one, newer), LATER), ["newer"]);
    }
  });

  Deno.test(`${policy}: of two concurrent changes of the time to live, the longer one counts`, () => {
    const value = write(null, "v", { expiresMs: SOON });
    for (
      const [first, second] of [[LATER, LATEST], [LATEST, LATER], [LATER, undefined], [undefined, LATER], [
        LATEST,
        LATEST,
      ]]
    ) {
      const both = merge(changeExpiry(value, first), changeExpiry(value, second));
      assertEquals([0, LATER].map((nowMs) => shown(policy, both, nowMs)), [["v"], ["v"]]);
      assertEquals(expiresAt(both), Math.max(first ?? Infinity, second ?? Infinity));
    }
  });

  Deno.test(`${policy}: a PERSIST is void beside a delete of the same value, whichever came first`, () => {
    const value = write(null, "v", { expiresMs: SOON });
    const [before, deleted, after] = [changeExpiry(value), write(value, null, ALL), changeExpiry(value)];
    for (const persisted of [before, after]) {
      assertEquals(shown(policy, merge(persisted, deleted), 0), []);
      assertEquals(
        shown(policy, merge(persisted, write(deleted, null, ALL)), 0),
        [],
        "after a second delete",
      );
      assertEquals(expiresAt(merge(persisted, deleted)), 0, "the expirer removes the void change");
    }
  });

  Deno.test(`${policy}: a PERSIST is void beside a SET with a time to live, also after that has expired`, () => {
    const value = write(null, "v", { expiresMs: SOON });
    const [newer, persisted] = [write(value, "newer", { ...ALL, expiresMs: LATER }), changeExpiry(value)];
    for (const one of [newer, changeExpiry(newer, LATER)]) {
      assertEquals([0, LATER].map((nowMs) => shown(policy, merge(persisted, one), nowMs)), [["newer"], []]);
    }
    assertEquals(shown(policy, merge(persisted, expire(newer)), LATER), []);
  });

  Deno.test(`${policy}: a counter keeps its count if a PERSIST is concurrent with the expirer's tombstone`, () => {
    const counter = write(write(null, "5", { expiresMs: SOON }), "2", { adds: true, nowMs: 0 });
    const [before, persisted, after] = [expire(counter), changeExpiry(counter), expire(counter)];
    for (const tombstone of [before, after]) {
      const both = merge(persisted, tombstone);
      assertEquals([shown(policy, both, LATER), expiresAt(both)], [["7"], Infinity]);
      const increment = { adds: true, nowMs: LATER };
      assertEquals(shown(policy, write(both, "1", increment), LATER), ["8"]);
      assertEquals(shown(policy, merge(write(persisted, "1", increment), tombstone), LATER), ["8"]);
    }
  });

  Deno.test(`${policy}: a counter keeps an increment that only the expirer's tombstone knows, if a PERSIST is beside it`, () => {
    const counter = write(write(null, "5", { expiresMs: SOON }), "2", { adds: true, nowMs: 0 });
    const [persisted, tombstone] = [
      changeExpiry(counter),
      expire(write(counter, "1", { adds: true, nowMs: 0 })),
    ];
    assertEquals(shown(policy, merge(persisted, tombstone), LATER), ["8"]);
  });

  Deno.test(`${policy}: a counter keeps its count if a PERSIST arrives after the expirer's tombstone`, () => {
    const counter = write(write(null, "5", { expiresMs: SOON }), "2", { adds: true, nowMs: 0 });
    const { vector: context, tally } = causalContextOf(counter);
    const { writtenMs: writtenAtMs } = winningValue(shownValues(policy, counter, () => 0))!;
    const persisted = write(expire(counter), "7", { context, tally, writtenAtMs, nowMs: LATER });
    for (const other of [counter, expire(counter), changeExpiry(counter), changeExpiry(counter, LATEST)]) {
      const both = merge(persisted, other);
      assertEquals([
        shown(policy, both, LATEST),
        shown(policy, write(both, "1", { adds: true, nowMs: LATEST }), LATEST),
      ], [["7"], ["8"]]);
    }
  });

  Deno.test(`${policy}: a value is shown until the latest expiry time of its current versions, at all ports`, () => {
    const step = fc.record({
      is: fc.constantFrom("change", "change", "expire", "merge"),
      from: fc.nat(),
      other: fc.nat(),
      expiresMs: fc.constantFrom(SOON, LATER, LATEST, undefined),
    });
    fc.assert(
      fc.property(fc.array(step, { maxLength: 16, size: "max" }), (steps) => {
        const objects = [write(null, "v", { expiresMs: SOON })];
        const lastMsOf = ({ siblings }: StoredObject) =>
          Math.max(0, ...siblings.map(({ tombstone, expiresMs = Infinity }) => tombstone ? 0 : expiresMs));
        for (const { is, from, other, expiresMs } of steps) {
          const read = objects[from % objects.length]!;
          if (is === "merge") objects.push(merge(read, objects[other % objects.length]!));
          else if (lastMsOf(read) === 0) continue;
          else if (is === "change") objects.push(changeExpiry(read, expiresMs));
          else if (lastMsOf(read) < Infinity) objects.push(expire(read));
        }
        for (const object of [...objects, objects.reduce((a, b) => merge(a, b))]) {
          // A tombstone exists only from its expiry time on.
          const fromMs = Math.max(
            0,
            ...object.siblings.map(({ tombstone, expiresMs }) => tombstone ? expiresMs! : 0),
          );
          for (const nowMs of [0, SOON, LATER, LATEST].filter((nowMs) => nowMs >= fromMs)) {
            assertEquals(shown(policy, object, nowMs), nowMs < lastMsOf(object) ? ["v"] : []);
          }
        }
      }),
      { numRuns: 500 },
    );
  });
}

Deno.test("siblings: an expired value and its tombstone do not hide an older value that they have not seen", () => {
  const [older, value] = [write(null, "older"), write(null, "v", { expiresMs: SOON })];
  for (const one of [value, expire(value)]) {
    assertEquals(shown("siblings", merge(one, older), LATER), ["older"]);
  }
});

Deno.test("siblings: a delete whose context is older than a value does not make a PERSIST of that value void", () => {
  const old = write(null, "old");
  const value = write(old, "v", { expiresMs: SOON });
  const persisted = changeExpiry(value);
  for (const local of [old, value, persisted]) {
    const both = merge(persisted, write(local, null, { context: old.vector }));
    const { values } = shownValues("siblings", both, () => LATER);
    assertEquals([values.map(({ value }) => decodeUtf8(value)), expiresAt(both)], [["v"], Infinity]);
  }
});

Deno.test("last-write-wins: a delete that came before a value does not make a PERSIST of that value void", () => {
  const old = write(null, "old");
  const deleted = write(old, null);
  const persisted = changeExpiry(write(old, "v", { expiresMs: SOON }));
  assertEquals(shown("last-write-wins", merge(persisted, deleted), LATER), ["v"]);
});

Deno.test("siblings: a key that was a counter once keeps concurrent values, and its old count is gone", () => {
  const counter = write(write(null, "5", { expiresMs: SOON }), "2", { adds: true, nowMs: 0 });
  const blind = { context: [], tally: undefined };
  for (const ended of [write(counter, null, ALL), expire(counter)]) {
    const both = write(write(ended, "100", blind), "200", { ...blind, expiresMs: LATEST });
    assertEquals([LATER, LATEST].map((nowMs) => shown("siblings", both, nowMs)), [["100", "200"], ["100"]]);
    assertEquals(expiresAt(both), Infinity);
  }
});
