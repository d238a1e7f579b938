import * as fc from "fast-check";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { ledgerKeyOf, LOCKS_DATABASE, storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { chooseWinner } from "../dynamo/object/winner.ts";
import { CountingRun, Tallies } from "./tallies.ts";
import { CountedRecords, keyOf, objectOf, PARTITION } from "./testing/counted_records.ts";
import { indexOver } from "./testing/saved_index.ts";

const REQUEST = { epoch: 1, partitions: [PARTITION] };
const DATABASES = [0, 1, 15];

/** A store with one partition, and a map of its objects to compare with. */
class Store extends CountedRecords {
  readonly index = indexOver(this.engine);
  readonly #objects = new Map<string, { database: number; object: StoredObject | null }>();

  put(database: number, n: number, object: StoredObject | null): void {
    this.putStored(storedKeyOf(keyOf(n), database), object);
    this.#objects.set(`${database} ${n}`, { database, object });
  }

  putStored(key: Uint8Array, object: StoredObject | null): void {
    const before = this.engine.get(PARTITION, key);
    void this.index.write([{ partition: PARTITION, key, record: object && encodeObject(object), before }]);
  }

  fill(database: number, count: number, object = objectOf({})): void {
    for (let n = 0; n < count; n++) this.put(database, n, object);
  }

  /** @param isHurried whether the request's time is up after its first step */
  run(isHurried = false): CountingRun {
    let now = 0;
    return new CountingRun(
      this.index.tallies,
      { mayList: () => true },
      { now: () => isHurried ? now += 1_000 : 0 },
    );
  }

  /** Returns null if the store cannot tell. */
  count(database: number, atMs: number | null = 0): number | null {
    for (;;) {
      const { unfinished, keys, roots } = this.run().count({ ...REQUEST, database, atMs });
      if (unfinished.length === 0) return roots[0] ? keys[0]! : null;
    }
  }

  estimate(): Record<number, number> {
    for (;;) {
      const { unfinished, databases } = this.run().estimate(REQUEST);
      if (unfinished.length === 0) {
        return Object.fromEntries(databases.map(({ database, keys }) => [database, keys[0]!]));
      }
    }
  }

  countExpected(wanted: number, atMs: number): number {
    return this.#objects.values().filter(({ database, object }) => {
      const winner = object && chooseWinner(object.siblings);
      return database === wanted && !!winner && !winner.tombstone && (winner.expiresMs ?? Infinity) > atMs;
    }).toArray().length;
  }
}

async function checkRandomHistories(): Promise<void> {
  const expiring = fc.integer({ min: 1, max: 9 }).map((expiresMs) => objectOf({ expiresMs }));
  const lasting = [null, objectOf(null), objectOf({}), objectOf({}, null), objectOf(null, {})];
  // The keys from 0xff00 on are escaped, or lie behind the reserved keys.
  const n = fc.oneof(fc.nat(299), fc.integer({ min: 0xff00, max: 0xff03 }));
  const step = fc.record({
    database: fc.constantFrom(...DATABASES, LOCKS_DATABASE),
    n,
    object: fc.oneof(expiring, fc.constantFrom(...lasting)),
    then: fc.constantFrom("nothing", "nothing", "some counting", "some estimating", "count"),
    atMs: fc.nat(10),
  });
  const sizes = fc.tuple(...DATABASES.map(() => fc.constantFrom(0, 2, 300)));
  const property = fc.property(sizes, fc.array(step, { maxLength: 40, size: "max" }), (sizes, steps) => {
    const store = new Store();
    for (const key of [termKeyOf(PARTITION), ledgerKeyOf(PARTITION)]) store.putStored(key, objectOf({}));
    for (const [at, database] of DATABASES.entries()) store.fill(database, sizes[at]!);
    for (const { database, n, object, then, atMs } of steps) {
      store.put(database, n, object);
      if (database === LOCKS_DATABASE) continue;
      if (then === "some counting") store.run(true).count({ ...REQUEST, database, atMs });
      if (then === "some estimating") store.run(true).estimate(REQUEST);
      if (then === "count") assertEquals(store.count(database, atMs), store.countExpected(database, atMs));
    }
    const expected = DATABASES.filter((database) => store.countExpected(database, 0) > 0);
    assertEquals(Object.keys(store.estimate()).map(Number), expected);
    for (const database of DATABASES) {
      assertEquals(store.count(database, 5), store.countExpected(database, 5));
    }
  });
  await fc.assert(property, { numRuns: 40, endOnFailure: true });
}

Deno.test(
  "counts are exact and estimates name every database, whatever is written between the steps of a scan",
  checkRandomHistories,
);

testWithSubstitutes(
  "planted bug: writes do not adjust the tallies; the random histories notice",
  async () => {
    substituteMethod(Tallies.prototype, "onWrite", () => () => {});
    await assertRejects(checkRandomHistories, Error, "Property failed");
  },
);

Deno.test("a partition is scanned once, and later counts read only the values that have expired", () => {
  const store = new Store();
  store.fill(0, 3_000);
  assertEquals(store.run().count({ ...REQUEST, database: 0, atMs: 0 }).unfinished, [PARTITION]);
  assertEquals(store.count(0), 3_000);
  store.put(0, 1, objectOf(null));
  store.put(0, 2, objectOf({ expiresMs: 50 }));
  store.reads = 0;
  assertEquals([store.count(0, 49), store.reads], [2_999, 0]);
  assertEquals([store.count(0, 50), store.reads], [2_998, 1]);
});

Deno.test("an estimate reads only a sample of each database, follows writes, and drops an emptied database", () => {
  const store = new Store();
  store.fill(0, 3_000);
  store.fill(3, 1_000);
  store.fill(7, 1);
  while (store.index.trees.rebuildSlice() === "more") continue;
  store.reads = 0;
  const first = store.estimate();
  assert(store.reads < 200, `${store.reads} records were read`);
  assert(Math.abs(first[0]! - 3_000) < 150 && Math.abs(first[3]! - 1_000) < 150, JSON.stringify(first));
  store.fill(0, 3_500);
  store.fill(3, 1_000, objectOf(null));
  assertEquals(store.estimate(), { 0: first[0]! + 500, 7: 1 });
});

Deno.test("a store gives no count if the time is unknown, or a sibling outlives the expiring winner", () => {
  const store = new Store();
  store.put(0, 1, objectOf({ expiresMs: 5 }));
  store.put(1, 1, objectOf({}, { expiresMs: 5 }));
  store.put(2, 1, objectOf({}));
  assertEquals([store.count(0, null), store.count(1, 9), store.count(2, null)], [null, null, 1]);
});

Deno.test("a partition is counted again after its tree was discarded, or a damaged record was replaced", () => {
  const store = new Store();
  store.fill(0, 5);
  assertEquals(store.count(0), 5);
  void store.engine.write([{ partition: PARTITION, key: keyOf(0), record: null }]);
  store.index.trees.rebuild(PARTITION);
  while (store.index.trees.rebuildSlice() === "more") continue;
  assertEquals(store.count(0), 4);
  void store.index.write([{ partition: PARTITION, key: keyOf(1), record: encodeObject(objectOf(null)) }]);
  while (store.index.trees.rebuildSlice() === "more") continue;
  assertEquals(store.count(0), 3);
});
