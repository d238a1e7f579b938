/** Watches the tombstones and resources of real nodes, and divides the time into the phases of collection. */

import type { Fleet } from "../../real_processes/helpers/fleet.ts";
import { sleep } from "../../real_processes/helpers/harness.ts";
import { rounded, sizeOnDisk } from "../bench_cluster.ts";

export const ROUND_PHASES = ["listing", "waiting", "collecting", "between rounds"] as const;
export type RoundPhase = typeof ROUND_PHASES[number];

/** The state of a cluster at the end of an interval of about a second. Each list has one entry per node. */
export interface SteadySample {
  readonly atS: number;
  /** The length of the interval. */
  readonly seconds: number;
  readonly phase: RoundPhase;
  /** The CPU time of all nodes in the interval. */
  readonly cpuMs: number;
  /** The last round that any node has sealed. */
  readonly round: number;
  /** The engine's estimate of the stored keys, including tombstones. */
  readonly keys: readonly number[];
  readonly tombstones: readonly number[];
  readonly diskMib: readonly number[];
  readonly residentMib: readonly number[];
  /** The codes of the problems that the nodes report. */
  readonly problems: readonly string[];
}

/** The phase at one moment, from `collection.activity` in the status of each node. */
export function phaseOf(activities: readonly string[]): RoundPhase {
  const says = (pattern: RegExp) => activities.some((activity) => pattern.test(activity));
  if (says(/^collecting/)) return "collecting";
  if (says(/^waiting \d/)) return "waiting";
  return says(/^listing/) ? "listing" : "between rounds";
}

/** An interval counts as work if any part of it was, even if the work began and ended between two samples. */
export function phaseBetween(before: RoundPhase, after: RoundPhase, hasCollected: boolean): RoundPhase {
  if (hasCollected || before === "collecting" || after === "collecting") return "collecting";
  return before === "listing" || before === "between rounds" && after === "waiting" ? "listing" : after;
}

/** Yields a sample every second, for ever. Throws if a node does not answer within a minute. */
export async function* watchFleet(fleet: Fleet): AsyncGenerator<SteadySample> {
  const startedAt = performance.now();
  const places = [...fleet.servers.keys()];
  const takeSample = async () => {
    const nodes = await Promise.all(
      places.map(async (place) => (await fleet.door(place)).admin("status", {}, { timeoutMs: 60_000 })),
    );
    return {
      nodes,
      atS: (performance.now() - startedAt) / 1000,
      phase: phaseOf(nodes.map(({ collection }) => collection.activity)),
      cpuMs: nodes.reduce((sum, { process }) => sum + process!.cpuMs, 0),
      collected: nodes.reduce((sum, { store }) => sum + store.tombstones.collected, 0),
    };
  };
  for (let before = await takeSample();;) {
    await sleep(1_000);
    const now = await takeSample();
    const { nodes } = now;
    yield {
      atS: rounded(now.atS, 1),
      seconds: rounded(now.atS - before.atS, 3),
      phase: phaseBetween(before.phase, now.phase, now.collected > before.collected),
      cpuMs: Math.round(now.cpuMs - before.cpuMs),
      round: Math.max(...nodes.map(({ collection }) => collection.sealed)),
      keys: nodes.map(({ store }) => store.engine.keys),
      tombstones: nodes.map(({ store }) => store.tombstones.known),
      diskMib: places.map((place) => rounded(sizeOnDisk(fleet.directory(place)) / 2 ** 20, 1)),
      residentMib: nodes.map(({ process }) => rounded(process!.residentBytes / 2 ** 20, 1)),
      problems: [...new Set(nodes.flatMap(({ health }) => health.problems.map(({ code }) => code)))],
    };
    before = now;
  }
}

/** Whether collection has left no tombstone on any node. */
export function isDrained({ round, tombstones }: SteadySample): boolean {
  return round > 0 && tombstones.every((count) => count === 0);
}

/** The duration and the CPU time of some samples, in seconds. */
export function costOf(samples: readonly SteadySample[]): { seconds: number; cpuS: number } {
  return {
    seconds: rounded(samples.reduce((sum, { seconds }) => sum + seconds, 0), 1),
    cpuS: rounded(samples.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / 1000, 1),
  };
}

/** A line about the progress. */
export function describeSample(sample: SteadySample): string {
  const { atS, phase, keys, tombstones, diskMib, residentMib, problems } = sample;
  const most = (values: readonly number[]) => Math.round(Math.max(...values)).toLocaleString("en");
  return [
    `${Math.round(atS)} s, ${phase}: ${most(tombstones)} tombstones in about ${most(keys)} keys`,
    `disk ${most(diskMib)} MiB, memory ${most(residentMib)} MiB`,
    ...problems,
  ].join(", ");
}
