/**
 * Tests a member that leaves the cluster while it holds hints for another member. A hint may be the only copy of a
 * write, so the leaving member must hand over its hints before it exits.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { BudgetSettings } from "../../../actors/runtime/budget.ts";
import type { Client } from "../../../net/client/client.ts";
import { others, replicasOf, type Stage } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import * as hintUsageModule from "../../../actors/replica_store/hint_usage.ts";
import * as movesModule from "../../../actors/dynamo/ring/moves.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

const NODES = 4;
/** Each key has one replica. While that replica is down, the only copy of a new write is a hint at its fallback. */
const ONE = { n: 1, r: 1, w: 1 } as const;
/** One partition for each node: that of the leaving member moves to a member that is running. */
const SMALL = { partitions: NODES, quorum: ONE } as const;

async function hintsAt({ cluster }: Stage, index: number): Promise<number> {
  await using client = await cluster.connect({ to: [index] });
  return (await client.admin("status", {})).hints.count;
}

/** Kill the only replica of `k`, and write `v`, which another node (`keeper`) then keeps as a hint. */
async function withHint(stage: Stage) {
  const { cluster, until } = stage;
  const [owner] = await replicasOf(await cluster.connect(), "k");
  const left = others(NODES, owner!);
  cluster.kill(owner!);
  const client = await cluster.connect({ to: left });
  await until(async () => {
    const { members } = await client.admin("clusterState", {});
    return members.some(({ liveness }) => liveness === "down");
  });
  await until(() => client.put("k", "v").then(() => true, () => false));
  const counts = await Promise.all(left.map((index) => hintsAt(stage, index)));
  const keeper = left[counts.findIndex((count) => count > 0)]!;
  const rest = left.filter((index) => index !== keeper);
  return { owner: owner!, keeper, rest, guide: await cluster.connect({ to: rest }) };
}

async function isAtRest(client: Client, members: number): Promise<boolean> {
  const status = await client.admin("status", {});
  return status.moves === null && status.members === members;
}

/** Let the node that keeps the hint leave, then restart the replica. Returns the values of `k`. */
async function leave(): Promise<readonly string[]> {
  let texts: readonly string[] = [];
  await onStageWithPast({ nodes: NODES, node: SMALL }, async (stage) => {
    const { cluster, until } = stage;
    const { owner, keeper, rest, guide } = await withHint(stage);
    const leaver = await cluster.connect({ to: [keeper] });
    assert((await leaver.admin("leave", {})).ok);
    await cluster.node(keeper).terminated;
    await until(() => isAtRest(guide, NODES - 1));
    await cluster.start(owner);
    await until(async () =>
      (await Promise.all(rest.map((index) => hintsAt(stage, index)))).every((n) => n === 0)
    );
    await until(() =>
      guide.get("k", { sloppy: false }).then((read) => (texts = read.texts(), true), () => false)
    );
  });
  return texts;
}

Deno.test("a leaving member hands over its hints for a member that is down, so that no write is lost", async () => {
  assertEquals(await leave(), ["v"]);
});

testWithSubstitutes(
  "planted bug: a member leaves without handing over its hints, and an acknowledged write is lost",
  async () => {
    substitute(movesModule, () => ({ isEmptied: () => true }));
    substitute(handoffModule, () => ({ fallbacksFor: () => [] }));
    assertEquals(await leave(), []);
  },
);

const PAUSED: BudgetSettings = { maxBytesPerS: null, isPaused: true };

/** Let the node that keeps the hint leave. It cannot hand the hint over, so the leave must wait. Then call `end`. */
async function stuck(
  end: (stage: Stage, at: Awaited<ReturnType<typeof withHint>>) => Promise<void>,
  settings: BudgetSettings | null = null,
): Promise<void> {
  await onStageWithPast({ nodes: NODES, node: SMALL }, async (stage) => {
    const { cluster, sleep } = stage;
    const at = await withHint(stage);
    const leaver = await cluster.connect({ to: [at.keeper] });
    if (settings !== null) await leaver.admin("background", { set: settings });
    assert((await leaver.admin("leave", {})).ok);
    await sleep(15_000);
    const { moves, members } = await at.guide.admin("status", {});
    assertEquals([members, moves?.copying, moves?.settling, moves?.hintsLeft], [NODES, 0, 0, 1]);
    await end(stage, at);
  });
}

testWithSubstitutes(
  "if no other member has room for a leaving member's hints, it leaves after delivering them",
  () => {
    let isFull = false;
    substitute(hintUsageModule, () => ({ hasRoom: () => !isFull && (isFull = true) }));
    return stuck(async ({ cluster, until }, { owner, guide }) => {
      await cluster.start(owner);
      await until(() => isAtRest(guide, NODES - 1));
      await until(() =>
        guide.get("k", { sloppy: false }).then((read) => read.texts().join() === "v", () => false)
      );
    });
  },
);

Deno.test("a leave waits while background work is paused on the leaving member, and `status` names it", () =>
  stuck(async ({ cluster, until }, { keeper, guide }) => {
    const { problems } = (await guide.admin("status", {})).health;
    assert(
      problems.some(({ code, member }) => code === "change-waits" && member === cluster.node(keeper).address),
    );
    const leaver = await cluster.connect({ to: [keeper] });
    await leaver.admin("background", { set: { ...PAUSED, isPaused: false } });
    await until(() => isAtRest(guide, NODES - 1));
  }, PAUSED));

Deno.test("if undelivered hints block a leave, an operator can cancel it or force-remove the member", async () => {
  await stuck(async ({ until, cluster }, { keeper, guide }) => {
    const cancelled = await guide.admin("cancel", {});
    assert(cancelled.ok, JSON.stringify(cancelled));
    await until(() => isAtRest(guide, NODES));
    assertEquals((await (await cluster.connect({ to: [keeper] })).admin("status", {})).hints.count, 1);
  }, PAUSED);
  await stuck(async ({ until, cluster }, { keeper, guide }) => {
    const removed = await guide.admin("forceRemove", { ids: [cluster.node(keeper).id], alive: true });
    assert(removed.ok, JSON.stringify(removed));
    await until(() => isAtRest(guide, NODES - 1));
  }, PAUSED);
});

Deno.test("new hints are kept by other members, and not by a member that is leaving", () =>
  onStageWithPast({ nodes: NODES, node: SMALL }, async (stage) => {
    const { cluster, until } = stage;
    const { keeper, rest } = await withHint(stage);
    const leaver = await cluster.connect({ to: [keeper] });
    await leaver.admin("background", { set: PAUSED });
    assert((await leaver.admin("leave", {})).ok);
    for (let round = 0; round < 5; round++) {
      await until(() => leaver.put("k", `v${round}`).then(() => true, () => false));
    }
    assertEquals(await hintsAt(stage, keeper), 1);
    const kept = await Promise.all(rest.map((index) => hintsAt(stage, index)));
    assertEquals(kept.reduce((sum, count) => sum + count), 1);
  }));
