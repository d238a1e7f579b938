/**
 * `deno task bench pipelines`: what the order of Redis pipelines and the atomicity of MSET cost, on one node and on
 * three.
 */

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
  loads: withDefault(
    kind.name("PATTERN"),
    ".",
    "Only the loads whose names match; the first one always runs",
  ),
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

/** The number of connections in the loads that use more than one. */
const CONNECTIONS = 10;
const VALUE = "x".repeat(100);
const LIMITER =
  "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 60) end return n";

/** A load returns its rate per second. Most use only the first connection. */
type Load = (redis: Redis, all: readonly Redis[]) => Promise<number>;

const sessions = (count: number, from: number = 0): string[] =>
  Array.from({ length: count }, (_, index) => `session:${(from + index) % KEYS}`);

const setAll = (count: number): Load => (redis) =>
  sendPipelines(redis, count, sessions(count).map((key) => ["set", key, VALUE]));

/** The first load creates the keys. */
const LOADS: Readonly<Record<string, Load>> = {
  "SETs in a pipeline of 5,000": setAll(KEYS),
  "SETs in a pipeline of 2,000": setAll(2_000),
  "SETs in a pipeline of 500": setAll(500),
  "SETs in a pipeline of 100": setAll(100),
  "keys in a pipeline of 500 HSET; EXPIRE": (redis) =>
    sendPipelines(
      redis,
      500,
      sessions(500).flatMap((key) => [["hset", `h:${key}`, "f", VALUE], ["expire", `h:${key}`, 60]]),
    ),
  "GET, then EXPIRE": (redis) => callRepeatedly((key) => redis.get(key).then(() => redis.expire(key, 3_600))),
  "a script, two GETs, then EXPIRE": (redis) =>
    callRepeatedly(async (key) => {
      await redis.eval(LIMITER, 1, `limit:${key}`);
      await redis.get(key);
      await redis.get(`user:${key}`);
      await redis.expire(key, 3_600);
    }),
  "GET": (redis) => callRepeatedly((key) => redis.get(key)),
  "10 connections: INCR of a hot key, then SET": (_, all) =>
    callRepeatedly(async (key, index) => {
      const redis = all[index % all.length]!;
      await redis.incr("hot");
      await redis.set(key, VALUE);
    }),
  "10 connections: MSET of a hot key and another": (_, all) =>
    callRepeatedly((key, index) => all[index]!.mset("shared", VALUE, key, VALUE), all.length),
  "one caller: MSET of 10": (redis) =>
    callRepeatedly((_, __, count) => redis.mset(sessions(10, 10 * count).flatMap((key) => [key, VALUE])), 1),
  "one caller: MSET of 100": (redis) =>
    callRepeatedly(
      (_, __, count) => redis.mset(sessions(100, 100 * count).flatMap((key) => [key, VALUE])),
      1,
    ),
  "one caller: MGET of 100": (redis) =>
    callRepeatedly((_, __, count) => redis.mget(sessions(100, 100 * count)), 1),
};

/** @throws {Error} if a command fails */
export async function benchPipelines(
  { nodes, rounds, checkout, loads }: Values<typeof PIPELINES_FLAGS>,
): Promise<void> {
  const rival: FleetOptions = checkout === undefined
    ? { flags: ["--resp-ordered", "false"] }
    : { root: pathToFileURL(`${Deno.realPathSync(checkout)}/`) };
  const rows = [];
  for (const size of nodes) {
    await using stack = new AsyncDisposableStack();
    const clients = [await start(stack, size, {}), await start(stack, size, rival)];
    for (
      const [name, load] of Object.entries(LOADS).filter(([name], at) => at === 0 || RegExp(loads).test(name))
    ) {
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

/** Starts a cluster, and returns connections to its nodes in turn. */
async function start(stack: AsyncDisposableStack, nodes: number, options: FleetOptions): Promise<Redis[]> {
  const { fleet } = stack.use(await BenchCluster.start(nodes, options));
  return Array.from(
    { length: CONNECTIONS },
    (_, index) =>
      stack.adopt(new Redis({ port: fleet.redisPorts[index % nodes]! }), (redis) => redis.disconnect()),
  );
}

/** Returns the rates of each client, by round. */
async function measureInTurns(
  clients: readonly Redis[][],
  load: Load,
  rounds: number,
): Promise<number[][]> {
  const rates = new Map<Redis[], number[]>(clients.map((all) => [all, []]));
  for (let round = 1; round <= WARM_UP_ROUNDS + rounds; round++) {
    for (const all of turnsOf(clients, round)) rates.get(all)!.push(await load(all[0]!, all));
  }
  return [...rates.values()].map((all) => all.slice(WARM_UP_ROUNDS));
}

/** Sends the pipeline again and again. Each time counts as `count`. */
function sendPipelines(redis: Redis, count: number, commands: (string | number)[][]): Promise<number> {
  const send = async (): Promise<void> => {
    for (const [error] of (await redis.pipeline(commands).exec())!) if (error) throw error;
  };
  return callRepeatedly(send, 1).then((rate) => rate * count);
}

/** Each caller waits for its call to end, and then makes the next one with another key. */
async function callRepeatedly(
  call: (key: string, callerIndex: number, count: number) => Promise<unknown>,
  callers: number = CALLERS,
): Promise<number> {
  const startedAt = performance.now();
  let count = 0;
  const caller = async (_: unknown, index: number): Promise<void> => {
    while (performance.now() - startedAt < TURN_MS) await call(`session:${count % KEYS}`, index, count++);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return 1000 * count / (performance.now() - startedAt);
}
