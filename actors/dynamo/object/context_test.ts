import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { concatBytes, encodeUtf8, toHex } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { checkProperty } from "../../../storage/util/testing/properties.ts";
import { EMPTY_VECTOR, type VersionVector } from "./version_vector.ts";
import { decodeSeen, encodeContext } from "./context.ts";
import { clockOf } from "./testing/objects.ts";

const CLUSTER = "c1".repeat(16);
const FOO = encodeUtf8("foo");
const A = "0a".repeat(16);
const B = "0b".repeat(16);

const writerId = fc.uint8Array({ minLength: 16, maxLength: 16 }).map(toHex);
const dot = fc.record({ writerId, counter: fc.integer({ min: 1, max: 2 ** 53 - 1 }) });
const vector = fc.array(dot, { minLength: 1, maxLength: 5 }).map((dots) => clockOf(...dots));
const key = fc.uint8Array({ minLength: 1, maxLength: 40 });

/** Decode the vector of a context; null if the context is refused. */
const decodeClock = (...context: Parameters<typeof decodeSeen>) => decodeSeen(...context)?.vector ?? null;

/** Append the right checksum for this key to any bytes. */
function seal(entries: Uint8Array, key: Uint8Array): Uint8Array {
  const seed = crc32c(Uint8Array.of(0), crc32c(encodeUtf8(CLUSTER)));
  return concatBytes(entries, u32(crc32c(entries, crc32c(key, seed))));
}

const sealed = (...parts: Uint8Array[]) => seal(concatBytes(...parts), FOO);

const u32 = (value: number) => Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value);

function entry(writerId: string, counter: bigint): Uint8Array {
  const bytes = new Uint8Array(32);
  bytes.setFromHex(writerId);
  new DataView(bytes.buffer).setBigUint64(16, counter >> 64n);
  new DataView(bytes.buffer).setBigUint64(24, counter & 0xffffffffffffffffn);
  return bytes;
}

Deno.test("context: decoding returns the encoded vector", async () => {
  await fc.assert(fc.property(vector, key, fc.string(), (vector, key, cluster) => {
    assertEquals(decodeClock(encodeContext({ vector }, key, cluster), key, cluster), vector);
  }));
});

Deno.test("context: a client that has seen nothing has an empty context", () => {
  assertEquals(encodeContext({ vector: EMPTY_VECTOR }, FOO, CLUSTER).length, 0);
  assertEquals(decodeClock(new Uint8Array(0), FOO, CLUSTER), EMPTY_VECTOR);
});

Deno.test("context: the bytes have the layout of RLDB, denamo's predecessor, followed by a checksum", () => {
  const vector: VersionVector = [{ writerId: A, counter: 1 }, { writerId: B, counter: 2 ** 53 - 1 }];
  const expected = sealed(u32(2), entry(A, 1n), entry(B, 2n ** 53n - 1n));
  assertEquals(toHex(encodeContext({ vector }, FOO, CLUSTER)), toHex(expected));
});

type Decode = typeof decodeClock;

function refusesOtherKeys(decode: Decode) {
  return fc.property(vector, key, key, (vector, key, other) => {
    fc.pre(toHex(key) !== toHex(other));
    assertEquals(decode(encodeContext({ vector }, key, CLUSTER), other, CLUSTER), null);
    assertEquals(decode(encodeContext({ vector }, key, CLUSTER), key, "c2".repeat(16)), null);
  });
}

function refusesDamage(decode: Decode) {
  return fc.property(vector, key, (vector, key) => {
    const context = encodeContext({ vector }, key, CLUSTER);
    for (let bit = 0; bit < context.length * 8; bit++) {
      const damaged = context.slice();
      damaged[bit >> 3]! ^= 1 << (bit & 7);
      assertEquals(decode(damaged, key, CLUSTER), null, `bit ${bit}`);
    }
    for (let length = 1; length < context.length; length++) {
      assertEquals(decode(context.subarray(0, length), key, CLUSTER), null, `cut to ${length}`);
    }
    assertEquals(decode(concatBytes(context, Uint8Array.of(0)), key, CLUSTER), null);
  });
}

Deno.test("FAULTS 23: a context of another key, or of another cluster, is refused", async () => {
  await fc.assert(refusesOtherKeys(decodeClock));
  const context = encodeContext({ vector: [{ writerId: A, counter: 1 }] }, encodeUtf8("bc"), "a");
  assertEquals(decodeClock(context, encodeUtf8("c"), "ab"), null);
});

Deno.test("FAULTS 24: a context is refused if a bit is flipped, or if bytes are missing or added", async () => {
  await fc.assert(refusesDamage(decodeClock), { numRuns: 30 });
});

Deno.test("context: planted bug: the decoder ignores the checksum; the tests for damaged bytes and for other keys detect it", async () => {
  const careless: Decode = (bytes, key, cluster) =>
    decodeClock(seal(bytes.subarray(0, -4), key), key, cluster);
  assert((await checkProperty(refusesOtherKeys(careless))).failed);
  assert((await checkProperty(refusesDamage(careless))).failed);
});

Deno.test("FAULTS 25, 27: a context with the maximum number of entries is accepted, a longer one refused", () => {
  const entries = (count: number) =>
    Array.from({ length: count }, (_, n) => ({ writerId: n.toString(16).padStart(32, "0"), counter: 1 }));
  const largest = entries(LIMITS.vectorEntries);
  assertEquals(decodeClock(encodeContext({ vector: largest }, FOO, CLUSTER), FOO, CLUSTER), largest);
  for (const count of [LIMITS.vectorEntries + 1, 100_000]) {
    assertEquals(decodeClock(encodeContext({ vector: entries(count) }, FOO, CLUSTER), FOO, CLUSTER), null);
  }
  assertEquals(decodeClock(sealed(u32(0xffffffff), entry(A, 1n)), FOO, CLUSTER), null);
});

Deno.test("causal context: besides a version vector, it can carry the version (dot) of the client's own last write", () => {
  const own = { writerId: A, counter: 7 };
  for (const vector of [[], [{ writerId: A, counter: 3 }], [{ writerId: B, counter: 9 }]]) {
    assertEquals(decodeSeen(encodeContext({ vector, own }, FOO, CLUSTER), FOO, CLUSTER), { vector, own });
  }
  assertEquals(decodeSeen(sealed(u32(0), entry(A, 0n)), FOO, CLUSTER), null, "counter 0");
});

Deno.test("context: it says whether the client has seen no value, with any vector and own write", async () => {
  const vectors = fc.oneof(vector, fc.constant(EMPTY_VECTOR));
  await fc.assert(fc.property(vectors, fc.option(dot), fc.boolean(), (vector, own, isAbsent) => {
    const seen = { vector, ...(own && { own }) };
    const decoded = decodeSeen(encodeContext({ ...seen, isAbsent }, FOO, CLUSTER), FOO, CLUSTER);
    assertEquals(decoded, isAbsent ? { ...seen, isAbsent } : seen);
  }));
  const absent = encodeContext({ vector: [{ writerId: A, counter: 1 }], isAbsent: true }, FOO, CLUSTER);
  assertEquals(toHex(absent), toHex(sealed(u32(2 ** 31 + 1), entry(A, 1n))));
});

Deno.test("context: invalid entries are refused even if the checksum is right", () => {
  const taken = (...parts: Uint8Array[]) => decodeClock(sealed(...parts), FOO, CLUSTER);
  assertEquals(taken(u32(1), entry(A, 1n)), [{ writerId: A, counter: 1 }]);
  assertEquals(taken(u32(1), entry(A, 0n)), null, "counter 0");
  assertEquals(taken(u32(1), entry(A, 2n ** 53n)), null, "counter past 2^53-1");
  assertEquals(taken(u32(1), entry(A, 2n ** 64n + 1n)), null, "counter past 64 bits");
  assertEquals(taken(u32(2), entry(B, 1n), entry(A, 1n)), null, "unsorted");
  assertEquals(taken(u32(2), entry(A, 1n), entry(A, 2n)), null, "a writer twice");
  assertEquals(taken(u32(1), entry(A, 1n), entry(B, 1n), entry(B, 1n)), null, "two more than counted");
  assertEquals(taken(u32(2), entry(A, 1n)), null, "fewer than counted");
});
