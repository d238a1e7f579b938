/** Finds the calls that prove a violation, and the events that led to it. */

import type { Violation } from "./checkers.ts";
import { type ClientOperation, describe } from "./history.ts";
import type { Report } from "../simulate.ts";

/** The evidence for a violation. */
export interface ViolationEvidence {
  /** The calls that the violation names. */
  readonly calls: readonly ClientOperation[];
  /**
   * The time by which the violation had certainly happened: the end of the last call that it names. If it names none,
   * this is the end of the last call on its key or, failing that, of the last call in the history.
   */
  readonly atMs: number;
}

/** Finds the calls that a violation names, by parsing their ids out of its `detail` text (see `describe`). */
export function evidenceFor(
  { detail, key }: Violation,
  operations: readonly ClientOperation[],
): ViolationEvidence {
  const cited = new Set([...detail.matchAll(/#(\d+) \d+\.\d/g)].map(([, id]) => Number(id)));
  const calls = [...cited].flatMap((id) => operations[id] ?? []);
  const about = calls.length > 0 ? calls : operations.filter((operation) => operation.key === key);
  const ends = (about.length > 0 ? about : operations).map(({ startMs, endMs }) =>
    Number.isFinite(endMs) ? endMs : startMs
  );
  return { calls, atMs: Math.max(0, ...ends) };
}

/**
 * An explanation lists at most this many events before the violation, plus any earlier calls that the violation names.
 */
const MAX = 120;

/** Lists the faults and the calls on the affected key up to the time of the violation, one per line. */
export function leadingTo(
  violation: Violation,
  { faultLog, operations }: Pick<Report, "faultLog" | "operations">,
): string[] {
  const { calls, atMs: endMs } = evidenceFor(violation, operations);
  const before = [
    ...faultLog.map(({ atMs, nodes, what }) => {
      const who = what.includes("node") ? "" : nodes.map((index) => `node${index + 1} `).join("");
      return { atMs, line: `fault ${atMs.toFixed(1)} ${who}${what}`, isCited: false };
    }),
    ...operations.filter(({ key }) => key === violation.key).map((operation) => ({
      atMs: operation.startMs,
      line: describe(operation),
      isCited: calls.includes(operation),
    })),
  ].filter(({ atMs }) => atMs <= endMs).sort((a, b) => a.atMs - b.atMs);
  const last = before.length - MAX;
  return before.filter(({ isCited }, index) => isCited || index >= last).map(({ line }) => line);
}

/** Returns a human-readable report of a failed history: its violations, and the events that led to the first one. */
export function explainRun(report: Report): string {
  const { plan, violations, trace } = report;
  return [
    `seed ${plan.seed}: ${violations.length} violations`,
    ...violations.slice(0, 10).map(({ sentence, checker, detail }) =>
      `  ${checker}: ${detail}${sentence ? ` (breaks sentence ${sentence})` : ""}`
    ),
    ...violations.slice(0, 1).flatMap((first) => leadingTo(first, report)).map((line) => `  ${line}`),
    `  the last events: ${trace.slice(-5).map((line) => line.replace(/(?<=^\d+\.\d)\d+/, "")).join("; ")}`,
  ].join("\n");
}
