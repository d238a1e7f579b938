/**
 * A small cluster must recover from each transient disk or process fault, even if clients then make only one kind of
 * call.
 *
 * Random histories cannot show this. They mix all kinds of calls on at least three nodes, so a write always arrives
 * eventually, which hides a recovery that happens only on a write. `SEED=7 deno test -A FILE` runs the same
 * combinations of faults and calls with other timings.
 */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { DiskFaults } from "../../../storage/env/simulated/disk.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { SMALL_STORE } from "../../sim/small_nodes.ts";
import { nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";

const SEED = Number(Deno.env.get("SEED") ?? 1);
const KEYS = others(8);
const VALUE = "x".repeat(700);
/** The shortest fault ends before the first retry of a journal, and the longest after its node counts as down. */
const FAULT_MS = [300, 2_500, 14_000];
/** This long after a fault, every call must succeed. */
const SERVING_MS = 5_000;
/** This long after a fault, no node may report a problem. Some background jobs retry only twice a minute. */
const HEALTHY_MS = 60_000;

/** Begins a fault of one node, and returns the function that ends it. */
type PassingFault = (stage: Stage, index: number) => () => unknown;

function ofDisk(choose: (usedBytes: number) => Partial<DiskFaults>): PassingFault {
  return ({ world }, index) => {
    const { faults, usedBytes } = world.disk(nodeName(index));
    Object.assign(faults, choose(usedBytes));
    return () => Object.assign(faults, new DiskFaults());
  };
}

function ofProcess(end: (stage: Stage, index: number) => unknown): PassingFault {
  return (stage, index) => {
    const ended = end(stage, index);
    return async () => {
      await ended;
      stage.world.killNode(nodeName(index));
      await stage.cluster.start(index);
    };
  };
}

const FAULTS: Record<string, PassingFault> = {
  "a full disk": ofDisk((usedBytes) => ({ capacityBytes: usedBytes })),
  "a full disk that swallows the reserve": ofDisk(() => ({ capacityBytes: 0 })),
  "a lack of file descriptors": ofDisk(() => ({ exhaustedRate: 1 })),
  "an occasional lack of file descriptors": ofDisk(() => ({ exhaustedRate: 0.5 })),
  "failing reads": ofDisk(() => ({ readErrorRate: 1 })),
  "short writes": ofDisk(() => ({ shortWriteRate: 1 })),
  "slow syncs": ofDisk(() => ({ syncMinMs: 1_000, syncMaxMs: 3_000 })),
  "a kill": ofProcess(({ cluster }, index) => void cluster.kill(index)),
  "a power cut": ofProcess(({ cluster }, index) => void cluster.kill(index, { power: true })),
  "a planned stop": ofProcess(({ cluster }, index) => cluster.stop(index)),
  "a pause": ({ world }, index) => {
    world.pauseNode(nodeName(index));
    return () => world.resumeNode(nodeName(index));
  },
  "a crash of an actor": ({ cluster, world }, index) => () => {
    const node = cluster.node(index);
    node.crash(world.random.pick(node.actors));
  },
};

/** The clients of one node. */
interface Callers {
  readonly native: Client;
  redis(command: string): Promise<unknown>;
}

/** Each call rejects unless it has succeeded. */
const CALLS: Record<string, (callers: Callers, key: number) => Promise<unknown>> = {
  "Redis writes": async ({ redis }, key) => assertEquals(await redis(`SET r${key} ${VALUE} XX`), "OK"),
  "Redis reads": async ({ redis }, key) => assertEquals(await redis(`GET r${key}`), VALUE),
  "plain writes": ({ native }, key) => native.set(`p${key}`, VALUE),
  "plain reads": async ({ native }, key) => assertEquals((await native.get(`p${key}`)).text(), VALUE),
};

const SMALL_FILES: NodeInternals = {
  openEngine: (name, options) => openEngine(name, { ...options, ...SMALL_STORE[name] }),
};

async function connect({ cluster, world }: Stage, index: number): Promise<Callers> {
  const { network } = world.environment("application");
  return {
    native: await cluster.connect({ to: [index], timeoutMs: 1_000 }),
    async redis(command) {
      const client = await RedisClient.connect(network, { host: nodeName(index), port: REDIS_PORT });
      return await client.ask(command).finally(() => client.close());
    },
  };
}

/** Writes in all ways, and ignores the results. Deletes reach the journal even on a full disk. */
function writeAll({ native, redis }: Callers, key: number): Promise<unknown> {
  return Promise.allSettled([
    native.set(`p${key}`, VALUE),
    native.delete(`gone${key}`),
    redis(`SET r${key} ${VALUE}`),
    redis(`DEL absent${key}`),
  ]);
}

async function listProblems(stage: Stage): Promise<string[]> {
  const states = await Promise.all(stage.cluster.nodes.map((_, index) => statusOf(stage, index)));
  return states.flatMap(({ health }) => health.problems)
    .filter(({ code }) => code !== "under-replicated")
    .map(({ message }) => message);
}

async function play(stage: Stage, fault: string, victims: number, calls: string): Promise<void> {
  const { cluster, world, sleep } = stage;
  const connectAll = () => Promise.all(cluster.nodes.map((_, index) => connect(stage, index)));
  const writers = await connectAll();
  await sleep(500); // until the space is reserved
  for (const key of KEYS) await writeAll(writers[0]!, key);

  const writeSome = () => void writeAll(world.random.pick(writers), world.random.pick(KEYS));
  writeSome();
  await sleep(world.random.integer(4));
  const ends = others(victims).map((index) => FAULTS[fault]!(stage, index));
  const faultMs = world.random.pick(FAULT_MS);
  for (let round = 0; round < 20; round++) {
    writeSome();
    await sleep(faultMs / 20);
  }
  // A write that is repeated after the fault would be a second kind of call.
  for (const { native } of writers) void native.close();
  await Promise.all(ends.map((end) => end()));

  const healthyAt = world.now() + HEALTHY_MS;
  await sleep(SERVING_MS);
  for (const callers of await connectAll()) {
    for (const key of KEYS) await CALLS[calls]!(callers, key);
  }
  while (true) {
    const problems = await listProblems(stage);
    if (problems.length === 0) return;
    assert(world.now() < healthyAt, problems.join("; "));
    await sleep(2_000);
  }
}

const CLUSTERS = [[1, 1], [2, 1], [2, 2], [3, 1], [3, 2], [3, 3]] as const;
/** By day, one of this many scenarios runs. The number shares no factor with the sizes of the table. */
const DAY_STRIDE = 13;

let scenarios = 0;
for (const fault of Object.keys(FAULTS)) {
  for (const [nodes, victims] of CLUSTERS) {
    for (const engine of ["lsm", "bitcask"] as const) {
      for (const calls of Object.keys(CALLS)) {
        scenarios++;
        if (IS_DAY && scenarios % DAY_STRIDE !== 0) continue;
        const node = { partitions: 4, storage: { engine }, resp: { port: REDIS_PORT } };
        const options = { seed: 1_000 * SEED + scenarios, nodes, node, internals: SMALL_FILES };
        Deno.test(`FAULTS 86: after ${fault} on ${victims} of ${nodes} nodes, ${calls} alone succeed (${engine})`, () =>
          onStage(options, (stage) => play(stage, fault, victims, calls)));
      }
    }
  }
}
