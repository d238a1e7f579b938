/**
 * If the nodes of a cluster are backed up at different times, with `--alone` or by an older release, a restore can lose
 * a write or resurrect a deleted key. The tests show when this happens, and check that `restore` names those risks only
 * in those cases.
 */

import { TORN_RISK } from "../../../actors/node/backup_instant.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import { addressOf, type } from "../helpers/operator.ts";
import { lose } from "../helpers/backups.ts";
// The commands load this module when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/restore.ts";
import "node:path";

const SOON = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
const ALL = [0, 1, 2];
const KEYS = Array.from({ length: 32 }, (_, n) => `k${n}`);

/** Runs a command on a node's machine. Returns the exit code, followed by the risks. */
async function denamo(stage: Stage, index: number, line: string): Promise<string> {
  const world = new CliWorld({ environment: stage.world.environment(nodeName(index)) });
  world.connect = () => stage.cluster.connect({ to: [index] });
  const code = await run(line.split(" "), world);
  assertEquals(world.stderr, "");
  const risks: string[] = JSON.parse(world.stdout).risks ?? [];
  // Every set in this file has that risk: see `one_instant_test.ts`.
  return [code, ...risks.filter((risk) => risk !== TORN_RISK)].join(" ");
}

function backUp(stage: Stage, index: number, directory = "/set/own"): Promise<string> {
  return denamo(stage, index, `backup --alone ${directory}`);
}

/** Restores and starts these nodes, each with the manifests of all. Every machine must report `expected`. */
async function restoreAll(stage: Stage, indexes: number[], expected: RegExp, flags = "--all"): Promise<void> {
  const diskOf = (index: number) => stage.world.environment(nodeName(index)).disk;
  for (const index of indexes) lose(stage, index);
  for (const index of indexes) {
    for (const other of indexes) {
      using from = diskOf(other).open("/set/own/backup.json");
      using to = diskOf(index).open(`/set/own/${other}.json`, { write: true, create: true });
      const bytes = new Uint8Array(from.size());
      from.read(bytes, 0);
      to.write(bytes, 0);
    }
    assertMatch(await denamo(stage, index, `restore ${flags} /set/own data`), expected);
  }
  await Promise.all(indexes.map((index) => stage.cluster.start(index)));
  await untilSettled(stage, indexes);
}

async function untilSettled(stage: Stage, indexes: number[]): Promise<void> {
  for (const index of indexes) {
    await stage.until(async () => {
      const { state, moves, hints, connections } = await statusOf(stage, index);
      return state === "serving" && moves === null && hints.count === 0 &&
        connections.peers >= indexes.length - 1;
    });
  }
}

async function deleteAndCollect(stage: Stage, key: string): Promise<void> {
  await using client = await stage.cluster.connect();
  await client.delete(key, { context: (await client.get(key)).context, w: 3 });
  await stage.until(async () => {
    const { replicas } = await client.admin("explain", {
      key: new TextEncoder().encode(key),
      timeoutMs: 1_000,
    });
    return replicas.every(({ answer }) => answer === "missing");
  });
}

async function read({ cluster }: Stage, key: string, r = 3): Promise<string[]> {
  await using client = await cluster.connect({ to: [0] });
  return (await client.get(key, { r })).texts();
}

Deno.test("a delete that is collected between two nodes' backups is undone, and restore warns of it", () =>
  onStageWithPast({ nodes: 3, internals: SOON }, async (stage) => {
    await (await stage.cluster.connect()).put("key", "deleted", { w: 3 });
    assertEquals(await backUp(stage, 0), "0");
    await deleteAndCollect(stage, "key");
    for (const index of [1, 2]) assertEquals(await backUp(stage, index), "0");
    await restoreAll(stage, ALL, /^0 tombstones were collected .* may return$/);
    assertEquals(await read(stage, "key"), ["deleted"]);
  }));

Deno.test("a delete that is collected between two sets, or not yet collected, stays deleted without a warning", () =>
  onStageWithPast({ nodes: 3, internals: SOON }, async (stage) => {
    const client = await stage.cluster.connect();
    for (const key of ["early", "late"]) await client.put(key, "deleted", { w: 3 });
    for (const index of ALL) assertEquals(await backUp(stage, index, "/yesterday"), "0");
    await deleteAndCollect(stage, "early");
    assertEquals(await backUp(stage, 0), "0");
    await client.delete("late", { context: (await client.get("late")).context, w: 3 });
    for (const index of [1, 2]) assertEquals(await backUp(stage, index), "0");
    await restoreAll(stage, ALL, /^0$/);
    assertEquals([await read(stage, "early"), await read(stage, "late")], [[], []]);
  }));

Deno.test("a hint that is delivered between two nodes' backups is lost, and backup and restore warn of it", () =>
  onStageWithPast({ nodes: 5 }, async (stage) => {
    const { cluster, world, until } = stage;
    const owners = await replicasOf(await cluster.connect(), "key");
    const fallbacks = others(5, ...owners);
    const client = await cluster.connect({ to: [fallbacks[0]!] });
    world.network.partition(owners.map(nodeName), fallbacks.map(nodeName));
    await until(async () => (await client.admin("status", {})).alive === 2);
    await client.put("key", "acknowledged");
    const [held, ...cutOff] = await Promise.all(
      [fallbacks[0]!, ...owners].map((index) => backUp(stage, index)),
    );
    assertMatch(held!, /^8 .* held undelivered hints/);
    for (const said of cutOff) assertMatch(said, /^8 .* did not answer/);
    world.heal();
    await untilSettled(stage, others(5));
    assertEquals(await read(stage, "key"), ["acknowledged"]);
    assertEquals(await backUp(stage, fallbacks[1]!), "0");
    await restoreAll(stage, others(5), /^0 .* held undelivered hints/);
    assertEquals(await read(stage, "key"), []);
  }));

Deno.test("backups from before and after a join are reported, and form one trial cluster without the new member", () =>
  onStageWithPast({ nodes: 3, machines: 4 }, async (stage) => {
    const { cluster } = stage;
    const client = await cluster.connect();
    for (const key of KEYS) await client.put(key, "v", { w: 3 });
    assertEquals(await backUp(stage, 0), "0");
    await cluster.start(3);
    const candidate = await cluster.connect({ to: [3] });
    assert((await candidate.admin("join", { known: cluster.node(0).address }, { timeoutMs: 30_000 })).ok);
    assertMatch(await backUp(stage, 1), /^8 a membership change was in progress/);
    await untilSettled(stage, others(4));
    assertEquals(await backUp(stage, 2), "0");
    cluster.kill(3);
    await restoreAll(stage, ALL, /^0 the membership changed/, "--all --trial");
    for (const key of KEYS) assertEquals(await read(stage, key, 2), ["v"]);
  }));

Deno.test("a member that gained partitions after its backup fetches them before its reads count", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const client = await stage.cluster.connect({ to: [3] });
    for (const key of KEYS) await client.put(key, "v", { w: 3 });
    assertEquals(await backUp(stage, 0), "0");
    assert((await client.admin("leave", {}, { timeoutMs: 30_000 })).ok);
    await stage.until(async () => (await statusOf(stage, 0)).members === 3);
    await untilSettled(stage, ALL);
    for (const index of [1, 2]) assertEquals(await backUp(stage, index), "0");
    await restoreAll(stage, ALL, /^0 the membership changed/);
    for (const key of KEYS) assertEquals(await read(stage, key, 1), ["v"]);
  }));

async function lastBackupAtMs(stage: Stage, index: number): Promise<number | null> {
  return (await statusOf(stage, index)).lastBackupAtMs;
}

async function cutPower(stage: Stage, index: number): Promise<void> {
  stage.cluster.kill(index, { power: true });
  await stage.cluster.start(index);
  await untilSettled(stage, ALL);
}

Deno.test("last backup: its time survives a power cut, ignores a failed backup, and ends with its cluster", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    assertEquals(await lastBackupAtMs(stage, 0), null);
    await backUp(stage, 0, "/yesterday");
    const atMs = await lastBackupAtMs(stage, 0);
    assert(atMs !== null);
    const disk = stage.world.disk(nodeName(0));
    disk.beforeEach = (_, path) => {
      if (path.endsWith("backup.json.tmp")) throw new DiskError("no-space", path, "planted");
    };
    assertMatch((await tryBackup(stage, "/failed")).err, /planted/);
    disk.beforeEach = null;
    assertEquals(await lastBackupAtMs(stage, 0), atMs);
    await cutPower(stage, 0);
    assertEquals(await lastBackupAtMs(stage, 0), atMs);
    for (const index of ALL) await backUp(stage, index);
    await restoreAll(stage, ALL, /^0$/);
    assertEquals(await lastBackupAtMs(stage, 0), null);
  }));

Deno.test("last backup: a backup succeeds although the node's journal has no room for its time", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const disk = stage.world.disk(nodeName(0));
    let refused = 0;
    disk.beforeEach = (call, path) => {
      if (call !== "write" || !path.startsWith("data/node/")) return;
      refused++;
      throw new DiskError("no-space", path, "planted");
    };
    assertEquals(await backUp(stage, 0), "0");
    assert(refused > 0 && await lastBackupAtMs(stage, 0) !== null);
    disk.beforeEach = null;
    await untilSettled(stage, ALL);
  }));

function tryBackup(stage: Stage, directory: string) {
  return type(stage, 0, `denamo backup --alone ${directory} --host ${addressOf(0).replace(":", " -p ")}`);
}

Deno.test("a backup into a read-only or forbidden directory fails with advice", () =>
  onStageWithPast({ nodes: 1 }, async (stage) => {
    for (const code of ["read-only", "denied"] as const) {
      stage.world.disk(nodeName(0)).beforeEach = (_, path) => {
        if (path.includes("forbidden")) throw new DiskError(code, path, "planted");
      };
      assertMatch((await tryBackup(stage, "/forbidden")).err, /planted.*ReadWritePaths.*--all/);
    }
  }));
