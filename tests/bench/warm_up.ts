/** Brings compared systems into the state of a node in production: it has served many calls, but not just now. */

import { sleep } from "../real_processes/helpers/harness.ts";
import { say } from "./bench_cluster.ts";
import { median } from "./rounds.ts";

/** The rate of three nodes was still rising after 100,000 calls, too slowly to stand out from the noise. */
const MIN_CALLS = 150_000;
/** The latest turns are compared with as many before them. */
const COMPARED_TURNS = 3;
const MAX_GROWTH = 1.05;
const REST_MS = 120_000;

/** Whether a rate has stopped rising. `calls` has the number of calls in each turn so far. */
export function hasLevelledOff(calls: readonly number[]): boolean {
  if (calls.length < 2 * COMPARED_TURNS) return false;
  const total = calls.reduce((sum, count) => sum + count);
  const earlier = median(calls.slice(-2 * COMPARED_TURNS, -COMPARED_TURNS));
  const latest = median(calls.slice(-COMPARED_TURNS));
  return total >= MIN_CALLS && latest <= MAX_GROWTH * earlier;
}

/**
 * All systems take turns until the rate of each has levelled off, and then rest.
 *
 * @param takeTurn loads a system for a fixed time, and returns the number of calls
 */
export async function warmUpAndRest<T extends { readonly label: string }>(
  systems: readonly T[],
  takeTurn: (system: T) => Promise<number>,
): Promise<void> {
  const turns = new Map(systems.map((system) => [system, [] as number[]]));
  const cold = new Set(systems);
  while (cold.size > 0) {
    for (const [system, calls] of turns) {
      calls.push(await takeTurn(system));
      say(`warm-up ${calls.length}: ${system.label}: ${calls.at(-1)} calls`);
      if (hasLevelledOff(calls)) cold.delete(system);
    }
  }
  say(`resting for ${REST_MS / 1000} s`);
  await sleep(REST_MS);
}
