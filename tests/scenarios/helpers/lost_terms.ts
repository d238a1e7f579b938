/**
 * Scenarios in which most owners of a partition lose its latest term, while a hint still carries a write from that
 * term. A scenario fails if the hint undoes a change that was acknowledged afterwards.
 * `tests/scenarios/atomic/lost_terms_test.ts` runs them, with and without planted bugs.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, others, replicasOf, type Stage, statusOf } from "./stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { backUp, lose, putBack } from "./backups.ts";
import { recoverAll } from "./operator.ts";
import { kill, recoverWithout } from "./disaster_recovery.ts";

const KEY = "key", YEAR_MS = 365 * 86_400_000;
export const UNDONE = "a hint has undone an acknowledged change";

/** Adds to the key through a node, and returns the sum. A failed call is repeated. */
async function add({ cluster, until }: Stage, index: number, amount: number): Promise<number> {
  await using client = await cluster.connect({ to: [index] });
  let sum = 0;
  await until(() => client.increment(KEY, amount).then((result) => (sum = result, true), () => false));
  return sum;
}

async function pause({ cluster }: Stage, indexes: readonly number[], isPaused = true): Promise<void> {
  for (const index of indexes) {
    await using client = await cluster.connect({ to: [index] });
    await client.admin("background", { set: { isPaused, maxBytesPerS: null } });
  }
}

async function countHints(stage: Stage, indexes: readonly number[]): Promise<number> {
  const all = await Promise.all(indexes.map((index) => statusOf(stage, index)));
  return all.reduce((sum, { hints }) => sum + hints.count, 0);
}

/**
 * Cuts the leader off, and lets the two other owners write under later terms. One of the nodes that are no owners, the
 * `holder`, keeps that write as a hint. `before` runs before the cut.
 */
async function leaveHint(stage: Stage, before = (_: number[]) => Promise.resolve()) {
  const { cluster, world, sleep } = stage;
  const count = cluster.nodes.length;
  await using client = await cluster.connect();
  const [leader = 0, ...rest] = await replicasOf(client, KEY);
  await add(stage, leader, 1);
  await sleep(500);
  await before(rest);
  world.network.partition([nodeName(leader)], others(count, leader).map(nodeName));
  await sleep(10_000);
  for (let round = 0; round < 6; round++) {
    for (const index of rest) cluster.node(index).crash("replica_store"); // each restart ends the store's terms
    await sleep(3_000);
    await add(stage, rest[0]!, 100);
  }
  await sleep(1_000);
  const spare = others(count, leader, ...rest);
  const hints = await Promise.all(spare.map((index) => countHints(stage, [index])));
  return { leader, rest, spare, holder: spare[hints.findIndex((count) => count > 0)]! };
}

/** Makes a change while the hint waits, and expects it to outlast the hint's delivery. */
async function changeBeforeHint(
  stage: Stage,
  through: number,
  holder: number,
  deliver: () => Promise<unknown>,
) {
  const sum = await add(stage, through, 5);
  assert(sum < 100, "the hint has come too early for this scenario");
  await deliver();
  await stage.until(async () => await countHints(stage, [holder]) === 0);
  await using client = await stage.cluster.connect({ to: [through] });
  assertEquals((await client.get(KEY, { linearizable: true })).texts(), [`${sum}`], UNDONE);
}

export function afterRecover(): Promise<void> {
  return onStageWithPast({ nodes: 4 }, async (stage) => {
    const { leader, rest, holder } = await leaveHint(stage);
    kill(stage, ...others(4));
    stage.world.heal();
    stage.world.clock(nodeName(holder)).skewMs = -YEAR_MS;
    await recoverAll(stage, [holder], recoverWithout(leader, ...rest));
    await pause(stage, [holder]);
    await changeBeforeHint(stage, holder, holder, () => pause(stage, [holder], false));
  });
}

export function afterRestore(): Promise<void> {
  return onStageWithPast({ nodes: 4 }, async (stage) => {
    const { leader, rest, holder } = await leaveHint(stage, async (owners) => {
      for (const index of owners) await backUp(stage, index);
    });
    await pause(stage, [holder]);
    for (const index of rest) lose(stage, index);
    stage.world.heal();
    for (const index of rest) await putBack(stage, index);
    for (const index of rest) await stage.cluster.start(index);
    await changeBeforeHint(stage, leader, holder, () => pause(stage, [holder], false));
  });
}

export function afterForceRemove(): Promise<void> {
  return onStageWithPast({ nodes: 7, node: { partitions: 1 } }, async (stage) => {
    const { cluster, world, until } = stage;
    const { leader, rest, holder } = await leaveHint(stage);
    const ids = rest.map((index) => cluster.node(index).id);
    kill(stage, ...rest, holder);
    world.heal();
    await using client = await cluster.connect({ to: [leader] });
    const remove = (id: string) =>
      client.admin("forceRemove", { ids: [id], alive: true, confirmed: true }, { timeoutMs: 30_000 });
    // The first removal waits for the other lost owner, until the second command gives that one up.
    for (const id of ids) await until(async () => (await remove(id)).ok);
    await until(async () => (await statusOf(stage, leader)).moves === null);
    await changeBeforeHint(stage, leader, holder, () => cluster.start(holder));
  });
}
