/**
 * A verdict summarizes the result of one history. It is small enough for the worker process that ran the history to
 * send it to its parent. A history that throws, hangs or crashes its process also counts as a violation.
 */

import type { Violation } from "./checkers.ts";
import { explainRun } from "./explain.ts";
import type { ClientOperation } from "./history.ts";
import { isScript } from "./redis_model.ts";
import type { KindName } from "../plans/kinds.ts";
import type { Plan } from "../plans/plan.ts";
import { type Report, simulate, type SimulateOptions } from "../simulate.ts";

/** The summary's label for overwritten values that a retry brought back (see `lateRetries` in `checkers.ts`). */
export const LATE_RETRIES = "late retries";

/** The summary's label for the number of keys on which the linearizability checker gave up. */
export const UNDECIDED = "undecided keys";

/** The summary's label for the number of Lua scripts whose reply reached the client. */
export const SCRIPTS = "script run";

/** Returns the summary's label for the number of histories of this kind. */
export function countOfKind(kind: KindName): string {
  return `${kind} histories`;
}

/** The prefix that a worker process prints before each verdict, so that its parent can tell it from other output. */
export const VERDICT = "verdict ";

/** The result of one history. */
export interface HistoryVerdict {
  /** The seed of the history. */
  readonly seed: number;
  /** The findings of the checkers. Empty if everything is correct. */
  readonly violations: readonly Violation[];
  /** A human-readable account of the events that led to the first violation. Empty if there is no violation. */
  readonly explained: string;
  /** Statistics for the summary, by label: how often each fault was injected, how many scripts ran, and so on. */
  readonly counts: Readonly<Record<string, number>>;
  /** A hash of all simulated events. Two runs of the same history have the same hash. */
  readonly traceHash: number;
  /** The number of simulated events. */
  readonly events: number;
  /** The duration in simulated milliseconds. */
  readonly simulatedMs: number;
}

/**
 * Builds the verdict for a history that did not run to completion. `checker` names the kind of failure, and `detail`
 * describes it.
 */
export function brokenOff({ seed }: Plan, checker: string, detail: string): HistoryVerdict {
  return {
    seed,
    violations: [{ checker, detail }],
    explained: `seed ${seed}: ${checker}\n  ${detail.replaceAll("\n", "\n  ")}`,
    counts: {},
    traceHash: 0,
    events: 0,
    simulatedMs: 0,
  };
}

/** Reduces the full report of a history to its verdict. */
export function verdictOf(report: Report): HistoryVerdict {
  const { plan, violations, injected, figures, lateRetries, traceHash, events, simulatedMs } = report;
  const explained = violations.length === 0 ? "" : explainRun(report);
  const counts = {
    ...injected,
    ...figures,
    ...report.waits,
    [SCRIPTS]: report.operations.filter((call) => beginsScript(call) && call.outcome === "ok").length,
    [LATE_RETRIES]: lateRetries,
    [UNDECIDED]: report.undecided,
    [countOfKind(plan.kind ?? "mixed")]: 1,
  };
  return { seed: plan.seed, violations, explained, counts, traceHash, events, simulatedMs };
}

/** Whether a call is a script on one key, or the first part of a script on several. */
function beginsScript({ id, verb, via, transaction }: ClientOperation): boolean {
  return isScript(verb) || id === transaction && (via === "script" || via === "undeclared");
}

/** Runs the history that a plan describes, and checks it. Never rejects: an exception becomes a violation. */
export async function judge(plan: Plan, options: SimulateOptions = {}): Promise<HistoryVerdict> {
  return (await attempt(plan, options)).verdict;
}

/** Like {@link judge}, but also returns the full report, which is null if the simulation threw an exception. */
export async function attempt(
  plan: Plan,
  options: SimulateOptions = {},
): Promise<{ readonly verdict: HistoryVerdict; readonly report: Report | null }> {
  try {
    const report = await simulate(plan, options);
    return { verdict: verdictOf(report), report };
  } catch (error) {
    return { verdict: threw(plan, error), report: null };
  }
}

/**
 * Builds the verdict for a history that threw an exception. The error message becomes part of the violation's name, so
 * that different bugs get different names. Numbers are removed from it, because they vary between runs.
 */
function threw(plan: Plan, error: unknown): HistoryVerdict {
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error; // `Cluster.run` wraps it
  const { name, message, stack } = cause instanceof Error ? cause : new Error(String(cause));
  const what = message.replaceAll(/\d+(\.\d+)?/g, "…").slice(0, 60);
  return brokenOff(plan, `the history broke off: ${name}: ${what}`, stack ?? message);
}

/** Classifies a failed history by the name of its first violation. */
export function kindOf({ violations }: HistoryVerdict): string {
  return violations[0]!.checker;
}

/** Whether the verdict contains a violation named `kind`, and so reproduces an earlier failure of that kind. */
export function failsAs({ violations }: HistoryVerdict, kind: string): boolean {
  return violations.some(({ checker }) => checker === kind);
}
