/**
 * Distinguishes a burst from an overload by watching the backlog: the calls that wait in the client because all its
 * connections have reached their limit of calls in flight.
 *
 * Ten thousand simultaneous calls should wait and succeed, and so should ten thousand workers that each make one call
 * after another. Their backlog is long, but it does not grow. Under overload, the backlog grows until every call times
 * out while waiting in it. So new calls are rejected once the backlog has persisted and has grown well beyond its
 * initial length. While the nodes answer nothing at all, no call is rejected, because they may only be paused.
 *
 * Workers that start one by one also make the backlog grow for a while, and a rejected worker quickly fails all its
 * remaining calls. So the threshold for the first rejection is high. After that it is lowered, so that the backlog
 * stays short and drains soon after the peak.
 */

import { BURST_MS } from "../../actors/calls/timeouts.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** The longest backlog within this initial period is taken as the size of the burst. Only growth beyond it counts. */
const FIRST_MS = 100;
/**
 * A new call is rejected if the backlog's growth would delay it by more than `WAIT_SHARE` of its timeout. Once an
 * overload has been detected, the stricter `OVERLOAD_WAIT_SHARE` applies.
 */
const WAIT_SHARE = 0.5, OVERLOAD_WAIT_SHARE = 0.1;

export class Backlog {
  #beganAt = 0;
  #movedAt = -Infinity;
  #burstLength = 0;
  #waitShare = WAIT_SHARE;

  /** Records progress: a call has left the backlog or has succeeded. `length` is the number of calls still waiting. */
  onMoved(length: number, now: number): void {
    if (now - this.#movedAt >= BURST_MS) {
      [this.#beganAt, this.#burstLength, this.#waitShare] = [now, 0, WAIT_SHARE];
    }
    if (now - this.#beganAt <= FIRST_MS) this.#burstLength = Math.max(this.#burstLength, length);
    this.#movedAt = length === 0 ? -Infinity : now;
  }

  /** Whether to reject a new call. `rate` is the number of calls that the nodes serve per millisecond. */
  isOverload(length: number, rate: number, timeoutMs: number, now: number): boolean {
    if (now - this.#movedAt >= BURST_MS || this.#movedAt - this.#beganAt < BURST_MS) return false;
    if (length <= this.#burstLength + rate * this.#waitShare * timeoutMs) return false;
    // Switch to the stricter threshold, unless the call has a short timeout, which does not prove an overload.
    if (timeoutMs >= LIMITS.defaultDeadlineMs) this.#waitShare = OVERLOAD_WAIT_SHARE;
    return true;
  }
}
