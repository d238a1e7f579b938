import fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { ExpiryIndex } from "./expiry.ts";
import { CountedRecords, keyOf, numberOf, objectOf, PARTITION } from "./testing/counted_records.ts";

/** Each owner of a partition waits this much longer than the previous owner. */
const DELAY_PER_RANK_MS = 15_000;
/** If an expired key was not deleted, it is reported again after this time. */
const AGAIN_MS = 30_000;

/** An {@link ExpiryIndex} for four partitions. Only partition 2 has keys. */
class Stage extends CountedRecords {
  readonly expiry: ExpiryIndex;

  /** @param maxKeys how many keys fit into the index */
  constructor(maxKeys = Infinity) {
    super();
    this.expiry = new ExpiryIndex(this.records, maxKeys * 132);
  }

  /** Writes one value for each of these expiry times. A value with the time `Infinity` never expires. */
  put(key: number, ...expires: readonly number[]): void {
    const object = objectOf(...expires.map((expiresMs) => ({ expiresMs })));
    this.store(key, object);
    this.expiry.note(PARTITION, keyOf(key), object);
  }

  delete(key: number): void {
    this.store(key, objectOf(null));
    this.expiry.note(PARTITION, keyOf(key), objectOf(null));
  }

  /**
   * All keys that are due at this time. `rank` is the position of this node among the owners; -1 if it is not an owner.
   */
  async dueAt(nowMs: number, rank = 0): Promise<number[]> {
    const due: number[] = [];
    for (let chunks = 0;; chunks++) {
      assert(chunks < 100, "it never ends");
      const chunk = await this.expiry.nextChunk(4, nowMs, (partition) => {
        assert(partition < 4, "there is no such partition");
        return partition === 2 ? rank : -1;
      });
      if (chunk === null) return due;
      due.push(...chunk.due.map(numberOf));
    }
  }
}

Deno.test("expiry: a key counts as expired when all of its values have expired, and not before", async () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  stage.put(2, 900_000);
  stage.put(3, Infinity);
  stage.put(4, 1_000, Infinity);
  stage.put(5, 1_000, 2_000);
  assertEquals(await stage.dueAt(999), []);
  assertEquals(await stage.dueAt(1_000), [1]);
  assertEquals(await stage.dueAt(1_999), []);
  assertEquals(await stage.dueAt(2_000), [5]);
  stage.delete(1);
  stage.delete(5);
  assertEquals(await stage.dueAt(899_999), []);
  assertEquals(await stage.dueAt(900_000), [2]);
});

Deno.test("expiry: an expired key that was not deleted is reported again after 30 seconds", async () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  assertEquals(await stage.dueAt(1_000), [1]);
  assertEquals(await stage.dueAt(1_000 + AGAIN_MS - 1), []);
  assertEquals(await stage.dueAt(1_000 + AGAIN_MS), [1]);
});

Deno.test("expiry: the first owner of a key reports it as expired, and the second owner only some time later", async () => {
  const stage = new Stage();
  stage.expiry.note(0, keyOf(1), objectOf({ expiresMs: 1_000 })); // a partition that belongs to other nodes
  stage.put(1, 1_000);
  stage.put(2, 5_000);
  assertEquals(await stage.dueAt(900_000, -1), []);
  assertEquals(await stage.dueAt(1_000 + DELAY_PER_RANK_MS - 1, 1), []);
  assertEquals(await stage.dueAt(1_000 + DELAY_PER_RANK_MS, 1), [1]);
  stage.delete(1);
  assertEquals(await stage.dueAt(900_000, 1), [2]);
});

Deno.test("expiry: only the keys that are due are read, each once", async () => {
  const stage = new Stage();
  for (let key = 0; key < 3_000; key++) stage.put(key, key % 10 === 0 ? 1_000 + key : Infinity);
  for (let nowMs = 1_000; nowMs <= 4_000; nowMs += 100) {
    for (const key of await stage.dueAt(nowMs)) stage.delete(key);
  }
  assertEquals([await stage.dueAt(900_000), stage.reads], [[], 300]);
});

Deno.test("expiry: a key follows its changed time to live, and a dropped partition is forgotten", async () => {
  const stage = new Stage();
  for (const key of [1, 2, 3]) stage.put(key, 5_000);
  stage.put(1, 1_000);
  stage.put(2, 9_000);
  stage.put(3, Infinity);
  assertEquals([await stage.dueAt(1_000), await stage.dueAt(8_999), await stage.dueAt(9_000)], [[1], [], [
    2,
  ]]);
  stage.expiry.forget(PARTITION);
  assertEquals(await stage.dueAt(900_000), []);
});

Deno.test("expiry: a key that cannot be read now is looked at again", async () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  stage.records.isClosed = true;
  assertEquals(await stage.dueAt(1_000), []);
  stage.records.isClosed = false;
  assertEquals(await stage.dueAt(1_000 + AGAIN_MS), [1]);
});

Deno.test("expiry: if the keys do not fit into the index, one scan serves many of them", async () => {
  const stage = new Stage(200);
  for (let key = 0; key < 1_000; key++) stage.put(key, 1 + key * 7 % 1_000);
  for (let nowMs = 1; nowMs <= 1_000; nowMs++) {
    const due = await stage.dueAt(nowMs);
    assertEquals(due.map((key) => 1 + key * 7 % 1_000), [nowMs]);
    stage.delete(due[0]!);
  }
  assert(stage.reads > 4_000 && stage.reads < 12_000, `${stage.reads} reads`);
});

Deno.test("expiry: a value that is written behind a scan is still found", async () => {
  const stage = new Stage(2);
  for (let key = 1; key < 600; key++) stage.put(key, key < 590 ? Infinity : 1_000);
  while (stage.reads < 256) await stage.expiry.nextChunk(4, 1_000, () => 0);
  stage.put(0, 2_000);
  for (const key of await stage.dueAt(1_000)) stage.delete(key);
  assertEquals((await stage.dueAt(2_000)).includes(0), true);
});

Deno.test("expiry: however small the index is, exactly the expired keys are due", async () => {
  const write = fc.tuple(fc.nat(20), fc.oneof(fc.nat(8), fc.constant(Infinity)));
  const rounds = fc.array(fc.array(write), { maxLength: 15 });
  await fc.assert(fc.asyncProperty(fc.integer({ min: 1, max: 12 }), rounds, async (maxKeys, rounds) => {
    const [stage, twin] = [new Stage(maxKeys), new Map<number, number>()];
    for (const [nowMs, writes] of rounds.entries()) {
      for (const [key, ttlMs] of writes) stage.put(key, nowMs + ttlMs), twin.set(key, nowMs + ttlMs);
      const expired = [...twin.keys()].filter((key) => twin.get(key)! <= nowMs);
      assertEquals(new Set(await stage.dueAt(nowMs)), new Set(expired));
      for (const key of expired) stage.delete(key), twin.delete(key);
    }
  }));
});
