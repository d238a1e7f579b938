/**
 * Sets up a cluster with prefilled stores, in which one node misses writes during an outage. Counts the bytes that the
 * nodes read from disk, so that tests can measure the cost of catching up.
 */

import { encodeObject } from "../../../actors/dynamo/object/codec.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { EngineOpener } from "../../../actors/node/stores.ts";
import type { Tuning } from "../../../actors/node/tuning.ts";
import { objectOf } from "../../../actors/replica_store/testing/counted_records.ts";
import { diskWith, fileWith } from "../../../storage/env/wrapped_disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage, others, type Stage, statusOf } from "./stage.ts";
import { redisAt } from "./counter_clients.ts";

export const VALUE_BYTES = 1_000;
const TINY_CACHE = { cacheBytes: 16 * 1024 };
/** The node that misses the writes. */
export const AWAY = 2;

export function keyOf(n: number): string {
  return (Math.imul(n, 0x9e3779b1) >>> 0).toString(16);
}

export interface StoreOptions {
  readonly nodes: number;
  readonly keys: number;
  readonly partitions: number;
  readonly tuning: Tuning;
  readonly seed?: number;
}

export interface FilledStage extends Stage {
  readonly all: readonly number[];
  /** The bytes that all engines have read from their disks. */
  readonly read: { bytes: number };
}

/** Starts a cluster whose owners hold `keys` values in tables. Its caches are too small to hide a read. */
export function onFilledStage(
  options: StoreOptions,
  play: (stage: FilledStage) => Promise<void>,
): Promise<void> {
  const { nodes, partitions, tuning, seed = 1 } = options;
  const read = { bytes: 0 };
  const count = (sizeBytes: number) => {
    read.bytes += sizeBytes;
    return sizeBytes;
  };
  const openCounted: EngineOpener = async (name, options) => {
    const disk = diskWith(options.disk, {
      open(...how) {
        const file = options.disk.open(...how);
        return fileWith(file, { read: (...what) => count(file.read(...what)) });
      },
      prefetch: (...what) => options.disk.prefetch(...what).then(count),
    });
    const engine = await openEngine(name, { ...options, ...TINY_CACHE, disk });
    // The search for dead data runs at its own pace, with or without an outage, so its reads would only add noise.
    engine.reclaim = () => Promise.resolve();
    return engine;
  };
  return onStage({
    nodes,
    seed,
    node: { partitions, resp: { port: REDIS_PORT }, storage: { engine: "lsm", reserveBytes: 0 } },
    internals: { tuning, openEngine: openCounted },
  }, async (stage) => {
    const storeStage = { ...stage, all: others(nodes), read };
    await fill(storeStage, options);
    await play(storeStage);
  });
}

async function fill(stage: FilledStage, { keys, partitions }: StoreOptions): Promise<void> {
  const { cluster, world, all } = stage;
  const client = await cluster.connect();
  const { members, owners } = await client.admin("ring", {});
  await client.close();
  const record = encodeObject(objectOf({ sizeBytes: VALUE_BYTES }));
  const changes = Array.from({ length: keys }, (_, n) => {
    const key = encodeUtf8(keyOf(n));
    return { partition: partitionOf(key, partitions), key, record };
  });
  for (const index of all) {
    const member = members.findIndex(({ id }) => id === cluster.node(index).id);
    await cluster.stop(index);
    const environment = world.environment(nodeName(index));
    const engine = await openEngine("lsm", { ...environment, directory: "data/lsm", sync: "always" });
    await engine.write(changes.filter(({ partition }) => owners[partition]!.includes(member)));
    await engine.close();
  }
  await Promise.all(all.map((index) => cluster.start(index)));
  await untilCaughtUp(stage);
}

/** Waits until no hint or missed key is left, and every node has compared all its partitions since this call. */
export async function untilCaughtUp(stage: FilledStage): Promise<void> {
  const begunMs = stage.world.now();
  for (const index of stage.all) {
    await stage.until(async () => {
      const { repair, store, hints } = await statusOf(stage, index);
      const isCompared = (repair.oldestComparedMs ?? Infinity) < stage.world.now() - begunMs;
      return isCompared && repair.unknown + store.incomplete + hints.count + repair.missedKeys.length === 0;
    });
  }
}

/** The number of keys that anti-entropy has repaired, as reported by all nodes. */
export async function countRepairs(stage: FilledStage): Promise<number> {
  const statuses = await Promise.all(stage.all.map((index) => statusOf(stage, index)));
  return statuses.reduce((sum, { repair }) => sum + repair.keysRepaired, 0);
}

export const OUTAGES = {
  "a graceful stop": ({ cluster }: Stage) => cluster.stop(AWAY),
  "a crash": ({ cluster }: Stage) => void cluster.kill(AWAY),
  "a network partition": ({ cluster }: Stage) => void cluster.cutOff(AWAY),
};

export async function endOutage({ cluster, all }: FilledStage): Promise<void> {
  cluster.reconnect(AWAY);
  if (cluster.nodes.length < all.length) await cluster.start(AWAY);
}

/** Overwrites the keys through two nodes that are not away. */
export async function overwrite(
  stage: Stage,
  port: "native" | "Redis",
  keys: readonly string[],
): Promise<void> {
  const value = `${stage.world.now()}`.padEnd(VALUE_BYTES, ".");
  await Promise.all([0, 1].map(async (index) => {
    const own = keys.filter((_, n) => n % 2 === index);
    if (port === "native") {
      await using client = await stage.cluster.connect({ to: [index] });
      await Promise.all(own.map((key) => client.set(key, value)));
      return;
    }
    const redis = await redisAt(stage, index);
    assertEquals(await redis.pipeline(own.map((key) => ["SET", key, value])), own.map(() => "OK"));
    redis.close();
  }));
}
