/** Decides when the client gives up on a call, and whether the call is then known to have changed nothing. */

import type { ClientErrorCode, ClientFailure } from "./errors.ts";

/** The client waits this long past a call's deadline, so that the node's `timeout` answer has time to arrive. */
const GRACE_MS = 250;

/** Whether the client stops waiting for an answer. `deadline` and `now` are monotonic milliseconds. */
export function isOverdue(deadline: number, isSent: boolean, now: number): boolean {
  return now >= deadline + (isSent ? GRACE_MS : 0);
}

/** Whether a call that fails has certainly changed nothing. */
export function isDefinite(
  { isWrite, isAwaited, inDoubt }: {
    readonly isWrite: boolean;
    /** Whether a node that has received the call may still execute it. */
    readonly isAwaited: boolean;
    /** Whether a node may have executed the call already. */
    readonly inDoubt: boolean;
  },
): boolean {
  const mayTakeEffect = isAwaited || inDoubt;
  return !isWrite || !mayTakeEffect;
}

/** Error codes after which the client tries a second node, because the problem may affect only the first node. */
const DOUBTFUL: ReadonlySet<ClientErrorCode> = new Set(["quorum-unmet", "unavailable", "timeout", "corrupt"]);

/** Whether to report the last of a call's `failures` to the caller, instead of trying another node. */
export function isFinalFailure(failures: readonly ClientFailure[]): boolean {
  const { code } = failures.at(-1)!;
  if (code === "stopping") return false; // other nodes may serve the call
  return !DOUBTFUL.has(code) || failures.filter(({ code }) => DOUBTFUL.has(code)).length > 1;
}
