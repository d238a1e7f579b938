/** A node fetches lost data from the other owners, while its store crashes or its disk is slow. */

import { MOVER_CORE } from "../../../actors/repair/mover.ts";
import { REFILLER_CORE } from "../../../actors/repair/refiller.ts";
import { assert, assertEquals, fail } from "../../../actors/runtime/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { machine, onStage, type Stage, statusOf } from "../stage.ts";
import { isAtRest } from "../under_load.ts";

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
  onStage({ nodes: 3, node: { partitions: 1, storage: { persist: false } } }, async (stage) => {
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
  onStage({ nodes: 3, node: { partitions: 1, storage: { engine: "memory" } } }, async (stage) => {
    const { cluster, world, until } = stage;
    await fill(stage, 6, 2 * 1024 * 1024);
    cluster.kill(2);
    const { disk } = world.environment(machine(2));
    for (const file of disk.list("data/memory")) disk.remove(`data/memory/${file}`);
    disk.remove("data/memory");
    await cluster.start(2);
    Object.assign(world.disk(machine(2)).faults, { syncMinMs: 1_000, syncMaxMs: 1_000 });
    const client = await cluster.connect({ to: [2] });
    await until(async () => (await client.admin("status", {})).store.engine.keys > 0);
    const began = world.now();
    await client.get("k0", { r: 2 });
    assert(world.now() - began < 400, "the store is not blocked while the disk is");
    assertEquals(await keysOnceServing(stage, client), 6);
  }));

/** Ends a move although an owner lacks data, so that only the refiller protects the writes. */
const isSettled: typeof MOVER_CORE.isSettled = (ring, motion, reports) =>
  MOVER_CORE.isSettled(
    ring,
    motion,
    new Map([...reports].map(([id, one]) => [id, { ...one, incomplete: [] }])),
  );

/** Two owners lose their data one after the other while a new member copies from them. Returns the lost keys. */
async function lostDuringJoin(core: Partial<typeof REFILLER_CORE>): Promise<string[]> {
  const lost: string[] = [];
  /** The nodes whose transfers are slow. The test decides when they go on. */
  const slow = new Map<number, PromiseWithResolvers<void>>();
  const waiting = new Set<number>();
  const cores = (index: number) => ({
    antiEntropy: { partnersOf: () => [] },
    mover: { isSettled },
    refiller: {
      ...core,
      async exchange(...[options]: Parameters<typeof REFILLER_CORE.exchange>) {
        if (slow.has(index)) waiting.add(index);
        await slow.get(index)?.promise;
        return await REFILLER_CORE.exchange(options);
      },
    },
  });
  const goOn = (index: number) => {
    slow.get(index)!.resolve();
    slow.delete(index);
  };
  await onStage({ nodes: 3, machines: 4, node: { storage: { persist: false } }, cores }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const isWhole = async (index: number) => (await statusOf(stage, index)).store.notWhole === 0;
    const client = await cluster.connect({ to: [0] });
    const keys = Array.from({ length: 100 }, (_, n) => `k${n}`);
    // Only nodes 0 and 1 get the writes.
    await until(() => isWhole(2));
    world.network.partition([machine(2)], [machine(0), machine(1)]);
    await sleep(20_000);
    for (const key of keys) await client.put(key, "value");
    await sleep(20_000);
    world.heal();
    await sleep(10_000);
    assertEquals((await statusOf(stage, 2)).store.engine.keys, 0);

    for (const index of [0, 1, 3]) slow.set(index, Promise.withResolvers());
    cluster.node(0).crash("replica_store");
    await until(() => waiting.has(0));
    await cluster.start(3);
    const joiner = await cluster.connect({ to: [3] });
    const joined = await joiner.admin("join", { known: cluster.node(1).address });
    assert(joined.ok, JSON.stringify(joined));
    await until(() => waiting.has(3));
    // The new member has found nothing at node 0. Node 0 gets its data back, and only then node 1 loses its data.
    goOn(0);
    await until(() => isWhole(0));
    cluster.node(1).crash("replica_store");
    await sleep(500);
    goOn(3);
    await until(() => isAtRest(client, 4));
    goOn(1);
    await until(() => isWhole(1));
    for (const key of keys) if ((await client.get(key, { r: 3 })).values.length === 0) lost.push(key);
  });
  return lost;
}

Deno.test("no write is lost if two owners lose their data one after the other while a new member copies from them", async () => {
  assertEquals(await lostDuringJoin({}), []);
});

Deno.test("planted bug is caught: a refill trusts an owner that has lost its data meanwhile", async () => {
  assert((await lostDuringJoin({ hasKeptAll: () => true })).length > 0);
});
