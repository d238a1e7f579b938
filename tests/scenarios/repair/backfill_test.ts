/**
 * Tests backfill, in which a node copies the data that it lacks from the other owners. The backfill must complete
 * although the node's store crashes, its disk is slow or compaction is busy, and the store must not serve reads from an
 * incomplete copy.
 */

import { assert, assertEquals, fail } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { Trees } from "../../../actors/replica_store/trees.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { tablePath } from "../../../storage/lsm/table.ts";
import { openEngine } from "../../../storage/open.ts";
import { nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

async function fill({ cluster }: Stage, keys: number, valueBytes: number): Promise<void> {
  const client = await cluster.connect({ to: [0] });
  const value = new Uint8Array(valueBytes);
  for (let n = 0; n < keys; n++) {
    value[0] = n;
    await client.put(`k${n}`, value.slice(), { w: 3, timeoutMs: 30_000 });
  }
}

/** Wait until the node reports that it serves. Returns how many keys its store holds then. */
async function keysOnceServing({ sleep }: Stage, client: Client): Promise<number> {
  for (let waitedMs = 0; waitedMs < 30_000; waitedMs += 100) {
    const status = await client.admin("status", {}).catch(() => null);
    if (status?.state === "serving") return status.store.engine.keys;
    await sleep(100);
  }
  return fail("it does not serve");
}

Deno.test("if a store crashes while it fetches lost data, it serves reads only after it has fetched everything again", () =>
  onStageWithPast({ nodes: 3, node: { partitions: 1, storage: { persist: false } } }, async (stage) => {
    const { cluster, sleep } = stage;
    await fill(stage, 60, 100 * 1024);
    for (let round = 0; round < 20; round++) {
      cluster.kill(2);
      await cluster.start(2);
      const client = await cluster.connect({ to: [2] });
      await sleep(round);
      cluster.node(2).crash("replica_store");
      assertEquals(await keysOnceServing(stage, client), 60, `round ${round}`);
      await client.close();
    }
  }));

Deno.test("a node with a slow disk fetches all its lost data from the other owners, and reads are not delayed", () =>
  onStageWithPast({ nodes: 3, node: { partitions: 1, storage: { engine: "memory" } } }, async (stage) => {
    const { cluster, world, until } = stage;
    await fill(stage, 6, 2 * 1024 * 1024);
    cluster.kill(2);
    const { disk } = world.environment(nodeName(2));
    for (const file of disk.list("data/memory")) disk.remove(`data/memory/${file}`);
    disk.remove("data/memory");
    await cluster.start(2);
    Object.assign(world.disk(nodeName(2)).faults, { syncMinMs: 1_000, syncMaxMs: 1_000 });
    const client = await cluster.connect({ to: [2] });
    await until(async () => (await client.admin("status", {})).store.engine.keys > 0);
    const began = world.now();
    await client.get("k0", { r: 2 });
    assert(world.now() - began < 400, "the store is not blocked while the disk is");
    assertEquals(await keysOnceServing(stage, client), 6);
  }));

Deno.test("a join ends beside a steady overwrite that keeps compaction busy", () => {
  const KEYS = 400;
  const sizes = {
    memtableBytes: 16_384,
    tableBytes: 16_384,
    levelBytes: 32_768,
    sliceBytes: 8_192,
    level0Tables: 2,
  };
  const internals = opening("data", (name, options) => openEngine(name, { ...options, ...sizes }));
  return onStageWithPast({ nodes: 3, machines: 4, internals }, async (stage) => {
    const { cluster, sleep, until } = stage;
    const client = await cluster.connect({ to: [0] });
    const values = new Map<string, string>();
    let writes = 0;
    const write = async () => {
      const [key, value] = [`k${writes % KEYS}`, `${writes++} `.padEnd(1_000, "compressible")];
      await client.set(key, value);
      values.set(key, value);
    };
    while (writes < KEYS) await write();
    await cluster.start(3);
    // Compaction alone needs more than this limit.
    const set = { maxBytesPerS: 100_000, isPaused: false };
    for (const index of others(4)) {
      await (await cluster.connect({ to: [index] })).admin("background", { set });
    }
    let isOver = false;
    const overwritten = (async () => {
      while (!isOver) await Promise.all([write(), sleep(20)]);
    })();
    await sleep(2_000);
    const joiner = await cluster.connect({ to: [3] });
    assert((await joiner.admin("join", { known: cluster.node(0).address })).ok);
    const debts: number[] = [];
    await until(async () => {
      for (const index of others(3)) {
        debts.push((await statusOf(stage, index)).store.engine.compactionDebtBytes);
      }
      return await isAtRest(joiner, 4);
    });
    isOver = true;
    await overwritten;
    assert(debts.filter((debt) => debt > 0).length > debts.length / 2, `${debts}`);
    for (const [key, value] of values) assertEquals((await joiner.get(key)).texts(), [value]);
  });
});

for (const [rebuildMs, isAwaited] of [[2_000, true], [15_000, true], [60_000, false]] as const) {
  const outcome = isAwaited ? "the other owners list few keys" : "the backfill ends without the tree";
  Deno.test(`if a hash tree takes ${rebuildMs} ms to rebuild after a corrupted block, ${outcome}`, () => {
    const KEYS = 1_000;
    const engines: Engine[] = [];
    const internals = (index: number) =>
      opening("data", async (name, options) => {
        const uncompressed = { ...options, compressFrom: Infinity }; // so that the values fill most of the table
        engines[index] = await openEngine(name, uncompressed);
        return engines[index];
      });
    return onStage({ nodes: 3, node: { partitions: 1 }, internals }, async (stage) => {
      const { world, sleep, until } = stage;
      await fill(stage, KEYS, 500);
      await sleep(1_000);
      await engines[0]!.compact();
      using _scope = replacementScope();
      const rebuildsAt = world.now() + rebuildMs;
      replaceMethod(Trees.prototype, "rebuildSlice", (original) =>
        function (this: Trees) {
          return world.now() < rebuildsAt ? "failed" : original.call(this);
        });
      let listedKeys = 0;
      replaceMethod(Trees.prototype, "keys", (original) =>
        function (this: Trees, ...args) {
          const page = original.apply(this, args);
          listedKeys += page.keys.length;
          return page;
        });
      const disk = world.disk(nodeName(0));
      const scrubbing = engines[0]!.scrubbing!;
      const { number, sizeBytes } = scrubbing.filesToScrub().toSorted((a, b) =>
        b.sizeBytes - a.sizeBytes
      )[0]!;
      disk.flipBit(tablePath("data/lsm", number), Math.floor(sizeBytes / 2));
      assertEquals((await scrubbing.scrub(number, () => Promise.resolve())).length, 1);
      await until(async () => listedKeys > 0 && (await statusOf(stage, 0)).state === "serving");
      assertEquals(listedKeys < KEYS / 2, isAwaited, `${listedKeys} keys were listed`);
    });
  });
}
