/** Helpers for the scenarios in which a single node, which has the only copy of its keys, loses parts of its files. */

import type { Client } from "../../../net/client/client.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { assertInstanceOf } from "../../../storage/util/testing/assert.ts";
import { SMALL_STORE } from "../../sim/small_nodes.ts";
import { nodeName, onStage, type Stage, statusOf } from "./stage.ts";

export const DISK_ENGINES = ["lsm", "bitcask"] as const;
export const NODE = nodeName(0);

/** The acknowledged value of each key; null for a deleted key. */
export type Acknowledged = Map<string, string | null>;

/** Tables are not compressed, so that a test can find a value in them. */
const SIZES = { segmentBytes: 2048, compressFrom: Infinity };

/** Opens an engine with small files, so that a few writes fill, compact and remove many of them. */
export const openSmall: typeof openEngine = (engine, options) =>
  openEngine(engine, { ...options, ...SMALL_STORE[engine], ...SIZES });

/** Overwrites and deletes keys for several rounds, which makes the engine remove its first segments. */
export async function writePast(client: Client): Promise<Acknowledged> {
  const acknowledged: Acknowledged = new Map();
  for (let round = 0; round < 4; round++) {
    for (let n = 0; n < 60; n++) {
      const value = `value ${round} of k${n}.`.padEnd(300, "x");
      await client.set(`k${n}`, value);
      acknowledged.set(`k${n}`, value);
    }
  }
  for (let n = 0; n < 60; n += 10) {
    await client.delete(`k${n}`);
    acknowledged.set(`k${n}`, null);
  }
  return acknowledged;
}

/** Returns the paths of the segments of a store's log, the oldest first. */
export function listLog(files: DiskSnapshot, engine: EngineName): string[] {
  const log = engine === "lsm" ? "data/lsm/wal/" : `data/${engine}/`;
  return [...files.keys()].filter((path) => path.startsWith(log) && path.endsWith(".seg")).sort();
}

/** Runs `play` with a cluster whose nodes have several tables or segments. */
export function withPast(
  { engine, nodes = 1, n = 3, scrubEveryMs }: {
    engine: EngineName;
    nodes?: number;
    n?: number;
    scrubEveryMs?: number;
  },
  play: (stage: Stage, acknowledged: Acknowledged) => Promise<void>,
): Promise<void> {
  const internals = { openEngine: openSmall, tuning: { ...scrubEveryMs && { scrubEveryMs } } };
  const quorum = { n, r: Math.min(n, 2), w: Math.min(n, 2) };
  return onStage(
    { nodes, node: { partitions: 4, quorum, storage: { engine } }, internals },
    async (stage) => {
      const client = await stage.cluster.connect();
      const acknowledged = await writePast(client);
      // Add keys until the log has several segments, whenever the last flush has happened.
      for (let n = 100; n < 110 || listLog(stage.world.disk(NODE).snapshot(), engine).length < 3; n++) {
        const value = `value 3 of k${n}.`.padEnd(300, "x");
        await client.set(`k${n}`, value);
        acknowledged.set(`k${n}`, value);
        await stage.sleep(100);
      }
      await client.close();
      await play(stage, acknowledged);
    },
  );
}

/** Returns the keys whose reads fail, or do not return the acknowledged value. */
export async function findWrongKeys({ cluster }: Stage, acknowledged: Acknowledged): Promise<string[]> {
  await using client = await cluster.connect({ to: [0] });
  const isRight = ([key, value]: [string, string | null]) =>
    client.get(key).then((found) => (found.texts()[0] ?? null) === value, () => false);
  const results = await Promise.all([...acknowledged].map(isRight));
  return [...acknowledged.keys()].filter((_, index) => !results[index]);
}

export async function problemsOf(stage: Stage, index = 0): Promise<string[]> {
  return (await statusOf(stage, index)).health.problems.map(({ code }) => code);
}

/** Starts the first node. Returns the message with which it refuses to start, or null if it starts. */
export async function tryStart({ cluster, world }: Stage): Promise<string | null> {
  try {
    await cluster.start(0);
    return null;
  } catch (error) {
    world.killNode(NODE);
    assertInstanceOf(error, Error);
    return error.message;
  }
}

/** Stops the first node gracefully, or kills it. Returns its files. */
export async function end({ cluster, world }: Stage, how: "stop" | "kill" = "stop"): Promise<DiskSnapshot> {
  await cluster[how](0);
  world.killNode(NODE);
  return world.disk(NODE).snapshot();
}

/** Returns a snapshot without a file, or without a directory and its contents. */
export function without(files: DiskSnapshot, path: string): Map<string, Uint8Array | null> {
  return new Map([...files].filter(([other]) => !`${other}/`.startsWith(`${path}/`)));
}
