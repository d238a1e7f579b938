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
import { mayWrite } from "./kv_request.ts";

/** The share of its time for which a call may wait for a permit, and the same if it is refused early. */
const WAIT_SHARE = 0.6, EARLY_WAIT_SHARE = 0.4;

/** The three moments of a wait for a permit. All times are on the monotonic clock. */
export interface OverloadPolicy {
  /** The call begins to wait. Returns when it is due. */
  dueAt(call: PendingCall, admission: Admission, now: number): number;
  /** The call is due, and has no permit. Returns its failure, or when it is due again. */
  onDue(call: PendingCall, admission: Admission, now: number): Failure | { readonly dueAt: number };
  /** The call has got its permit. Returns its failure, or null if it begins. */
  onPermit(call: PendingCall, admission: Admission, now: number): Failure | null;
}

/**
 * A call waits as long as it can still succeed, and is then refused. After an earlier refusal an HTTP client would only
 * send its next request sooner, and a refusal costs that port nearly half as much as a success.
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

/** Like {@link REFUSE_LATE}, but lasting overload shortens the wait, because a refusal slows a native client down. */
export const REFUSE_EARLY: OverloadPolicy = {
  ...REFUSE_LATE,
  dueAt: (call, admission, now) =>
    lastStartOf(call, admission.isShedding ? EARLY_WAIT_SHARE : WAIT_SHARE, now),
};

/**
 * No error tells a Redis client to slow down; only a late reply does. So a call waits as long as any call of its client
 * gets a permit now and then. A client that is not served at all is sent away, so that it can try another node.
 */
export const BACKPRESSURE: OverloadPolicy = {
  dueAt: (call) => call.deadline,
  onDue(call, admission, now) {
    const starvedAt = admission.servedAt(call)! + LIMITS.defaultDeadlineMs;
    if (now < starvedAt) return { dueAt: starvedAt };
    call.reply.from?.dismiss?.();
    return STALE; // the session withholds this error, and closes the connection instead
  },
  onPermit(call, _, now) {
    call.deadline += now - call.startedAt; // the wait does not count against the call's time
    return null;
  },
};

function lastStartOf(call: PendingCall, waitShare: number, now: number): number {
  return Math.min(leaseOf(call), now + (call.deadline - now) * waitShare);
}

/** `isLate` tells a native client that it may send the write again with a longer lease. */
function refusalOf(call: PendingCall): Failure {
  return leaseOf(call) < call.deadline ? { ...SHED, isLate: true } : SHED;
}

/** The end of the lease that a native client has given to its write. */
export function leaseOf({ request }: PendingCall): number {
  return "createBy" in request ? request.createBy ?? Infinity : Infinity;
}
