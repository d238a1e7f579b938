/**
 * Tests the list in which a coordinating owner notes the keys that an absent owner has missed. Its only purpose is to
 * speed up that owner's catch-up, so it must never fail a write, raise an alert, or block other work, and nothing may
 * depend on it being complete.
 */

import { STALLED_MS } from "../../../actors/repair/hint_wait.ts";
import { MissedKeys } from "../../../actors/dynamo/recovery/missed_keys.ts";
import { CatchUp } from "../../../actors/admin/catch_up.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import { EngineError } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import { parts } from "../helpers/backups.ts";
import { nodeMetrics } from "../../../net/http/metrics.ts";
import { flagsFor } from "../../../actors/admin/advice.ts";
import type { NodeStatus } from "../../../actors/messages/operator_protocol.ts";
import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { keysOf, redisAt } from "../helpers/counter_clients.ts";
import { addressOf, type } from "../helpers/operator.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/download.ts";
import "node:path";

const [HOLDERS, AWAY] = [[0, 1], 2];
const KEYS = keysOf(40);
const LARGE = "missed".repeat(5_000);
const SLOW = { timeoutMs: 40_000 };

async function sumOver(
  stage: Stage,
  indexes: readonly number[],
  figure: (status: NodeStatus) => number,
): Promise<number> {
  const statuses = await Promise.all(indexes.map((index) => statusOf(stage, index)));
  return statuses.reduce((sum, status) => sum + figure(status), 0);
}

function countListed(stage: Stage, indexes: readonly number[] = HOLDERS): Promise<number> {
  return sumOver(
    stage,
    indexes,
    ({ repair }) => repair.missedKeys.reduce((sum, { count }) => sum + count, 0),
  );
}

/** The number of keys that anti-entropy had to search for. */
function countSearched(stage: Stage): Promise<number> {
  return sumOver(stage, others(3), ({ repair }) => repair.keysRepaired);
}

async function problemsAt(stage: Stage, index: number): Promise<string[]> {
  return (await statusOf(stage, index)).health.problems.map(({ code }) => code);
}

async function setPaused({ cluster }: Stage, isPaused: boolean): Promise<void> {
  for (const index of HOLDERS) {
    await using client = await cluster.connect({ to: [index] });
    await client.admin("background", { set: { isPaused, maxBytesPerS: null } });
  }
}

/** Sets all keys, each through one of the holders in turn. */
async function setAll({ cluster }: Stage, value = "missed"): Promise<void> {
  for (const index of HOLDERS) {
    await using client = await cluster.connect({ to: [index] });
    for (const key of KEYS.filter((_, n) => n % 2 === index)) assert(!(await client.set(key, value)).sloppy);
  }
}

async function missWrites(stage: Stage): Promise<void> {
  await stage.cluster.stop(AWAY);
  await setAll(stage);
  await stage.until(async () => await countListed(stage) === KEYS.length);
}

/** Waits until the owners of the keys have equal copies. Unlike a read, this check repairs nothing. */
async function untilEqual(stage: Stage, client: Client, keys = KEYS): Promise<void> {
  for (const key of keys) {
    await stage.until(async () => {
      const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
      return new Set(replicas.map(({ siblings }) => JSON.stringify(siblings))).size === 1;
    });
  }
}

async function assertKept(stage: Stage, indexes: readonly number[], value = "missed"): Promise<void> {
  await stage.until(async () => await countListed(stage, [...indexes]) === 0);
  await using client = await stage.cluster.connect({ to: indexes });
  await untilEqual(stage, client);
  for (const key of KEYS) assertEquals((await client.get(key)).texts(), [value]);
}

// --- which writes are listed -------------------------------------------------------------------------------------

const ABSENCES: Record<string, (stage: Stage, index: number) => unknown> = {
  "has stopped": ({ cluster }, index) => cluster.stop(index),
  "has crashed": ({ cluster }, index) => void cluster.kill(index),
  "is frozen": ({ world }, index) => world.pauseNode(nodeName(index)),
  "is cut off": ({ cluster }, index) => void cluster.cutOff(index),
};

for (const nodes of [3, 4, 5]) {
  for (const [absence, begin] of Object.entries(ABSENCES)) {
    testWithSubstitutes(
      `on ${nodes} nodes, every write leaves a hint or a missed key from 2 s after an owner ${absence}`,
      () => {
        stopAntiEntropy({ sendsMissedKeys: true });
        return onStage({ nodes, node: { resp: { port: REDIS_PORT } } }, async (stage) => {
          const { cluster, world, sleep } = stage;
          const owners = await replicasOf(await cluster.connect(), "t");
          const away = owners[2]!;
          const client = await cluster.connect({ to: [owners[0]!] });
          const redis = await redisAt(stage, others(nodes, away).at(-1)!);
          const writes: Record<string, (key: string) => Promise<unknown>> = {
            put: (key) => client.put(key, "new"),
            set: (key) => client.set(key, "new"),
            delete: (key) => client.delete(key),
            increment: (key) => client.increment(key),
            SET: (key) => redis.ask(`SET ${key} new`),
            DEL: (key) => redis.ask(`DEL ${key}`),
          };
          const keys = Object.keys(writes).map((name) => `{t}${name}`);
          for (const key of keys) await client.increment(key);
          await untilEqual(stage, client, keys);
          await begin(stage, away);
          await sleep(2_000);
          for (const [name, write] of Object.entries(writes)) {
            const result = await write(`{t}${name}`);
            assert(!(result as { sloppy?: boolean }).sloppy, `${name} was sloppy`);
          }
          await sleep(100);
          const hints = await sumOver(stage, others(nodes, away), ({ hints }) => hints.count);
          // A partition's new term is listed, too.
          assert(hints + await countListed(stage, others(nodes, away)) >= keys.length);
          if (nodes === 3) assertEquals(hints, 0);
          // Discard the messages that wait for the owner, so that only hints and missed keys can bring it the writes.
          if (cluster.nodes.length === nodes) cluster.kill(away);
          await sleep(3_000);
          world.heal();
          cluster.reconnect(away);
          await cluster.start(away);
          await untilEqual(stage, client, keys);
          redis.close();
        });
      },
    );
  }
}

const AILMENTS: Record<string, (stage: Stage) => void> = {
  ...Object.fromEntries(
    [50, 500, 3_000].map((syncMs) => [`needs ${syncMs} ms for a sync`, ({ world }: Stage) => {
      Object.assign(world.disk(nodeName(AWAY)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
    }]),
  ),
  ...Object.fromEntries([20, 300].map((delayMs) => [`is ${delayMs} ms away`, ({ world }: Stage) => {
    for (const index of HOLDERS) {
      Object.assign(world.network.link(nodeName(index), nodeName(AWAY)), {
        delayMinMs: delayMs,
        delayMaxMs: delayMs,
      });
    }
  }])),
};

for (const [ailment, begin] of Object.entries(AILMENTS)) {
  testWithSubstitutes(`no key is listed for an owner that ${ailment}`, () => {
    let listed = 0;
    substituteMethod(MissedKeys.prototype, "add", () => () => void listed++);
    return onStage({ nodes: 3 }, async (stage) => {
      await stage.sleep(1_000); // a connection that has failed during the join counts as broken until the next probe
      begin(stage);
      for (let round = 0; round < 5; round++) {
        await setAll(stage);
        await stage.sleep(1_000);
      }
      assertEquals(listed, 0);
    });
  });
}

for (const nodes of [4, 5]) {
  Deno.test(`on ${nodes} nodes, keys are listed once the hints are full, so that few need a search`, () =>
    onStage({ nodes, internals: { tuning: { hintBytes: 20_000 } } }, async (stage) => {
      const survivors = others(nodes, AWAY);
      await stage.cluster.stop(AWAY);
      await stage.sleep(10_000);
      const client = await stage.cluster.connect({ to: survivors });
      const keys = keysOf(300);
      for (const key of keys) await client.set(key, "x".repeat(1_000));
      assert(await countListed(stage, survivors) > 90);
      await stage.cluster.start(AWAY);
      await stage.sleep(25_000);
      await untilEqual(stage, client, keys);
      // A coordinator learns from the first refusal that a fallback is full.
      const searched = await sumOver(stage, others(nodes), ({ repair }) => repair.keysRepaired);
      assert(searched <= nodes * nodes, `${searched} keys were searched for`);
    }));
}

Deno.test("a write that misses its quorum fails, and its key is not listed", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    await stage.cluster.stop(AWAY);
    await failureOf(client.put("k", "v", { w: 3, timeoutMs: 1_000 }));
    stage.world.disk(nodeName(1)).faults.capacityBytes = 0;
    await failureOf(client.put("large", "v".repeat(50_000), { timeoutMs: 1_000 }));
    assertEquals(await countListed(stage), 0);
  }));

Deno.test("status and the metrics show how many keys wait for a member, and each key counts once", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await missWrites(stage);
    await setAll(stage);
    const status = await statusOf(stage, 0);
    assertEquals(status.repair.missedKeys, [{ address: addressOf(AWAY), count: KEYS.length / 2 }]);
    assertMatch(JSON.stringify(nodeMetrics(status)["denamo_missed_keys"]), /node3.invalid:3003.*20/);
    await stage.cluster.start(AWAY);
    await assertKept(stage, others(3));
    assertEquals([(await statusOf(stage, 0)).repair.missedKeys, await countSearched(stage)], [[], 0]);
  }));

// --- the list is only a shortcut ---------------------------------------------------------------------------------

for (const missedKeysBytes of [0, 100, 700]) {
  Deno.test(`with a list of ${missedKeysBytes} bytes, writes succeed without an alert, and anti-entropy finds the rest`, () =>
    onStage({ nodes: 3, internals: { tuning: { missedKeysBytes } } }, async (stage) => {
      await stage.cluster.stop(AWAY);
      await setAll(stage);
      await stage.sleep(600_000);
      const listed = await countListed(stage);
      assertEquals(listed, 2 * Math.floor(missedKeysBytes / 68));
      for (const index of HOLDERS) assertEquals(await problemsAt(stage, index), ["member-down"]);
      await stage.cluster.start(AWAY);
      await assertKept(stage, others(3));
      await stage.sleep(1_000);
      assert(await countSearched(stage) >= KEYS.length - listed);
    }));
}

Deno.test("a holder that restarts forgets its list, and anti-entropy finds those keys", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await missWrites(stage);
    await stage.cluster.kill(0);
    await stage.cluster.start(0);
    assertEquals([await countListed(stage, [0]), await countListed(stage, [1])], [0, KEYS.length / 2]);
    await stage.cluster.start(AWAY);
    await assertKept(stage, others(3));
  }));

for (const actor of ["coordinator", "anti_entropy", "replica_store", "hint_store"]) {
  Deno.test(`the list survives a restart of the actor ${actor}`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      await missWrites(stage);
      for (const index of HOLDERS) stage.cluster.node(index).crash(actor);
      await stage.sleep(3_000);
      await stage.cluster.start(AWAY);
      await assertKept(stage, others(3));
      assertEquals(await countSearched(stage), 0);
    }));
}

/** Lets the member miss writes and return, and waits until the holders have delivered a part of them. */
async function deliverPart(stage: Stage): Promise<void> {
  await stage.cluster.stop(AWAY);
  await setAll(stage, LARGE);
  for (const index of HOLDERS) {
    await using client = await stage.cluster.connect({ to: [index] });
    await client.admin("background", { set: { isPaused: false, maxBytesPerS: 64 * 1024 } });
  }
  await stage.cluster.start(AWAY);
  await stage.until(async () => await countListed(stage) < KEYS.length - 5);
}

const SECOND_FAULTS: Record<string, (stage: Stage) => Promise<unknown>> = {
  "crashes": async ({ cluster, sleep }) => {
    await cluster.kill(AWAY);
    await sleep(30_000);
  },
  "is cut off": async ({ cluster, sleep }) => {
    await cluster.cutOff(AWAY);
    await sleep(30_000);
  },
};

for (const [fault, begin] of Object.entries(SECOND_FAULTS)) {
  testWithSubstitutes(
    `if the member ${fault} during the delivery, the delivery continues when it is back`,
    () => {
      stopAntiEntropy({ sendsMissedKeys: true });
      return onStage({ nodes: 3 }, async (stage) => {
        await deliverPart(stage);
        await begin(stage);
        assert(await countListed(stage) > 0);
        await stage.cluster.heal();
        await assertKept(stage, others(3), LARGE);
      });
    },
  );
}

Deno.test("a member that loses power during the delivery gets the keys that it had not synced", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await deliverPart(stage);
    await stage.cluster.kill(AWAY, { power: true });
    await stage.cluster.start(AWAY);
    await setPaused(stage, false);
    await assertKept(stage, others(3), LARGE);
  }));

Deno.test("a member that returns with an empty store gets all keys, and not only the listed ones", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    await client.set("earlier", "v", { w: 3 });
    await missWrites(stage);
    const disk = stage.world.disk(nodeName(AWAY));
    stage.world.killNode(nodeName(AWAY));
    disk.restore(parts(disk.snapshot(), "data/lsm")[1]);
    await stage.cluster.start(AWAY);
    await assertKept(stage, others(3));
    await untilEqual(stage, client, ["earlier"]);
  }));

testWithSubstitutes(
  "listed keys that are deleted or expire meanwhile do not return, and need no search",
  () => {
    stopAntiEntropy({ sendsMissedKeys: true });
    return onStage(
      { nodes: 3, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } },
      async (stage) => {
        const client = await stage.cluster.connect({ to: [0] });
        for (const key of KEYS) await client.set(key, "old", { w: 3 });
        await missWrites(stage);
        for (const key of KEYS.slice(0, 20)) await client.delete(key);
        for (const key of KEYS.slice(20)) await client.set(key, "brief", { ttlMs: 1_000 });
        await stage.sleep(20_000);
        await stage.cluster.start(AWAY);
        await stage.until(async () => await countListed(stage) === 0);
        await using returned = await stage.cluster.connect({ to: [AWAY] });
        for (const key of KEYS) assertEquals((await returned.get(key, { r: 1 })).texts(), []);
      },
    );
  },
);

for (const code of ["io", "corrupt"] as const) {
  testWithSubstitutes(
    `a listed key whose read fails with ${code} is dropped, and the others are delivered`,
    () => {
      stopAntiEntropy({ sendsMissedKeys: true });
      let unreadable: readonly string[] = [];
      const internals = opening("data", async (name, options) => {
        const engine = await openEngine(name, options);
        const get = engine.get.bind(engine);
        engine.get = ((partition: number, key: Uint8Array, maxBytes: number) => {
          if (unreadable.includes(decodeUtf8(key))) throw new EngineError(code, "injected");
          return get(partition, key, maxBytes);
        }) as typeof get;
        return engine;
      });
      return onStage({ nodes: 3, node: { partitions: 1 }, internals }, async (stage) => {
        await missWrites(stage);
        unreadable = KEYS.filter((_, n) => n % 7 === 0);
        await stage.cluster.start(AWAY);
        await stage.until(async () => await countListed(stage) === 0);
        assertEquals((await statusOf(stage, AWAY)).store.keys, KEYS.length - unreadable.length);
      });
    },
  );
}

testWithSubstitutes("keys stay listed while their holder may not send the partition", () => {
  stopAntiEntropy({ sendsMissedKeys: true });
  return onStage({ nodes: 3 }, async (stage) => {
    await missWrites(stage);
    {
      using _ = replacementScope();
      replaceMethod(Partitions.prototype, "mayCompare", () => () => false);
      await stage.cluster.start(AWAY);
      await stage.sleep(5_000);
      assertEquals(await countListed(stage), KEYS.length);
    }
    await assertKept(stage, others(3));
  });
});

Deno.test("a long list is sorted in slices, and the sort is abandoned if a key is added meanwhile", async () => {
  const member = "member" as NodeId;
  const list = new MissedKeys(Infinity);
  const keys = keysOf(50_000);
  for (const key of keys) list.add(member, 0, encodeUtf8(key));
  assert(!await list.sort(member, 0, () => Promise.resolve(list.add(member, 0, encodeUtf8("~last")))));
  let pauses = 0;
  assert(await list.sort(member, 0, () => Promise.resolve(void pauses++)));
  assert(pauses > 5);
  assertEquals(list.peek(member, 0, 3).map((key) => decodeUtf8(key)), [...keys.sort().slice(-2), "~last"]);
});

/** The lists hold half of the missed keys. Whenever the member reports no catch-up, it must have all of them. */
function catchUpWithShortLists(): Promise<void> {
  return onStage({ nodes: 3, internals: { tuning: { missedKeysBytes: 700 } } }, async (stage) => {
    await stage.cluster.stop(AWAY);
    await setAll(stage);
    await stage.cluster.start(AWAY);
    await stage.until(async () => {
      const { health, store } = await statusOf(stage, AWAY);
      const isCaughtUp = health.problems.length === 0;
      assert(!isCaughtUp || store.keys === KEYS.length, `caught up with only ${store.keys} keys`);
      return isCaughtUp;
    });
  });
}

Deno.test(
  "a member is catching up until anti-entropy has compared it, even if the lists are delivered",
  catchUpWithShortLists,
);

testWithSubstitutes("planted bug: a delivered list ends the catch-up, although the member lacks keys", () => {
  const lists = new Set<MissedKeys>();
  substituteMethod(MissedKeys.prototype, "add", (original) =>
    function (this: MissedKeys, ...added) {
      lists.add(this);
      original.call(this, ...added);
    });
  substituteMethod(CatchUp.prototype, "check", (original) =>
    function (this: CatchUp, news) {
      const isDelivered = lists.size > 0 && lists.values().every((list) => list.counts().length === 0);
      return isDelivered ? Promise.resolve(0) : original.call(this, news);
    });
  return assertRejects(catchUpWithShortLists, Error, "caught up with only");
});

// --- nothing waits for the list ----------------------------------------------------------------------------------

Deno.test("a stuck list delays anti-entropy only briefly, raises no alert, and delays no backup", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await missWrites(stage);
    await setPaused(stage, true);
    await stage.cluster.start(AWAY);
    await stage.sleep(STALLED_MS / 2);
    assert((await problemsAt(stage, AWAY)).includes("catching-up"), "only anti-entropy ends the catch-up");
    await stage.sleep(STALLED_MS);
    assertEquals((await statusOf(stage, AWAY)).repair.keysRepaired, KEYS.length);
    await stage.sleep(90_000);
    for (const index of HOLDERS) assertEquals(await problemsAt(stage, index), ["paused"]);
    assertEquals(await countListed(stage), KEYS.length);
    for (const line of ["backup --alone /own", "backup --all /all"]) {
      const begunMs = stage.world.now();
      const { code, out, err } = await type(stage, 0, `denamo ${line} ${flagsFor(addressOf(0))}`);
      assertEquals(code, 0, out + err);
      assert(stage.world.now() - begunMs < 5_000, "the backup has waited for the list");
    }
  }));

Deno.test("keys that wait for an owner with a full disk do not block the collection of tombstones", () => {
  const tuning = { gcEveryMs: 500, gcWaitMs: 2_000 };
  return onStage(
    { nodes: 3, node: { storage: { reserveBytes: 2 ** 18 } }, internals: { tuning } },
    async (stage) => {
      const { cluster, world, until } = stage;
      const client = await cluster.connect({ to: [0] });
      await client.put("deleted", "v", { w: 3 });
      await client.delete("deleted", { context: (await client.get("deleted")).context, w: 3 });
      await cluster.stop(AWAY);
      await setAll(stage, LARGE);
      await setPaused(stage, true);
      await cluster.start(AWAY);
      const disk = world.disk(nodeName(AWAY));
      disk.faults.capacityBytes = disk.usedBytes;
      await setPaused(stage, false);
      await until(async () => (await statusOf(stage, 0)).collection.sealed > 0);
      assert(await countListed(stage) > 0);
      world.heal();
      await assertKept(stage, others(3), LARGE);
    },
  );
});

// --- membership changes ------------------------------------------------------------------------------------------

async function untilMembers(stage: Stage, members: number): Promise<void> {
  await stage.until(async () => {
    const status = await statusOf(stage, 0);
    return status.members === members && status.moves === null;
  });
}

Deno.test("after force-remove, the keys for the removed member disappear", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { id } = stage.cluster.node(AWAY);
    await missWrites(stage);
    const client = await stage.cluster.connect({ to: [0] });
    assert((await client.admin("forceRemove", { ids: [id], alive: true, confirmed: true }, SLOW)).ok);
    await untilMembers(stage, 2);
    await assertKept(stage, HOLDERS);
  }));

Deno.test("while a lost member is replaced, no more keys are listed for it, and the old ones disappear", () =>
  onStage({ nodes: 3, machines: 4 }, async (stage) => {
    const { cluster, until } = stage;
    const { id } = cluster.node(AWAY);
    await missWrites(stage);
    await until(async () => (await statusOf(stage, 0)).alive === 2);
    await cluster.start(3);
    const heir = await cluster.connect({ to: [3] });
    await heir.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
    assert((await heir.admin("replace", { known: addressOf(0), old: id }, SLOW)).ok);
    await stage.sleep(3_000);
    await setAll(stage);
    assertEquals(await countListed(stage), 0);
    await heir.admin("background", { set: { isPaused: false, maxBytesPerS: null } });
    await untilMembers(stage, 3);
    await assertKept(stage, [...HOLDERS, 3]);
  }));

Deno.test("a member can leave while it lists keys for an owner that has just returned", () =>
  onStage({ nodes: 3 }, async (stage) => {
    await missWrites(stage);
    await setPaused(stage, true);
    await stage.cluster.start(AWAY);
    await stage.until(async () => (await statusOf(stage, 1)).alive === 3);
    const leaver = await stage.cluster.connect({ to: [1] });
    const outcome = await leaver.admin("leave", { confirmed: true }, SLOW);
    assert(outcome.ok, JSON.stringify(outcome));
    await setPaused(stage, false);
    await untilMembers(stage, 2);
    await assertKept(stage, [0, AWAY]);
  }));

Deno.test("when members join, keys are forgotten whose partition one of the two nodes has given up", () =>
  onStage({ nodes: 3, machines: 6 }, async (stage) => {
    const { cluster } = stage;
    await missWrites(stage);
    // Hold the deliveries, so that only the change of owners can shorten the lists.
    using _ = replacementScope();
    replaceMethod(MissedKeys.prototype, "peek", () => () => []);
    await cluster.start(AWAY);
    for (const index of [3, 4, 5]) {
      await cluster.start(index, { seeds: [addressOf(0)] });
      await untilMembers(stage, index + 1);
    }
    await stage.sleep(2_000);
    await using client = await cluster.connect({ to: [0] });
    const owners = await Promise.all(KEYS.map((key) => replicasOf(client, key)));
    const shared = owners.filter((list, n) => list.includes(AWAY) && list.includes(HOLDERS[n % 2]!)).length;
    assert(shared > 0 && shared < KEYS.length);
    assertEquals(await countListed(stage), shared);
  }));
