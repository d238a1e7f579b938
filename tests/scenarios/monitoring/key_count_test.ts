/**
 * The number of keys in a node's metrics, status and backups must be the number that a client would count, without old
 * versions and deleted keys. Listing a store's partitions must not scan the deletion markers of emptied partitions.
 */

import { nodeMetrics } from "../../../net/http/metrics.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { MergingCursor } from "../../../storage/lsm/cursor.ts";
import { LsmEngine } from "../../../storage/lsm/engine.ts";
import { ENGINES } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const KEYS = Array.from({ length: 100 }, (_, at) => `key ${at}`);

/** The versions of a key end up in several tables. */
const internals: NodeInternals = {
  openEngine: (name, options) =>
    openEngine(name, { ...options, ...{ memtableBytes: 8_000, level0Tables: 100 } }),
};

async function assertKeys(stage: Stage, keys: number, directory: string): Promise<void> {
  const status = await statusOf(stage, 0);
  assertEquals(nodeMetrics(status).denamo_keys?.[2], keys, "metric");
  assertEquals(status.store.keys, keys, "status");
  await using client = await stage.cluster.connect();
  const begun = await client.admin("backup", { directory, alone: true });
  assert(begun.ok);
  await stage.until(async () => {
    const progress = await client.admin("backupProgress", { number: begun.number });
    if (!progress.ok || !progress.outcome?.ok) return false;
    assertEquals(progress.outcome.keys, keys, "backup");
    return true;
  });
}

for (const engine of ENGINES) {
  Deno.test(`denamo_keys, status and backups count neither old versions nor deleted keys (${engine})`, () =>
    onStage({ nodes: 1, node: { storage: { engine } }, internals }, async (stage) => {
      await using client = await stage.cluster.connect();
      for (const value of "1234") for (const key of KEYS) await client.set(key, value);
      await client.increment(KEYS[0]!); // leaves a term, which is no key
      await assertKeys(stage, KEYS.length, "/overwritten");
      await client.deleteMany(KEYS.slice(10));
      await assertKeys(stage, 10, "/deleted");
      stage.cluster.kill(0);
      await stage.cluster.start(0);
      await stage.until(async () => (await statusOf(stage, 0)).store.trees.unknown === 0);
      await assertKeys(stage, 10, "/restarted");
      await using next = await stage.cluster.connect();
      await next.deleteMany(KEYS);
      await assertKeys(stage, 0, "/empty");
    }));
}

const REQUESTS: Record<string, (stage: Stage) => Promise<void>> = {
  async "the count of keys"(stage) {
    const statuses = await Promise.all([0, 1, 2, 3].map((index) => statusOf(stage, index)));
    assertEquals(statuses.map(({ store }) => store.keys).sort(), [0, 1, 1, 1]);
  },
  async "a round of collection after hinted handoff"({ cluster, world, sleep }) {
    await using client = await cluster.connect({ to: [0] });
    world.network.partition([nodeName(3)], [0, 1, 2].map(nodeName));
    for (const key of KEYS) await client.set(key, "value".repeat(100), { w: 3 });
    world.network.heal();
    await sleep(30_000);
    await client.deleteMany(KEYS);
    await sleep(30_000);
  },
  async "a leave"({ cluster, until }) {
    await using client = await cluster.connect({ to: [0] });
    assert((await client.admin("leave", { ids: [cluster.node(3).id] })).ok);
    await until(async () => (await client.admin("clusterState", {})).members.length === 3);
  },
};

for (const [name, request] of Object.entries(REQUESTS)) {
  Deno.test(`${name} lists the partitions without walking the removal markers of emptied ones`, async () => {
    using _ = replacementScope();
    const steps = { all: 0, inListings: 0 };
    replaceMethod(LsmEngine.prototype, "reclaim", () => () => Promise.resolve());
    replaceMethod(MergingCursor.prototype, "next", (original) =>
      function (this: MergingCursor) {
        steps.all++;
        return original.call(this);
      });
    replaceMethod(LsmEngine.prototype, "partitions", (original) =>
      function (this: LsmEngine, ...options) {
        const before = steps.all;
        const partitions = original.apply(this, options);
        steps.inListings += steps.all - before;
        return partitions;
      });
    const tuning = { gcEveryMs: 500, gcWaitMs: 2_000 };
    await onStage({ nodes: 4, internals: { ...internals, tuning } }, async (stage) => {
      await using client = await stage.cluster.connect({ to: [0] });
      for (const key of KEYS) await client.set(key, "value");
      await client.deleteMany(KEYS);
      await stage.sleep(15_000);
      await client.set("kept", "value", { w: 3 });
      await request(stage);
      assertEquals((await statusOf(stage, 0)).store.tombstones.known, 0);
      assertEquals(steps.inListings, 0);
    });
  });
}
