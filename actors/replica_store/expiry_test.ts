import * as fc from "fast-check";
import { EngineError } from "../../storage/engine/engine.ts";
import { dataPartition } from "../../storage/engine/local.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { indexOver } from "./testing/saved_index.ts";
import { CountedRecords, keyOf, numberOf, objectOf, PARTITION } from "./testing/counted_records.ts";

/** Each owner of a partition waits this much longer than the previous owner. */
const DELAY_PER_RANK_MS = 15_000;
/** If an expired key was not deleted, it is reported again after this time. */
const AGAIN_MS = 30_000;

/** An index for four partitions. Only partition 2 has keys. */
class Stage extends CountedRecords {
  readonly index = indexOver(this.engine);
  override readonly records = this.index.records;
  readonly expiry = this.index.expiry;

  /** Writes one value for each of these expiry times. A value with the time `Infinity` never expires. */
  put(key: number, ...expires: readonly number[]): void {
    const object = objectOf(...expires.map((expiresMs) => ({ expiresMs })));
    this.store(key, object);
  }

  delete(key: number): void {
    this.store(key, objectOf(null));
  }

  /**
   * All keys that are due at this time. `rank` is the position of this node among the owners; -1 if it is not an owner.
   */
  dueAt(nowMs: number, rank = 0): number[] {
    const due: number[] = [];
    for (let chunks = 0;; chunks++) {
      assert(chunks < 100, "it never ends");
      const chunk = this.expiry.nextChunk(4, nowMs, (partition) => {
        assert(partition < 4, "there is no such partition");
        return partition === 2 ? rank : -1;
      });
      if (chunk === null) return due;
      due.push(...chunk.due.map(numberOf));
    }
  }
}

Deno.test("expiry: a key counts as expired when all of its values have expired, and not before", () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  stage.put(2, 900_000);
  stage.put(3, Infinity);
  stage.put(4, 1_000, Infinity);
  stage.put(5, 1_000, 2_000);
  assertEquals(stage.dueAt(999), []);
  assertEquals(stage.dueAt(1_000), [1]);
  assertEquals(stage.dueAt(1_999), []);
  assertEquals(stage.dueAt(2_000), [5]);
  stage.delete(1);
  stage.delete(5);
  assertEquals(stage.dueAt(899_999), []);
  assertEquals(stage.dueAt(900_000), [2]);
});

Deno.test("expiry: an expired key that was not deleted is reported again after 30 seconds", () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  assertEquals(stage.dueAt(1_000), [1]);
  assertEquals(stage.dueAt(1_000 + AGAIN_MS - 1), []);
  assertEquals(stage.dueAt(1_000 + AGAIN_MS), [1]);
});

Deno.test("expiry: the first owner of a key reports it as expired, and the second owner only some time later", () => {
  const stage = new Stage();
  stage.expiry.timeIndex.rewind(0, 1_000); // a partition that belongs to other nodes
  stage.put(1, 1_000);
  stage.put(2, 5_000);
  assertEquals(stage.dueAt(900_000, -1), []);
  assertEquals(stage.dueAt(1_000 + DELAY_PER_RANK_MS - 1, 1), []);
  assertEquals(stage.dueAt(1_000 + DELAY_PER_RANK_MS, 1), [1]);
  stage.delete(1);
  assertEquals(stage.dueAt(900_000, 1), [2]);
});

Deno.test("expiry: only the keys that are due are read, each once", () => {
  const stage = new Stage();
  for (let key = 0; key < 3_000; key++) stage.put(key, key % 10 === 0 ? 1_000 + key : Infinity);
  for (let nowMs = 1_000; nowMs <= 4_000; nowMs += 100) {
    for (const key of stage.dueAt(nowMs)) stage.delete(key);
  }
  assertEquals([stage.dueAt(900_000), stage.reads], [[], 300]);
});

Deno.test("expiry: a key follows its changed time to live, and a dropped partition is forgotten", () => {
  const stage = new Stage();
  for (const key of [1, 2, 3]) stage.put(key, 5_000);
  stage.put(1, 1_000);
  stage.put(2, 9_000);
  stage.put(3, Infinity);
  assertEquals([stage.dueAt(1_000), stage.dueAt(8_999), stage.dueAt(9_000)], [[1], [], [2]]);
  stage.index.forget(PARTITION);
  assertEquals(stage.dueAt(900_000), []);
});

Deno.test("expiry: a key that cannot be read now is looked at again", () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  stage.records.isClosed = true;
  assertEquals(stage.dueAt(1_000), []);
  stage.records.isClosed = false;
  assertEquals(stage.dueAt(1_000 + AGAIN_MS), [1]);
});

Deno.test("expiry: a partition whose time index cannot be read does not keep the others waiting", async () => {
  const stage = new Stage();
  const { timeIndex, timeIndex: { local } } = stage.expiry;
  const scan = local.scan.bind(local);
  local.scan = (options) => {
    if (dataPartition(options.partition) === 0) throw new EngineError("io", "a bad sector");
    return scan(options);
  };
  timeIndex.rewind(0, 0);
  stage.put(1, 1_000);
  const next = () => stage.expiry.nextChunk(4, 1_000, () => 0);
  assertThrows(next, EngineError);
  assertEquals((await next())?.due.map(numberOf), [1]);
  assertThrows(next, EngineError);
});

Deno.test("expiry: the stored object decides, and an item without its object is read only once", async () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  await stage.records.engine.write([{ partition: PARTITION, key: keyOf(1), record: null }]);
  assertEquals([stage.dueAt(1_000), stage.dueAt(900_000), stage.reads], [[], [], 1]);
});

Deno.test("expiry: many keys with the same time are reported once each, and so is an older key that comes later", () => {
  const stage = new Stage();
  const keys = Array.from({ length: 200 }, (_, n) => n + 1);
  for (const key of keys) stage.put(key, 1_000);
  assertEquals(stage.dueAt(1_000), keys);
  for (const key of keys) stage.delete(key);
  stage.put(0, 500);
  assertEquals(stage.dueAt(1_000), [0]);
});

Deno.test("expiry: after any writes, exactly the expired keys are due", async () => {
  const write = fc.tuple(fc.nat(20), fc.oneof(fc.nat(8), fc.constant(Infinity)));
  const rounds = fc.array(fc.array(write), { maxLength: 15 });
  await fc.assert(fc.property(rounds, (rounds) => {
    const [stage, model] = [new Stage(), new Map<number, number>()];
    for (const [nowMs, writes] of rounds.entries()) {
      for (const [key, ttlMs] of writes) stage.put(key, nowMs + ttlMs), model.set(key, nowMs + ttlMs);
      const expired = [...model.keys()].filter((key) => model.get(key)! <= nowMs);
      assertEquals(new Set(stage.dueAt(nowMs)), new Set(expired));
      for (const key of expired) stage.delete(key), model.delete(key);
    }
  }));
});

Deno.test("expiry: keys whose deletes always fail slowly do not hide those behind them, and count as its lag", () => {
  const stage = new Stage();
  for (let key = 0; key < 300; key++) stage.put(key, 1_000 + key);
  const reported: number[] = [];
  for (let step = 1; step <= 6; step++) {
    const nowMs = 1_000 + step * AGAIN_MS;
    reported.push(...(stage.expiry.nextChunk(4, nowMs, () => 0))!.due.map(numberOf));
    assertEquals(stage.expiry.lagMs(nowMs, () => 0), step * AGAIN_MS);
  }
  assertEquals([new Set(reported).size, reported[300]], [300, 0]);
  for (let key = 0; key < 300; key++) stage.delete(key);
  assertEquals([stage.dueAt(900_000), stage.expiry.lagMs(900_000, () => 0)], [[], 0]);
});
