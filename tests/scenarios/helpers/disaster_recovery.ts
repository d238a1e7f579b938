/**
 * Scenarios for `denamo recover`, which rebuilds a cluster from its surviving members.
 * `tests/scenarios/backup_and_recovery/disaster_recovery_test.ts` runs them, and
 * `tests/scenarios/backup_and_recovery/night/disaster_recovery_planted_bugs_test.ts` runs them with planted bugs.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { movesInWords } from "../../../cli/common/moves.ts";
import { examineSurvivor } from "../../../actors/node/offline/recover.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import { openEngine, openForInspection } from "../../../storage/open.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others, replicasOf, type Stage, statusOf } from "./stage.ts";
import { Machines } from "./multi_node_machines.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { addressOf, recoverAll, shareReports, type } from "./operator.ts";
import { listMarked } from "./lost_copies.ts";

export const KEYS = Array.from({ length: 40 }, (_, index) => `key${index}`);
const ONE_COPY = { quorum: { n: 1, r: 1, w: 1 } };

export function recoverWithout(...lost: number[]): string {
  return `denamo recover data --lost ${lost.map(addressOf)}`;
}

/** Writes each key with its name as the value, and returns the owners of each. */
export async function fill({ cluster, sleep }: Stage, keys = KEYS): Promise<Map<string, number[]>> {
  await using client = await cluster.connect();
  for (const key of keys) await client.put(key, key);
  await sleep(500);
  return new Map(await Promise.all(keys.map(async (key) => [key, await replicasOf(client, key)] as const)));
}

/** Returns the keys that one replica finds. So it also notices a copy that counts before it is merged. */
export async function findKeys({ cluster }: Stage, keys = KEYS): Promise<string[]> {
  await using client = await cluster.connect({ to: [0], failFast: false });
  const found = await Promise.all(keys.map((key) => client.get(key, { r: 1, timeoutMs: 20_000 })));
  return found.flatMap((result) => result.texts());
}

async function collectTombstone({ cluster, sleep }: Stage): Promise<void> {
  await using client = await cluster.connect();
  await client.set("deleted", "value");
  await client.delete("deleted");
  await sleep(15_000);
}

export function kill({ cluster }: Stage, ...indexes: number[]): void {
  for (const index of indexes) cluster.kill(index, { power: true });
}

async function assertRefused(stage: Stage, index: number, line: string, why: RegExp, answer?: string) {
  const files = () =>
    [...stage.world.disk(nodeName(index)).snapshot()].filter(([path]) => path.startsWith("data"));
  const before = files();
  const { code, err } = await type(stage, index, line, answer);
  assertMatch(err, why);
  assert(code !== 0);
  assertEquals(files(), before);
}

export function recoverHints(): Promise<void> {
  return onStage({ nodes: 5, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
    await collectTombstone(stage);
    kill(stage, 2, 3, 4);
    await stage.sleep(15_000);
    const owners = await fill(stage);
    assert([...owners.values()].some((list) => list.slice(0, 3).every((owner) => owner > 1)));
    kill(stage, 0, 1);
    assert((await examineSurvivor(stage.world.environment(nodeName(0)), "data")).rounds.sealed > 0);
    await recoverAll(stage, [0, 1], recoverWithout(2, 3, 4));
    await stage.sleep(10_000);
    assertEquals(await findKeys(stage, [...KEYS, "deleted"]), KEYS);
  });
}

export function recoverBesideLeftovers(): Promise<void> {
  return onStageWithPast({ nodes: 2, node: ONE_COPY }, async (stage) => {
    const owners = await fill(stage);
    kill(stage, 0, 1);
    const open = (index: number) =>
      openEngine("lsm", {
        ...stage.world.environment(nodeName(index)),
        directory: "data/lsm",
        sync: "always",
      });
    const [survivor, lost] = [await open(0), await open(1)];
    const key = encodeUtf8(KEYS.find((key) => owners.get(key)![0] === 1)!), partition = partitionOf(key, 16);
    await survivor.write([{ partition, key, record: lost.get(partition, key) }]);
    assertEquals(survivor.count(partition), 1);
    await Promise.all([survivor.close(), lost.close()]);
    const plan = await recoverAll(stage, [0], recoverWithout(1));
    assertMatch(plan, new RegExp(`8 of 16 partitions have no copy left.*\\b${partition}\\b`));
    assertMatch(plan, /ledger has lost two owners may be left partly applied/);
    assertEquals(await findKeys(stage), KEYS.filter((key) => owners.get(key)![0] === 0));
  });
}

export function recoverAmidJoin(): Promise<void> {
  return onStageWithPast({ nodes: 5, node: ONE_COPY }, async (stage) => {
    const { cluster, until } = stage;
    const owners = await fill(stage);
    kill(stage, 1);
    await cluster.start(5, { weight: 4 });
    const later: string[] = [];
    {
      await using joiner = await cluster.connect({ to: [5] });
      await joiner.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
      assert((await joiner.admin("join", { known: addressOf(0) }, { timeoutMs: 30_000 })).ok);
      await stage.sleep(3_000);
      for (const key of KEYS.filter((key) => owners.get(key)![0]! > 1)) {
        await joiner.put(`{${key}}later`, `{${key}}later`);
        later.push(`{${key}}later`);
      }
    }
    kill(stage, 0, 2, 3, 4, 5);
    const { stored } = await examineSurvivor(stage.world.environment(nodeName(5)), "data");
    const expected = [
      ...KEYS.filter((key) => owners.get(key)![0]! <= 1),
      ...later.filter((key) => stored.includes(partitionOf(encodeUtf8(key), 16))),
    ];
    assertMatch(await recoverAll(stage, [0, 1, 5], recoverWithout(2, 3, 4)), /have only partly transferred/);
    assertEquals(await findKeys(stage, expected), expected);
    await until(async () => (await statusOf(stage, 0)).moves === null);
    assertEquals(await findKeys(stage, expected), expected);
  });
}

/** Node 3 is taking over partitions from node 0, on the same machine, and gets writes that node 0 misses. */
export function recoverTwoCopiesOnOneMachine(): Promise<void> {
  return Machines.play({ layout: "abca", founders: 3 }, async (stage, machines) => {
    await fill(stage, ["early"]);
    const lost = machines.idsOf([1, 2]);
    kill(stage, 2); // the join waits for this member
    await stage.cluster.start(3);
    await machines.succeed("join", { known: stage.cluster.node(1).address }, 3);
    await stage.sleep(3_000);
    kill(stage, 0);
    {
      await using client = await stage.cluster.connect({ to: [1] });
      for (const key of KEYS) await client.put(key, key, { w: 1, sloppy: false });
    }
    await stage.sleep(500);
    kill(stage, 1, 3);
    const { stored } = await examineSurvivor(stage.world.environment(nodeName(3)), "data");
    const expected = KEYS.filter((key) => stored.includes(partitionOf(encodeUtf8(key), 16)));
    assert(expected.length > 0);
    await recoverAll(stage, [0, 3], `denamo recover data --lost ${lost}`);
    const { moves } = await statusOf(stage, 0);
    assertEquals(await findKeys(stage), expected);
    await machines.untilAtRest(2);
    assertEquals(await findKeys(stage), expected);
    assertMatch(movesInWords(moves!), /^finishing moves/);
    assertEquals(listMarked(stage, 4), [], "a loss that the operator has confirmed is reported");
  });
}

export function returnOldMembers(): Promise<void> {
  return onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, sleep } = stage;
    const seeds = [1, 2, 0].map(addressOf);
    const count = async (index: number, by: number) => {
      await using client = await cluster.connect({ to: [index] });
      return await client.increment("count", by);
    };
    await count(0, 1);
    await sleep(500);
    kill(stage, 0, 1, 2);
    assertEquals((await type(stage, 0, recoverWithout(1, 2))).code, 0);
    await cluster.start(0, { seeds });
    await sleep(3_000); // the node first asks its seeds
    assertEquals(await count(0, 1), 2);
    for (const index of [1, 2]) await cluster.start(index, { seeds });
    await sleep(30_000);
    await count(1, 100);
    assertEquals(await count(0, 1), 3);
    assertEquals((await statusOf(stage, 0)).health.problems.map(({ code }) => code), ["under-replicated"]);
    assertEquals(
      (await type(stage, 1, `denamo force-remove ${addressOf(0)} --host node2.invalid -p 3002`)).code,
      0,
    );
    await sleep(30_000);
    assertEquals(await count(0, 1), 4);
    assertEquals((await statusOf(stage, 0)).health.problems.map(({ code }) => code), ["under-replicated"]);
  });
}

export function refuseRecovery(): Promise<void> {
  return onStageWithPast({ nodes: 3 }, async (stage) => {
    await assertRefused(stage, 0, recoverWithout(1, 2), /is in use: stop its node/);
    kill(stage, 0, 1);
    await assertRefused(stage, 0, recoverWithout(1, 2), /: node3.invalid:3003 still answers/);
    kill(stage, 2);
    await assertRefused(stage, 0, recoverWithout(1, 7), /node8.invalid:3008 is not a member/);
    await assertRefused(stage, 0, recoverWithout(1), /no report yet from node3/);
    await assertRefused(stage, 0, recoverWithout(0, 1, 2), /is named as lost/);
    const warnings =
      /a copy left.*fencing tokens may go back.*clients must be restarted.*second cluster.*seeds.*unchanged/s;
    await assertRefused(stage, 0, recoverWithout(1, 2), warnings, "no");
  });
}

export function refuseBadReports(): Promise<void> {
  return onStageWithPast({ nodes: 4 }, async (stage) => {
    const line = recoverWithout(2, 3);
    kill(stage, 0, 1);
    for (const index of [0, 1]) await type(stage, index, line);
    await shareReports(stage, [0, 1]);
    for (const index of [0, 1]) await stage.cluster.start(index);
    await stage.cluster.start(4, { seeds: [addressOf(0)] });
    await stage.until(async () => (await statusOf(stage, 0)).members === 5);
    const { id } = stage.cluster.node(1);
    kill(stage, ...others(5));
    await assertRefused(stage, 0, recoverWithout(2, 3, 4), /has changed since its report/);
    stage.world.disk(nodeName(0)).flipBit(`denamo-recovery/${id}.json`, 100);
    await assertRefused(stage, 0, line, /is damaged/);
  });
}

export function recoverDamaged(): Promise<void> {
  return onStage({ nodes: 5, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
    await collectTombstone(stage);
    await fill(stage);
    kill(stage, ...others(5));
    const disk = stage.world.disk(nodeName(1));
    disk.flipBit(disk.snapshot().keys().find((path) => /^data\/lsm\/wal\/\d+\.seg$/.test(path))!, 300);
    const survivors = [0, 1], readable = new Set<string>();
    for (const index of survivors) {
      const environment = stage.world.environment(nodeName(index));
      const store = await openForInspection("lsm", { ...environment, directory: "data/lsm", sync: "always" });
      assertEquals(store.damageAtOpen.some(({ kind }) => kind === "corrupt"), index === 1);
      for (const key of KEYS) {
        if (store.get(partitionOf(encodeUtf8(key), 16), encodeUtf8(key)) !== null) readable.add(key);
      }
      await store.close();
    }
    assertMatch(
      await recoverAll(stage, survivors, recoverWithout(2, 3, 4)),
      /have only partly transferred, damaged/,
    );
    await stage.sleep(20_000);
    assertEquals(await findKeys(stage), KEYS.filter((key) => readable.has(key)));
  });
}

export function recoverRounds(): Promise<void> {
  return onStage({ nodes: 2, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
    const readSealed = async () =>
      (await examineSurvivor(stage.world.environment(nodeName(0)), "data")).rounds.sealed;
    await collectTombstone(stage);
    kill(stage, 0, 1);
    const sealed = await readSealed();
    assertEquals((await type(stage, 0, recoverWithout(1))).code, 0);
    assertEquals(await readSealed(), sealed, "the sealed round has gone back");
  });
}

export function repeatAfterCrashes(engine: EngineName): Promise<void> {
  return onStage({ nodes: 2, node: { storage: { engine } } }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const keys = KEYS.slice(0, 4), line = recoverWithout(1), disk = world.disk(nodeName(0));
    const examine = (path: string) => examineSurvivor(world.environment(nodeName(0)), path);
    await fill(stage, keys);
    kill(stage, 0, 1);
    const before = disk.snapshot(), old = await examine("data");
    const results = new Set<string>();
    const repeat = async () => {
      const { code, out, err } = await type(stage, 0, line);
      assertEquals(code, 0, err);
      results.add(out);
      assertEquals(await examine(JSON.parse(out).kept), old);
      await cluster.start(0);
      assertEquals(await findKeys(stage, keys), keys);
      kill(stage, 0);
      disk.restore(before);
    };
    disk.faults.capacityBytes = 0;
    assert((await type(stage, 0, line)).code !== 0);
    disk.faults.capacityBytes = Infinity;
    await repeat();
    for (let syncs = 0, left = -1; left < 0; syncs++) {
      left = syncs;
      disk.beforeEach = (operation) => {
        if (operation.startsWith("sync") && left-- === 0) world.crashNode(nodeName(0));
      };
      type(stage, 0, line).catch(() => {}); // a process that has lost its power never returns
      await sleep(5_000);
      disk.beforeEach = null;
      assert(left < 0 || syncs > 5);
      await repeat();
    }
    assertEquals(results.size, 1);
  });
}
