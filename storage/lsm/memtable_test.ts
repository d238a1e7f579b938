import * as fc from "fast-check";
import { assertEquals } from "../util/testing/assert.ts";
import { hashKey } from "../keys/key_table.ts";
import { REMOVED } from "./cursor.ts";
import { Memtable } from "./memtable.ts";
import { PARTITION_BYTES, partitionOf } from "./table_key.ts";

const PARTITIONS = [0, 1, 700];
const KEYS = [0, 1, 2, 3].map((byte) => Uint8Array.of(byte, byte));

/** A record, null to remove the key, or undefined to drop the partition. */
const change = fc.record({
  partition: fc.constantFrom(...PARTITIONS),
  key: fc.constantFrom(...KEYS),
  record: fc.oneof(fc.uint8Array({ maxLength: 3 }), fc.constant(null), fc.constant(undefined)),
});

/** The simple model of a memtable: maps each partition to its keys and their records. A removed key has null. */
type Model = Map<number, Map<Uint8Array, Uint8Array | null>>;

function entriesOf(memtable: Memtable): unknown[] {
  const entries: unknown[] = [];
  for (const cursor = memtable.cursor(); cursor.valid; cursor.next()) {
    const { key, keyBytes, bytes, recordAt, recordBytes } = cursor;
    const record = recordBytes === REMOVED ? null : bytes.slice(recordAt, recordAt + recordBytes);
    entries.push([partitionOf(key), key.slice(PARTITION_BYTES, keyBytes), record]);
  }
  return entries;
}

function check(memtable: Memtable, model: Model, dropped: ReadonlySet<number>): void {
  const all = PARTITIONS.flatMap((partition) =>
    KEYS.filter((key) => model.get(partition)!.has(key))
      .map((key) => [partition, key, model.get(partition)!.get(key)!] as const)
  );
  assertEquals(entriesOf(memtable), all);
  const live = all.flatMap(([, key, record]) => record === null ? [] : [key.length + record.length]);
  assertEquals(
    [memtable.keys, memtable.liveBytes],
    [live.length, live.reduce((sum, bytes) => sum + bytes, 0)],
  );
  assertEquals(memtable.isEmpty, all.length === 0 && dropped.size === 0);
  for (const partition of PARTITIONS) {
    const records = [...model.get(partition)!.values()];
    assertEquals(memtable.removed(partition), records.filter((record) => record === null).length);
    assertEquals(memtable.count(partition), records.filter((record) => record !== null).length);
    for (const key of KEYS) {
      const unknown = dropped.has(partition) ? null : undefined;
      const expected = model.get(partition)!.get(key);
      assertEquals(memtable.get(partition, hashKey(key), key), expected === undefined ? unknown : expected);
    }
  }
}

Deno.test("memtable: after any changes it has the same keys, records and counts as a Map", async () => {
  await fc.assert(fc.property(fc.array(change, { maxLength: 20 }), (changes) => {
    const memtable = new Memtable(1, 1);
    const model: Model = new Map(PARTITIONS.map((partition) => [partition, new Map()]));
    const dropped = new Set<number>();
    check(memtable, model, dropped);
    for (const { partition, key, record } of changes) {
      if (record === undefined) {
        memtable.drop(partition);
        model.get(partition)!.clear();
        dropped.add(partition);
      } else {
        memtable.apply({ partition, key, record });
        model.get(partition)!.set(key, record);
      }
      check(memtable, model, dropped);
    }
  }));
});
