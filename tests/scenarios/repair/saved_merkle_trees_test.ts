/**
 * Tests that a node with the `lsm` engine does not scan its data. At startup it must load its saved hash (Merkle) trees
 * instead of rebuilding them, even after a power cut. Expiry and tombstone collection must read only the keys that they
 * remove.
 */

import { encodeObject } from "../../../actors/dynamo/object/codec.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { EngineOpener } from "../../../actors/node/stores.ts";
import { objectOf } from "../../../actors/replica_store/testing/counted_records.ts";
import type { ScanPage } from "../../../storage/engine/engine.ts";
import { isLocal } from "../../../storage/engine/local.ts";
import { diskWith, fileWith } from "../../../storage/env/wrapped_disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const ALL = [0, 1, 2];
const PARTITIONS = 4;
const VALUE_BYTES = 1_000;
const keyOf = (n: number) => (Math.imul(n, 0x9e3779b1) >>> 0).toString(16);

/** What the replica store of each node has read: bytes of its disk, and objects of its engine. */
interface Reads {
  readonly bytes: number[];
  readonly objects: number[];
}

function counting(index: number, { bytes, objects }: Reads): EngineOpener {
  return async (name, options, store) => {
    if (store === "hints") return await openEngine(name, options);
    const count = (sizeBytes: number) => (bytes[index]! += sizeBytes, sizeBytes);
    const disk = diskWith(options.disk, {
      open(...how) {
        const file = options.disk.open(...how);
        return fileWith(file, { read: (...what) => count(file.read(...what)) });
      },
      prefetch: (...what) => options.disk.prefetch(...what).then(count),
    });
    const engine = await openEngine(name, { ...options, disk });
    const [get, scan] = [engine.get.bind(engine), engine.scan.bind(engine)];
    engine.get = (partition: number, key: Uint8Array) => (objects[index]!++, get(partition, key));
    // A prefetch tries the lookup that follows it. Both together read the object once.
    const prefetching = engine.prefetching!;
    const prefetchKey = prefetching.prefetchKey.bind(prefetching);
    prefetching.prefetchKey = (...what) => {
      const [before, sizeBytes] = [objects[index]!, prefetchKey(...what)];
      objects[index] = before;
      return sizeBytes;
    };
    engine.scan = (range) => {
      const page = scan(range) as ScanPage;
      if (!isLocal(range.partition)) objects[index]! += page.entries.length;
      return page;
    };
    return engine;
  };
}

function onCountingStage(play: (stage: Stage, reads: Reads) => Promise<void>): Promise<void> {
  const reads = { bytes: [0, 0, 0], objects: [0, 0, 0] };
  // A store of this size needs small leaves. Otherwise a few differing keys would be a large part of it.
  const tuning = { leafKeys: 8, gcEveryMs: 2_000, gcWaitMs: 2_000 };
  return onStage({
    nodes: 3,
    node: { partitions: PARTITIONS, storage: { engine: "lsm", reserveBytes: 0 } },
    internals: (index) => ({ tuning, openEngine: counting(index, reads) }),
  }, (stage) => play(stage, reads));
}

/** Gives all nodes these objects without any local records, lets the tree rebuild build those, and stops the nodes. */
async function fill(stage: Stage, keys: number, recordOf: (n: number) => Uint8Array): Promise<void> {
  const { cluster, world } = stage;
  const changes = Array.from({ length: keys }, (_, n) => {
    const key = encodeUtf8(keyOf(n));
    return { partition: partitionOf(key, PARTITIONS), key, record: recordOf(n) };
  });
  const open = (index: number) =>
    openEngine("lsm", { ...world.environment(nodeName(index)), directory: "data/lsm", sync: "always" });
  for (const index of ALL) {
    await cluster.stop(index);
    const engine = await open(index);
    await engine.write(changes);
    await engine.close();
  }
  await start(stage, ALL);
  await untilUsersSynced(stage);
  for (const index of ALL) await cluster.stop(index);
}

async function start({ cluster }: Stage, indexes: readonly number[]): Promise<void> {
  await Promise.all(indexes.map((index) => cluster.start(index)));
}

async function untilUsersSynced(stage: Stage): Promise<void> {
  for (const index of ALL) {
    await stage.until(async () => {
      const { repair, store } = await statusOf(stage, index);
      return repair.unknown + store.incomplete === 0;
    });
  }
}

/** Cuts all power amid writes, and tears the tail of each log. Returns the keys of the acknowledged writes. */
async function cutAmidWrites({ cluster, world }: Stage, value: string): Promise<string[]> {
  await using client = await cluster.connect();
  const acknowledged: string[] = [];
  let next = 0;
  await Promise.allSettled(ALL.map(async () => {
    while (acknowledged.length < 16) {
      const key = keyOf(next++);
      await client.set(key, value);
      if (acknowledged.push(key) !== 16) continue;
      for (const index of ALL) cluster.kill(index, { power: true });
    }
  }));
  for (const name of ALL.map(nodeName)) {
    const { disk } = world.environment(name);
    const log = disk.list("data/lsm/wal").filter((file) => file.endsWith(".seg")).sort().at(-1);
    const file = disk.open(`data/lsm/wal/${log}`, { write: true });
    file.write(new Uint8Array(64), file.size()); // the file has grown, but its data has not arrived
    world.killNode(name);
  }
  return acknowledged;
}

Deno.test("a node reads under 5 % of its data after a clean start, and after a power cut even if one node stays down", () =>
  onCountingStage(async (stage, { bytes }) => {
    const keys = 30_000;
    const assertFewReads = (what: string) => {
      const percent = 100 * Math.max(...bytes) / (keys * VALUE_BYTES);
      assert(percent > 0 && percent < 5, `${percent} % were read ${what}`);
    };
    const record = encodeObject(objectOf({ sizeBytes: VALUE_BYTES }));
    await fill(stage, keys, () => record);
    for (const index of ALL) stage.world.disk(nodeName(index)).readMs = 0.5;
    bytes.fill(0);
    await start(stage, ALL);
    await untilUsersSynced(stage);
    assertFewReads("after a clean start");
    for (const up of [ALL, [0, 1]]) {
      const value = `${up.length} nodes return`;
      const acknowledged = await cutAmidWrites(stage, value);
      assertEquals(
        new Set(acknowledged.map((key) => partitionOf(encodeUtf8(key), PARTITIONS))).size,
        PARTITIONS,
      );
      bytes.fill(0);
      await start(stage, up);
      await using client = await stage.cluster.connect({ to: [0] });
      for (const key of acknowledged) {
        const read = () => client.get(key, { sloppy: false, timeoutMs: 500 }).catch(() => null);
        await stage.until(async () => (await read())?.texts()[0] === value);
      }
      if (up === ALL) await untilUsersSynced(stage);
      else assertEquals((await statusOf(stage, 0)).store.incomplete, PARTITIONS, "the tail was torn");
      assertFewReads(`after a power cut, when ${value}`);
    }
  }));

Deno.test("from its start until the tombstones are collected, a replica reads at most five objects per expired key", () =>
  onCountingStage(async (stage, { objects }) => {
    // The memory holds one key for each partition. The lifetimes are spread evenly, and only some of them end here.
    const firstMs = stage.world.environment("harness").clock.wall() + 15_000;
    await fill(stage, 2_000, (n) => encodeObject(objectOf({ expiresMs: Math.floor(firstMs) + 40 * n })));
    objects.fill(0);
    await start(stage, ALL);
    await stage.sleep(15_000);
    await stage.until(async () => (await statusOf(stage, 0)).store.tombstones.collected >= 200);
    for (const index of ALL) {
      const { known, collected } = (await statusOf(stage, index)).store.tombstones;
      assert(
        objects[index]! <= 5 * (known + collected),
        `${objects[index]} reads for ${known + collected} keys`,
      );
    }
  }));
