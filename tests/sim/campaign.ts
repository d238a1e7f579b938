/** A campaign simulates the histories of many seeds on all cores, and shrinks the plans of those that fail. */

import { dirname } from "node:path";
import { counted } from "../../cli/common/paint.ts";
import { isFair, type Plan, planOf, type PlanOptions } from "./plans/plan.ts";
import { describePlan, writePlan } from "./plans/plan_file.ts";
import type { Pool } from "./pool.ts";
import { shrink } from "./plans/shrink.ts";
import { sizeOf } from "./plans/simpler.ts";
import { Totals } from "./report/summary.ts";
import { failsAs, type HistoryVerdict, kindOf } from "./checkers/verdict.ts";

/** Selects the histories that a campaign simulates. */
export interface CampaignOptions {
  /** The seed of the first history. Each further history uses the next integer. */
  readonly from: number;
  /** The maximum number of histories. */
  readonly seeds: number;
  /** Returns true when the campaign should start no more histories, for example because its time is up. */
  readonly isOver?: () => boolean;
  /** The options for all plans. */
  readonly plan: PlanOptions;
  /** Called after each history, with its result and the totals so far. */
  readonly onVerdict?: (verdict: HistoryVerdict, totals: Totals) => void;
}

/** The result of a campaign. */
export interface CampaignResult {
  /** The statistics of all histories, added up. */
  readonly totals: Totals;
  /** The histories that failed, ordered by seed. */
  readonly failures: readonly HistoryVerdict[];
}

/** Simulates one history for each seed, in parallel on the pool's workers, and collects the failures. */
export async function campaign(pool: Pool, options: CampaignOptions): Promise<CampaignResult> {
  const { from, seeds, isOver, plan, onVerdict } = options;
  const totals = new Totals();
  const failures: HistoryVerdict[] = [];
  let next = from;
  const goOn = async () => {
    while (next < from + seeds && !isOver?.()) {
      const verdict = await pool.run(planOf(next++, plan));
      totals.add(verdict);
      if (verdict.violations.length > 0) failures.push(verdict);
      onVerdict?.(verdict, totals);
    }
  };
  await Promise.all(Array.from({ length: pool.workers }, goOn));
  return { totals, failures: failures.sort((a, b) => a.seed - b.seed) };
}

/** Returns one example of each kind of failure, up to `limit`. A failure's first violation determines its kind. */
export function oneOfEach(failures: readonly HistoryVerdict[], limit: number): HistoryVerdict[] {
  return [...Map.groupBy(failures, kindOf).values()].map((some) => some[0]!).slice(0, limit);
}

/** Options of {@link shrinkFailure}. */
export interface ShrinkFailureOptions {
  /** The worker processes that simulate the candidate plans. */
  readonly pool: Pool;
  /** The file to which the smallest failing plan is written. */
  readonly file: string;
  /** Reports progress: the fraction of the time limit that has elapsed, and a status line. */
  readonly onProgress?: (share: number, text: string) => void;
  /** The time limit in real milliseconds. */
  readonly limitMs: number;
}

/** The maximum number of simulations that are spent on shrinking one failure. */
const RUNS = 1_000;
/** How many seeds each candidate plan is tried with, because a failure may depend on random timing. */
const CHANCES = 3;

/**
 * Finds the smallest plan that fails in the same way, and writes it to a file. Returns a readable report of how small
 * the plan has become, and of the violations in its history.
 */
export async function shrinkFailure(
  plan: Plan,
  verdict: HistoryVerdict,
  { pool, file, onProgress, limitMs }: ShrinkFailureOptions,
): Promise<string> {
  const again = await pool.run(plan);
  if (again.traceHash !== verdict.traceHash) {
    return `the same plan made another history, trace ${again.traceHash} instead of ${verdict.traceHash}: ` +
      "something in it does not come from its seed, or the source has changed\n";
  }
  const start = performance.now();
  const share = () => (performance.now() - start) / limitMs;
  const small = await shrink(plan, {
    fails: async (smaller) => failsAs(await pool.run(smaller), kindOf(verdict)),
    runs: RUNS,
    atOnce: pool.workers,
    chances: CHANCES,
    ...(isFair(plan) && { isFair }),
    isOver: () => share() > 1,
    onProgress: (runs, smallest) => onProgress?.(share(), `${counted(runs, "run")}, ${sizeOf(smallest)}`),
  });
  Deno.mkdirSync(dirname(file), { recursive: true });
  Deno.writeTextFileSync(file, writePlan(small.plan));
  const { explained } = await pool.run(small.plan);
  return [
    `shrunk from ${sizeOf(plan)} to ${sizeOf(small.plan)} in ${counted(small.runs, "run")}; ` +
    (small.isMinimal ? "nothing can be left out any more" : "time was up") +
    (small.plan.seed === plan.seed ? "" : `; it is easier to have with seed ${small.plan.seed}`),
    describePlan(small.plan),
    explained,
    "",
  ].join("\n");
}
