import * as fc from "fast-check";
import { compareBytes, toHex } from "../util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { KeyOrder } from "./key_order.ts";
import { KeyIndex } from "./key_index.ts";
import { KeyTable } from "./key_table.ts";

/** The simple model of a key index: maps keys in hex to their records. */
type Model = Map<string, Uint8Array>;

const step = fc.record({
  key: fc.nat(50).map((n) => new Uint8Array(1 + n % 7 * (n % 3)).fill(n).with(0, 19 * n)),
  size: fc.option(fc.oneof(fc.nat(200), fc.constantFrom(32_768, 40_000)), { freq: 2 }),
  scans: fc.boolean(),
});

function like(model: Model, index: KeyIndex, partition: number): void {
  const expected = [...model].map(([hex, record]) => ({ key: Uint8Array.fromHex(hex), record }))
    .sort((a, b) => compareBytes(a.key, b.key));
  const page = index.scan({ partition, limit: 1e9, limitBytes: Infinity });
  assertEquals(page.entries.length, expected.length);
  expected.forEach(({ key, record }, i) => {
    assert(compareBytes(page.entries[i]!.key, key) === 0, "key");
    assert(compareBytes(page.entries[i]!.record, record) === 0, "record");
  });
}

/**
 * Apply random steps to a key index and to a Map. Both must then have the same content. To find a planted bug, use more
 * runs and end at the first failure.
 */
async function matchesModel(numRuns: number, endOnFailure: boolean): Promise<void> {
  const property = fc.property(fc.array(step, { maxLength: 300 }), (steps) => {
    const index = new KeyIndex();
    const model: Model = new Map();
    steps.forEach(({ key, size, scans }, serial) => {
      const record = size === null ? null : new Uint8Array(size).fill(serial);
      index.apply({ partition: 3, key, record }, serial);
      if (record) model.set(toHex(key), record);
      else model.delete(toHex(key));
      assertEquals(index.keys, model.size);
      assertEquals(index.get(3, key), record);
      if (scans) like(model, index, 3);
    });
    like(model, index, 3);
    for (const hex of model.keys()) {
      index.apply({ partition: 3, key: Uint8Array.fromHex(hex), record: null }, 0);
    }
    assertEquals([index.keys, index.arena.liveBytes, index.partitions().length], [0, 0, 0]);
  });
  await fc.assert(property, { numRuns, endOnFailure });
}

Deno.test("key index: after any changes it has the same keys and records as a Map", () =>
  matchesModel(100, false));

/** Replace a method by a broken one, and check that the property fails. */
async function planted<T>(
  prototype: T,
  method: keyof T,
  broken: (this: T, ...parameters: never[]) => unknown,
): Promise<void> {
  const whole = Object.getOwnPropertyDescriptor(prototype, method)!;
  Object.defineProperty(prototype, method, { ...whole, value: broken });
  try {
    await assertRejects(() => matchesModel(20_000, true));
  } finally {
    Object.defineProperty(prototype, method, whole);
  }
}

Deno.test("planted bug is caught: the key table keeps removed keys, or the key order misses a change", async () => {
  await planted(KeyTable.prototype, "remove", () => {});
  await planted(KeyOrder.prototype, "insert", () => {});
  await planted(KeyOrder.prototype, "remove", () => {});
});

Deno.test("key index: the memory of overwritten records is freed, and buffers returned by get() never change", () => {
  const index = new KeyIndex();
  const keys = Array.from({ length: 5000 }, (_, i) => new TextEncoder().encode(`key ${i}`));
  const given: { view: Uint8Array; fill: number }[] = [];
  for (let round = 0; round < 20; round++) {
    for (const [i, key] of keys.entries()) {
      index.apply({ partition: i % 16, key, record: new Uint8Array(100).fill(round) }, round);
    }
    given.push({ view: index.get(0, keys[0]!)!, fill: round });
  }
  for (const { view, fill } of given) assert(view.every((byte) => byte === fill));
  for (const [i, key] of keys.entries()) assertEquals(index.get(i % 16, key)?.[99], 19);
  const live = index.arena.liveBytes;
  const held = index.arena.slabBytes;
  assert(held <= 2 * live + 2 * 256 * 1024, `${held} bytes held for ${live}`);
});

Deno.test("key index: a scan returns all keys in order, however many keys were added since the previous scan", () => {
  const index = new KeyIndex();
  const model: Model = new Map();
  let serial = 0;
  for (const count of [500, 0, 1, 30, 3000, 2, 700]) {
    for (let i = 0; i < count; i++) {
      const key = new TextEncoder().encode(`${(++serial * 7919) % 10_007}`);
      const record = Uint8Array.of(serial & 255);
      index.apply({ partition: 0, key, record }, 0);
      model.set(toHex(key), record);
    }
    like(model, index, 0);
  }
});

Deno.test("key index: a record that is part of a larger buffer is copied, and other records are kept by reference", () => {
  const index = new KeyIndex();
  const key = Uint8Array.of(1);
  const own = new Uint8Array(50_000);
  index.apply({ partition: 0, key, record: own }, 0);
  assertEquals(index.get(0, key)?.buffer, own.buffer);
  const part = new Uint8Array(1_000_000).subarray(7, 50_007);
  index.apply({ partition: 0, key, record: part }, 0);
  assertEquals(index.get(0, key)?.buffer.byteLength, 50_000);
});

Deno.test("key index: dropping a partition leaves the other partitions unchanged", () => {
  const index = new KeyIndex();
  for (let i = 0; i < 100; i++) {
    index.apply({ partition: i % 2, key: Uint8Array.of(i), record: Uint8Array.of(i) }, 0);
  }
  index.drop(0);
  index.drop(9);
  assertEquals(index.partitions(), [1]);
  assertEquals([index.keys, index.arena.liveBytes, index.count(0), index.count(1)], [50, 100, 0, 50]);
  index.apply({ partition: 0, key: Uint8Array.of(2), record: Uint8Array.of(9) }, 0);
  assertEquals(index.get(0, Uint8Array.of(2)), Uint8Array.of(9));
  assertEquals(index.get(1, Uint8Array.of(3)), Uint8Array.of(3));
});
