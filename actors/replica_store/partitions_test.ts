import { EngineError } from "../../storage/engine/engine.ts";
import { assertEquals, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { KEY, objectOf, settled, storeStage } from "./testing/store_stage.ts";

const ASK = { timeoutMs: 1_000 };
const OTHERS = ["b0".repeat(16), "c0".repeat(16)];
const RECORD = objectOf("v");
/** One record in each of three partitions. */
const HELD = [1, 2, 3].map((partition) => ({ partition, key: KEY, record: RECORD }));
const NOT_DROPPED = "a partition could not be dropped yet";

/** Returns the owners of a ring in which the store's node owns all partitions except these. */
function without(...partitions: readonly number[]): { owners: number[][] } {
  return { owners: [0, 1, 2, 3].map((partition) => partitions.includes(partition) ? [1, 2] : [0, 1, 2]) };
}

Deno.test("partitions: after a store drops partitions, it uses a new id in version vectors, and keeps that id while it drops no more", async () => {
  const { store, ring, stop } = await storeStage({ held: HELD, others: OTHERS });
  const sizeBytes = KEY.length + RECORD.length;
  const all = {
    partitions: [1, 2, 3],
    keys: [1, 1, 1],
    bytes: [sizeBytes, sizeBytes, sizeBytes],
    diskBytes: [0, 0, 0],
  };
  assertEquals(await store.ask("partitionSizes", {}, ASK), all);
  const before = (await store.ask("describe", {}, ASK)).writerId;
  await ring(2, without(1, 2));
  store.tell("tidy", {});
  assertEquals(await store.ask("partitionSizes", {}, ASK), {
    partitions: [3],
    keys: [1],
    bytes: [sizeBytes],
    diskBytes: [0],
  });
  const { writerId } = await store.ask("describe", {}, ASK);
  assertNotEquals(writerId, before);
  store.tell("tidy", {});
  assertEquals((await store.ask("describe", {}, ASK)).writerId, writerId, "nothing more was dropped");
  await stop();
});

Deno.test("partitions: a partition is not dropped twice at the same time, and a failed attempt is repeated", async () => {
  const drops: number[] = [];
  let dropping = Promise.withResolvers<void>();
  const dropPartition = (partition: number) => {
    drops.push(partition);
    return dropping.promise;
  };
  const stage = await storeStage({ held: HELD, others: OTHERS, ring: without(2), engine: { dropPartition } });
  stage.store.tell("tidy", {});
  await settled();
  assertEquals(drops, [2]);
  const { reject } = dropping;
  dropping = Promise.withResolvers();
  reject(new EngineError("io", "the disk says no"));
  await stage.advance(9_999);
  assertEquals(drops, [2]);
  await stage.advance(1);
  assertEquals([drops, stage.lines.filter((line) => line.includes(NOT_DROPPED)).length], [[2, 2], 1]);
  await stage.stop();
});

Deno.test("partitions: no error is logged if dropping a partition fails because the store was closed", async () => {
  const { promise, reject } = Promise.withResolvers<void>();
  const stage = await storeStage({
    held: HELD,
    others: OTHERS,
    ring: without(2),
    engine: { dropPartition: () => promise },
  });
  await stage.stop();
  reject(new EngineError("closed", "closed"));
  await settled();
  assertEquals(stage.lines.filter((line) => line.includes(NOT_DROPPED)), []);
});

Deno.test("partitions: a node does not answer requests about the hash tree of a partition that it does not own", async () => {
  const stage = await storeStage({ others: OTHERS });
  const { store } = stage;
  await stage.ring(2, { owners: [[1, 2], [0, 1, 2], [0, 1, 2], [0, 1, 2]] });
  const { ok, digests } = await store.ask("treeRoots", { epoch: 2, partitions: [0, 1] }, ASK);
  assertEquals([ok, digests.map((digest) => digest !== null)], [true, [false, true]]);
  const listing = { confirms: [], limit: 1, shows: "hashes", withDeleted: false } as const;
  const answers = async (partition: number) => {
    const range = { partition, epoch: 2, after: null, upTo: null };
    const all = await Promise.all([
      store.ask("treeChunks", { ...range, limit: 1 }, ASK),
      store.ask("treeDigests", { ...range, cuts: [null, null] }, ASK),
      store.ask("treeKeys", range, ASK),
      store.ask("listPartitions", { ...range, ...listing, partitions: [partition] }, ASK)
        .then(({ refused }) => ({ ok: refused.length === 0 })),
      store.ask("treeObjects", { ...range, keys: [KEY] }, ASK),
    ]);
    return all.map(({ ok }) => ok);
  };
  assertEquals([await answers(0), await answers(1)], [Array(5).fill(false), Array(5).fill(true)]);
  await stage.stop();
});
