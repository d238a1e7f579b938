/**
 * Plays the histories of the seeds in its arguments, one after the other, in a copy of the project that has every
 * mutant. For each history it writes a line of JSON: whether it passed, and which switches it has reached.
 */

import { planOf } from "../sim/plans/plan.ts";
import { judge } from "../sim/checkers/verdict.ts";
import { takeReached } from "./switch.ts";

/** One line of the output. */
export interface HistoryLine {
  /** The seed of the history. */
  readonly seed: number;
  /** How long it took. */
  readonly ms: number;
  /** The first check that failed; null when all passed. */
  readonly violation: string | null;
  /** Numbers of the switches that it has reached. */
  readonly reached: readonly number[];
}

if (import.meta.main) {
  takeReached(); // forget what loading the modules has reached
  for (const seed of Deno.args.map(Number)) {
    const start = performance.now();
    const { violations } = await judge(planOf(seed));
    const violation = violations[0]?.checker ?? null;
    const line: HistoryLine = { seed, ms: performance.now() - start, violation, reached: takeReached() };
    const bytes = new TextEncoder().encode(`${JSON.stringify(line)}\n`);
    for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
  }
  Deno.exit(0);
}
