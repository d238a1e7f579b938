/**
 * A membership command with `--wait` must print `Ok` only once its change is complete, because the operator may delete
 * a volume next. If the change is cancelled or its outcome is unknown, the command must fail.
 */

import { flagsFor } from "../../../actors/admin/advice.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, others, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { addressOf, type } from "../helpers/operator.ts";
import { fill } from "../helpers/disaster_recovery.ts";

/** The machine of the operator. It runs no node. */
const LAPTOP = 9;

function at(stage: Stage, index: number, command: string) {
  return type(stage, LAPTOP, `denamo ${command} ${flagsFor(addressOf(index))}`);
}

/** Plays with four nodes that have data, and on which nothing moves. */
function withPausedMoves(play: (stage: Stage) => Promise<void>): Promise<void> {
  return onStageWithPast({ nodes: 4 }, async (stage) => {
    await fill(stage);
    for (const index of others(4)) await at(stage, index, "background --pause");
    await play(stage);
  });
}

Deno.test("leave --wait outlasts a node that stalls, and says Ok when it has left, without reaching another member", () =>
  withPausedMoves(async (stage) => {
    const { world, sleep } = stage;
    world.network.partition([nodeName(LAPTOP)], others(3).map(nodeName));
    let isOver = false;
    const left = at(stage, 3, "leave --wait").finally(() => isOver = true);
    await sleep(2_000);
    world.pauseNode(nodeName(3));
    await sleep(12_000);
    world.resumeNode(nodeName(3));
    await sleep(40_000);
    assert(!isOver);
    for (const index of others(4)) {
      await type(stage, 0, `denamo background --resume ${flagsFor(addressOf(index))}`);
    }
    assertMatch((await left).out, /"Ok"/);
    assertEquals((await statusOf(stage, 0)).members, 3);
  }));

const MISHAPS: Record<string, (stage: Stage) => unknown> = {
  "is killed": ({ cluster }) => void cluster.kill(3),
  "is stopped": ({ cluster }) => cluster.stop(3),
  "returns empty": ({ cluster, world }) => {
    cluster.kill(3);
    world.disk(nodeName(3)).wipe();
    return cluster.start(3, { seeds: [addressOf(0)] });
  },
  "is removed by force": async (stage) => {
    await at(stage, 0, `force-remove ${addressOf(3)} --alive`);
    stage.world.network.partition([nodeName(3)], others(3).map(nodeName));
    for (const index of others(3)) await at(stage, index, "background --resume");
    await stage.until(async () => (await statusOf(stage, 0)).members === 3);
    stage.world.heal();
  },
  "stays, because the change is cancelled": (stage) => at(stage, 0, "cancel"),
};

for (const [mishap, strike] of Object.entries(MISHAPS)) {
  Deno.test(`leave --wait fails, and says to keep the directory, if the node ${mishap}`, () =>
    withPausedMoves(async (stage) => {
      const left = at(stage, 3, "leave --wait");
      await stage.sleep(2_000);
      await strike(stage);
      const { code, out, err } = await left;
      assertEquals([code !== 0, out], [true, ""]);
      assertMatch(err, /keep its directory/);
    }));
}

for (const command of [`force-remove ${addressOf(3)} --alive`, "rebalance"]) {
  Deno.test(`${command.split(" ")[0]} --wait fails if the change is cancelled`, () =>
    withPausedMoves(async (stage) => {
      stage.cluster.kill(3);
      await stage.cluster.start(3, { weight: 0.2 });
      await stage.sleep(5_000);
      const changed = at(stage, 0, `${command} --wait`);
      await stage.sleep(2_000);
      await at(stage, 0, "cancel");
      assertMatch((await changed).err, /the membership change was cancelled/);
    }));
}

for (const isCancelled of [false, true]) {
  Deno.test(`join-cluster --wait ${isCancelled ? "fails if it is cancelled halfway" : "says Ok in the end"}`, () =>
    onStageWithPast({ nodes: 5 }, async (stage) => {
      await fill(stage);
      if (isCancelled) stage.cluster.kill(4); // its partitions cannot move
      await stage.sleep(15_000);
      await stage.cluster.start(5);
      const joined = at(stage, 5, `join-cluster --known-cluster-node ${addressOf(0)} --wait`);
      if (!isCancelled) return assertMatch((await joined).out, /"Ok"/);
      await stage.sleep(20_000);
      stage.world.pauseNode(nodeName(LAPTOP)); // only a cluster with all members can say what is left to move
      await type(stage, 0, `denamo cancel ${flagsFor(addressOf(0))}`);
      await stage.cluster.start(4);
      await stage.sleep(5_000);
      stage.world.resumeNode(nodeName(LAPTOP));
      assertMatch((await joined).err, /the membership change was cancelled/);
    }));
}
