import * as fc from "fast-check";
import { encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { createChange } from "../atomic/draft.ts";
import { expiresAt } from "./conflicts.ts";
import { findIntent } from "./intent.ts";
import { readExistsUntilMs, readExpiresMs, readIsDeleted, readRemovableMs } from "./upkeep.ts";
import { NO_TERM } from "./winner.ts";
import { counterOf, withDot } from "./version_vector.ts";
import { decodeObject, encodeObject } from "./codec.ts";
import { isDeleted, LONG } from "./pruning.ts";
import { FLAGS_AT, SIBLING_BYTES } from "./layout.ts";
import { merge } from "./merge.ts";
import { createVersion, type StoredObject, verifyValues } from "./object.ts";
import { isSimple, readCounter, replaces } from "./simple.ts";

const ACTORS = ["a1", "b2", "c3"].map((byte) => byte.repeat(16));
const ATTEMPT = { coordinator: ACTORS[0]!, ledger: 1, run: "d4".repeat(8), number: 2, beganUs: 1e15 - 7_001 };

/** Clients write a key, each with the context of an earlier object, or of none. Returns all objects that exist. */
const histories = fc.array(
  fc.record({
    writerId: fc.nat(2),
    onto: fc.constantFrom(0, 0, 0, 1, 2),
    seen: fc.constantFrom(0, 0, 0, 1, 9),
    value: fc.constantFrom("", "v", "value"),
    is: fc.constantFrom("put", "put", "put", "delete", "expiring", "merge", "retry", "change", "prepare"),
  }),
  { maxLength: 24 },
).map((steps) => {
  const objects: (StoredObject | null)[] = [null];
  const latest = (back: number) => objects[Math.max(0, objects.length - 1 - back)]!;
  steps.forEach(({ writerId, onto, seen, value: text, is }, n) => {
    const [local, other] = [latest(onto), latest(seen)];
    if (is === "merge") return void objects.push(local && other && merge(local, other));
    const value = is === "delete" ? null : encodeUtf8(text);
    const dot = { writerId: ACTORS[writerId]!, counter: 2 * n + 1 };
    if (is === "change" || is === "prepare") {
      const next = seen === 0 ? { value: value! } : null;
      const write = is === "change" ? { next, replacesAll: seen !== 1 } : {
        next: "same" as const,
        replacesAll: false,
        intent: { attempt: ATTEMPT, next, replacesAll: true },
      };
      const changed = createChange(local, { ...write, term: NO_TERM, read: local, nowMs: 0 }, dot, 1e12);
      return void (changed.ok && objects.push(changed.object));
    }
    const outcome = createVersion(local, {
      context: other?.vector ?? [],
      value,
      crc32c: value === null ? 0 : crc32c(value),
      requestId: `${is === "retry" ? Math.max(0, n - 1 - writerId) : n}`.padStart(32, "0"),
      attempt: is === "retry" ? n + 1 : 0,
      wallMs: 1e12 + n % 3,
      expiresMs: is === "expiring" ? 5 : undefined,
      dot,
    });
    if (outcome.ok) objects.push(outcome.object);
  });
  return objects.filter((object) => object !== null);
});

Deno.test("isSimple() is true only for an object with a single value that does not expire, and little metadata about earlier writes", async () => {
  let simple = 0;
  await fc.assert(fc.property(histories, (objects) => {
    for (const object of objects) {
      const { vector, siblings: [first, ...others] } = object;
      const isPlain = first !== undefined && !first.tombstone && first.expiresMs === undefined &&
        !first.ballot;
      const expected = others.length === 0 && isPlain && vector.length < LONG;
      const record = encodeObject(object);
      assertEquals(isSimple(record), expected);
      for (const writerId of ACTORS) assertEquals(readCounter(record, writerId), counterOf(vector, writerId));
      if (expected) simple++;
    }
  }));
  assert(simple > 100);
});

Deno.test("if replaces(newer, older) is true, merging the two objects gives exactly the newer object", async () => {
  let replaced = 0;
  await fc.assert(
    fc.property(histories, (objects) => {
      const records = objects.map((object) => encodeObject(object));
      records.forEach((newer, i) => {
        records.forEach((older, j) => {
          if (!replaces(newer, older)) return;
          replaced++;
          const merged = encodeObject(merge(objects[j]!, objects[i]!));
          assert(equalBytes(encodeObject(merge(objects[i]!, objects[j]!)), newer));
          assert(equalBytes(merged, newer) && !equalBytes(older, newer));
        });
      });
    }),
    { numRuns: 500 },
  );
  assert(replaced > 100);
});

Deno.test("isSimple(), which validates an object without decoding it, never accepts damaged bytes that cannot be decoded", async () => {
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 2 });
  await fc.assert(
    fc.property(histories, damage, fc.nat(200), (objects, changes, kept) => {
      for (const object of objects) {
        const record = encodeObject(object).slice();
        for (const [at, byte] of changes) record[at % record.length] = byte;
        for (const bytes of [record, record.subarray(0, kept)]) {
          if (isSimple(bytes)) assert(verifyValues(decodeObject(bytes)));
        }
      }
    }),
    { numRuns: 500 },
  );
});

Deno.test("the background work of an object with an intent is the same, whether or not it is decoded", async () => {
  let usual = 0;
  await fc.assert(
    fc.property(histories, (objects) => {
      for (const object of objects.filter(({ siblings }) => findIntent(siblings))) {
        const record = encodeObject(object);
        if (object.siblings.length === 2) usual++;
        assertEquals(
          [readIsDeleted(record), readExpiresMs(record), readExistsUntilMs(record), readRemovableMs(record)],
          [isDeleted(object), expiresAt(object), null, Infinity],
        );
      }
    }),
    { numRuns: 200 },
  );
  assert(usual > 50);
});

/** Overwrites `local` with a value of one byte. */
function write(local: StoredObject | null, counter: number): StoredObject {
  const requestId = `${counter}`.padStart(32, "0");
  const value = Uint8Array.of(counter);
  const dot = { writerId: ACTORS[0]!, counter };
  const context = local?.vector ?? [];
  const outcome = createVersion(local, {
    context,
    value,
    crc32c: crc32c(value),
    requestId,
    wallMs: counter,
    dot,
  });
  assert(outcome.ok);
  return outcome.object;
}

Deno.test("replaces(newer, older) is false if a retry marker of the older object abandons the newer value", () => {
  const older = write(null, 1);
  const newer = write(older, 2);
  const marker = { writerId: newer.siblings[0]!.requestId, counter: 256 };
  const marked = { ...older, vector: withDot(older.vector, marker) };
  assertEquals([older, marked].map((object) => replaces(encodeObject(newer), encodeObject(object))), [
    true,
    false,
  ]);
});

Deno.test("replaces(newer, older) is false if the older object has a damaged format version, count, flag or length", () => {
  const stored = write(null, 1);
  const [older, newer] = [encodeObject(stored), encodeObject(write(stored, 2))];
  assert(replaces(newer, older));
  const siblingAt = older.length - 1 - SIBLING_BYTES;
  const fields = {
    version: 0,
    clockCount: 1,
    siblingCount: siblingAt - 1,
    flags: siblingAt + FLAGS_AT,
  };
  for (const [field, at] of Object.entries(fields)) assert(!replaces(newer, older.with(at, 0x80)), field);
  assert(!replaces(newer, older.subarray(0, -1)), "too short");
  assert(!replaces(newer, Uint8Array.of(...older, 0)), "too long");
});
