/**
 * Who waits for whom at a key's leader. No promise depends on these rules: they only ensure progress.
 *
 * Two transactions that prepare the same keys in opposite orders would wait for each other for ever. So the older one
 * waits only briefly, and then has the ledger decide the younger one's fate (wound-wait: Rosenkrantz, Stearns and
 * Lewis, "System Level Concurrency Control for Distributed Database Systems", 1978). A retry keeps its age, so every
 * transaction is the oldest in the end. Everybody else waits for as long as the coordinator still runs the attempt.
 *
 * A transaction that reads many busy keys would never find them all unchanged. After a failed validation it therefore
 * asks each leader for a hold: younger writes of the key wait until the key has been validated, or the hold has ended.
 * A hold lives only in the leader's memory, and proves nothing.
 */

import { type AtomicChange, isReadOnly } from "../atomic/change.ts";
import { isPrepare } from "../atomic/part.ts";
import type { TransactionAttempt } from "../object/intent.ts";

/** A transaction, or a single change, as far as its age is concerned. */
export type Aged = Pick<TransactionAttempt, "beganUs" | "run">;

/** A call stops waiting this long before its deadline, or a tenth of its time if that is shorter. */
const ANSWER_MS = 300;

/**
 * Returns when a call that began at `begunAt` must stop waiting for other transactions. Its definite failure then
 * reaches the client before the deadline, at which the client could only report an unknown outcome.
 */
export function lastWaitAt(begunAt: number, deadline: number): number {
  return deadline - Math.min(ANSWER_MS, (deadline - begunAt) / 10);
}

/** Negative if `a` is older than `b`. Only the attempts of one transaction have equal ages. */
export function compareAges(a: Aged, b: Aged): number {
  if (a.beganUs !== b.beganUs) return a.beganUs - b.beganUs;
  return a.run === b.run ? 0 : a.run < b.run ? -1 : 1;
}

/** The attempt for which a change reads or prepares its key; undefined for any other change. */
export function attemptOf(change: AtomicChange): TransactionAttempt | undefined {
  return change.kind === "part" ? change.attempt : undefined;
}

/** Whether a change that waits for the intent of `holder` may abort that attempt. */
export function mayWound(change: AtomicChange, holder: Aged): boolean {
  const attempt = attemptOf(change);
  return attempt !== undefined && compareAges(attempt, holder) < 0;
}

/** Whether a change that arrived at `arrivedUs` must wait for the hold of `holder`. */
export function yieldsToHold(change: AtomicChange, arrivedUs: number, holder: Aged): boolean {
  if (change.kind === "finish" || isReadOnly(change)) return false;
  return compareAges(holder, attemptOf(change) ?? { beganUs: arrivedUs, run: "" }) < 0;
}

/**
 * Orders the changes of one batch. Finishes free the key for the others. Reads come before writes, so that they find a
 * state with a version. A prepare holds the key again, so prepares come last, with the oldest first.
 */
export function compareTurns(a: AtomicChange, b: AtomicChange): number {
  if (isPrepare(a) && isPrepare(b)) return compareAges(a.attempt, b.attempt);
  return turnOf(a) - turnOf(b);
}

function turnOf(change: AtomicChange): number {
  if (change.kind === "finish") return 0;
  if (change.kind === "part" && isReadOnly(change)) return 1;
  return isPrepare(change) ? 3 : 2;
}
