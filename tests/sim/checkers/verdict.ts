/**
 * A verdict is the result of one history. It is small enough to be sent from the process that played the history.
 * If a history breaks off, does not end, or crashes its process, this is a violation too.
 */

import type { Violation } from "./checkers.ts";
import { explainRun } from "./explain.ts";
import { isScript } from "./redis_model.ts";
import type { KindName } from "../plans/kinds.ts";
import type { Plan } from "../plans/plan.ts";
import { type Report, simulate, type SimulateOptions } from "../simulate.ts";

/** The name under which late retries are counted. They are allowed: see `lateRetries` in `checkers.ts`. */
export const LATE_RETRIES = "late retries";

/** The name under which keys are counted for which the search for a linearization gave up. */
export const UNDECIDED = "undecided keys";

/** The name under which scripts are counted whose reply has reached the client. */
export const SCRIPTS = "script run";

/** The name under which histories of a kind are counted. */
export function countOfKind(kind: KindName): string {
  return `${kind} histories`;
}

/** The mark that a worker prints before each verdict. */
export const VERDICT = "verdict ";

/** The result of one history. */
export interface HistoryVerdict {
  /** The seed of the history. */
  readonly seed: number;
  /** The findings of the checkers. Empty if everything is correct. */
  readonly violations: readonly Violation[];
  /** The events that led to the first violation, for people. Empty if everything is correct. */
  readonly explained: string;
  /** How often each fault was injected, and the other counts. */
  readonly counts: Readonly<Record<string, number>>;
  /** A hash of all events. Equal histories have the same hash. */
  readonly traceHash: number;
  /** The number of events. */
  readonly events: number;
  /** The duration in simulated milliseconds. */
  readonly simulatedMs: number;
}

/** The verdict on a history that did not end normally. `checker` says how it ended, and `detail` what is known. */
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

/** Summarize a report. */
export function verdictOf(report: Report): HistoryVerdict {
  const { plan, violations, injected, figures, lateRetries, traceHash, events, simulatedMs } = report;
  const explained = violations.length === 0 ? "" : explainRun(report);
  const counts = {
    ...injected,
    ...figures,
    ...report.waits,
    [SCRIPTS]: report.operations.filter(({ verb, outcome }) => isScript(verb) && outcome === "ok").length,
    [LATE_RETRIES]: lateRetries,
    [UNDECIDED]: report.undecided,
    [countOfKind(plan.kind ?? "mixed")]: 1,
  };
  return { seed: plan.seed, violations, explained, counts, traceHash, events, simulatedMs };
}

/** Play the history of a plan and judge it. Never rejects. */
export async function judge(plan: Plan, options: SimulateOptions = {}): Promise<HistoryVerdict> {
  return (await attempt(plan, options)).verdict;
}

/** Like {@link judge}, but also returns the whole report. It is null if the history broke off. */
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
 * The error message is part of the violation's name, so that different mistakes have different names. Numbers are
 * left out, because they vary.
 */
function threw(plan: Plan, error: unknown): HistoryVerdict {
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error; // `Cluster.run` wraps it
  const { name, message, stack } = cause instanceof Error ? cause : new Error(String(cause));
  const what = message.replaceAll(/\d+(\.\d+)?/g, "…").slice(0, 60);
  return brokenOff(plan, `the history broke off: ${name}: ${what}`, stack ?? message);
}

/** The kind of a failure: the first finding of the checkers. */
export function kindOf({ violations }: HistoryVerdict): string {
  return violations[0]!.checker;
}

/** Whether a history fails in the same way as another one. */
export function failsAs({ violations }: HistoryVerdict, kind: string): boolean {
  return violations.some(({ checker }) => checker === kind);
}
