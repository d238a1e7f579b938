/**
 * Tests that atomic changes stay correct and available in demanding cases: a hot key, thousands of keys at once, values
 * of several megabytes, slow links, a key whose tombstone was garbage-collected, and a key with siblings.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { SelfCheck } from "../../../actors/coordinator/atomic/self_check.ts";
import { TOP_PRIORITY } from "../../../actors/dynamo/gossip/leader_priority.ts";
import { SimulatedFile } from "../../../storage/env/simulated/file.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { nodeName, others, replicasOf, statusOf } from "../helpers/stage.ts";
import { Counting, keysOf, maxTerms, onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

Deno.test("64 clients that increment one key get unique numbers, and share the syncs", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, world } = stage;
    const client = await cluster.connect();
    for (const index of others(3)) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 4, syncMaxMs: 5 });
    }
    const counting = new Counting(stage, ["hot"], 0);
    await counting.startAt(others(32).map((n) => n % 3));
    let syncs = 0;
    substituteMethod(SimulatedFile.prototype, "synced", (original) =>
      function (this: SimulatedFile, mark) {
        syncs++;
        original.call(this, mark);
      });
    const countsBefore = counting.counts.length;
    await counting.assertSucceeds(100);
    const increments = counting.counts.length - countsBefore;
    assert(
      syncs > 0 && increments > 8 * syncs,
      `${increments} increments took ${syncs} syncs on three disks`,
    );
    await counting.assertCounted(client);
    assertEquals(stage.terms.length, 1);
  }));

Deno.test("after a change of the leader, 2,000 keys are read and changed at once, under one term per partition", () =>
  onAtomicStage({ nodes: 3, node: { partitions: 4 } }, async ({ cluster, sleep, terms }) => {
    const [client, keys] = [await cluster.connect({ to: [0, 1] }), keysOf(2_000)];
    await Promise.all(keys.map((key) => client.increment(key)));
    assert(terms.some(({ node }) => node === cluster.node(2).id));
    cluster.kill(2);
    await sleep(100);
    const termsBefore = terms.length;
    const numbers = await Promise.all(keys.map(async (key, n) => {
      return n % 2
        ? await client.increment(key) - 1
        : Number((await client.get(key, { linearizable: true })).text());
    }));
    assertEquals(new Set(numbers), new Set([1]));
    assertEquals(maxTerms(terms.slice(termsBefore)), 1);
  }));

Deno.test("a value of 8 MiB is compared, set and read through a relay, and rewritten by the next leader", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, terms } = stage;
    const [leader, second] = await replicasOf(await cluster.connect(), "k") as [number, number];
    const client = await cluster.connect({ to: [second] });
    world.network.partition([nodeName(leader)], [nodeName(second)]);
    const [first, next] = [1, 2].map((byte) => new Uint8Array(LIMITS.valueBytes).fill(byte));
    assert((await client.compareAndSet("k", first!, {})).isWritten);
    const refused = await client.compareAndSet("k", next!, {});
    assert(!refused.isWritten && refused.current.bytes()!.length === LIMITS.valueBytes);
    assert((await client.compareAndSet("k", next!, { context: refused.current.context })).isWritten);
    assertEquals(terms.length, 1);
    cluster.kill(leader);
    await sleep(100);
    const { values } = await client.get("k", { linearizable: true });
    assertEquals(values.map((value) => [value.length, value.at(-1)]), [[LIMITS.valueBytes, 2]]);
    assertEquals(terms.length, 2);
  }));

Deno.test("a leader that takes seconds to receive a large value does not count as hung", () =>
  onAtomicStage({ nodes: 3 }, async ({ cluster, world, terms }) => {
    const [leader, second] = await replicasOf(await cluster.connect(), "k") as [number, number];
    const client = await cluster.connect({ to: [second] });
    await client.increment("k");
    const { context } = await client.get("k");
    // Otherwise the leader would find itself slow, and would transfer its leadership.
    substituteMethod(SelfCheck.prototype, "judge", () => () => TOP_PRIORITY);
    for (const index of others(3, second)) world.slowNode(nodeName(index), 35);
    const [begunMs, value] = [world.now(), new Uint8Array(LIMITS.valueBytes)];
    assert((await client.compareAndSet("k", value, { context, timeoutMs: 60_000 })).isWritten);
    assert(world.now() - begunMs > 3_000, `the change has taken only ${world.now() - begunMs} ms`);
    assertEquals(terms.map(({ node }) => node), [cluster.node(leader).id]);
  }));

for (const delayMs of [150, 400]) {
  Deno.test(`changes succeed under one leader if every message between members takes up to ${delayMs} ms`, () =>
    onAtomicStage({ nodes: 3 }, async (stage) => {
      for (const from of others(3)) {
        for (const to of others(3, from)) {
          const link = stage.world.network.link(nodeName(from), nodeName(to));
          Object.assign(link, { delayMinMs: delayMs / 2, delayMaxMs: delayMs });
        }
      }
      // The members first measure the delay. A call that begins just as it jumps may time out.
      await stage.sleep(3_000);
      const counting = new Counting(stage, keysOf(8), 100);
      await counting.startAt(others(3));
      await counting.assertSucceeds(20_000);
      assertEquals(maxTerms(stage.terms), 1);
      await counting.assertCounted(await stage.cluster.connect());
    }));
}

for (const end of ["DEL k", "PEXPIRE k 100"]) {
  Deno.test(`after ${end} and the collection of the tombstone, the key is created again exactly once`, () =>
    onAtomicStage({ nodes: 3, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
      const { cluster, until } = stage;
      const clients = await Promise.all(others(3).map((index) => cluster.connect({ to: [index] })));
      const [client, redis] = [clients[0]!, await redisAt(stage, 1)];
      const collectedAt = async (index: number) => (await statusOf(stage, index)).store.tombstones.collected;
      for (let round = 1; round <= 2; round++) {
        const results = await Promise.all(clients.map((client) => client.compareAndSet("k", "5", {})));
        assertEquals(results.filter(({ isWritten }) => isWritten).length, 1);
        assertEquals(await client.increment("k"), 6);
        const { context } = await client.get("k", { linearizable: true });
        assertEquals(await redis.ask(end), 1);
        for (const index of others(3)) await until(async () => await collectedAt(index) >= round);
        assertEquals((await client.compareAndSet("k", "stale", { context })).isWritten, false);
        assertEquals(await client.increment("k"), 1);
        assertEquals((await client.compareAndSet("k", "stale", { context })).isWritten, false);
        assertEquals([await redis.ask("GET k"), await redis.ask("DEL k")], ["1", 1]);
      }
    }));
}

Deno.test("a new leader that writes the winner of two puts again keeps the other one", () =>
  onAtomicStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    const leader = (await replicasOf(client, "k"))[0]!;
    for (const value of ["10", "20"]) await client.put("k", value, { w: 3 });
    await cluster.stop(leader);
    assertEquals((await client.compareAndSet("k", "stale", { context: null })).isWritten, false);
    await cluster.heal();
    await sleep(10_000);
    assertEquals((await client.get("k", { linearizable: true })).texts().sort(), ["10", "20"]);
  }));

Deno.test("if the younger of two siblings expires, the other stays, also beside the next increment", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const [client, redis] = [await stage.cluster.connect(), await redisAt(stage, 0)];
    await client.put("k", "10", { w: 3 });
    await client.put("k", "20", { w: 3, ttlMs: 500 });
    for (const waitMs of [600, 60_000]) {
      await stage.sleep(waitMs);
      assertEquals([(await client.get("k")).texts(), await redis.ask("GET k")], [["10"], null]);
    }
    assertEquals([await client.increment("k"), (await client.get("k")).texts().sort()], [1, ["1", "10"]]);
  }));
