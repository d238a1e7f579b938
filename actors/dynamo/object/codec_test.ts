import {
  assert,
  assertEquals,
  assertStrictEquals,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import { concatBytes, fromHex } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { EMPTY_VECTOR } from "./version_vector.ts";
import { createVersion, type Sibling, sizeBytes, type StoredObject } from "./object.ts";
import { merge } from "./merge.ts";
import { decodeObject, encodeObject, ObjectFormatError } from "./codec.ts";
import { objectHash } from "./hash.ts";
import { clockOf } from "./testing/objects.ts";

const A = "a1".repeat(16);
const B = "b2".repeat(16);
const R = "0f".repeat(16);
const utf8 = new TextEncoder();

const INHERITED = { wallMs: 1, dot: { writerId: B, counter: 3 } };
const BALLOT = { term: `0000000000000004${A}`, serial: 2 ** 53 - 1 };

/** An object with one sibling: the second write of writer A. `over` changes fields of the sibling. */
function object(over: Partial<Sibling> = {}, vector = clockOf({ writerId: A, counter: 2 })): StoredObject {
  const sibling = {
    dot: { writerId: A, counter: 2 },
    requestId: R,
    tombstone: false,
    value: utf8.encode("bar"),
    crc32c: 179770161,
    wallMs: 1_700_000_000_000,
    ...over,
  };
  return { vector, siblings: [sibling] };
}

/** The positions of fields in the encoding of {@link object}. */
const AT = {
  clockCount: 1,
  writerId: 3,
  counter: 19,
  siblings: 27,
  index: 31,
  dot: 33,
  flags: 41,
  wall: 46,
  length: 54,
};

function refused(bytes: Uint8Array, why: string): void {
  assertThrows(() => decodeObject(bytes), ObjectFormatError, why);
}

/** Encode `of`, and overwrite the bytes at position `at`. */
function patched(at: number, bytes: number[], of = object()): Uint8Array {
  const encoded = encodeObject(of).slice();
  encoded.set(bytes, at);
  return encoded;
}

Deno.test("object codec: the largest counter and time, large values and long vectors decode correctly", () => {
  const last = { writerId: A, counter: 2 ** 53 - 1 };
  const extreme = object({ dot: last, wallMs: 2 ** 53 - 1, crc32c: 2 ** 32 - 1 }, clockOf(last));
  assertEquals(decodeObject(encodeObject(extreme)), extreme);
  const big = object({ value: new Uint8Array(70_000).fill(7) });
  assertEquals(decodeObject(encodeObject(big)), big);
  const actors = Array.from({ length: LIMITS.vectorEntries - 1 }, (_, n) => ({
    writerId: n.toString(16).padStart(32, "0"),
    counter: n + 1,
  }));
  const wide = object({}, [...actors, { writerId: A, counter: 2 }]);
  assertEquals(decodeObject(encodeObject(wide)), wide);
  const index = decodeObject(
    encodeObject(object({}, clockOf({ writerId: A, counter: 9 }, { writerId: "0".repeat(32), counter: 1 }))),
  );
  assertEquals(index.siblings[0]!.dot, { writerId: A, counter: 2 });
});

Deno.test("object codec: an object without siblings is encoded, and keeps its version vector", () => {
  const empty = { ...object(), siblings: [] };
  const encoded = encodeObject(empty);
  assertEquals([decodeObject(encoded), encoded.length], [empty, sizeBytes(empty)]);
});

Deno.test("object codec: a decoded value is a view of the encoded bytes, not a copy", () => {
  const bytes = encodeObject(object());
  assertStrictEquals(decodeObject(bytes).siblings[0]!.value.buffer, bytes.buffer);
});

Deno.test("object codec: the encodings of many objects do not overwrite each other", () => {
  const objects = Array.from({ length: 500 }, (_, n) => object({ value: new Uint8Array(n).fill(n & 255) }));
  const encoded = objects.map(encodeObject);
  assertEquals(encoded.map(decodeObject), objects);
});

Deno.test("object codec: entries of version vectors are not confused if their writer ids end with the same byte", () => {
  const actors = ["11".repeat(16), "22".repeat(15) + "11", "33".repeat(15) + "11"];
  for (const writerId of [...actors, ...actors]) {
    const single = object({ dot: { writerId, counter: 2 } }, clockOf({ writerId, counter: 2 }));
    assertEquals(decodeObject(encodeObject(single)).vector[0]!.writerId, writerId);
  }
});

Deno.test("object codec: the encoding keeps the time at which a sibling expires", () => {
  for (const expiresMs of [0, 1_700_000_000_000, Number.MAX_SAFE_INTEGER]) {
    const expiring = object({ expiresMs });
    assertEquals(decodeObject(encodeObject(expiring)), expiring);
    assertEquals(encodeObject(expiring).length, sizeBytes(expiring));
  }
});

Deno.test("object codec: every valid combination of optional fields decodes correctly, and each has a different hash", () => {
  const options: Partial<Sibling> = {
    isOverwrite: true,
    keepsSiblings: true,
    expiresMs: 5,
    contentType: "text/plain; charset=utf-8",
    inherited: INHERITED,
    ballot: BALLOT,
    rewriteOf: { writerId: B, counter: 6 },
  };
  const names = Object.keys(options) as (keyof Sibling)[];
  const vector = clockOf({ writerId: A, counter: 2 }, { writerId: B, counter: 7 });
  const hashes = new Set<number>();
  for (let choice = 0; choice < 2 ** names.length; choice++) {
    const chosen = names.filter((_, at) => choice & 1 << at).map((name) => [name, options[name]]);
    const stored = object(Object.fromEntries(chosen), vector);
    const encoded = encodeObject(stored);
    assertEquals(encoded.length, sizeBytes(stored));
    const { inherited, ballot, rewriteOf, keepsSiblings } = stored.siblings[0]!;
    if (!ballot && (inherited || rewriteOf || keepsSiblings)) refused(encoded, "no ballot");
    else assertEquals(decodeObject(encoded), stored);
    const changed = encoded.slice();
    changed[encoded.length - 1]! ^= 1; // the last byte of the value
    const hash = objectHash(utf8.encode("foo"), encoded);
    assertEquals(objectHash(utf8.encode("foo"), changed), hash);
    hashes.add(hash.low);
  }
  assertEquals(hashes.size, 2 ** names.length);
});

Deno.test("object codec: an optional field with a wrong value is refused", () => {
  refused(encodeObject(object({ contentType: "text/\nplain" })), "content type");
  refused(encodeObject(object({ contentType: "" })), "cut short"); // the length 0 announces an intent
  const noDot = { writerId: B, counter: 0 };
  const change = { inherited: INHERITED, ballot: BALLOT };
  refused(encodeObject(object({ inherited: { wallMs: 1, dot: noDot } })), "a counter of 0");
  refused(encodeObject(object({ ...change, rewriteOf: noDot })), "a counter of 0");
  const whole = encodeObject(object({ ...change, rewriteOf: INHERITED.dot }));
  for (let length = 0; length < whole.length; length++) {
    assertThrows(() => decodeObject(whole.subarray(0, length)), ObjectFormatError);
  }
});

Deno.test("object codec: if bytes break a rule of the layout, they are refused with the right error", () => {
  refused(new Uint8Array(0), "cut short");
  for (const format of [1, 2, 3, 4, 6]) refused(patched(0, [format]), `the object has format ${format}`);
  refused(patched(AT.counter, [0, 0, 0, 0, 0, 0, 0, 0]), "a counter of 0");
  refused(patched(AT.counter, [0, 0x20, 0, 0, 0, 0, 0, 0]), "past 2^53-1");
  refused(patched(AT.dot, [0, 0, 0, 0, 0, 0, 0, 0]), "a counter of 0");
  refused(patched(AT.dot, [0, 0, 0, 0, 0, 0, 0, 3]), "missing in the version vector");
  refused(patched(AT.index, [0, 1]), "missing in the version vector");
  refused(patched(AT.flags, [128]), "no ballot");
  refused(patched(AT.flags, [1]), "the object has a tombstone that contains a value");
  refused(patched(AT.wall, [0xff]), "past 2^53-1");
  refused(patched(AT.length, [0xff, 0xff, 0xff, 0xff]), "cut short");
  refused(patched(AT.siblings, [0, 0, 0, 0]), "bytes too many");
  refused(patched(AT.siblings, [0, 0, 0, 2]), "too short for its number of siblings");
  refused(
    encodeObject(object({ tombstone: true, value: new Uint8Array(0), crc32c: 1 })),
    "the object has a tombstone that contains a value",
  );
  const two = clockOf({ writerId: A, counter: 2 }, { writerId: B, counter: 2 });
  refused(encodeObject(object({}, two.toReversed())), "the entries of the version vector are not sorted");
  refused(encodeObject(object({}, [two[0]!, two[0]!])), "the entries of the version vector are not sorted");
  const [sibling] = object().siblings;
  const of = (...siblings: Sibling[]) => encodeObject({ vector: two, siblings });
  // The encoder asserts the order, so these bytes are put together from the encodings of single siblings.
  const headBytes = of().length;
  const pair = (...both: Sibling[]) =>
    concatBytes(of().with(headBytes - 1, 2), ...both.map((sibling) => of(sibling).subarray(headBytes)));
  refused(pair(sibling!, sibling!), "siblings out of order");
  const earlier = { ...sibling!, dot: { writerId: A, counter: 1 } };
  refused(pair(sibling!, earlier), "siblings out of order");
  assertEquals(pair(earlier, sibling!), of(earlier, sibling!));
  assertEquals(decodeObject(of(earlier, sibling!)).siblings, [earlier, sibling!]);
  refused(concatBytes(encodeObject(object()), Uint8Array.of(0)), "1 bytes too many");
});

Deno.test("FAULTS 27: a vector of 100,000 entries, or with one entry more than the limit, is refused", () => {
  refused(patched(AT.clockCount, [0xff, 0xff]), `limit is ${LIMITS.vectorEntries}`);
  const over = Array.from({ length: LIMITS.vectorEntries + 1 }, (_, n) => ({
    writerId: n.toString(16).padStart(32, "0"),
    counter: 1,
  }));
  refused(encodeObject(object({ dot: over[0]! }, over)), `limit is ${LIMITS.vectorEntries}`);
  const huge = Array.from(
    { length: 100_000 },
    (_, n) => ({ writerId: n.toString(16).padStart(32, "0"), counter: 1 }),
  );
  assertThrows(() => encodeObject(object({}, huge)), RangeError);
});

Deno.test("object codec: the example in storage/FORMAT.md is correct", () => {
  const page = Deno.readTextFileSync(new URL("../../../storage/FORMAT.md", import.meta.url));
  const lines = /```object\n([^`]*)```/.exec(page)![1]!.split("\n");
  const bytes = fromHex(lines.map((line) => line.slice(0, 42).replaceAll(" ", "")).join(""));
  assert(bytes !== null);
  const write = (
    text: string | null,
    n: number,
    writerId: string,
    counter: number,
    context = EMPTY_VECTOR,
  ) => {
    const value = text === null ? null : utf8.encode(text);
    const crc = value === null ? 0 : crc32c(value);
    const requestId = `0${n}`.repeat(16);
    return {
      context,
      value,
      crc32c: crc,
      requestId,
      wallMs: 1_700_000_000_000 + n - 1,
      dot: { writerId, counter },
    };
  };
  const bar1 = createVersion(null, write("bar1", 1, A, 1));
  assert(bar1.ok);
  const seen = bar1.object.vector;
  const deleted = createVersion(bar1.object, write(null, 3, A, 2, seen));
  const bar2 = createVersion(bar1.object, write("bar2", 2, B, 7, seen));
  assert(deleted.ok && bar2.ok);
  const both = merge(deleted.object, bar2.object);
  assertEquals(decodeObject(bytes), both);
  assertEquals(encodeObject(both).toHex(), bytes.toHex());
});
