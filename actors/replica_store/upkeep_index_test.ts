import { assertEquals } from "../../storage/util/testing/assert.ts";
import { isDeleted } from "../dynamo/object/history.ts";
import { KnownKeys } from "./upkeep_index.ts";

/** A deleted object, and one that has a value beside a tombstone. */
const [DELETED, ALIVE] = [objectOf(true), objectOf(true, false)];
const [A, B] = [keyOf(1), keyOf(2)];

function objectOf(...tombstones: readonly boolean[]) {
  return { siblings: tombstones.map((tombstone) => ({ tombstone })) } as never;
}

function keyOf(n: number): Uint8Array {
  return Uint8Array.of(n >> 8, n & 255);
}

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

Deno.test("known keys: at most 1,000 tombstones per partition are indexed; a later rescan finds the rest", () => {
  const tombstones = new KnownKeys(isDeleted);
  for (const partition of [3, 4]) {
    for (let n = 0; n < 1_100; n++) tombstones.note(partition, keyOf(n), DELETED);
  }
  assertEquals([tombstones.size, tombstones.takeExhausted()], [2_000, null]);
  for (const partition of [4, 3]) {
    for (const gone of tombstones.of(partition, 2_000)) tombstones.note(partition, gone, null);
    assertEquals([tombstones.takeExhausted(), tombstones.takeExhausted()], [partition, null]);
  }
  assertEquals(tombstones.size, 0);
});

Deno.test("known keys: after a partition was dropped, none of its deleted keys is remembered", () => {
  const tombstones = new KnownKeys(isDeleted);
  for (let n = 0; n < 1_100; n++) tombstones.note(3, keyOf(n), DELETED);
  tombstones.forget(3);
  assertEquals([tombstones.size, tombstones.partitions(), tombstones.takeExhausted()], [0, [], null]);
});

Deno.test("known keys: at most 65,536 tombstones are indexed in total; the rest wait until there is room", () => {
  const tombstones = new KnownKeys(isDeleted);
  tombstones.size = 65_535; // as if other partitions had this many keys
  for (const partition of [3, 4]) tombstones.note(partition, A, DELETED);
  assertEquals([tombstones.size, tombstones.of(4, 1), tombstones.takeExhausted()], [65_536, [], null]);
  tombstones.note(3, A, null);
  assertEquals(tombstones.takeExhausted(), 4);
});
