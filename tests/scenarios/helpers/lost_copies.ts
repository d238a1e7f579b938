/** Helpers for the scenarios in which several members of a cluster lose their copies of a partition. */

import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { Client } from "../../../net/client/client.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { problemsOf, without } from "./only_copy.ts";
import { nodeName, others, type Stage } from "./stage.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/cluster_backup.ts";
import "../../../actors/node/offline/download.ts";

export const MARKER = "data/lost-data";
/** A health check asks other members only once its node has run for this long. */
export const WARM_MS = 6_000;

/** Runs a command on the machine of a node. */
export async function denamo(
  { world }: Stage,
  line: string,
  index = 0,
  interactive = false,
): Promise<{ code: number; output: string }> {
  const environment = world.environment(nodeName(index));
  const cli = new CliWorld({ environment, interactive });
  const own = `${nodeName(index)}.invalid:3001`;
  cli.connect = (address) =>
    Client.connect(String(address).includes(".invalid") ? address : own, { environment, discover: false });
  return { code: await run(line.split(" "), cli), output: cli.stdout + cli.stderr };
}

/** Kills the first `count` nodes. Returns their files. */
export function killAll({ cluster, world }: Stage, count: number): DiskSnapshot[] {
  return others(count).map((index) => {
    void cluster.kill(index);
    world.killNode(nodeName(index));
    return world.disk(nodeName(index)).snapshot();
  });
}

/** Starts the first nodes together, each on the given files. */
export async function startAll({ cluster, world }: Stage, files: readonly DiskSnapshot[]): Promise<void> {
  for (const [index, own] of files.entries()) world.disk(nodeName(index)).restore(own);
  await Promise.all(files.map((_, index) => cluster.start(index)));
}

export function withoutStore(files: DiskSnapshot, engine: EngineName): DiskSnapshot {
  return without(files, `data/${engine}`);
}

/** Flips a bit in each stored copy of the last value that `writePast` has given to `key`. */
export function withDamagedValue(files: DiskSnapshot, key: string): DiskSnapshot {
  const changed = new Map(files);
  let places = 0;
  for (const [path, bytes] of files) {
    if (bytes === null || path.startsWith("data/hints/")) continue;
    const position = new TextDecoder("latin1").decode(bytes).indexOf(`value 3 of ${key}.`);
    if (position < 0) continue;
    changed.set(path, bytes.with(position, bytes[position]! ^ 1));
    places++;
  }
  assert(places > 0, `no file has the value of ${key}`);
  return changed;
}

/** The indexes of those of the first `count` nodes that have a marker. */
export function listMarked({ world }: Stage, count: number): number[] {
  return others(count).filter((index) => world.disk(nodeName(index)).snapshot().has(MARKER));
}

/** The indexes of those of the first `count` nodes whose status has the problem `data-lost`. */
export async function listReporting(stage: Stage, count: number): Promise<number[]> {
  const problems = await Promise.all(others(count).map((index) => problemsOf(stage, index)));
  return others(count).filter((index) => problems[index]!.includes("data-lost"));
}

export function acceptLoss({ world }: Stage, index: number): void {
  world.environment(nodeName(index)).disk.remove(MARKER);
}
