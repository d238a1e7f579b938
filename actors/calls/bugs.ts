/**
 * Limits the effect of a bug in a pure function that processes client input: only the affected call fails.
 *
 * Usually an actor that throws is restarted, because its state may be damaged. But failover then carries the same input
 * to the next node, and the client sends it again. So one input would crash the actor on every node, until the
 * supervisors give up. A pure function damages no state, so its caller catches the error and reports it here.
 */

import type { Log } from "../../storage/env/environment.ts";

/** The log message for a call that hit a bug. A simulation run fails if any node logs it. */
export const CALL_HIT_BUG = "a call failed because of a bug";

/** The failure of a call that hit a bug. Senders never retry it on another node. */
export const INTERNAL_ERROR = {
  ok: false,
  code: "internal",
  message: "internal error: this is a bug in denamo, and the logs of the nodes have the details",
  definite: true,
} as const;

/** Counts the calls that failed because of a bug, for the metric `denamo_internal_errors_total`. */
export interface BugCounter {
  internalErrors: number;
}

/** Logs and counts an unexpected error. Returns the failure of a call that has changed nothing. */
export function reportBug(error: unknown, log: Log, counter: BugCounter | undefined): typeof INTERNAL_ERROR {
  if (counter) counter.internalErrors++;
  log.error(CALL_HIT_BUG, { error: String(error), stack: (error as Error | null)?.stack });
  return INTERNAL_ERROR;
}
