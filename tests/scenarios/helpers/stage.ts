/**
 * The basic helpers of the scenarios. `onStage` starts a simulated cluster and passes the test a `Stage`, with which
 * the test controls the nodes, the network, the disks and the simulated time.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertInstanceOf, fail } from "../../../storage/util/testing/assert.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { Cluster, type ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { Node } from "../../../net/server/node.ts";
import type { Member } from "../../../actors/dynamo/ring/ring.ts";
import type { ClusterInternals } from "../../sim/small_nodes.ts";
import { indexOf, nodeName, replicasOf } from "../../../net/test_cluster/instruments/indexes.ts";

export { indexOf, nodeName, replicasOf };

/** Options for a cluster in three zones. The zones a and b are near each other. The first node is in the far one. */
export const DISTANT_ZONES = { zones: ["c", "b", "a"], roundTripMs: { a: { b: 20, c: 140 }, b: { c: 150 } } };

/** A simulated cluster, and tools to control it. */
export interface Stage {
  /** The cluster. */
  readonly cluster: Cluster;
  /** The simulation, with its machines, links and disks. */
  readonly world: Simulation;
  /** Let simulated time pass. */
  readonly sleep: (ms: number) => Promise<void>;
  /** Wait until a condition is true. The test fails if this takes more than 30 simulated seconds. */
  readonly until: (condition: () => Promise<boolean> | boolean) => Promise<void>;
}

/** Run `play` in a simulated cluster of 16 partitions. The default engine is `lsm`, as on real nodes. */
export async function onStage(
  options: Omit<ClusterOptions, "internals"> & { readonly internals?: ClusterInternals },
  play: (stage: Stage) => Promise<void>,
): Promise<void> {
  const node = { partitions: 16, ...options.node };
  const cluster = await Cluster.inProcess({ seed: 1, ...options, node });
  const world = cluster.simulation!;
  const { clock } = world.environment("harness");
  const sleep = (ms: number) => new Promise<void>((resolve) => void clock.after(ms, resolve));
  const until = async (condition: () => Promise<boolean> | boolean) => {
    // The pauses grow, because most conditions ask for a status, which costs more CPU time than an idle cluster does.
    for (let waitedMs = 0; waitedMs < 30_000;) {
      if (await condition()) return;
      const pauseMs = Math.max(50, Math.min(500, Math.floor(waitedMs / 8)));
      await sleep(pauseMs);
      waitedMs += pauseMs;
    }
    fail("the condition was not met in time");
  };
  await cluster.run(() => play({ cluster, world, sleep, until }));
  world.heal();
  await cluster[Symbol.asyncDispose]();
}

/** Return the error with which a call ends. The test fails if the call succeeds. */
export async function failureOf(call: Promise<unknown>): Promise<DenamoError> {
  const error = await call.then(() => fail("the call was expected to fail"), (error: unknown) => error);
  assertInstanceOf(error, DenamoError);
  return error;
}

/** The indexes of `count` nodes, without `these`. */
export function others(count: number, ...these: readonly number[]): number[] {
  return Array.from({ length: count }, (_, index) => index).filter((index) => !these.includes(index));
}

/** The status of the node with this index. */
export async function statusOf({ cluster }: Stage, index: number) {
  await using client = await cluster.connect({ to: [index] });
  return await client.admin("status", {});
}

/** Asks a node for its copy of a key, and returns the code of its answer. */
export async function answerOf(
  { cluster }: Stage,
  client: Client,
  index: number,
  key: string,
): Promise<string> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.find(({ address }) => address === cluster.node(index).address)!.answer;
}

/** Start a node that cannot reach the other nodes. */
export async function startAlone({ cluster, world }: Stage, index: number): Promise<void> {
  const others = [0, 1, 2].filter((other) => other !== index).map(nodeName);
  world.network.partition([nodeName(index)], others);
  await cluster.start(index);
}

/** Starts an empty node that joins no cluster by itself, and returns it as a member for the request `admit`. */
export async function startOutsider({ world }: Pick<Stage, "world">): Promise<Member> {
  const storage = { path: "data", reserveBytes: 0 } as const;
  const options = { logLevel: "silent", partitions: 16, port: 4001, storage } as const;
  const { id, address } = await Node.start(options, world.environment("outsider"));
  return { id, address, zone: "default", weight: 1 };
}
