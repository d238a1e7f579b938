/** A histogram of latencies from a microsecond to half an hour, in bounded memory. It is accurate to 0.1 percent. */

import { createHistogram } from "node:perf_hooks";

const MAX_US = 2 ** 31 - 1;

export class LatencyHistogram {
  readonly #counts = createHistogram({ lowest: 1, highest: MAX_US, figures: 3 });

  get count(): number {
    return this.#counts.count;
  }

  /** The mean latency; NaN if no latency was recorded. */
  get meanMs(): number {
    return this.count === 0 ? NaN : this.#counts.mean / 1000;
  }

  add(ms: number): void {
    this.#counts.record(Math.min(MAX_US, Math.max(1, Math.round(ms * 1000))));
  }

  /** Returns a quantile of the latencies in milliseconds, such as the median for `q` = 0.5; 0 if there are none. */
  quantile(q: number): number {
    return this.#counts.percentile(q * 100) / 1000;
  }
}
