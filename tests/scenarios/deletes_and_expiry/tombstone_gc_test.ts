/**
 * Tests the garbage collection of tombstones, and the pruning of version vectors (items 61 and 75 of
 * `tests/FAULTS.md`). A tombstone may be collected only when no older value can reappear. After that, neither an old
 * hint nor an old disk may resurrect the deleted value or its tombstone (which Riak calls a doomstone).
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { LONG, withoutHistory } from "../../../actors/dynamo/object/pruning.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import * as historyModule from "../../../actors/dynamo/object/pruning.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { Remover } from "../../../actors/replica_store/remover.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

/** Rounds of collection begin often and wait only 2 s for requests, because these tests make no slow requests. */
const SOON: NodeInternals = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
/** A single unused entry of a version vector is already worth collecting. */
const EAGER = { longHistory: 1 };
const NODES = 3;

const connect = ({ cluster }: Stage, index = 0): Promise<Client> => cluster.connect({ to: [index] });

/** How many replicas hold a value or a tombstone of a key. */
async function held(client: Client, key: string): Promise<number> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.filter(({ answer }) => answer !== "missing").length;
}

/** Write keys, read them, and delete them with the contexts of the reads. */
async function bury(client: Client, keys: readonly string[]): Promise<void> {
  for (const key of keys) {
    await client.put(key, `old ${key}`, { w: 3 });
    const { context } = await client.get(key, { r: 3 });
    await client.delete(key, { context });
  }
}

const KEYS = Array.from({ length: 10 }, (_, n) => `k${n}`);

async function areGone(client: Client, keys: readonly string[]): Promise<boolean> {
  for (const key of keys) if (await held(client, key) > 0) return false;
  return true;
}

Deno.test("the tombstone of a deleted key is removed from all replicas, and the key can be written again", () =>
  onStage({ nodes: NODES, internals: SOON }, async (stage) => {
    await using client = await connect(stage);
    await bury(client, KEYS);
    await stage.until(() => areGone(client, KEYS));
    const { store, collection } = await client.admin("status", {});
    assertEquals(store.tombstones.known, 0);
    assert(store.tombstones.collected > 0 && collection.sealed > 0 && collection.isSure);
    await client.put("k0", "new", { w: 3 });
    assertEquals((await client.get("k0", { r: 3 })).texts(), ["new"]);
    assertEquals((await client.get("k1", { r: 3 })).texts(), []);
  }));

Deno.test("FAULTS 75: the long version vector of a key is shortened, and contexts that were read before stay valid", () =>
  onStage({ nodes: NODES, internals: SOON }, async (stage) => {
    const { cluster, sleep, until } = stage;
    // A node uses a new writer id after each start, and each id adds an entry to the version vector.
    for (let start = 0; start < 5; start++) {
      for (let node = 0; node < NODES; node++) {
        cluster.kill(node);
        await cluster.start(node);
        await sleep(2_000);
        await using writer = await connect(stage, node);
        await writer.set("k", `${start} at ${node}`, { w: 3 });
      }
    }
    await using client = await connect(stage);
    const entries = async () => {
      const { replicas } = await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 1_000 });
      return replicas.map(({ version }) => version.length);
    };
    assert((await entries()).every((count) => count > 10), "the clock has an entry for each writer id");
    const { context } = await client.get("k", { r: 3 });
    for (let n = 0; n < 20; n++) await client.set("k", `write ${n}`, { w: 3 });
    const last = await client.get("k", { r: 3 });
    await until(async () => (await entries()).every((count) => count <= LONG));
    assertEquals((await client.get("k", { r: 3 })).texts(), ["write 19"]);
    await client.put("k", "beside", { context, w: 3 });
    assertEquals(
      (await client.get("k", { r: 3 })).texts().sort(),
      ["beside", "write 19"],
      "the old context does not cover the last write",
    );
    await client.put("k", "both", { context: last.context, w: 3 });
    assertEquals((await client.get("k", { r: 3 })).texts().sort(), ["beside", "both"]);
    await client.put("k", "end", { context: (await client.get("k")).context, w: 3 });
    assertEquals((await client.get("k", { r: 3 })).texts(), ["end"]);
  }));

for (const first of others(NODES)) {
  Deno.test(`replicas converge without reads if anti-entropy runs while only owner ${first} has pruned a key`, () =>
    onStage({ nodes: NODES, internals: { tuning: { ...SOON.tuning, ...EAGER } } }, async (stage) => {
      const { until } = stage;
      using _scope = replacementScope();
      let isHeld = true;
      replaceMethod(Remover.prototype, "remove", (remove) =>
        function (this: Remover, removal) {
          const isFirst = this.parts.partitions.positionIn(removal.partition) === first;
          if (!isHeld || isFirst) return remove.call(this, removal);
          return Promise.resolve({ reply: { removed: 0, hasMore: true } });
        });
      await using client = await connect(stage);
      const replicas = async () =>
        (await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 1_000 })).replicas;
      const lengths = async () => new Set((await replicas()).map(({ version }) => version.length));
      for (const node of others(NODES)) {
        await using writer = await connect(stage, node);
        await writer.set("k", `from ${node}`, { w: 3 });
      }
      assertEquals(await lengths(), new Set([3]));
      // Anti-entropy may undo the pruning between two of the slower polls of `until`.
      for (let polls = 0; !(await lengths()).has(1); polls++) {
        assert(polls < 1_000, "no owner has pruned the key");
        await stage.sleep(10);
      }
      await until(async () => !(await lengths()).has(1)); // anti-entropy has restored the pruned entries
      isHeld = false;
      await until(async () => (await lengths()).isSubsetOf(new Set([1])));
      assertEquals((await client.get("k", { r: 3 })).texts(), ["from 2"]);
    }));
}

Deno.test("FAULTS 61: no tombstone is collected while a node is away, so the node brings no deleted value back", () =>
  onStage({ nodes: NODES, internals: SOON }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await using client = await connect(stage);
    for (const key of KEYS) await client.put(key, `old ${key}`, { w: 3 });
    cluster.kill(2);
    for (const key of KEYS) await client.delete(key, { context: (await client.get(key)).context });
    await sleep(60_000);
    const { store, collection } = await client.admin("status", {});
    assertEquals([store.tombstones, collection.sealed], [{ known: KEYS.length, collected: 0 }, 0]);
    const { members } = await client.admin("clusterState", {});
    const away = members.find(({ address }) => address.endsWith(":3003"))!;
    assertEquals(collection.waitedFor, [away.id], "the member that is away");
    await cluster.start(2);
    await until(() => areGone(client, KEYS));
    await sleep(20_000);
    for (const key of KEYS) assertEquals((await client.get(key, { r: 3 })).texts(), []);
    assert(await areGone(client, KEYS));
  }));

Deno.test("FAULTS 61: after a dead member is removed by force, tombstones are collected, and the member cannot return", () =>
  onStage({ nodes: NODES + 1, internals: SOON }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await using client = await connect(stage);
    for (const key of KEYS) await client.put(key, `old ${key}`, { w: 3 });
    const lost = cluster.node(3).id;
    cluster.kill(3);
    for (const key of KEYS) await client.delete(key, { context: (await client.get(key)).context });
    await sleep(60_000);
    assertEquals((await client.admin("status", {})).store.tombstones.collected, 0);
    const outcome = await client.admin("forceRemove", { ids: [lost], alive: true });
    assert(outcome.ok, JSON.stringify(outcome));
    await until(async () => (await client.admin("status", {})).members === NODES);
    await until(() => areGone(client, KEYS));
    const returned = await cluster.start(3).then(() => cluster.node(3).terminated, (error: Error) => error);
    assertMatch("reason" in returned ? returned.reason : returned.message, /removed/);
    for (const key of KEYS) assertEquals((await client.get(key, { r: 3 })).texts(), []);
  }));

Deno.test("an older copy of a node's disk brings back no value whose tombstone was collected", () =>
  onStage({ nodes: NODES, internals: SOON }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    await using client = await connect(stage);
    for (const key of [...KEYS, "kept"]) await client.put(key, `old ${key}`, { w: 3 });
    cluster.kill(2);
    const old = world.disk(nodeName(2)).snapshot();
    await cluster.start(2);
    for (const key of KEYS) await client.delete(key, { context: (await client.get(key)).context });
    await until(() => areGone(client, KEYS));
    cluster.kill(2);
    world.disk(nodeName(2)).restore(old);
    await cluster.start(2);
    await using otherClient = await connect(stage, 2);
    await until(async () => (await otherClient.admin("status", {})).state === "serving");
    await sleep(10_000);
    assert(await areGone(client, KEYS));
    assertEquals(await held(client, "kept"), NODES);
    const { outdated } = (await otherClient.admin("status", {})).store;
    assertEquals(outdated, 0);
  }));

Deno.test("a hint revived by a disk rollback does not resurrect a key whose tombstone was garbage-collected", () =>
  onStage({ nodes: 4, internals: SOON }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    await using guide = await connect(stage);
    const primaries = await replicasOf(guide, "k");
    const [keeper] = others(4, ...primaries);
    const [target, other] = primaries;
    await using client = await connect(stage, other);
    cluster.kill(target!);
    await client.put("k", "old", { w: 3 });
    cluster.kill(keeper!);
    const old = world.disk(nodeName(keeper!)).snapshot();
    await cluster.start(keeper!);
    await cluster.start(target!);
    const { context } = await (async () => {
      await until(async () => await held(client, "k") === 3);
      return await client.get("k", { r: 3 });
    })();
    await client.delete("k", { context, w: 3 });
    await until(() => areGone(client, ["k"]));
    cluster.kill(keeper!);
    world.disk(nodeName(keeper!)).restore(old);
    await cluster.start(keeper!);
    await using otherClient = await connect(stage, keeper);
    await until(async () => (await otherClient.admin("status", {})).hints.outdated === 1);
    await sleep(5_000);
    assert(await areGone(client, ["k"]));
    assertEquals((await client.get("k", { r: 3 })).texts(), []);
  }));

/** Makes hints undeliverable: their recipient does not exist. */
function keepHints(): void {
  substitute(handoffModule, () => ({ chooseRecipients: () => ["ff".repeat(16)] }));
}

testWithSubstitutes(
  "while a node holds undelivered hints, tombstone garbage collection removes no tombstone",
  () => {
    keepHints();
    return onStage({ nodes: 4, internals: SOON }, async (stage) => {
      const { cluster, sleep, until } = stage;
      await using guide = await connect(stage);
      const primaries = await replicasOf(guide, "k");
      const [target, other] = primaries;
      await using client = await connect(stage, other);
      cluster.kill(target!);
      await client.put("k", "new", { w: 3 });
      await cluster.start(target!);
      await using otherClient = await connect(stage, target);
      await until(async () => (await otherClient.admin("status", {})).state === "serving");
      await until(() => bury(client, KEYS).then(() => true, () => false));
      await sleep(20_000);
      const { collection, store } = await client.admin("status", {});
      assertEquals([collection.sealed, store.tombstones.collected], [0, 0]);
      assert(collection.announced > 0, "rounds have begun");
      const all = await Promise.all([0, 1, 2, 3].map((index) => says(stage, index)));
      assert(all.every((words) => words.includes("have not delivered their old hints")), `${all}`);
    });
  },
);

async function says(stage: Stage, index: number): Promise<string> {
  await using client = await connect(stage, index);
  return (await client.admin("status", {})).collection.activity;
}

Deno.test("after tombstones were collected, every node accepts writes immediately", () =>
  onStage({ nodes: NODES, internals: SOON }, async (stage) => {
    await using client = await connect(stage);
    await bury(client, KEYS);
    await stage.until(() => areGone(client, KEYS));
    for (const index of [0, 1, 2]) {
      await using other = await connect(stage, index);
      await other.put(`from ${index}`, "v", { w: 3 });
      assertEquals((await other.admin("status", {})).collection.isSure, true);
    }
  }));

/** The size of the largest version vector of a key at any replica. */
async function vectorEntries(client: Client, key: string): Promise<number> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return Math.max(...replicas.map(({ version }) => version.length));
}

Deno.test("FAULTS 75: the version vector of a key is shortened even if the key is written all the time", () =>
  onStage({ nodes: NODES, internals: { tuning: { ...SOON.tuning, ...EAGER } } }, async (stage) => {
    await using client = await connect(stage, 0);
    for (const index of [1, 2]) {
      await using other = await connect(stage, index);
      await other.set("k", `first at ${index}`, { w: 3 });
    }
    let writes = 0;
    await stage.until(async () => {
      await client.set("k", `write ${++writes}`, { w: 3 });
      return await vectorEntries(client, "k") === 1;
    });
    assertEquals((await client.get("k", { r: 3 })).texts(), [`write ${writes}`]);
  }));

/** A key is overwritten during a round of collection, and one owner misses the write. Returns the values afterwards. */
async function afterMissedWrite(): Promise<string[]> {
  keepHints();
  stopAntiEntropy();
  const internals = { tuning: { ...EAGER, gcEveryMs: 500, gcWaitMs: 20_000 } };
  let values: string[] = [];
  await onStage({ nodes: NODES, internals, node: { quorum: { sloppy: false } } }, async (stage) => {
    const { world, until } = stage;
    await using client = await connect(stage, 0);
    await using other = await connect(stage, 1);
    const status = () => client.admin("status", {});
    await using third = await connect(stage, 2);
    const { context } = await third.put("k", "older", { w: 3 });
    await other.put("k", "old", { context, w: 3 }); // the value of a `set` would come back hidden
    await until(async () => (await status()).collection.announced > 0);
    world.network.partition([nodeName(2)], [nodeName(0), nodeName(1)]);
    await client.set("k", "new");
    await stage.sleep(13_000); // by then the write is not sent again, and the connections that held it are closed
    world.network.heal();
    await until(async () => (await status()).collection.sealed > 0);
    await stage.sleep(1_000);
    values = (await client.get("k", { r: 3 })).texts().sort();
  });
  return values;
}

testWithSubstitutes(
  "if a key is overwritten during a tombstone collection and one owner misses the write, the old value does not come back",
  async () => {
    assertEquals(await afterMissedWrite(), ["new"]);
  },
);

testWithSubstitutes(
  "planted bug is caught: tombstone collection also prunes the version metadata of a concurrent write, so an overwritten value comes back",
  async () => {
    substitute(historyModule, () => ({ withoutOldHistory: (object) => withoutHistory(object)! }));
    assertEquals(await afterMissedWrite(), ["new", "old"]);
  },
);

Deno.test("a deleted key stays deleted if a delayed attempt of an old write is stored as a hint during a tombstone collection", () =>
  onStage({ nodes: 5, internals: { tuning: { gcEveryMs: 500 } } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { network } = world;
    await using guide = await connect(stage);
    const status = async () => (await guide.admin("status", {})).collection;
    const { leader } = await status();
    let [key, owners] = ["", [] as number[]];
    for (let n = 0; owners.length === 0 || cluster.node(owners[2]!).id !== leader; n++) {
      owners = await replicasOf(guide, key = `k${n}`);
    }
    const fallbacks = others(5, ...owners);
    await using client = await connect(stage, owners[0]);
    const environment = world.environment("late");
    await using late = await cluster.connect({ to: [owners[0]!, fallbacks[0]!], environment });
    await late.get(key);
    await sleep(50);
    for (let n = 0; n < 10; n++) await client.set(key, "first", { w: 3 });
    // The first attempt hangs on its way to a fallback. The second one succeeds at an owner.
    network.cut("late", nodeName(fallbacks[0]!));
    await late.put(key, "old", { timeoutMs: 60_000 });
    for (let n = 0; n < 10; n++) await client.set(key, "new", { w: 3 });
    await sleep(2_000); // by then a round has listed the key
    network.partition(owners.map(nodeName), fallbacks.map(nodeName));
    await sleep(25_000);
    network.reconnect("late", nodeName(fallbacks[0]!));
    await sleep(18_000);
    assert((await statusOf(stage, fallbacks[0]!)).hints.count > 0, "the first attempt has become a hint");
    await client.delete(key, { w: 3 });
    // The fallbacks can take part in the round again, but cannot deliver all their hints.
    for (const index of fallbacks) {
      network.reconnect(nodeName(index), nodeName(owners[2]!));
      network.reconnect(nodeName(owners[2]!), nodeName(index));
    }
    await sleep(200_000);
    network.heal();
    await sleep(25_000);
    assertEquals((await client.get(key, { r: 3 })).texts(), []);
  }));
