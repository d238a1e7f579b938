/**
 * Tests nodes whose data is not cached in memory, on disks that take 5 ms for every read. Disk reads must run
 * concurrently in the background, so that they do not block the node or delay requests for cached keys.
 */

import type { EngineOpener } from "../../../actors/node/stores.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const READ_MS = 5;
const VALUE = "v".repeat(1_000);
const SIZES = { memtableBytes: 32_768, tableBytes: 32_768, blockBytes: 1024, compressFrom: Infinity };
const keysOf = (name: string, length: number) => Array.from({ length }, (_, k) => `${k} ${name}`);

/** Gives all disks a latency, and counts their reads from now on. */
function slowDown({ world }: Stage, nodes: number): { read: number; prefetch: number } {
  const counts = { read: 0, prefetch: 0 };
  for (let index = 0; index < nodes; index++) {
    const disk = world.disk(nodeName(index));
    disk.readMs = READ_MS;
    disk.beforeEach = (operation) => {
      if (operation === "read" || operation === "prefetch") counts[operation]++;
    };
  }
  return counts;
}

for (const engine of ["lsm", "bitcask"] as const) {
  Deno.test(`${engine} on a slow disk: 64 cold gets end within 50 ms, read one block per replica, and delay no hot key`, () => {
    const engines: Engine[] = [];
    const open: EngineOpener = async (name, options, store) => {
      const opened = await openEngine(name, { ...options, ...SIZES });
      if (store === "data") engines.push(opened);
      return opened;
    };
    return onStage(
      { nodes: 3, node: { storage: { engine } }, internals: { openEngine: open } },
      async (stage) => {
        const { cluster, world, sleep } = stage;
        await using client = await cluster.connect();
        const [warm, cold] = [keysOf("warm", 300), keysOf("cold", 64)];
        await Promise.all([...warm, ...cold, "hot"].map((key) => client.set(key, VALUE)));
        await sleep(500);
        await Promise.all(engines.map((opened) => opened.compact()));
        assert(engine === "bitcask" || engines[0]!.stats().files > 12);
        // Bitcask has no cache of its own. It answers without the disk only for an absent key.
        const hot = engine === "lsm" ? "hot" : "absent";
        const counts = slowDown(stage, 3);
        await Promise.all(warm.map((key) => client.get(key, { r: 3 })));
        for (let n = 0; n < 3; n++) await client.get(hot, { r: 3 });
        const timeOf = async (key: string) => {
          const beganMs = world.now();
          assertEquals((await client.get(key, { r: 3 })).values.length, key === "absent" ? 0 : 1);
          return world.now() - beganMs;
        };
        counts.read = counts.prefetch = 0;
        const [coldMs, hotMs] = await Promise.all([Promise.all(cold.map(timeOf)), timeOf(hot)]);
        await sleep(100);
        assert(
          Math.min(...coldMs) >= READ_MS && Math.max(...coldMs) <= 50,
          `the cold keys took ${coldMs} ms`,
        );
        assert(hotMs < READ_MS, `the hot key took ${hotMs} ms`);
        assert(counts.read + counts.prefetch <= 1.2 * 3 * cold.length, JSON.stringify(counts));
      },
    );
  });

  Deno.test(`${engine} on a slow disk: writes, changes, listings, hints, expiry and collection read nothing in place`, () => {
    const engines = new Set<Engine>();
    const open: EngineOpener = async (name, options) => {
      const opened = await openEngine(name, { ...options, ...SIZES });
      engines.add(opened);
      return opened;
    };
    const internals = { openEngine: open, tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
    return onStage({ nodes: 4, node: { storage: { engine } }, internals }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      for (const index of [0, 1, 2, 3]) world.environment(nodeName(index)).disk.isSlow = () => true;
      await using client = await cluster.connect({ to: [0] });
      const keys = [...keysOf("a", 20), "{t}1", "{t}2"];
      const flush = () => Promise.all([...engines].map((opened) => engine === "lsm" && opened.compact()));
      await client.increment("counter");
      world.network.partition([nodeName(3)], [0, 1, 2].map(nodeName));
      await sleep(5_000);
      await Promise.all(keys.map((key) => client.set(key, VALUE)));
      await flush();
      const counts = slowDown(stage, 4);
      await Promise.all(keys.map((key) => client.set(key, VALUE, { ttlMs: 10_000 })));
      await client.increment("counter");
      await flush();
      assertEquals((await Array.fromAsync(client.list({ prefix: "{t}" }))).length, 2);
      world.network.heal();
      await sleep(11_000).then(flush);
      await until(async () => (await statusOf(stage, 0)).store.tombstones.collected > 0);
      assert(counts.prefetch > 100, `${counts.prefetch} prefetches`);
      assertEquals(counts.read, 0);
    });
  });
}

Deno.test("on a slow disk, listings without a tag read the partitions in parallel, and nothing in place", () => {
  let data: Engine;
  const open: EngineOpener = async (name, options, store) => {
    const opened = await openEngine(name, { ...options, ...SIZES });
    if (store === "data") data = opened;
    return opened;
  };
  const node = { partitions: 256, storage: { engine: "lsm" } } as const;
  return onStage({ nodes: 1, node, internals: { openEngine: open } }, async (stage) => {
    await using client = await stage.cluster.connect();
    await client.setMany(keysOf("cold", 600).map((key) => [key, VALUE]));
    await data.compact();
    const counts = slowDown(stage, 1);
    await client.getMany(keysOf("cold", 60)); // from now on, the node knows that its disk is slow
    counts.read = 0;
    for (const listing of [client.list({ prefix: "42" }), client.keys({ prefix: "42" })]) {
      const beganMs = stage.world.now();
      assertEquals((await Array.fromAsync<unknown>(listing)).length, 11);
      const tookMs = stage.world.now() - beganMs;
      assert(tookMs < 256 * READ_MS / 3, `the listing took ${tookMs} ms`);
    }
    assertEquals(counts.read, 0);
  });
});

Deno.test("on a slow disk, the first DBSIZE reads nothing in place, and the next one reads nothing at all", () => {
  let data: Engine;
  const open: EngineOpener = async (name, options, store) => {
    const opened = await openEngine(name, { ...options, ...SIZES });
    if (store === "data") data = opened;
    return opened;
  };
  const node = { resp: { port: PORT }, storage: { engine: "lsm" } } as const;
  return onStage({ nodes: 1, node, internals: { openEngine: open } }, async (stage) => {
    const { cluster, world } = stage;
    await using client = await cluster.connect();
    const redis = await RedisClient.connect(world.environment("redis").network, {
      host: nodeName(0),
      port: PORT,
    });
    await client.setMany(keysOf("cold", 600).map((key) => [key, VALUE]));
    await data.compact();
    world.environment(nodeName(0)).disk.isSlow = () => true;
    const counts = slowDown(stage, 1);
    assertEquals([await redis.ask("DBSIZE"), counts.read], [600, 0]);
    assert(counts.prefetch > 0);
    counts.prefetch = 0;
    assertEquals([await redis.ask("DBSIZE"), counts], [600, { read: 0, prefetch: 0 }]);
  });
});

Deno.test("if the prefetches of one node hang, the others serve its keys, although it still answers probes", () =>
  onStage({ nodes: 3, node: { storage: { engine: "bitcask" } } }, async ({ cluster, world, sleep }) => {
    await using client = await cluster.connect();
    const keys = keysOf("a", 12);
    const callAll = () =>
      keys.flatMap((key) => [client.set(key, VALUE), client.get(key), client.increment(`${key} count`)]);
    await Promise.all(callAll());
    world.environment(nodeName(0)).disk.isSlow = () => true;
    world.disk(nodeName(0)).readMs = 20_000;
    await Promise.allSettled(callAll()); // these calls make the prefetches hang
    await sleep(3_000);
    const beganMs = world.now();
    await Promise.all(callAll());
    assert(world.now() - beganMs < 2_000, `the calls took ${world.now() - beganMs} ms`);
  }));
