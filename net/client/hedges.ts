/**
 * Decides when a slow read is also sent to a second node (Dean and Barroso, "The Tail at Scale", 2013).
 *
 * A read is slow if it takes longer than 99 of 100 calls of this client. So about one of 100 reads is sent twice, even
 * if all nodes become slow. A budget limits how many reads are sent twice.
 *
 * The time after which a read is slow is estimated with a single number (Ma, Muthukrishnan and Sandler, "Frugal
 * Streaming for Estimating Quantiles", 2013). Every call that takes longer than the estimate raises it, and every other
 * call lowers it. A step up is 99 times as large as a step down, so the estimate settles where one of 100 calls takes
 * longer.
 */

/** A read that takes less time than this never counts as slow. */
const LEAST_MS = 15;
/** Limits how many reads are sent to a second node: on average this many of 100 calls, and at most `BURST` at once. */
const PERCENT = 5;
const BURST = 10;
/** How much one slow call raises the estimate, as a share of the estimate. */
const STEP = 0.1;

/** Measures how long calls take, and keeps the budget for reads that are sent to a second node. */
export class Hedges {
  /** The usual duration of recent calls. */
  usualMs = 1;
  #slowMs = 2 * LEAST_MS;
  #budget = BURST;

  /** Record how long a call took. If no answer came, this is the time until the client gave up. */
  observe(elapsedMs: number): void {
    this.#slowMs *= 1 + STEP * (elapsedMs > this.#slowMs ? 0.99 : -0.01);
    // The average rises faster than it falls. So if all nodes become slow, the client soon waits longer for answers.
    this.usualMs += (elapsedMs - this.usualMs) / (elapsedMs > this.usualMs ? 4 : 8);
    this.#budget = Math.min(BURST, this.#budget + PERCENT / 100);
  }

  /** A read that takes longer than this is slow. */
  get slowMs(): number {
    return Math.max(LEAST_MS, this.#slowMs);
  }

  /** Whether a slow read may also be sent to a second node now. If so, counts it against the limit for such reads. */
  take(): boolean {
    if (this.#budget < 1) return false;
    this.#budget--;
    return true;
  }
}
