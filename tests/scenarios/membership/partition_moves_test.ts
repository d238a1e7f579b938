/**
 * Members join, leave and are replaced while clients read and write, so that partitions with data move between nodes
 * (items 51, 55, 57 and 59 of `tests/FAULTS.md`). No acknowledged write may be lost, and a change that is not possible
 * must be refused with a reason.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest, joined, KEYS, newcomer, underLoad } from "../helpers/membership_under_load.ts";
import * as movesModule from "../../../actors/dynamo/ring/moves.ts";
import * as exchangeModule from "../../../actors/repair/exchange.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

Deno.test("FAULTS 55: if a node joins a cluster with data while clients write, nothing is lost, and no request fails", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { lost, failures } = await underLoad(stage, async (client) => {
      const joiner = await joined(stage, client);
      const { state, store } = await joiner.admin("status", {});
      assertEquals([state, store.awaited, store.incomplete], ["serving", 0, 0]);
      assert(store.engine.keys > 0);
      const { owners, members } = await joiner.admin("ring", {});
      const index = members.findIndex(({ address }) => address === "newcomer4001.invalid:4001");
      assertEquals(owners.filter((list) => list.includes(index)).length, 12);
      return joiner;
    });
    assertEquals([lost, failures], [[], []]);
    // Nodes drop their copies of partitions that they no longer own.
    await stage.until(async () => {
      const clients = await Promise.all([0, 1, 2].map((index) => stage.cluster.connect({ to: [index] })));
      const all = await Promise.all(clients.map((client) => client.admin("status", {})));
      return all.reduce((sum, { store }) => sum + store.engine.keys, 0) < 3 * KEYS.length;
    });
  }));

Deno.test("a new member gets thousands of partitions with little data in a few steps, not one by one", () => {
  const partitions = 2_048;
  return onStageWithPast({ nodes: 3, node: { partitions } }, async (stage) => {
    const { world, cluster } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "first");
    const events = world.eventCount;
    const joiner = await joined(stage, client, { partitions });
    const { store } = await joiner.admin("status", {});
    assert(store.engine.keys > 0);
    const { epoch, owners } = await joiner.admin("ring", {});
    assertEquals(owners.filter((list) => list.length === 3).length, partitions);
    assert(epoch <= 12, `${epoch} rings`);
    const perPartition = (world.eventCount - events) / partitions;
    assert(perPartition < 4, `${perPartition.toFixed(1)} events for each partition`);
  });
});

/** Lets a node join a cluster of many small partitions, checks its data, and returns the events for each partition. */
async function joinOfSmallPartitions(): Promise<number> {
  const [partitions, keys] = [1_024, 600];
  let events = 0;
  await onStage({ nodes: 3, node: { partitions } }, async (stage) => {
    const { world, cluster } = stage;
    const client = await cluster.connect({ to: [0] });
    for (let n = 0; n < keys; n++) await client.put(`k${n}`, "v", { w: 3 });
    events = world.eventCount;
    const joiner = await joined(stage, client, { partitions });
    events = world.eventCount - events;
    const members = [joiner, ...await Promise.all([0, 1, 2].map((to) => cluster.connect({ to: [to] })))];
    const all = await Promise.all(members.map((member) => member.admin("status", {})));
    assertEquals(all.reduce((sum, { store }) => sum + store.engine.keys, 0), 3 * keys);
  });
  return events / partitions;
}

testWithSubstitutes(
  "small partitions travel to a new member in bulk; if the bulk fetch leaves them out, they are fetched one by one",
  async () => {
    const inBulk = await joinOfSmallPartitions();
    substitute(exchangeModule, () => ({ fetchSmall: () => Promise.resolve(0) }));
    const oneByOne = await joinOfSmallPartitions();
    assert(inBulk < 2 && oneByOne > 4, `${inBulk} and ${oneByOne} events for each partition`);
  },
);

Deno.test("FAULTS 55: a member that leaves under load exits; 57: if it is restarted, the cluster refuses it", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    const leaver = cluster.node(3);
    const { lost, failures } = await underLoad(stage, async (client) => {
      const own = await cluster.connect({ to: [3] });
      const plan = await own.admin("preview", { kind: "leave", ids: null, member: null, known: null });
      assert(plan.ok && plan.transfers.length === 12 && plan.bytes > 0 && plan.warnings.length === 0);
      const left = await own.admin("leave", {});
      assert(left.ok && left.partitions > 0, JSON.stringify(left));
      const { reason } = await leaver.terminated;
      assert(reason.includes("left"), reason);
      await until(() => isAtRest(client, 3));
      return client;
    });
    assertEquals([lost, failures], [[], []]);
    await cluster.start(3);
    await sleep(3_000);
    assertEquals(cluster.nodes.length, 3);
  }));

Deno.test("during a membership change, a request for a second change does not time out, but is refused with `change-under-way`", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "v");
    const { client: joiner } = await newcomer(stage);
    await joiner.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
    const known = cluster.node(0).address;
    assert((await joiner.admin("join", { known }, { timeoutMs: 40_000 })).ok);
    const leaver = await cluster.connect({ to: [3] });
    const left = await leaver.admin("leave", {});
    assertEquals(left.ok ? null : left.code, "change-under-way");
    const removed = await client.admin("forceRemove", { ids: [cluster.node(2).id], alive: true });
    assertEquals(removed.ok ? null : removed.code, "change-under-way");
    assertMatch(JSON.stringify(removed), /no longer waits for this member/);
  }));

Deno.test("if a member is unreachable, both a dry run of `leave` and the real `leave` report that", () =>
  onStageWithPast({ nodes: 3 }, async ({ cluster, until }) => {
    const client = await cluster.connect({ to: [0] });
    const plan = async () => {
      const preview = await client.admin("preview", { kind: "leave", ids: null, member: null, known: null });
      return preview.ok ? preview.warnings.join("; ") : preview.message;
    };
    assertMatch(
      await plan(),
      /^only 2 copies of each key will be kept instead of 3; \S+ will have 1 of 2 votes[^;]*$/,
    );
    const { address } = cluster.node(2);
    cluster.kill(2);
    await until(async () => (await plan()).endsWith(`and ${address} cannot be reached`));
    const left = await client.admin("leave", { confirmed: true });
    assertEquals(left.ok ? null : left.code, "unreachable");
  }));

Deno.test("a member cannot `replace` another member, `forceRemove` refuses a live member, and a node that holds data cannot `join`", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster } = stage;
    const member = await cluster.connect({ to: [1] });
    const known = cluster.node(0).address;
    const outcome = await member.admin("replace", { known, old: cluster.node(2).id });
    assertEquals(outcome.ok ? null : outcome.code, "already-member");
    const removed = await member.admin("forceRemove", { ids: [cluster.node(2).id] });
    assertEquals(removed.ok ? null : removed.code, "alive");
    const { client } = await newcomer(stage);
    await client.put("k", "v");
    const preview = await client.admin("preview", { kind: "join", ids: null, member: null, known });
    assertEquals(preview.ok ? null : preview.code, "has-data");
  }));

Deno.test("FAULTS 51: an empty node can replace a lost member; 55: the replacement completes even if another member restarts", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    const old = cluster.node(2).id;
    const { lost } = await underLoad(stage, async (client) => {
      cluster.kill(2);
      await until(async () => {
        const { members } = await client.admin("clusterState", {});
        return members.some(({ id, liveness }) => id === old && liveness === "down");
      });
      const { client: heir } = await newcomer(stage);
      const known = cluster.node(0).address;
      const outcome = await heir.admin("replace", { known, old }, { timeoutMs: 40_000 });
      assert(outcome.ok, JSON.stringify(outcome));
      cluster.kill(1);
      await sleep(500);
      await cluster.start(1);
      await until(async () => await isAtRest(client, 3) && await isAtRest(heir, 3));
      const { members } = await client.admin("clusterState", {});
      assert(!members.some(({ id }) => id === old));
      assertEquals(members.map(({ ordinal = 0 }) => ordinal).sort(), [0, 1, 2]);
      return heir;
    });
    assertEquals(lost, []);
  }));

Deno.test("FAULTS 51: a member whose directory was wiped restarts with a new id, and can replace the old member", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    const old = cluster.node(2).id;
    const { lost } = await underLoad(stage, async (client) => {
      cluster.kill(2);
      world.disk(nodeName(2)).restore(new Map());
      await until(async () => {
        const { members } = await client.admin("clusterState", {});
        return members.some(({ id, liveness }) => id === old && liveness === "down");
      });
      const heir = await cluster.start(2);
      assert(heir.id !== old);
      const own = await cluster.connect({ to: [2] });
      const joined = await own.admin("join", { known: cluster.node(0).address }, { timeoutMs: 40_000 });
      assert(!joined.ok && joined.code === "address-taken", JSON.stringify(joined));
      const known = cluster.node(0).address;
      const outcome = await own.admin("replace", { known, old }, { timeoutMs: 40_000 });
      assert(outcome.ok, JSON.stringify(outcome));
      await until(async () => await isAtRest(client, 3) && await isAtRest(own, 3));
      assertEquals((await own.admin("status", {})).state, "serving");
      return own;
    });
    assertEquals(lost, []);
  }));

/** Lets no hint count as delivered, so that the nodes that keep hints never delete them. */
function keepHints(): void {
  substitute(handoffModule, () => ({ isDelivered: () => false }));
}

/** Kill the last node, let a member leave that keeps hints for it, and restart the last node. */
async function leaveWithHints({ cluster, sleep }: Stage) {
  const client = await cluster.connect({ to: [0] });
  for (const key of KEYS) await client.put(key, "first");
  cluster.kill(4);
  await sleep(10_000); // by then the others know that it is down
  for (const key of KEYS) await client.put(key, "second", { context: (await client.get(key)).context });
  const doors = await Promise.all([1, 2, 3].map((index) => cluster.connect({ to: [index] })));
  const all = await Promise.all(doors.map((door) => door.admin("status", {})));
  const at = all.findIndex(({ hints }) => hints.count > 0);
  assert(at >= 0, "a fallback has hints");
  const [leaver, { hints: { taken }, node }] = [doors[at]!, all[at]!];
  const { terminated } = cluster.node(1 + at);
  assert((await leaver.admin("leave", {})).ok);
  for (const key of KEYS) await client.put(key, "third", { context: (await client.get(key)).context });
  await cluster.start(4);
  return { client, leaver, taken, node, terminated };
}

testWithSubstitutes(
  "FAULTS 59: a leaving member remains a member while it keeps hints, and is given no new hints",
  () => {
    keepHints();
    return onStage({ nodes: 5 }, async (stage) => {
      const { until, sleep } = stage;
      const { client, leaver, taken, node, terminated } = await leaveWithHints(stage);
      await until(async () => {
        const { moves } = await client.admin("status", {});
        return moves?.copying === 0 && moves.settling === 0;
      });
      await sleep(30_000);
      const { moves, members } = await client.admin("status", {});
      const { hints, store } = await leaver.admin("status", {});
      assertEquals([moves?.leaving, members], [[node], 5]);
      assertEquals([store.engine.keys, hints.taken, hints.count > 0], [0, taken, true]);
      // An operator can still remove it by force. Its process then reports that it was removed, not that it has left.
      const removed = await client.admin("forceRemove", { ids: [node], alive: true });
      assert(removed.ok, JSON.stringify(removed));
      const { reason } = await terminated;
      assert(reason.includes("removed"), reason);
      await until(() => isAtRest(client, 4));
    });
  },
);

testWithSubstitutes(
  "planted bug: a member leaves with undelivered hints, and its exit reason wrongly says `removed`",
  () => {
    keepHints();
    substitute(movesModule, () => ({ isEmptied: () => true }));
    return onStageWithPast({ nodes: 5 }, async (stage) => {
      const { client, terminated } = await leaveWithHints(stage);
      const { reason } = await terminated;
      assert(reason.includes("removed"), reason);
      await stage.until(() => isAtRest(client, 4));
    });
  },
);

Deno.test("FAULTS 55: if a leaving member dies and is removed by force, the change is completed without it", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster, until } = stage;
    const id = cluster.node(3).id;
    const { lost } = await underLoad(stage, async (client) => {
      const own = await cluster.connect({ to: [3] });
      assert((await own.admin("leave", {})).ok);
      cluster.kill(3);
      const removed = await client.admin("forceRemove", { ids: [id], alive: true });
      assert(removed.ok, JSON.stringify(removed));
      await until(() => isAtRest(client, 3));
      return client;
    });
    assertEquals(lost, []);
    const again = await (await cluster.connect({ to: [0] })).admin("forceRemove", { ids: [id] });
    assert(again.ok, "the member is removed already");
  }));
