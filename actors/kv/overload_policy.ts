/**
 * What happens to a call that gets no permit at once (`admission.ts`). The call waits in the same queue at every port.
 * But the clients of the ports react differently to a refusal, so each port passes its policy to `Kv`:
 *
 *     port     policy         the wait ends without a permit              the client then gets
 *     native   REFUSE_EARLY   after 60 %, or 40 % in lasting overload     the error `overloaded`
 *     HTTP     REFUSE_LATE    after 60 % of the call's time               503 `overloaded`, with Retry-After
 *     Redis    BACKPRESSURE   if the connection gets no permit for 5 s    the end of its connection
 *
 * In each case the call has changed nothing. A policy covers only this wait: at every port, a call with a permit may
 * still time out, or be refused for lack of memory or by a full mailbox.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { STALE } from "../messages/coordinator_protocol.ts";
import { neededMs } from "../calls/timeouts.ts";
import { type Admission, SHED } from "./admission.ts";
import type { PendingCall } from "./call_table.ts";
import { isShortcut, mayWrite } from "./kv_request.ts";

/**
 * The fraction of its remaining time that a call may wait for a permit before it is refused: normally, and under
 * `REFUSE_EARLY` during sustained overload.
 */
const WAIT_SHARE = 0.6, EARLY_WAIT_SHARE = 0.4;
/** How long a shortcut may wait for a permit under `BACKPRESSURE`. */
const SHORTCUT_WAIT_MS = 1_000;

/** Hooks for the start, the timeout and the end of a call's wait for a permit. All times are on the monotonic clock. */
export interface OverloadPolicy {
  /** Called when the call starts waiting. Returns the time at which the wait times out. */
  dueAt(call: PendingCall, admission: Admission, now: number): number;
  /** Called when the wait times out without a permit. Returns the call's failure, or a new timeout to keep waiting. */
  onDue(call: PendingCall, admission: Admission, now: number): Failure | { readonly dueAt: number };
  /** Called when the call gets its permit. Returns a failure to refuse the call after all, or null to start it. */
  onPermit(call: PendingCall, admission: Admission, now: number): Failure | null;
}

/**
 * Lets a call wait for most of its remaining time, and then refuses it. Refusing earlier would only make an HTTP
 * client send its next request sooner, and a refusal costs the HTTP port nearly half as much as a success.
 */
export const REFUSE_LATE: OverloadPolicy = {
  dueAt: (call, _, now) => lastStartOf(call, WAIT_SHARE, now),
  onDue: refusalOf,
  onPermit(call, { delayMs }, now) {
    if (!mayWrite(call.request)) return null;
    const wouldEndInDoubt = call.deadline - now < neededMs(delayMs);
    const wouldOutlastLease = leaseOf(call) - now < delayMs / 2;
    return wouldEndInDoubt || wouldOutlastLease ? refusalOf(call) : null;
  },
};

/**
 * Like {@link REFUSE_LATE}, but refuses sooner in sustained overload, because a refusal makes a native client back off.
 */
export const REFUSE_EARLY: OverloadPolicy = {
  ...REFUSE_LATE,
  dueAt: (call, admission, now) =>
    lastStartOf(call, admission.isShedding ? EARLY_WAIT_SHARE : WAIT_SHARE, now),
};

/**
 * Redis has no error that tells a client to slow down; only a late reply does that. A call therefore keeps waiting as
 * long as some call of the same client gets a permit now and then. A client that is not served at all is disconnected,
 * so that it can try another node.
 *
 * A shortcut, which stands for many commands, is refused after a short wait, and its commands then run in smaller
 * calls. A queue of shortcuts would take so long to serve that the clients at its end were disconnected.
 */
export const BACKPRESSURE: OverloadPolicy = {
  dueAt: (call, _, now) => isShortcut(call.request) ? now + SHORTCUT_WAIT_MS : call.deadline,
  onDue(call, admission, now) {
    if (isShortcut(call.request)) return SHED;
    const starvedAt = admission.servedAt(call)! + LIMITS.defaultDeadlineMs;
    if (now < starvedAt) return { dueAt: starvedAt };
    call.reply.from?.dismiss?.();
    return STALE; // the session withholds this error, and closes the connection instead
  },
  onPermit(call, _, now) {
    call.deadline += now - call.startedAt; // time spent waiting does not count against the timeout
    return null;
  },
};

function lastStartOf(call: PendingCall, waitShare: number, now: number): number {
  return Math.min(leaseOf(call), now + (call.deadline - now) * waitShare);
}

/**
 * Returns the failure for a shed call. `isLate` tells a native client that it may retry the write with a longer lease.
 */
function refusalOf(call: PendingCall): Failure {
  return leaseOf(call) < call.deadline ? { ...SHED, isLate: true } : SHED;
}

/** The end of the lease that a native client has given to its write. */
export function leaseOf({ request }: PendingCall): number {
  return "createBy" in request ? request.createBy ?? Infinity : Infinity;
}
