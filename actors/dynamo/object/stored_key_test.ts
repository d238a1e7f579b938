import fc from "fast-check";
import { compareBytes, equalBytes } from "../../../storage/util/bytes.ts";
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
const item = fc.record({ parent: key, type: fc.nat(3), name: bytesOf(0) });
type Item = { readonly parent: Uint8Array; readonly type: number; readonly name: Uint8Array };

const storedItem = ({ parent, type, name }: Item) => itemKeyOf(parent, type, name);

Deno.test("stored key: different keys and Redis collection items get different stored keys, and decoding returns the original key or item", () => {
  fc.assert(fc.property(key, key, item, item, (a, b, one, other) => {
    assertEquals(readStoredKey(storedKeyOf(a)), { key: a });
    assertEquals(readStoredKey(storedItem(one)), {
      key: one.parent,
      item: { type: one.type, name: one.name },
    });
    assertEquals([clientKeyOf(storedKeyOf(a)), clientKeyOf(storedItem(one))], [a, one.parent]);
    assertEquals(equalBytes(storedKeyOf(a), storedKeyOf(b)), equalBytes(a, b));
    assert(!equalBytes(storedKeyOf(a), storedItem(one)));
    const isSame = one.type === other.type && equalBytes(one.parent, other.parent) &&
      equalBytes(one.name, other.name);
    assertEquals(equalBytes(storedItem(one), storedItem(other)), isSame);
  }));
});

Deno.test("stored key: keys keep their order, and items of collections are sorted by the collection's key, then by type and name", () => {
  fc.assert(fc.property(key, key, item, item, (a, b, one, other) => {
    assertEquals(Math.sign(compareBytes(storedKeyOf(a), storedKeyOf(b))), Math.sign(compareBytes(a, b)));
    const order = compareBytes(one.parent, other.parent) || one.type - other.type ||
      compareBytes(one.name, other.name);
    assertEquals(Math.sign(compareBytes(storedItem(one), storedItem(other))), Math.sign(order));
  }));
});

Deno.test("stored key: a scan by prefix finds exactly the items of those Redis collections whose keys have the prefix", () => {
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

Deno.test("stored key: the longest keys and the longest items of collections fit the limit", () => {
  const most = new Uint8Array(LIMITS.keyBytes);
  assertEquals(itemKeyOf(most, 3, most).length, LIMITS.storedKeyBytes);
});

Deno.test("stored key: the decoder refuses invalid keys", () => {
  const invalid = [[255, 0], [255, 0, 2], [255, 1], [255, 1, 7], [255, 1, 7, 0], [255, 1, 7, 0, 1], [
    255,
    1,
    7,
    0,
    2,
    3,
  ]];
  for (const bytes of invalid) assertEquals(readStoredKey(Uint8Array.from(bytes)), null, `${bytes}`);
});
