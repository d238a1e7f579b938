/**
 * Chooses how many calls may be in flight, so that they wait for a bounded time. Nodes and clients use this one rule.
 *
 * The problem: calls beyond the capacity wait in sockets and mailboxes, until every answer comes too late. Their
 * senders repeat them, and the cluster works for nothing.
 *
 * The naive attempt is a fixed limit. But 1,000 calls are 50 ms of work on one machine, and 5 s on another.
 *
 * The idea: by Little's law, the calls in flight are the rate times the delay. So if the limit is the number of calls
 * that have recently succeeded within the allowed delay, a call takes about that delay. While calls are faster, the
 * limit stays ahead of the load. The window of BBR works like this (Cardwell et al., 2016).
 *
 * The allowed delay is a target for the waiting, plus time for the network and the disk. As in CoDel (Nichols and
 * Jacobson, 2012), the minimum of the recent delays tells the two apart. These are the delays of probes and syncs.
 * Those of calls would mislead: a node would take the queue that other nodes have built for distance, and add its own.
 */

import { MAX_ALLOWED_DELAY_MS } from "./timeouts.ts";

/** A round lasts for the allowed delay. The best of so many rounds counts, so that a pause does not close the limit. */
export const ROUNDS = 5;
/** A call needs up to three round trips and two syncs. The rest lets the limit grow. */
const BASE_DELAYS = 4;

/** All times are those of the monotonic clock. */
export class ConcurrencyLimit {
  /** The number of the present round. */
  round = 0;
  /** The length of the present round. */
  allowedMs: number;
  #roundEnd = -Infinity;
  /** The successes of the recent rounds, by the remainders of their numbers. */
  readonly #successes = new Array<number>(ROUNDS).fill(0);
  #maxSuccesses = 0;

  /**
   * @param targetMs how long calls in flight may wait
   * @param baseMs returns the time of one round trip and one sync without any waiting
   */
  constructor(readonly targetMs: number, readonly baseMs: () => number) {
    this.allowedMs = targetMs;
  }

  /** The calls that succeed within a millisecond. */
  get rate(): number {
    return this.#maxSuccesses / this.allowedMs;
  }

  /** The limit. `spareCalls` are added for each `targetMs` of the allowed delay, so that work can begin. */
  maxInFlight(spareCalls: number): number {
    return Math.floor(this.#maxSuccesses + spareCalls * this.allowedMs / this.targetMs);
  }

  /** A slow call counts less. Otherwise many slow calls that end together would look like a high rate. */
  onSuccess(tookMs: number, now: number): void {
    this.advance(now);
    const slot = this.round % ROUNDS;
    this.#successes[slot]! += this.allowedMs / Math.max(this.allowedMs, tookMs);
    this.#maxSuccesses = Math.max(this.#maxSuccesses, this.#successes[slot]!);
  }

  /** Ends the rounds that are over. */
  advance(now: number): void {
    if (now < this.#roundEnd) return;
    const ended = Math.min(ROUNDS, 1 + Math.floor((now - this.#roundEnd) / this.allowedMs));
    for (let count = 0; count < ended; count++) this.#successes[++this.round % ROUNDS] = 0;
    this.#maxSuccesses = Math.max(...this.#successes);
    this.allowedMs = Math.min(MAX_ALLOWED_DELAY_MS, this.targetMs + BASE_DELAYS * this.baseMs());
    this.#roundEnd = now + this.allowedMs;
  }
}
