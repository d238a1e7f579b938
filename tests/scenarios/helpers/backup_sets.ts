/** Helpers that back up a whole simulated cluster with the command, beside transfers, and restore it. */

import { dirname } from "node:path";
import { readManifest } from "../../../actors/node/backup_manifest.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { type BankTotals, readTotals, Tellers } from "../../sim/backups/tellers.ts";
import { lose, parts } from "./backups.ts";
import { type } from "./operator.ts";
import { nodeName, type Stage, statusOf } from "./stage.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/cluster_backup.ts";
import "../../../actors/node/offline/download.ts";
import "../../../actors/node/offline/restore.ts";

export async function startTellers({ cluster, world, sleep }: Stage, to: readonly number[], pauseMs = 0) {
  const clients = await Promise.all(to.map((index) => cluster.connect({ to: [index] })));
  return new Tellers(clients, { now: () => world.now(), sleep }, pauseMs);
}

/** Runs `denamo backup` on a member's machine. Returns the exit code, followed by the risks or the error. */
export async function backUpMember(stage: Stage, index: number, words = "/set"): Promise<string> {
  const where = `--host ${nodeName(index)}.invalid -p ${3001 + index}`;
  const { code, out, err } = await type(stage, index, `denamo backup ${words} ${where} --json`);
  const risks = code === 0 || code === 8 ? JSON.parse(out).risks ?? [] : [err];
  return [code, ...risks].join(" ");
}

export function backUpMembers(stage: Stage, indexes: readonly number[], words?: string): Promise<string[]> {
  return Promise.all(indexes.map((index) => backUpMember(stage, index, words)));
}

export function manifestOf({ world }: Stage, index: number, directory = "/set") {
  return readManifest(world.environment(nodeName(index)).disk, directory);
}

/** Copies a directory from one machine to another. */
export function copyDirectory({ world }: Stage, from: [number, string], to: [number, string]): void {
  const { disk } = world.environment(nodeName(to[0]));
  for (const [path, bytes] of parts(world.disk(nodeName(from[0])).snapshot(), from[1].slice(1))[0]) {
    if (!bytes) continue;
    const target = to[1] + `/${path}`.slice(from[1].length);
    disk.makeDirectory(dirname(target));
    using file = disk.open(target, { write: true, create: true });
    file.write(bytes, 0);
  }
}

/**
 * Destroys the data of these members, runs `restore --all` on the machines that have a backup, each without the others'
 * manifests, starts the restored nodes, and waits until they are connected. Returns each command's exit code and reply.
 */
export async function restoreMembers(stage: Stage, all: readonly number[], directory = "/set") {
  const { cluster, world } = stage;
  for (const index of all) lose(stage, index);
  world.heal();
  const replies = [];
  for (const index of all) {
    if (!world.environment(nodeName(index)).disk.exists(`${directory}/backup.json`)) continue;
    const { code, out, err } = await type(stage, index, `denamo restore --all ${directory} data --json`);
    assertEquals(err, "");
    replies.push({ index, code, ...JSON.parse(out) });
  }
  for (const { index, restored } of replies) if (restored) await cluster.start(index);
  const started = replies.filter(({ restored }) => restored);
  for (const { index } of started) {
    await stage.until(async () => {
      const { connections, clockAheadMs } = await statusOf(stage, index);
      return connections.peers === started.length - 1 && clockAheadMs !== null;
    });
  }
  return replies;
}

/** Asserts that no transfer is torn, and that at least `acknowledged` transfers are there. */
export async function assertTotals({ cluster, until }: Stage, acknowledged: number): Promise<void> {
  await using client = await cluster.connect();
  // Nodes that have just started may not answer for a ledger yet. The first answer counts.
  const answers: BankTotals[] = [];
  await until(async () => {
    try {
      answers.push(await readTotals(client));
    } catch (error) {
      if (!(error instanceof DenamoError) || error.code !== "quorum-unmet") throw error;
    }
    return answers.length > 0;
  });
  const { balance, transfers } = answers[0]!;
  assertEquals(balance, 0, "the restored set has a part of a transfer");
  assert(transfers >= acknowledged, `the restored set has ${transfers} of ${acknowledged} transfers`);
}
