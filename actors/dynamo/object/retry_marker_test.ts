/**
 * Tests what objects do with the attempts of a re-sent write. `object.ts` explains the retry marker.
 *
 * @module
 */

import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { decodeObject, encodeObject } from "./codec.ts";
import { expiresAt, shownValues } from "./conflicts.ts";
import { newWriterId } from "./dots.ts";
import { findObsoleteMetadata, isDeleted, withoutHistory, withoutOldHistory } from "./pruning.ts";
import { newRequestPrefix, STORE_PREFIX } from "./ids.ts";
import { includes, merge } from "./merge.ts";
import { createVersion, type StoredObject, type VersionOutcome, type Write } from "./object.ts";
import { liveValues } from "./testing/objects.ts";
import { counterOf, EMPTY_VECTOR } from "./version_vector.ts";

const [X, Y, Z] = ["1", "2", "3"].map((digit) => STORE_PREFIX + digit.repeat(30)) as [string, string, string];
const requestOf = (name: string) => encodeUtf8(name).toHex().padStart(32, "0");

/** The store `writerId`, which holds `local`, gets an attempt of a write. `name` gives its value and request id. */
function attempt(
  writerId: string,
  local: StoredObject | null,
  name: string,
  over: Partial<Write> = {},
): VersionOutcome {
  const value = over.value === null ? null : encodeUtf8(name);
  const dot = { writerId, counter: counterOf(local?.vector ?? EMPTY_VECTOR, writerId) + 1 };
  const write = { context: EMPTY_VECTOR, value, crc32c: value === null ? 0 : crc32c(value), wallMs: 1, dot };
  return createVersion(local, { ...write, requestId: requestOf(name), ...over });
}

/** Like {@link attempt}, but the store must accept it. */
function put(...parameters: Parameters<typeof attempt>): StoredObject {
  const outcome = attempt(...parameters);
  assert(outcome.ok);
  return outcome.object;
}

/** Like {@link put}, but the write replaces everything that the store holds. */
function set(writerId: string, local: StoredObject | null, name: string, attempt = 0): StoredObject {
  return put(writerId, local, name, { attempt, context: local?.vector ?? EMPTY_VECTOR });
}

const textsOf = (object: StoredObject) => liveValues(object).map(({ value }) => decodeUtf8(value)).sort();
const codeOf = (outcome: VersionOutcome) => outcome.ok ? "ok" : outcome.code;

/** Merges the objects in every order and grouping. Checks that all results are equal, and returns the result. */
function mergedInAnyOrder(...objects: StoredObject[]): StoredObject {
  if (objects.length === 1) return objects[0]!;
  const results = objects.flatMap((a, i) =>
    objects.flatMap((b, j) =>
      i === j ? [] : [mergedInAnyOrder(merge(a, b), ...objects.filter((_, k) => k !== i && k !== j))]
    )
  );
  for (const result of results) assertEquals(result, results[0]!);
  return results[0]!;
}

Deno.test("retry marker: only a re-sent attempt adds its request id to the version vector", () => {
  assertEquals(put(X, null, "A").vector, [{ writerId: X, counter: 1 }]);
  assertEquals(put(X, null, "A", { attempt: 256 }).vector, [{ writerId: requestOf("A"), counter: 256 }]);
});

Deno.test("FAULTS 31: the attempts of a write at different coordinators are merged into the latest attempt", () => {
  const [first, second, third] = [
    put(X, null, "A"),
    put(Y, null, "A", { attempt: 2 }),
    put(Z, null, "A", { attempt: 256 }),
  ];
  assertEquals(mergedInAnyOrder(first, second).siblings, second.siblings);
  assertEquals(mergedInAnyOrder(first, second, third).siblings, third.siblings);
  assert(!includes(first, second) && includes(merge(first, second), first));
});

Deno.test("retry marker: a re-sent attempt replaces the earlier attempts at its store, and no other sibling", () => {
  const first = put(X, put(X, null, "other"), "A");
  const second = put(X, first, "A", { attempt: 2 });
  const third = put(X, second, "A", { attempt: 256 });
  assertEquals([second, third].map(textsOf), [["A", "other"], ["A", "other"]]);
  assertEquals(third.siblings[0]!.dot, { writerId: requestOf("A"), counter: 256 });
});

Deno.test("retry marker: a store refuses an attempt if it knows this marker or a higher one", () => {
  const marked = put(X, null, "A", { attempt: 256 });
  const places = [
    [marked, EMPTY_VECTOR],
    [set(X, marked, "B"), EMPTY_VECTOR],
    [null, marked.vector],
  ] as const;
  for (const [local, context] of places) {
    const codes = [0, 2, 256, 258].map((number) =>
      codeOf(attempt(Y, local, "A", { attempt: number, context }))
    );
    assertEquals(codes, ["superseded", "superseded", "superseded", "ok"]);
  }
});

Deno.test("retry marker: a first attempt that arrives twice creates one version", () => {
  assertEquals(codeOf(attempt(X, put(X, null, "A"), "A")), "superseded");
});

Deno.test("FAULTS 31: the first attempt does not bring a deleted re-sent write back (seed 915992275)", () => {
  const first = put(X, null, "A");
  const resent = put(Y, null, "A", { attempt: 256 });
  const deleted = put(Y, resent, "delete", { value: null, context: resent.vector });
  assertEquals(textsOf(mergedInAnyOrder(first, deleted)), []);
  // A client that has read the delete writes at the store of the first attempt. Its context brings the marker there.
  const later = put(X, first, "B", { context: deleted.vector });
  assertEquals([later, mergedInAnyOrder(later, deleted, first)].map(textsOf), [["B"], ["B"]]);
});

Deno.test("FAULTS 31: a late first attempt is dropped, however often the key was overwritten since", () => {
  let object = put(X, null, "A", { attempt: 256 });
  for (let n = 1; n <= 200; n++) object = set(X, object, `${n}`);
  assertEquals(textsOf(mergedInAnyOrder(object, put(Y, null, "A"))), ["200"]);
});

Deno.test("retry marker: a write is not lost if the context of its second attempt contains the first attempt", () => {
  const first = put(X, null, "A");
  assertEquals(textsOf(mergedInAnyOrder(first, put(Y, null, "A", { attempt: 256, context: first.vector }))), [
    "A",
  ]);
});

Deno.test("a re-sent set that replaces the successor of its first attempt survives a further sibling", () => {
  const atX = set(X, null, "A");
  const atZ = set(Z, put(Z, null, "B", { context: atX.vector }), "A", 256);
  assertEquals(textsOf(mergedInAnyOrder(atX, atZ, put(Y, null, "C"))), ["A", "C"]);
});

Deno.test("two re-sent sets that replace each other's first attempts survive a third sibling (seed 9903377)", () => {
  const atX = set(X, set(X, null, "A"), "B", 256);
  const atY = set(Y, set(Y, null, "B"), "A", 256);
  assertEquals(textsOf(mergedInAnyOrder(atX, atY, put(Z, null, "C"))), ["A", "B", "C"]);
});

Deno.test("merge is associative if a set stands between the two attempts of another write", () => {
  const b1 = set(X, null, "B");
  // The stores may hold the version that they replace, or know it only from the context.
  for (const holds of [false, true]) {
    const a = put(Z, holds ? b1 : null, "A", { context: b1.vector });
    const b2 = put(Y, holds ? a : null, "B", { attempt: 256, context: a.vector });
    assertEquals(mergedInAnyOrder(b1, a, b2), b2);
  }
});

Deno.test("retry marker: from 512 vector entries on, a re-sent write may appear twice, but is not lost", () => {
  const clockOfLength = (length: number) =>
    Array.from({ length }, (_, n) => ({ writerId: `e${`${n}`.padStart(31, "0")}`, counter: 1 }));
  const first = put(X, null, "A");
  const roomy = put(Y, null, "A", { attempt: 256, context: clockOfLength(LIMITS.markedVectorEntries - 1) });
  assertEquals(textsOf(mergedInAnyOrder(first, roomy)), ["A"]);
  const full = put(Y, null, "A", { attempt: 256, context: clockOfLength(LIMITS.markedVectorEntries) });
  assertEquals(
    [full.siblings[0]!.dot, counterOf(full.vector, requestOf("A"))],
    [{ writerId: Y, counter: 1 }, 0],
  );
  assertEquals(textsOf(mergedInAnyOrder(first, full)), ["A", "A"]);
  // An earlier attempt may have got a marker elsewhere. That marker must not drop the acknowledged attempt.
  const earlier = put(Z, null, "A", { attempt: 2 });
  assertEquals(mergedInAnyOrder(first, earlier, full).siblings, [...earlier.siblings, ...full.siblings]);
});

Deno.test("an object without siblings counts as deleted, and the key can be written again", () => {
  const first = put(X, null, "A");
  const marker = put(Y, null, "A", { attempt: 256 }).vector;
  const empty = decodeObject(encodeObject(merge(first, { vector: marker, siblings: [] })));
  assertEquals(
    [empty.siblings, isDeleted(empty), withoutHistory(empty), expiresAt(empty)],
    [[], true, null, Infinity],
  );
  assertEquals(shownValues(empty, () => 0), { values: [] });
  assertEquals(textsOf(mergedInAnyOrder(empty, first)), []);
  assertEquals(put(X, empty, "B").siblings.length, 1);
});

Deno.test("retry marker: the collection forgets a marker once its write is replaced, and not before", () => {
  const resent = set(X, set(X, null, "old"), "A", 256);
  const replaced = set(X, resent, "B");
  for (
    const collect of [
      withoutHistory,
      (object: StoredObject) => withoutOldHistory(object, findObsoleteMetadata(object)),
    ]
  ) {
    assertEquals(collect(resent)!.vector, [{ writerId: requestOf("A"), counter: 256 }]);
    assertEquals(collect(replaced)!.vector, [{ writerId: X, counter: 2 }]);
  }
});

Deno.test("the id of a store always begins with the reserved prefix, and a request id never does", () => {
  for (let byte = 0; byte < 256; byte++) {
    const random = { bytes: (length: number) => new Uint8Array(length).fill(byte) };
    const writerId = newWriterId(random as Parameters<typeof newWriterId>[0]);
    assert(writerId.startsWith(STORE_PREFIX) && writerId.length === 32);
    assert(!newRequestPrefix(random).toHex().startsWith(STORE_PREFIX));
  }
});
