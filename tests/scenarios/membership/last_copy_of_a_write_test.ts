/**
 * A write that only two of its three owners have acknowledged must survive when owners lose their data, also during a
 * membership change. No node may drop what could be the last copy of the write, or count a lost copy towards a quorum.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { indexOf, nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";
import { WriteQuorum } from "../../../actors/dynamo/quorum/write_quorum.ts";
import * as exchangeModule from "../../../actors/repair/exchange.ts";
import * as moves from "../../../actors/dynamo/ring/moves.ts";
import * as backfillModule from "../../../actors/repair/backfill.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";

const KEYS = Array.from({ length: 100 }, (_, n) => `k${n}`);

/** Writes all keys while node 2 is cut off, so that only nodes 0 and 1 have them. */
async function writeWithoutThird(stage: Stage, client: Client): Promise<void> {
  const { world, sleep, until } = stage;
  await until(async () => (await statusOf(stage, 2)).store.incomplete === 0);
  world.network.partition([nodeName(2)], [nodeName(0), nodeName(1)]);
  await sleep(20_000);
  for (const key of KEYS) await client.put(key, "value");
  await sleep(20_000);
  world.heal();
  await sleep(10_000);
}

async function missingKeys(client: Client, r: number): Promise<string[]> {
  const missing: string[] = [];
  for (const key of KEYS) if ((await client.get(key, { r })).values.length === 0) missing.push(key);
  return missing;
}

/**
 * Lets a test hold up the transfers of the backfillers. The test must stop anti-entropy, which would be held up too.
 */
function slowTransfers({ cluster }: Stage) {
  const slow = new Map<number, PromiseWithResolvers<void>>();
  const waiting = new Set<number>();
  /** The id of the node that runs an exchange, by the exchange's local side. */
  const ids = new WeakMap<exchangeModule.Side, string>();
  substitute(exchangeModule, (original) => ({
    between(context, ...rest) {
      const sides = original.between(context, ...rest);
      ids.set(sides.mine, context.ref("replica_store").address.node);
      return sides;
    },
    async exchange(options) {
      const index = indexOf(cluster.nodes.find(({ id }) => id === ids.get(options.mine))!.address);
      if (slow.has(index)) waiting.add(index);
      await slow.get(index)?.promise;
      return await original.exchange(options);
    },
  }));
  const holdUp = (index: number) => void slow.set(index, Promise.withResolvers());
  const goOn = (index: number) => {
    slow.get(index)!.resolve();
    slow.delete(index);
  };
  return { waiting, holdUp, goOn };
}

async function joinFourth({ cluster }: Stage): Promise<void> {
  await cluster.start(3);
  const joiner = await cluster.connect({ to: [3] });
  const joined = await joiner.admin("join", { known: cluster.node(1).address });
  assert(joined.ok, JSON.stringify(joined));
}

testWithSubstitutes(
  "a damaged copy is kept if another owner is removed by force, because it may be the last copy of a write",
  () => {
    stopAntiEntropy();
    const internals = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
    return onStageWithPast({ nodes: 3, internals }, async (stage) => {
      const { cluster, world, until } = stage;
      const client = await cluster.connect({ to: [2] });
      await client.put("old", "value", { w: 3 });
      await client.delete("old", { context: (await client.get("old", { r: 3 })).context, w: 3 });
      await until(async () => (await statusOf(stage, 1)).store.tombstones.known === 0);
      await client.put("rots", "this value rots", { w: 3 });
      await writeWithoutThird(stage, await cluster.connect({ to: [0] }));

      const { id } = cluster.node(0);
      cluster.kill(0);
      await cluster.stop(1);
      const disk = world.disk(nodeName(1));
      for (const [path, bytes] of disk.snapshot()) {
        const at = new TextDecoder("latin1").decode(bytes ?? undefined).indexOf("this value rots");
        if (at >= 0) disk.flipBit(path, at);
      }
      await cluster.start(1);
      await until(async () => (await statusOf(stage, 1)).store.outdated > 0);
      await until(async () =>
        (await client.admin("forceRemove", { ids: [id], alive: true, confirmed: true })).ok
      );
      await until(() => isAtRest(client, 2));
      await until(async () => (await statusOf(stage, 1)).store.incomplete === 0);
      assertEquals(await missingKeys(client, 2), []);
    });
  },
);

testWithSubstitutes(
  "after a partition has moved, its old owner keeps its copy until the new owners have all the data",
  () => {
    stopAntiEntropy();
    return onStageWithPast(
      { nodes: 3, machines: 4, node: { storage: { persist: false } } },
      async (stage) => {
        const { cluster, sleep, until } = stage;
        const { waiting, holdUp, goOn } = slowTransfers(stage);
        const client = await cluster.connect({ to: [0] });
        await writeWithoutThird(stage, client);
        holdUp(1);
        cluster.node(1).crash("replica_store");
        await until(() => waiting.has(1));
        await joinFourth(stage);
        await sleep(20_000);
        // Node 1 is the only node that has acknowledged the writes and has lost them.
        cluster.node(3).crash("replica_store");
        await sleep(500);
        goOn(1);
        await until(() => isAtRest(client, 4));
        await sleep(5_000);
        assertEquals(await missingKeys(client, 3), []);
      },
    );
  },
);

testWithSubstitutes(
  "no write is lost if one owner has restored its lost data, and another owner's records become corrupt while a new member copies them",
  () => {
    stopAntiEntropy();
    const rotten = new Set<string>();
    const openData: typeof openEngine = async (...how) => {
      const engine = await openEngine(...how);
      const [get, scan] = [engine.get.bind(engine), engine.scan.bind(engine)];
      const read = (key: Uint8Array, record: Uint8Array) =>
        rotten.has(new TextDecoder().decode(key)) ? record.slice(0, -1) : record;
      engine.get = (partition: number, key: Uint8Array) => {
        const record = get(partition, key);
        return record && read(key, record);
      };
      engine.scan = (options) => {
        const page = scan(options);
        return {
          ...page,
          entries: page.entries.map(({ key, record }) => ({ key, record: read(key, record) })),
        };
      };
      return engine;
    };
    return onStageWithPast({
      nodes: 3,
      machines: 4,
      node: { storage: { persist: false } },
      internals: (index) => index === 1 ? opening("data", openData) : {},
    }, async (stage) => {
      const { cluster, until } = stage;
      const { waiting, holdUp, goOn } = slowTransfers(stage);
      const client = await cluster.connect({ to: [0] });
      await writeWithoutThird(stage, client);
      for (const index of [0, 3]) holdUp(index);
      cluster.node(0).crash("replica_store");
      await until(() => waiting.has(0));
      await joinFourth(stage);
      await until(() => waiting.has(3));
      // The new member has found nothing at node 0. Node 0 gets its data back, and only then node 1's records rot.
      goOn(0);
      await until(async () => (await statusOf(stage, 0)).store.incomplete === 0);
      for (const key of KEYS) rotten.add(key);
      goOn(3);
      await until(() => isAtRest(client, 4));
      // Node 1 loses the damaged records for good.
      cluster.node(1).crash("replica_store");
      rotten.clear();
      await stage.sleep(5_000);
      assertEquals(await missingKeys(client, 3), []);
    });
  },
);

/** The owner that created a write loses its data before a second owner acknowledges. Does a read miss the write? */
async function missesAcknowledgedWrite(): Promise<boolean> {
  let isMissed = false;
  const node = { partitions: 1, storage: { persist: false } };
  stopAntiEntropy();
  await onStageWithPast(
    { nodes: 3, node },
    async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const client = await cluster.connect({ to: [0] });
      await sleep(5_000);
      const links = [1, 2].map((to) => world.network.link(nodeName(0), nodeName(to)));
      /** Drops the messages from node 0 to these nodes for a while. */
      const drop = async (some: typeof links, fromMs: number, forMs: number) => {
        await sleep(fromMs);
        for (const link of some) link.lossRate = 1;
        await sleep(forMs);
        for (const link of some) link.lossRate = 0;
      };
      // The first three attempts reach no other owner. The fourth attempt reaches only node 1.
      const dropped = [
        drop(links, 0, 6),
        drop(links, 250, 110),
        drop(links, 750, 110),
        drop(links.slice(1), 1_780, 200),
      ];
      await sleep(1);
      const put = client.put("k", "value", { sloppy: false, timeoutMs: 10_000 }).then(
        () => true,
        () => false,
      );
      await dropped[0];
      cluster.node(0).crash("replica_store");
      await sleep(1_000);
      await until(async () => (await statusOf(stage, 0)).store.incomplete === 0);
      await client.get("other");
      const [isAcknowledged] = await Promise.all([put, ...dropped]);
      world.pauseNode(nodeName(1));
      isMissed = isAcknowledged && (await client.get("k", { sloppy: false })).values.length === 0;
    },
  );
  return isMissed;
}

testWithSubstitutes(
  "an owner's acknowledgement stops counting if the owner loses its data before the write has ended",
  async () => {
    assert(!await missesAcknowledgedWrite());
  },
);

testWithSubstitutes(
  "planted bug is caught: a replica acknowledges a write and then loses its data, but the acknowledgement still counts towards W",
  async () => {
    substituteMethod(WriteQuorum.prototype, "forget", () => () => {});
    assert(await missesAcknowledgedWrite());
  },
);

/** Two owners lose their data one after the other while a new member copies from them. Returns the lost keys. */
async function lostDuringJoin(): Promise<string[]> {
  let lost: string[] = [];
  stopAntiEntropy();
  // End a move although an owner lacks data, so that only the backfiller protects the writes.
  substitute(moves, (original) => ({
    isSettled: (ring, move, reports) =>
      original.isSettled(
        ring,
        move,
        new Map([...reports].map(([id, report]) => [id, { ...report, incomplete: new Set<number>() }])),
      ),
  }));
  await onStageWithPast({ nodes: 3, machines: 4, node: { storage: { persist: false } } }, async (stage) => {
    const { cluster, sleep, until } = stage;
    const isComplete = async (index: number) => (await statusOf(stage, index)).store.incomplete === 0;
    const { waiting, holdUp, goOn } = slowTransfers(stage);
    const client = await cluster.connect({ to: [0] });
    await writeWithoutThird(stage, client);
    for (const index of [0, 1, 3]) holdUp(index);
    cluster.node(0).crash("replica_store");
    await until(() => waiting.has(0));
    await joinFourth(stage);
    await until(() => waiting.has(3));
    // The new member has found nothing at node 0. Node 0 gets its data back, and only then node 1 loses its data.
    goOn(0);
    await until(() => isComplete(0));
    cluster.node(1).crash("replica_store");
    await sleep(500);
    goOn(3);
    await until(() => isAtRest(client, 4));
    goOn(1);
    await until(() => isComplete(1));
    lost = await missingKeys(client, 3);
  });
  return lost;
}

testWithSubstitutes(
  "no write is lost if two owners lose their data one after the other while a new member copies from them",
  async () => {
    assertEquals(await lostDuringJoin(), []);
  },
);

testWithSubstitutes(
  "planted bug is caught: a node copies a partition from an owner that loses its data meanwhile, and treats the copy as complete",
  async () => {
    substitute(backfillModule, () => ({ hasKeptAll: () => true }));
    assert((await lostDuringJoin()).length > 0);
  },
);
