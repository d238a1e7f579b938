import * as fc from "fast-check";
import { compareBytes, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { partitionOf } from "../ring/ring.ts";
import { clientKeyOf, isTermKey, readStoredKey, storedKeyOf, termKeyOf } from "./stored_key.ts";

/** Bytes with a special meaning, and their neighbours. */
const bytesOf = (minLength: number) =>
  fc.array(fc.constantFrom(0, 1, 2, 254, 255), { minLength, maxLength: 5 }).map((bytes) =>
    Uint8Array.from(bytes)
  );
const key = bytesOf(1);

Deno.test("stored key: keys keep their order, and decoding returns the original key", async () => {
  await fc.assert(fc.property(key, key, (a, b) => {
    assertEquals([readStoredKey(storedKeyOf(a)), clientKeyOf(storedKeyOf(a))], [{ key: a }, a]);
    assertEquals(Math.sign(compareBytes(storedKeyOf(a), storedKeyOf(b))), Math.sign(compareBytes(a, b)));
  }));
});

Deno.test("stored key: the key of a term belongs to its partition, and no client can name it", async () => {
  for (const partition of [0, 1, 255, 256, 1023]) {
    const stored = termKeyOf(partition);
    assertEquals(
      [isTermKey(stored), partitionOf(stored, 1024), readStoredKey(stored)],
      [true, partition, null],
    );
    assert(!isTermKey(storedKeyOf(stored)) && !isTermKey(storedKeyOf(stored.subarray(0, 4))));
  }
  assertEquals(
    partitionOf(termKeyOf(65535), 64),
    63,
    "a faulty peer cannot name a partition that does not exist",
  );
  await fc.assert(fc.property(key, (a) => !isTermKey(storedKeyOf(a))));
});

Deno.test("stored key: a key has another stored key in each database, but the same partition", async () => {
  const database = fc.nat(LIMITS.databases);
  await fc.assert(fc.property(key, key, database, database, (a, b, databaseA, databaseB) => {
    const stored = storedKeyOf(a, databaseA);
    assertEquals(readStoredKey(stored), { key: a, ...(databaseA > 0 && { database: databaseA }) });
    assertEquals(equalBytes(stored, storedKeyOf(b, databaseB)), equalBytes(a, b) && databaseA === databaseB);
    assertEquals(partitionOf(stored, 1024), partitionOf(storedKeyOf(a), 1024));
  }));
  assertEquals(storedKeyOf(encodeUtf8("cart"), 2).toHex(), "ff0003" + "02" + "63617274");
});

Deno.test("stored key: the decoder refuses invalid keys", () => {
  const invalid = [[255, 0], [255, 0, 2], [255, 1], [255, 1, 0], [255, 1, 7, 0, 1, 0, 9]];
  invalid.push([255, 0, 3], [255, 0, 3, 0, 7], [255, 0, 3, 17, 7]);
  for (const bytes of invalid) assertEquals(readStoredKey(Uint8Array.from(bytes)), null, `${bytes}`);
});
