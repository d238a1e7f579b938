/**
 * Generates and runs clusters with one slow member under a light load. Real components slow down more often than they
 * stop (Gunawi et al., "Fail-Slow at Scale", FAST 2018), and a slow member must do no more harm than a dead one.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { parseAddress } from "../../../storage/env/address.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "./stage.ts";

/**
 * What `slowdownMs` means for each resource. `disk`: the duration of a sync. `links`: the one-way delay to all nodes
 * and clients. `cpu`: the duration of each event. `starved`: the length of the pauses between which the process runs
 * for 2 ms. `reads`: the duration of a disk read, with cold caches. `dead` is the control, in which the member is
 * killed instead. With `wan`, no member is faulty: the nodes are in distant zones, and some messages are delayed by up
 * to this time, as if a packet had been lost.
 */
export type SlowResource = "disk" | "reads" | "links" | "cpu" | "starved" | "dead" | "wan";

const WAN = { zones: ["a", "b", "c"], roundTripMs: { a: { b: 150, c: 300 }, b: { c: 200 } } };
/** The share of the messages that a lossy WAN delays, unless a case sets it. */
const WAN_LOSS = 0.05;
/** With so small a cache, every read of a key reaches the disk. */
const COLD = { blockBytes: 256, cacheBytes: 1_024, compressFrom: Infinity };

const PLAIN_WRITES = ["put", "set"] as const;
const CALLS = [...PLAIN_WRITES, "get", "increment", "SET", "GET", "INCR"] as const;
export type SweepCall = typeof CALLS[number];

/** The cluster has this long to adapt to the fault. Requests that begin during the next `JUDGED_MS` are judged. */
const ADAPTATION_MS = 20_000;
const JUDGED_MS = 10_000;
/** A request that does not need the slow member must succeed within this time. */
export const MAX_LATENCY_MS = 2_000;

export interface SlowCase {
  readonly seed: number;
  readonly nodes: number;
  /** Whether another member is dead as well. */
  readonly hasDead: boolean;
  readonly resource: SlowResource;
  readonly slowdownMs: number;
  readonly requestsPerS: number;
  readonly lossRate?: number;
  /** The kinds of requests, which take turns. Default: all. */
  readonly calls?: readonly SweepCall[];
  /** A prefix of all keys, such as a hash tag. */
  readonly prefix?: string;
}

export interface SweepRequest {
  readonly call: SweepCall;
  /** Whether the request cannot succeed without the slow member. */
  readonly needsSlow: boolean;
  readonly tookMs: number;
  /** The error code; null if the request succeeded. */
  readonly error: string | null;
}

export interface SlowResult {
  readonly requests: readonly SweepRequest[];
  /** The codes of the problems that a healthy node reports about the slow member. */
  readonly problems: readonly string[];
}

/** The slowdowns range from barely noticeable to hung, and so fall on both sides of every timeout. */
export function drawCase(seed: number): SlowCase {
  const random = new SimulatedRandom(`${seed}/slow`);
  const resource = random.pick(["disk", "disk", "reads", "links", "links", "cpu", "starved", "wan"] as const);
  if (resource === "wan") {
    const [slowdownMs, lossRate] = [100 + random.integer(500), random.pick([0.01, 0.02, WAN_LOSS])];
    return {
      seed,
      nodes: random.pick([3, 5]),
      hasDead: false,
      resource,
      slowdownMs,
      lossRate,
      requestsPerS: 50,
    };
  }
  const minMs = resource === "cpu" ? 0.5 : 10;
  const slowdownMs = Number((minMs * (10_000 / minMs) ** random.next()).toPrecision(2));
  const [nodes, hasDead] = [random.pick([3, 5]), random.chance(0.5)];
  return { seed, nodes, hasDead, resource, slowdownMs, requestsPerS: random.pick([20, 50, 100]) };
}

/** Slows a member down until `isOver` returns true. Clients must have connected before. */
export async function slowDown(
  { cluster, world }: Stage,
  index: number,
  { resource, slowdownMs, lossRate = WAN_LOSS }: Pick<SlowCase, "resource" | "slowdownMs" | "lossRate">,
  isOver: () => boolean,
): Promise<void> {
  const name = nodeName(index);
  if (resource === "dead") cluster.kill(index);
  if (resource === "cpu") world.slowNode(name, slowdownMs);
  if (resource === "reads") world.disk(name).readMs = slowdownMs;
  if (resource === "wan") Object.assign(world.network.faults, { slowRate: lossRate, slowMs: slowdownMs });
  if (resource === "disk") {
    Object.assign(world.disk(name).faults, { syncMinMs: slowdownMs, syncMaxMs: slowdownMs });
  }
  for (const other of resource === "links" ? world.machines : []) {
    const links = other === name ? [] : [world.network.link(name, other), world.network.link(other, name)];
    for (const link of links) Object.assign(link, { delayMinMs: slowdownMs, delayMaxMs: slowdownMs });
  }
  while (resource === "starved" && !isOver()) {
    world.pauseNode(name);
    await cluster.sleep(slowdownMs);
    world.resumeNode(name);
    await cluster.sleep(2);
  }
}

/** Returns a function that sends a Redis command on an idle connection, so that no slow reply holds up another. */
function redisPool({ cluster, world }: Stage, index: number): (command: string) => Promise<void> {
  const { network } = world.environment("redis");
  const idle: RedisClient[] = [];
  return async (command) => {
    const redis = idle.pop() ??
      await RedisClient.connect(network, parseAddress(cluster.addressOf(index, "resp"))!);
    const reply = await redis.ask(command);
    idle.push(redis);
    if (typeof reply === "string" && reply.startsWith("-")) throw { code: reply.split(" ")[0]!.slice(1) };
  };
}

export async function playCase(slowCase: SlowCase): Promise<SlowResult> {
  const { seed, nodes, hasDead, resource, requestsPerS, calls = CALLS, prefix = "" } = slowCase;
  let result!: SlowResult;
  const engines: Engine[] = [];
  const openCold: typeof openEngine = async (name, options) => {
    const engine = await openEngine(name, { ...options, ...COLD });
    engines.push(engine);
    return engine;
  };
  await onStage({
    seed,
    nodes,
    node: { resp: { port: PORT } },
    ...resource === "wan" && WAN,
    ...resource === "reads" && { internals: opening("data", openCold) },
  }, async (stage) => {
    const { cluster, world } = stage;
    const [slow, dead, healthy] = [seed % nodes, (seed + 1) % nodes, (seed + 2) % nodes];
    const client = await cluster.connect();
    const redis = redisPool(stage, healthy);
    const { members, owners } = await client.admin("ring", {});
    const isHealthy = (owner: number) => {
      const index = cluster.indexOf(members[owner]!.address);
      return (index !== slow || resource === "wan") && !(hasDead && index === dead);
    };
    const needsSlow = (call: SweepCall, key: string) => {
      const isPlainWrite = PLAIN_WRITES.some((name) => name === call);
      const candidates = isPlainWrite
        ? [...members.keys()]
        : owners[partitionOf(encodeUtf8(key), owners.length)]!;
      return candidates.filter(isHealthy).length < 2;
    };
    const send = (call: SweepCall, key: string): Promise<unknown> => {
      if (call === "put" || call === "set") return client[call](key, "value");
      if (call === "get" || call === "increment") return client[call](key);
      return redis(call === "SET" ? `SET ${key} value` : `${call} ${key}`);
    };
    const request = async (number: number): Promise<SweepRequest> => {
      const [call, key, begunAt] = [calls[number % calls.length]!, `${prefix}key${number}`, world.now()];
      const error = await send(call, key).then(() => null, ({ code = "disconnected" }) => code);
      return { call, needsSlow: needsSlow(call, key), tookMs: world.now() - begunAt, error };
    };
    let count = 0;
    const load = async (forMs: number) => {
      const requests: Promise<SweepRequest>[] = [];
      for (let ms = 0; ms < forMs; ms += 1_000 / requestsPerS) {
        requests.push(request(count++));
        await cluster.sleep(1_000 / requestsPerS);
      }
      return requests;
    };

    if (resource === "reads") {
      // Store every key that the requests will use, and move them all into tables.
      for (let number = 0; number < requestsPerS * (2_000 + ADAPTATION_MS + JUDGED_MS) / 1_000; number++) {
        const call = calls[number % calls.length]!;
        await send(call === "get" ? "set" : call === "GET" ? "SET" : call, `${prefix}key${number}`);
      }
      await Promise.all(engines.map((engine) => engine.compact()));
    }
    await load(2_000);
    if (hasDead) cluster.kill(dead);
    let isOver = false;
    const fault = slowDown(stage, slow, slowCase, () => isOver);
    await load(ADAPTATION_MS);
    const judged = await load(JUDGED_MS);
    const { health } = await statusOf(stage, healthy);
    const problems = health.problems.filter(({ member }) => member === cluster.addressOf(slow));
    result = { requests: await Promise.all(judged), problems: problems.map(({ code }) => code) };
    isOver = true;
    await fault;
    // A graceful stop would wait for the slow member.
    for (const { address } of cluster.nodes) cluster.kill(cluster.indexOf(address));
  });
  return result;
}

/** Counts the requests that did not need the slow member, and yet failed or were late, by their kind and outcome. */
export function countViolations({ requests }: SlowResult): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { call, needsSlow, tookMs, error } of requests) {
    if (needsSlow || (error === null && tookMs <= MAX_LATENCY_MS)) continue;
    const outcome = `${call}: ${error ?? "late"}`;
    counts[outcome] = (counts[outcome] ?? 0) + 1;
  }
  return counts;
}

export function assertUnharmed(result: SlowResult): void {
  assertEquals(countViolations(result), {}, "requests that do not need the slow member must succeed in time");
}
