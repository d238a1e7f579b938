/** Computes the figures of a peak from its calls. All times count from the start of the peak. */

import { LIMITS } from "../../../storage/util/limits.ts";

/** How long half the capacity is offered after a peak. */
export const AFTER_MS = 6_000;
/** After the peak, a call is well if it succeeds within this time. */
const WELL_MS = 1_000;

export interface CallEnding {
  /** `late`: a success after the timeout. `refused`: any definite failure. `unsent`: there was no connection. */
  readonly outcome: "good" | "late" | "refused" | "in doubt" | "unsent";
  readonly code?: string;
}

export interface ScheduledCall extends CallEnding {
  readonly dueMs: number;
  readonly startMs: number;
  readonly endMs: number;
}

/** Counts calls by their outcome, and gives the p99 of the good ones. */
export function tally(calls: readonly ScheduledCall[]) {
  const counts = { good: 0, late: 0, refused: 0, "in doubt": 0, unsent: 0 };
  for (const { outcome } of calls) counts[outcome]++;
  const good = calls.filter(({ outcome }) => outcome === "good");
  return { ...counts, "p99 ms": p99(good.map(({ dueMs, endMs }) => endMs - dueMs)) };
}

export function summarizePeak(calls: readonly ScheduledCall[], peakMs: number) {
  const offered = calls.filter(({ dueMs }) => dueMs < peakMs);
  // Until the first deadlines pass, even a queue without a limit serves in time.
  const fromMs = LIMITS.defaultDeadlineMs;
  const { good } = tally(calls.filter(({ endMs }) => endMs >= fromMs && endMs < peakMs));
  const lastUnwellMs = calls
    .filter(({ outcome, dueMs, endMs }) => outcome !== "good" || endMs - dueMs > WELL_MS)
    .reduce((last, { dueMs }) => Math.max(last, dueMs - peakMs), 0);
  return {
    offered,
    goodPerSecond: 1000 * good / (peakMs - fromMs),
    // The calls of the last second may end without the quota, so the second before it must be well, too.
    wellAfterMs: lastUnwellMs > AFTER_MS - 2 * WELL_MS ? Infinity : lastUnwellMs,
    lagMs: p99(offered.map(({ dueMs, startMs }) => startMs - dueMs)),
  };
}

function p99(timesMs: readonly number[]): number {
  return Math.round(new Float64Array(timesMs).sort()[Math.floor(0.99 * timesMs.length)] ?? NaN);
}
