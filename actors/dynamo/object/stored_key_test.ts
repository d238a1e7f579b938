import fc from "fast-check";
import { compareBytes, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { partitionOf } from "../ring/ring.ts";
import {
  clientKeyOf,
  isTermKey,
  itemKeyOf,
  itemsPrefixOf,
  readStoredKey,
  storedKeyOf,
  termKeyOf,
} from "./stored_key.ts";

/** Bytes with a special meaning, and their neighbours. */
const bytesOf = (minLength: number) =>
  fc.array(fc.constantFrom(0, 1, 2, 254, 255), { minLength, maxLength: 5 }).map((bytes) =>
    Uint8Array.from(bytes)
  );
const key = bytesOf(1);
const item = fc.record({ parent: key, name: bytesOf(0) });
type Item = { readonly parent: Uint8Array; readonly name: Uint8Array };

const storedItem = ({ parent, name }: Item) => itemKeyOf(parent, name);

Deno.test("stored key: different keys and items get different stored keys, and decoding returns the original key or item", () => {
  fc.assert(fc.property(key, key, item, item, (a, b, one, other) => {
    assertEquals(readStoredKey(storedKeyOf(a)), { key: a });
    assertEquals(readStoredKey(storedItem(one)), {
      key: one.parent,
      item: one.name,
    });
    assertEquals([clientKeyOf(storedKeyOf(a)), clientKeyOf(storedItem(one))], [a, one.parent]);
    assertEquals(equalBytes(storedKeyOf(a), storedKeyOf(b)), equalBytes(a, b));
    assert(!equalBytes(storedKeyOf(a), storedItem(one)));
    const isSame = equalBytes(one.parent, other.parent) &&
      equalBytes(one.name, other.name);
    assertEquals(equalBytes(storedItem(one), storedItem(other)), isSame);
  }));
});

Deno.test("stored key: keys keep their order, and items are sorted by their key, then by name", () => {
  fc.assert(fc.property(key, key, item, item, (a, b, one, other) => {
    assertEquals(Math.sign(compareBytes(storedKeyOf(a), storedKeyOf(b))), Math.sign(compareBytes(a, b)));
    const order = compareBytes(one.parent, other.parent) ||
      compareBytes(one.name, other.name);
    assertEquals(Math.sign(compareBytes(storedItem(one), storedItem(other))), Math.sign(order));
  }));
});

Deno.test("stored key: a scan by prefix finds exactly the items of the keys that have the prefix", () => {
  fc.assert(fc.property(bytesOf(0), item, (prefix, one) => {
    const begins = (bytes: Uint8Array, by: Uint8Array) => equalBytes(bytes.subarray(0, by.length), by);
    assertEquals(begins(storedItem(one), itemsPrefixOf(prefix)), begins(one.parent, prefix));
  }));
});

Deno.test("stored key: the key of a term belongs to its partition, and no client can name it", () => {
  for (const partition of [0, 1, 255, 256, 1023]) {
    const stored = termKeyOf(partition);
    assertEquals([isTermKey(stored), partitionOf(stored, 1024), readStoredKey(stored)], [
      true,
      partition,
      null,
    ]);
    assert(!isTermKey(storedKeyOf(stored)) && !isTermKey(storedKeyOf(stored.subarray(0, 4))));
  }
  assertEquals(
    partitionOf(termKeyOf(65535), 64),
    63,
    "a faulty peer cannot name a partition that does not exist",
  );
  fc.assert(fc.property(key, item, (a, one) => !isTermKey(storedKeyOf(a)) && !isTermKey(storedItem(one))));
});

Deno.test("stored key: the longest keys and the longest items fit the limit", () => {
  const largest = new Uint8Array(LIMITS.keyBytes);
  assertEquals(itemKeyOf(largest, largest).length, LIMITS.storedKeyBytes);
});

Deno.test("stored key: a key has another stored key in each database, but the same partition", () => {
  const database = fc.nat(LIMITS.databases);
  fc.assert(fc.property(key, key, database, database, (a, b, one, other) => {
    const stored = storedKeyOf(a, one);
    assertEquals(readStoredKey(stored), { key: a, ...(one > 0 && { database: one }) });
    assertEquals(equalBytes(stored, storedKeyOf(b, other)), equalBytes(a, b) && one === other);
    assertEquals(partitionOf(stored, 1024), partitionOf(storedKeyOf(a), 1024));
  }));
  assertEquals(storedKeyOf(encodeUtf8("cart"), 2).toHex(), "ff0003" + "02" + "63617274");
});

Deno.test("stored key: the decoder refuses invalid keys", () => {
  assertEquals(readStoredKey(Uint8Array.of(255, 1, 7, 0, 1, 2, 9)), null);
  const invalid = [[255, 0], [255, 0, 2], [255, 1], [255, 1, 7], [255, 1, 7, 0], [255, 1, 7, 0, 1], [
    255,
    1,
    7,
    0,
    2,
    3,
  ]];
  invalid.push([255, 0, 3], [255, 0, 3, 0, 7], [255, 0, 3, 17, 7]);
  for (const bytes of invalid) assertEquals(readStoredKey(Uint8Array.from(bytes)), null, `${bytes}`);
});
