/** Orders and combines the rounds of a benchmark. */

import type { ScenarioResult } from "./load.ts";

/** Returns one result for each scenario, with the medians and the failures of all rounds. */
export function mediansOf(rounds: readonly (readonly ScenarioResult[])[]): ScenarioResult[] {
  return rounds[0]!.map((first, index) => {
    const same = rounds.map((round) => round[index]!);
    const failed: Record<string, number> = {};
    for (const [code, count] of same.flatMap((result) => Object.entries(result.failed))) {
      failed[code] = (failed[code] ?? 0) + count;
    }
    return {
      ...first,
      failed,
      perSecond: median(same.map((result) => result.perSecond)),
      cpuUs: median(same.map((result) => result.cpuUs)),
      p50: median(same.map((result) => result.p50)),
      p99: median(same.map((result) => result.p99)),
      p999: median(same.map((result) => result.p999)),
    };
  });
}

/** The order in which compared systems take their turns in a round. It alternates, so that a steady drift cancels. */
export function turnsOf<T>(systems: readonly T[], round: number): readonly T[] {
  return round % 2 === 1 ? systems : systems.toReversed();
}

/**
 * The order of the turns if each round measures several cases. It is the same in every round. If it were reversed, one
 * system would get two turns in a row, so only its rivals would begin the first case by recovering from a suspension.
 * The very first turn still has that advantage, and goes to the last system, which is a rival of denamo.
 */
export function rotationOf<T>(systems: readonly T[]): readonly T[] {
  return systems.toReversed();
}

/** The middle value. If there are two in the middle, the greater one. */
export function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[values.length >> 1]!;
}

/** Runs each system up to its next `yield`, one at a time, until all have ended. */
export async function takeTurns(systems: readonly AsyncIterator<void>[]): Promise<void> {
  const unfinished = new Set(systems);
  for (let round = 1; unfinished.size > 0; round++) {
    for (const system of turnsOf([...unfinished], round)) {
      const { done } = await system.next();
      if (done) unfinished.delete(system);
    }
  }
}
