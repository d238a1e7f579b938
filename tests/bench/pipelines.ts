/** `deno task bench pipelines`: what the order of Redis pipelines costs, on one node and on three. */

import { pathToFileURL } from "node:url";
import { Redis } from "ioredis";
import { optional, type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import type { FleetOptions } from "../real_processes/helpers/fleet.ts";
import { BenchCluster, printTable, rounded, say } from "./bench_cluster.ts";
import { median, turnsOf } from "./rounds.ts";

export const PIPELINES_FLAGS = {
  nodes: withDefault(kind.list(kind.integer(1, 9)), [1, 3], "The sizes of the clusters"),
  rounds: withDefault(kind.integer(1, 100), 5, "How often everything is measured; the medians are shown"),
  checkout: optional(
    kind.name("DIRECTORY"),
    "Compare with another version, and not with resp.ordered: false",
  ),
};

const CALLERS = 50;
const KEYS = 5_000;
/** How long the callers run in each turn. */
const TURN_MS = 1_000;
/** The unmeasured rounds in which V8 compiles the code. */
const WARM_UP_ROUNDS = 2;

/** Each load returns its rate per second. The first one creates the keys. */
const LOADS: Readonly<Record<string, (redis: Redis) => Promise<number>>> = {
  "pipelined SETs": setAll,
  "session views": (redis) =>
    callRepeatedly((key) => Promise.all([redis.get(key), redis.expire(key, 3_600)])),
  "reads": (redis) => callRepeatedly((key) => redis.get(key)),
};

/** @throws {Error} if a command fails */
export async function benchPipelines(
  { nodes, rounds, checkout }: Values<typeof PIPELINES_FLAGS>,
): Promise<void> {
  const rival: FleetOptions = checkout === undefined
    ? { flags: ["--resp-ordered", "false"] }
    : { root: pathToFileURL(`${Deno.realPathSync(checkout)}/`) };
  const rows = [];
  for (const size of nodes) {
    await using stack = new AsyncDisposableStack();
    const clients = [await start(stack, size, {}), await start(stack, size, rival)];
    for (const [name, load] of Object.entries(LOADS)) {
      say(`${name}, in a cluster of ${size}`);
      const [own = [], other = []] = await measureInTurns(clients, load, rounds);
      rows.push({
        "per second": name,
        "nodes": size,
        "default": Math.round(median(own)),
        [checkout ?? "unordered"]: Math.round(median(other)),
        "ratio": rounded(median(own.map((rate, round) => rate / other[round]!))),
      });
    }
  }
  printTable(rows);
}

/** Starts a cluster, and returns one connection to its first node. */
async function start(stack: AsyncDisposableStack, nodes: number, options: FleetOptions): Promise<Redis> {
  const { fleet } = stack.use(await BenchCluster.start(nodes, options));
  return stack.adopt(new Redis({ port: fleet.redisPorts[0]! }), (redis) => redis.disconnect());
}

/** Returns the rates of each client, by round. */
async function measureInTurns(
  clients: readonly Redis[],
  load: (redis: Redis) => Promise<number>,
  rounds: number,
): Promise<number[][]> {
  const rates = new Map<Redis, number[]>(clients.map((redis) => [redis, []]));
  for (let round = 1; round <= WARM_UP_ROUNDS + rounds; round++) {
    for (const redis of turnsOf(clients, round)) rates.get(redis)!.push(await load(redis));
  }
  return [...rates.values()].map((all) => all.slice(WARM_UP_ROUNDS));
}

async function setAll(redis: Redis): Promise<number> {
  const pipeline = redis.pipeline();
  for (let index = 0; index < KEYS; index++) pipeline.set(`session:${index}`, "x".repeat(100));
  const startedAt = performance.now();
  for (const [error] of (await pipeline.exec())!) if (error) throw error;
  return 1000 * KEYS / (performance.now() - startedAt);
}

/** Each caller waits for its call to end, and then makes the next one with another key. */
async function callRepeatedly(call: (key: string) => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  let count = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - startedAt < TURN_MS) await call(`session:${count++ % KEYS}`);
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return 1000 * count / (performance.now() - startedAt);
}
