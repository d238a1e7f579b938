import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { isDeleted } from "../dynamo/object/pruning.ts";
import { CountedRecords, keyOf, numberOf, objectOf, PARTITION } from "./testing/counted_records.ts";
import { KnownKeys } from "./upkeep_index.ts";

/** A deleted object, and one that has a value beside a tombstone. */
const [DELETED, ALIVE] = [objectOf(null), objectOf(null, {})];
const [A, B] = [keyOf(1), keyOf(2)];

Deno.test("known keys: a deleted key is listed only once, and is forgotten when it gets a value or its tombstone is removed", () => {
  const tombstones = new KnownKeys(isDeleted);
  tombstones.note(3, A, null);
  for (const key of [A, B, A]) tombstones.note(3, key, DELETED);
  tombstones.note(3, keyOf(9), null);
  assertEquals([tombstones.size, tombstones.of(3, 9), tombstones.of(3, 1)], [2, [A, B], [A]]);
  tombstones.note(3, A, ALIVE);
  assertEquals([tombstones.size, tombstones.partitions()], [1, [3]]);
  tombstones.note(3, B, null);
  assertEquals([tombstones.size, tombstones.partitions()], [0, []]);
});

Deno.test("known keys: at most 1,000 tombstones per partition are indexed; one scan of heads finds the rest", async () => {
  const [tombstones, stage] = [new KnownKeys(isDeleted), new CountedRecords()];
  const large = objectOf({ sizeBytes: 2_000 });
  for (let n = 0; n < 10_000; n++) {
    const [number, object] = [n * 7 % 10_000, n % 2 === 0 ? DELETED : large];
    stage.store(number, object);
    tombstones.note(PARTITION, keyOf(number), object);
  }
  for (let round = 0; round < 5; round++) {
    assertEquals([tombstones.size, await tombstones.search(stage.records)], [1_000, "done"]);
    for (const gone of tombstones.of(PARTITION, 2_000)) {
      stage.store(numberOf(gone), null);
      tombstones.note(PARTITION, gone, null);
    }
    while (await tombstones.search(stage.records) === "more") continue;
  }
  assertEquals(tombstones.size, 0);
  assert(stage.readBytes < 4_000_000, `${stage.readBytes} bytes were read, of 10,000,000`);
});

Deno.test("known keys: after a partition was dropped, none of its deleted keys is remembered", async () => {
  const tombstones = new KnownKeys(isDeleted);
  for (let n = 0; n < 1_100; n++) tombstones.note(3, keyOf(n), DELETED);
  tombstones.forget(3);
  const searched = await tombstones.search(new CountedRecords().records);
  assertEquals([tombstones.size, tombstones.partitions(), searched], [0, [], "done"]);
});

Deno.test("known keys: at most 65,536 tombstones are indexed in total; the rest wait until there is room", async () => {
  const [tombstones, stage] = [new KnownKeys(isDeleted), new CountedRecords()];
  tombstones.size = 65_535; // as if other partitions had this many keys
  stage.store(numberOf(A), DELETED);
  for (const partition of [3, PARTITION]) tombstones.note(partition, A, DELETED);
  await tombstones.search(stage.records);
  assertEquals([tombstones.size, tombstones.of(PARTITION, 1)], [65_536, []]);
  tombstones.note(3, A, null);
  await tombstones.search(stage.records);
  assertEquals(tombstones.of(PARTITION, 1), [A]);
});

Deno.test("known keys: long keys take at most 8 MiB, and a key that goes makes room for another", () => {
  const tombstones = new KnownKeys(isDeleted);
  const key = new Uint8Array(1024);
  for (let partition = 0; partition < 5_000; partition++) tombstones.note(partition, key, DELETED);
  assertEquals(tombstones.size, 4_096);
  tombstones.forget(0);
  tombstones.note(1, key, null);
  for (const partition of [5_000, 5_001, 5_002]) tombstones.note(partition, key, DELETED);
  assertEquals(tombstones.size, 4_096);
});
