/**
 * Runs `etcd/client/main.go`, which reads and writes random values of 1 kB at Redis ports or at etcd. It needs Linux
 * and Go. A client in TypeScript would add the pauses of its own garbage collector to the latencies.
 */

import { fileURLToPath } from "node:url";
import type { Fleet } from "../real_processes/helpers/fleet.ts";
import { isInstalled, ROOT } from "../real_processes/helpers/harness.ts";
import { rounded, takePeakMib } from "./bench_cluster.ts";
import { buildWithGo, outputOf } from "./rivals.ts";
import { cpuMsOf } from "./turns.ts";

const CLIENT = fileURLToPath(new URL("dist/go-client", ROOT));
const FILL_TRIES = 5;

/** The servers that get a load. */
export interface GoTarget {
  readonly protocol: "redis" | "etcd";
  readonly addresses: readonly string[];
  readonly pids: readonly number[];
}

export interface GoLoad {
  readonly keys: number;
  /** From 0 to 1. The other requests are reads. */
  readonly writeShare: number;
  /** How long random keys are used. Default: each key is used once. */
  readonly seconds?: number;
  /** The rate of an open loop, which needs `seconds`. Default: 64 requests are in flight. */
  readonly perSecond?: number;
  /** Makes each request a transfer between two keys instead. Only for etcd, and needs `seconds`. */
  readonly transfers?: { readonly clients: number; readonly isHot: boolean };
}

export interface GoFigures {
  /** In ISO 8601. */
  readonly startedAt: string;
  readonly seconds: number;
  /** Failed requests count here and in the latencies. */
  readonly requests: number;
  /** How many requests failed, by message. A read fails if its key has no value. */
  readonly errors: Readonly<Record<string, number>>;
  /** Counted from the time at which a request was due. */
  readonly latencyMs: Readonly<Record<"p50" | "p90" | "p99" | "p99.9" | "max", number>>;
  /** The slowest requests, in the order of `dueAtS`, which counts from `startedAt`. */
  readonly slowest: readonly { readonly dueAtS: number; readonly ms: number; readonly isWrite: boolean }[];
  /** The CPU time of all servers per request. */
  readonly cpuUs: number;
  /** The most resident memory that one server had. */
  readonly peakMib: number;
}

export function canRunGoClient(): boolean {
  return Deno.build.os === "linux" && isInstalled("go");
}

export function buildGoClient(): Promise<void> {
  return buildWithGo("etcd/client", CLIENT);
}

/** The running nodes of a fleet. */
export function redisTarget(fleet: Fleet): GoTarget {
  const addresses = fleet.places.map((place) => `127.0.0.1:${fleet.redisPorts[place]}`);
  return { protocol: "redis", addresses, pids: fleet.pids };
}

/** @throws {Error} if a Redis port refuses a connection */
export async function sendLoad(target: GoTarget, load: GoLoad): Promise<GoFigures> {
  await takePeakMib(target);
  const beforeMs = cpuMsOf([target]);
  const figures = JSON.parse(await outputOf(CLIENT, [JSON.stringify({ ...target, ...load })]));
  const cpuUs = rounded(1000 * (cpuMsOf([target]) - beforeMs) / figures.requests, 0);
  return { ...figures, cpuUs, peakMib: await takePeakMib(target) };
}

/** Writes each key, and starts again if a write has failed. @throws {Error} if writes keep failing */
export async function writeAllKeys(target: GoTarget, keys: number): Promise<void> {
  for (let tries = 1;; tries++) {
    const { errors } = await sendLoad(target, { keys, writeShare: 1 });
    if (Object.keys(errors).length === 0) return;
    if (tries === FILL_TRIES) throw new Error(`the fill keeps failing: ${JSON.stringify(errors)}`);
  }
}
