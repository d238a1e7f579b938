/**
 * Decides when to retry a request to an unresponsive replica or an overloaded store.
 *
 * An answer may be lost with its connection. Sending a request twice does no harm. The delay before resending an
 * unanswered request doubles each time, so that replicas that are slow because of their load do not get more and more
 * requests. The delay is longer for large messages: on a slow link, a second copy would only queue behind the first.
 */

import { backoffMs } from "../../../storage/util/backoff.ts";
import { MIN_LEFT_MS, RESEND_MS, RETRY_MS, transferMs, URGENT_MS } from "../../calls/timeouts.ts";
import type { KeyCall } from "../../messages/coordinator_protocol.ts";
import type { Messenger } from "./messenger.ts";
import { pauseUntil, type Procedure } from "./operation.ts";

const RESEND_BACKOFF = { minMs: RESEND_MS, maxMs: Infinity };

/** The retry schedule of one request. Callers pass the current time, in monotonic milliseconds. */
export class Resend {
  #repeats = 0;
  #at: number;
  #sizeBytes = 0;

  /** `nowMs` is the time when the request was first sent. `timeoutMs` is the minimum delay before the first retry. */
  constructor(nowMs: number, sizeBytes = 0, timeoutMs = 0) {
    this.#at = nowMs + Math.max(RESEND_BACKOFF.minMs, timeoutMs);
    this.expect(sizeBytes);
  }

  /** Delays the next retry by the time that it takes to transfer an answer of `sizeBytes` over a slow network. */
  expect(sizeBytes: number): void {
    const more = Math.max(0, sizeBytes - this.#sizeBytes);
    this.#sizeBytes += more;
    this.#at += transferMs(more);
  }

  /** Whether to repeat the request now. If so, sets the time of the next repetition. */
  isDue(nowMs: number): boolean {
    if (nowMs < this.#at) return false;
    this.#at = nowMs + backoffMs(RESEND_BACKOFF, ++this.#repeats) + transferMs(this.#sizeBytes);
    return true;
  }
}

/**
 * Whether there is time to retry a refused write. Close to its `deadline`, a retry might time out with an unknown
 * outcome.
 */
export function hasTimeToRepeat(nowMs: number, deadline: number): boolean {
  return nowMs + RETRY_MS < deadline - MIN_LEFT_MS;
}

/**
 * Whether a write that has waited here since `sinceMs` must no longer be delayed by the throttle of a store. A close
 * deadline shows that the write has already waited elsewhere, unless its timeout was short from the start.
 */
export function isUrgent(
  nowMs: number,
  sinceMs: number,
  call: Pick<KeyCall, "deadline" | "hasShortTimeout">,
): boolean {
  const hasWaitedElsewhere = !call.hasShortTimeout && call.deadline - nowMs <= URGENT_MS;
  return hasWaitedElsewhere || nowMs - sinceMs >= URGENT_MS;
}

/** Backs off before retrying a write that a store has refused as `overloaded`. Returns false if no time is left. */
export function* pauseForRoom(messenger: Messenger, deadline: number): Procedure<boolean> {
  const nowMs = messenger.now();
  messenger.peers.onThrottled();
  if (!hasTimeToRepeat(nowMs, deadline)) return false;
  yield* pauseUntil(nowMs + RETRY_MS);
  return true;
}
