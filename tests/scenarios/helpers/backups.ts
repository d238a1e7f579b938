/** Helpers that back up a simulated node, destroy its data, and restore it from the backup. */

import { restore } from "../../../actors/node/offline/restore.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, type Stage } from "./stage.ts";

export const BACKUP = "/backup";

/** Make a backup of a running node, without waiting for the other members. */
export async function backUp({ cluster, until }: Stage, index: number): Promise<void> {
  await using client = await cluster.connect({ to: [index] });
  const begun = await client.admin("backup", { directory: BACKUP, alone: true });
  assert(begun.ok, JSON.stringify(begun));
  await until(async () => {
    const progress = await client.admin("backupProgress", { number: begun.number });
    assert(progress.ok);
    if (progress.outcome === null) return false;
    assert(progress.outcome.ok, JSON.stringify(progress.outcome));
    return true;
  });
}

/** Split a snapshot into the files below a directory and all others. */
export function parts(
  snapshot: DiskSnapshot,
  directory: string,
): [within: DiskSnapshot, without: DiskSnapshot] {
  const isWithin = ([path]: [string, unknown]) => `${path}/`.startsWith(`${directory}/`);
  return [
    new Map([...snapshot].filter(isWithin)),
    new Map([...snapshot].filter((entry) => !isWithin(entry))),
  ];
}

/** Kill a node and delete its data. */
export function lose({ cluster, world }: Stage, index: number): void {
  cluster.kill(index);
  const disk = world.disk(nodeName(index));
  disk.restore(parts(disk.snapshot(), "data")[1]);
}

/** Restore a node's data from its backup, as an operator does. */
export async function putBack({ world }: Stage, index: number, wholeCluster = false): Promise<void> {
  const { damage } = await restore(
    world.environment(nodeName(index)),
    { backup: BACKUP, path: "data", wholeCluster },
    () => {},
  );
  assertEquals(damage, []);
}
