/**
 * Chooses how many calls may be in flight, so that they wait for a bounded time. Nodes and clients use this one rule.
 *
 * The problem: calls beyond the capacity wait in sockets and mailboxes, until every answer comes too late. Their
 * senders retry them, and the cluster's work is wasted.
 *
 * The naive attempt is a fixed limit. But 1,000 calls are 50 ms of work on one machine, and 5 s on another.
 *
 * The idea: by Little's law, the number of calls in flight equals throughput times delay. So if the limit is
 * the number of calls that have recently succeeded within the allowed delay, a call takes about that delay.
 * While calls are faster, the limit stays ahead of the load. The window of BBR works like this (Cardwell et
 * al., 2016).
 *
 * The allowed delay is a target for the queueing delay, plus time for the network and the disk. As in CoDel (Nichols
 * and Jacobson, 2012), the minimum of the recent delays tells the two apart. That minimum is taken over probes and disk
 * syncs. The latencies of calls would mislead: a node would mistake the queues that other nodes have built up for
 * network latency, and add its own queue on top.
 */

import { MAX_ALLOWED_DELAY_MS } from "./timeouts.ts";

/**
 * The limit is based on the highest number of successful calls in any one of this many recent rounds, so that
 * a brief pause does not collapse it. A round lasts as long as the allowed delay.
 */
export const ROUNDS = 5;
/**
 * The allowed delay includes this many base delays (each one round trip plus an allowance for the disk). A typical call
 * needs up to three round trips and two syncs, and the remaining slack lets the limit grow.
 */
const BASE_DELAYS = 4;

/** An adaptive limit on the number of calls in flight. All times are on the monotonic clock. */
export class ConcurrencyLimit {
  /** The number of the current measurement round. */
  round = 0;
  /** The delay that calls are currently allowed, which is also the length of the current round. */
  allowedMs: number;
  #roundEnd = -Infinity;
  /** The number of successful calls in each recent round, indexed by the round's number modulo `ROUNDS`. */
  readonly #successes = new Array<number>(ROUNDS).fill(0);
  #maxSuccesses = 0;

  /**
   * @param targetMs the target queueing delay of calls in flight
   * @param baseMs returns the time of one round trip plus an allowance for the disk, without any queueing
   */
  constructor(readonly targetMs: number, readonly baseMs: () => number) {
    this.allowedMs = targetMs;
  }

  /** The throughput of the best recent round, in successful calls per millisecond. */
  get rate(): number {
    return this.#maxSuccesses / this.allowedMs;
  }

  /**
   * Returns how many calls may be in flight. Adds `spareCalls` for each `targetMs` of the allowed delay, so that calls
   * can start even if none has succeeded recently.
   */
  maxInFlight(spareCalls: number): number {
    return Math.floor(this.#maxSuccesses + spareCalls * this.allowedMs / this.targetMs);
  }

  /**
   * Records a successful call. A call that took longer than the allowed delay counts only as a fraction. Otherwise many
   * slow calls that complete together would look like high throughput.
   */
  onSuccess(tookMs: number, now: number, weight: number = 1): void {
    this.advance(now);
    const slot = this.round % ROUNDS;
    this.#successes[slot]! += weight * this.allowedMs / Math.max(this.allowedMs, tookMs);
    this.#maxSuccesses = Math.max(this.#maxSuccesses, this.#successes[slot]!);
  }

  /** Starts a new round if the current one is over, and recomputes the allowed delay. */
  advance(now: number): void {
    if (now < this.#roundEnd) return;
    const ended = Math.min(ROUNDS, 1 + Math.floor((now - this.#roundEnd) / this.allowedMs));
    for (let count = 0; count < ended; count++) this.#successes[++this.round % ROUNDS] = 0;
    this.#maxSuccesses = Math.max(...this.#successes);
    this.allowedMs = Math.min(MAX_ALLOWED_DELAY_MS, this.targetMs + BASE_DELAYS * this.baseMs());
    this.#roundEnd = now + this.allowedMs;
  }
}
