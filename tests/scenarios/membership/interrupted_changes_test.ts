/**
 * Membership changes are interrupted by crashes and network partitions, or run while a member is down (item 55 of
 * `tests/FAULTS.md`). Each change must eventually complete or be cancelled without losing an acknowledged write, and
 * `status` must name the member that delays it.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { flagsFor } from "../../../actors/admin/advice.ts";
import type { Client } from "../../../net/client/client.ts";
import { dropEarly } from "../../sim/planted/rings.ts";
import { nodeName } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { down, isAtRest, joined, KEYS, newcomer, underLoad } from "../helpers/membership_under_load.ts";
import { forgetOtherOwners } from "../../sim/planted/quorums.ts";
import { GcRounds } from "../../../actors/dynamo/recovery/gc_rounds.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import * as paxosModule from "../../../actors/dynamo/ring/paxos.ts";
import * as movesModule from "../../../actors/dynamo/ring/moves.ts";
import * as backfillModule from "../../../actors/repair/backfill.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

for (const nodes of [2, 3]) {
  Deno.test(`a node that dies while joining a ${nodes}-node cluster can be force-removed, and no write is lost`, () =>
    onStageWithPast({ nodes }, async (stage) => {
      const { cluster, until } = stage;
      const { lost } = await underLoad(stage, async (client) => {
        const { node, client: joiner } = await newcomer(stage);
        await joiner.admin("background", { set: { maxBytesPerS: 4_000, isPaused: false } });
        const known = cluster.node(0).address;
        assert((await joiner.admin("join", { known }, { timeoutMs: 40_000 })).ok);
        // Wait until the node owns some partitions. With two old members, these now have three owners, and the others
        // have two.
        await until(async () => {
          const { owners, members } = await client.admin("ring", {});
          const own = owners.filter((list) => list.some((at) => members[at]!.id === node.id));
          return own.length > 0;
        });
        const { moves } = await client.admin("status", {});
        assert(moves !== null && moves.copying > 0, "the join is not over");
        stage.world.killNode("newcomer4001");
        await until(async () => (await client.admin("forceRemove", { ids: [node.id], confirmed: true })).ok);
        await until(() => isAtRest(client, nodes));
        return client;
      });
      assertEquals(lost, []);
    }));
}

Deno.test("a join that waits for a member that is down can be cancelled, and another node can then join", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    const { lost } = await underLoad(stage, async (client) => {
      cluster.kill(2);
      const { client: joiner, node } = await newcomer(stage);
      const known = cluster.node(0).address;
      const outcome = await joiner.admin("join", { known }, { timeoutMs: 40_000 });
      assert(outcome.ok, JSON.stringify(outcome));
      await sleep(3_000);
      const { moves } = await client.admin("status", {});
      assert(moves !== null && moves.copying > 0 && moves.bytesLeft > 0, "the join has to wait");
      const cancelled = await client.admin("cancel", {});
      assert(cancelled.ok, JSON.stringify(cancelled));
      await node.terminated;
      await cluster.start(2);
      await until(() => isAtRest(client, 3));
      const { client: other } = await newcomer(stage, 4002);
      const second = await other.admin("join", { known }, { timeoutMs: 40_000 });
      assert(second.ok, JSON.stringify(second));
      await until(() => isAtRest(client, 4));
      return client;
    });
    assertEquals(lost, []);
  }));

Deno.test("FAULTS 55: a network partition interrupts a join, which is completed when the network is whole again", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const { lost } = await underLoad(stage, async (client) => {
      const large = new Uint8Array(20_000);
      for (const key of KEYS) await client.put(`large ${key}`, large);
      const { client: joiner } = await newcomer(stage);
      await joiner.admin("background", { set: { maxBytesPerS: 300_000, isPaused: false } });
      const leftNow = async () => (await client.admin("status", {})).moves?.copying ?? 0;
      const known = cluster.node(0).address;
      const outcome = await joiner.admin("join", { known }, { timeoutMs: 40_000 });
      assert(outcome.ok, JSON.stringify(outcome));
      const all = await leftNow();
      await until(async () => await leftNow() < all);
      world.network.partition([nodeName(3), "newcomer4001"], [0, 1, 2].map(nodeName));
      await until(async () => await down(client) === 2);
      const left = await leftNow();
      assert(0 < left && left < all, `${left} of ${all} are left`);
      await sleep(5_000);
      assertEquals(await leftNow(), left, "no partition moves meanwhile");
      world.heal();
      await until(async () => await isAtRest(client, 5) && await isAtRest(joiner, 5));
      assertEquals((await joiner.admin("status", {})).store.incomplete, 0);
      return joiner;
    });
    assertEquals(lost, []);
  }));

Deno.test("FAULTS 55: a member that leaves while another member is down keeps serving until that member is back", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    const { lost, failures } = await underLoad(stage, async (client) => {
      const away = cluster.node(2).id;
      cluster.kill(2);
      await until(async () => await down(client) === 1);
      const { terminated } = cluster.node(3);
      let isGone = false;
      void terminated.then(() => isGone = true);
      const leaver = await cluster.connect({ to: [3] });
      const left = await leaver.admin("leave", {}, { timeoutMs: 40_000 });
      assert(left.ok, JSON.stringify(left));
      await sleep(5_000);
      const { moves, members } = await client.admin("status", {});
      assertEquals([isGone, members, moves?.away], [false, 4, [away]]);
      await cluster.start(2);
      const { reason } = await terminated;
      assert(reason.includes("left"), reason);
      await until(() => isAtRest(client, 3));
      return client;
    });
    assertEquals([lost, failures], [[], []]);
  }));

/** Returns the problems in `status` that hold up a membership change: the message and the first command of each. */
async function waits(client: Client): Promise<string[][]> {
  const { problems } = (await client.admin("status", {})).health;
  return problems.filter(({ code }) => code === "change-waits").map((
    problem,
  ) => [problem.message, problem.help[0]!.command]);
}

const pause = (client: Client, isPaused: boolean) =>
  client.admin("background", { set: { maxBytesPerS: null, isPaused } });

Deno.test("`status` names the paused member for which a join waits, and no paused member that the join does not need", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "first");
    const { client: joiner, node } = await newcomer(stage);
    await pause(joiner, true);
    await pause(await cluster.connect({ to: [1] }), true);
    assert((await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 40_000 })).ok);
    await sleep(10_000);
    assertEquals(await waits(client), [[
      `a membership change is waiting for ${node.address}, which reports: background work is paused: this node ` +
      "starts no repairs, and moves no partitions",
      `denamo background --resume ${flagsFor(node.address)}`,
    ]]);
    await pause(joiner, false);
    await until(() => isAtRest(client, 4));
    assertEquals(await waits(client), []);
  }));

Deno.test("`status` names the member whose full disk holds up a leave", () =>
  onStageWithPast({ nodes: 4 }, async ({ cluster, world, until, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    const { faults } = world.disk(nodeName(2));
    faults.capacityBytes = 0;
    for (const key of KEYS) await client.put(key, "first");
    assert(
      (await (await cluster.connect({ to: [3] })).admin("leave", { confirmed: true }, { timeoutMs: 40_000 }))
        .ok,
    );
    await sleep(10_000);
    const { address } = cluster.node(2);
    const found = await waits(client);
    assertEquals(found.map(([, command]) => command), [`denamo status ${flagsFor(address)}`]);
    assert(
      found[0]![0]!.includes(`waiting for ${address}, which reports: the store is rejecting writes (full`),
    );
    faults.capacityBytes = Infinity;
    await until(() => isAtRest(client, 3));
  }));

Deno.test("during a join, hints are delivered to owners that are up, and kept for owners that are down", () =>
  onStageWithPast({ nodes: 5 }, async (stage) => {
    const { cluster, until } = stage;
    const [back, away] = [cluster.node(3).id, cluster.node(4).id];
    for (const index of [3, 4]) cluster.kill(index);
    const client = await cluster.connect({ to: [0] });
    await until(async () => await down(client) === 2);
    for (const key of KEYS) await client.put(key, "first");
    const targets = async () => {
      const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
      const all = await Promise.all(clients.map((client) => client.admin("status", {})));
      return new Set(all.flatMap(({ hints }) => hints.targets.map(({ node }) => node)));
    };
    assertEquals(await targets(), new Set([back, away]));
    const { client: joiner } = await newcomer(stage);
    const known = cluster.node(0).address;
    assert((await joiner.admin("join", { known }, { timeoutMs: 40_000 })).ok);
    await cluster.start(3);
    await until(async () => !(await targets()).has(back));
    const { moves } = await client.admin("status", {});
    assert(moves !== null && moves.copying > 0, "the join waits for the dead member");
    assert((await targets()).has(away));
    await cluster.start(4);
    await until(async () => await isAtRest(client, 6) && (await targets()).size === 0);
    for (const key of KEYS) assertEquals((await client.get(key, { r: 3, sloppy: false })).texts(), ["first"]);
  }));

testWithSubstitutes(
  "after a partition has moved, reads ignore hints for its old owners if enough new owners are up",
  async () => {
    substitute(movesModule, () => ({ isSettled: () => false }));
    substitute(backfillModule, () => ({ isHeld: () => false })); // the pause below is only for the hints
    for (const lost of [0, 1, 2, 4]) {
      await onStageWithPast({ nodes: 4 }, async (stage) => {
        const { cluster, until } = stage;
        const client = await cluster.connect({ to: [0] });
        for (const key of KEYS) await client.put(key, "old");
        cluster.kill(3);
        await until(async () => await down(client) === 1);
        for (const key of KEYS) await client.put(key, "kept", await client.get(key));
        // Pause background work, so that the hints of these writes are not delivered.
        for (const index of [0, 1, 2]) {
          await using memberClient = await cluster.connect({ to: [index] });
          await memberClient.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
        }
        await cluster.start(3);
        const { client: joiner, node } = await newcomer(stage, 4001);
        const known = cluster.node(0).address;
        assert((await joiner.admin("join", { known }, { timeoutMs: 40_000 })).ok);
        await until(async () => {
          const { moves } = await client.admin("status", {});
          return moves !== null && moves.copying === 0 && moves.settling > 0;
        });
        for (const key of KEYS) await joiner.put(key, "new", await joiner.get(key));
        const { hints } = await client.admin("status", {});
        assert(hints.count > 0, "there are hints to be counted by mistake");
        if (lost < 4) cluster.kill(lost);
        else await node.stop();
        for (const index of [0, 1, 2, 3].filter((other) => other !== lost)) {
          const reader = await cluster.connect({ to: [index] });
          for (const key of KEYS) {
            assertEquals((await reader.get(key)).texts(), ["new"], `${key}, ${lost} lost`);
          }
        }
      });
    }
  },
);

const PLANTED: Readonly<Record<string, () => void>> = {
  "a new owner reports a copy that it does not have": () =>
    substitute(backfillModule, () => ({ chooseSources: (_, losses) => losses.map(() => []) })),
  "a put asks only the old owners": forgetOtherOwners,
  "an old owner drops its copy before the new owner has one": dropEarly,
};

/** Reads need only one answer. So if an owner lacks a write, a read soon shows it. */
const ONE_OF_TWO = { n: 2, r: 1, w: 2 };

async function countLost(seed: number): Promise<number> {
  let lost = 0;
  await onStageWithPast({ nodes: 3, seed, node: { quorum: ONE_OF_TWO } }, async (stage) => {
    const writer = await underLoad(stage, (client) => joined(stage, client, { quorum: ONE_OF_TWO }));
    lost = writer.lost.length;
  });
  return lost;
}

for (const [what, plant] of Object.entries(PLANTED)) {
  testWithSubstitutes(
    `a planted bug in moving partitions loses acknowledged writes, and the test detects the loss: ${what}`,
    async () => {
      plant();
      let lost = 0;
      for (let seed = 1; seed <= 5 && lost === 0; seed++) lost = await countLost(seed);
      assert(lost > 0, "no write was lost");
    },
  );
}

testWithSubstitutes(
  "with R = 1, no write is lost while partitions move, even if new owners take over before they have the data",
  async () => {
    for (let seed = 1; seed <= 5; seed++) assertEquals(await countLost(seed), 0);
    // Owners change before the copy is made. This planted bug does no harm: without a copy an owner does not count.
    substitute(movesModule, () => ({ isCopied: () => true }));
    assertEquals(await countLost(1), 0);
  },
);

testWithSubstitutes(
  "a join ends although an earlier proposer died with a vote still open (seed 5127)",
  () => {
    // Before each step of the join, all members have promised a ballot whose proposer never returns.
    const abandoned = { round: 50, proposal: "f".repeat(32) };
    let outbidCount = 0;
    substitute(paxosModule, ({ onPrepare }) => ({
      onPrepare(acceptor, ...rest) {
        const promised = acceptor.promised ?? (acceptor.ring.change === null ? null : abandoned);
        const result = onPrepare({ ...acceptor, promised }, ...rest);
        if (result.reply.kind === "outbid") outbidCount++;
        return result;
      },
    }));
    return onStageWithPast({ nodes: 3 }, async (stage) => {
      const client = await stage.cluster.connect();
      await client.put("key", "value");
      await joined(stage, client);
      assert(outbidCount > 0, "no proposal met the abandoned ballot");
    });
  },
);

Deno.test("a joining node that has missed a tombstone collection may still vote on ring changes (seed 9501037)", () =>
  onStageWithPast({ nodes: 1, node: { quorum: { n: 1, r: 1, w: 1 } } }, async (stage) => {
    const client = await stage.cluster.connect();
    for (const key of KEYS) await client.put(key, "value");
    const { node, client: joiner } = await newcomer(stage, 4001, { quorum: { n: 1, r: 1, w: 1 } });
    await joiner.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
    assert((await joiner.admin("join", { known: stage.cluster.node(0).address }, { timeoutMs: 40_000 })).ok);

    // While its join is paused, the node hears of a round that was sealed without it.
    using _ = replacementScope();
    let hasMissedRound = false;
    replaceMethod(GcRounds.prototype, "hear", (original) =>
      function (this: GcRounds, from, report) {
        const isDue = !hasMissedRound && from !== node.id && !this.options.trust.now.isLearningRounds;
        hasMissedRound ||= isDue;
        original.call(this, from, isDue ? { ...report, sealed: this.announced + 1 } : report);
      });
    await stage.until(() => hasMissedRound);
    assert(!await isAtRest(joiner, 2), "the join has ended too early");

    await joiner.admin("background", { set: { maxBytesPerS: null, isPaused: false } });
    await stage.until(() => isAtRest(joiner, 2));
    assert((await joiner.admin("status", {})).votes);
  }));
