/**
 * Decides when a slow read is also sent to a second node (Dean and Barroso, "The Tail at Scale", 2013).
 *
 * A read is slow if it takes longer than 99 of 100 calls of this client. This threshold rises if all nodes become slow,
 * so in the long run about one of 100 reads is sent twice. A budget also sets a hard limit on such reads.
 *
 * The time after which a read is slow is estimated with a single number (Ma, Muthukrishnan and Sandler, "Frugal
 * Streaming for Estimating Quantiles", 2013). Every call that takes longer than the estimate raises it, and every other
 * call lowers it. A step up is 99 times as large as a step down, so the estimate settles where one of 100 calls takes
 * longer.
 */

/** The minimum time after which a read counts as slow and may also be sent to a second node. */
const MIN_MS = 15;
/** At most `PERCENT` percent of all calls are also sent to a second node, and at most `BURST` calls in a burst. */
const PERCENT = 5;
const BURST = 10;
/** Each slow call raises the estimated 99th percentile of the latency by about this fraction. */
const GAIN = 0.1;

/** Measures how long calls take, and keeps the budget for reads that are sent to a second node. */
export class Hedges {
  /** A moving average of the latency of recent calls. */
  usualMs = 1;
  #slowMs = 2 * MIN_MS;
  #budget = BURST;

  /** Record how long a call took. For a call without an answer, pass the time until the client gave up. */
  observe(elapsedMs: number): void {
    this.#slowMs *= 1 + GAIN * (elapsedMs > this.#slowMs ? 0.99 : -0.01);
    // The average latency rises faster than it falls, so that the client adapts quickly if all nodes become slow.
    this.usualMs += (elapsedMs - this.usualMs) / (elapsedMs > this.usualMs ? 4 : 8);
    this.#budget = Math.min(BURST, this.#budget + PERCENT / 100);
  }

  /** A read that takes longer than this counts as slow, and may also be sent to a second node. */
  get slowMs(): number {
    return Math.max(MIN_MS, this.#slowMs);
  }

  /** Take one token from the budget for sending slow reads to a second node. Returns false if no token is left. */
  take(): boolean {
    if (this.#budget < 1) return false;
    this.#budget--;
    return true;
  }
}
