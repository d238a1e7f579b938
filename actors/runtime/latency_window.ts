/** Latencies of client requests are forgotten after this time. */
const WINDOW_S = 10;
/** Latencies are counted in buckets: four for each doubling of the latency, beginning at 1/16 of a millisecond. */
const BUCKETS_PER_DOUBLING = 4;
const MIN_MS = 1 / 16;
const BUCKETS = 80;
/** The minimum number of requests that is needed to compute the 99th percentile of latency. */
const PERCENTILE_SAMPLES_MIN = 20;

/** Counts the latencies of recent client requests in buckets. */
export class LatencyWindow {
  readonly #seconds = Array.from(
    { length: WINDOW_S },
    () => ({ second: -1, counts: new Uint32Array(BUCKETS) }),
  );

  observe(elapsedMs: number, nowMs: number): void {
    const second = Math.floor(nowMs / 1000);
    const slot = this.#seconds[second % WINDOW_S]!;
    if (slot.second !== second) {
      slot.second = second;
      slot.counts.fill(0);
    }
    const bucket = Math.ceil(BUCKETS_PER_DOUBLING * Math.log2(Math.max(MIN_MS, elapsedMs) / MIN_MS));
    slot.counts[Math.min(BUCKETS - 1, bucket)]!++;
  }

  /** The latency that 1 % of the requests exceeded; null if there were too few requests. */
  p99(nowMs: number): number | null {
    const latest = Math.floor(nowMs / 1000);
    const recent = this.#seconds.filter(({ second }) => second > latest - WINDOW_S && second <= latest);
    const total = recent.reduce((sum, { counts }) => counts.reduce((sum, count) => sum + count, sum), 0);
    if (total < PERCENTILE_SAMPLES_MIN) return null;
    let slower = 0;
    for (let bucket = BUCKETS - 1; bucket >= 0; bucket--) {
      for (const { counts } of recent) slower += counts[bucket]!;
      if (slower * 100 >= total) return MIN_MS * 2 ** (bucket / BUCKETS_PER_DOUBLING);
    }
    return null;
  }
}
