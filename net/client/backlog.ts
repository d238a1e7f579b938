/**
 * Tells a burst from an overload, by the calls that wait in the client because its windows are full.
 *
 * Ten thousand calls at once should wait and succeed, and so should ten thousand workers that each make one call after
 * the other. Their backlog is long, but it does not grow. The backlog of an overload grows until every call has spent
 * its time in it. So new calls are refused once the backlog has lasted, and has grown well beyond its first
 * length. While the nodes answer nothing, they may only pause, and nothing is refused.
 *
 * Workers that start one by one also make the backlog grow for a while, and a refused worker fails all its remaining
 * calls in a moment. So the first refusal comes late. Afterwards the backlog stays short, and ends soon after its peak.
 */

import { BURST_MS } from "../../actors/calls/timeouts.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** The calls of this first time of a backlog are its burst. */
const FIRST_MS = 100;
/** The growth of the backlog may cost a new call this share of its time, and the same once it is an overload. */
const WAIT_SHARE = 0.5, OVERLOAD_WAIT_SHARE = 0.1;

export class Backlog {
  #beganAt = 0;
  #movedAt = -Infinity;
  #burstLength = 0;
  #waitShare = WAIT_SHARE;

  /** Called when a call begins or succeeds. `length` calls still wait. */
  onMoved(length: number, now: number): void {
    if (now - this.#movedAt >= BURST_MS) {
      [this.#beganAt, this.#burstLength, this.#waitShare] = [now, 0, WAIT_SHARE];
    }
    if (now - this.#beganAt <= FIRST_MS) this.#burstLength = Math.max(this.#burstLength, length);
    this.#movedAt = length === 0 ? -Infinity : now;
  }

  /** Whether to refuse a new call. The nodes serve `rate` calls in a millisecond. */
  isOverload(length: number, rate: number, timeoutMs: number, now: number): boolean {
    if (now - this.#movedAt >= BURST_MS || this.#movedAt - this.#beganAt < BURST_MS) return false;
    if (length <= this.#burstLength + rate * this.#waitShare * timeoutMs) return false;
    // A call with a short timeout says nothing about the others.
    if (timeoutMs >= LIMITS.defaultDeadlineMs) this.#waitShare = OVERLOAD_WAIT_SHARE;
    return true;
  }
}
