/**
 * Chooses the rate of background work, so that this work uses what clients leave free.
 *
 * The naive attempt slows the work down while requests take longer than a fixed time. But no time suits all loads.
 * Clients that saturate a node are always slower than it, so the work crawls although it is not the cause. And the work
 * may triple the latency of a light load without reaching it.
 *
 * The idea is to compare the clients' latency with their baseline: the latency that they have without background work
 * (Shalunov et al., RFC 6817, "Low Extra Delay Background Transport", 2012). If the 99th percentile of a second is more
 * than half above the baseline, the rate is halved. Otherwise it rises in small steps. If several nodes slow each other
 * down, their rates become about equal (Chiu and Jain 1989, "Analysis of the Increase and Decrease Algorithms for
 * Congestion Avoidance in Computer Networks"). Latency shows a busy disk or machine, too, which idle time does not.
 *
 * The baseline comes from quiet seconds: the work has rested for a while, or runs at its lowest rate. So if the clients
 * themselves become slower, the rate falls to the lowest one, the baseline follows them, and the rate rises again. If
 * the work never rests, it runs at the lowest rate for three seconds of each minute, so that the baseline can also
 * fall. The rate never drops to zero, because repairs have to finish some day.
 */

/** The bounds of the rate of background work. */
export interface RateLimits {
  readonly minBytesPerS: number;
  readonly maxBytesPerS: number;
}

/** Describes one second of a node. */
export interface PastSecond {
  /** The latency that 1 % of the client requests exceeded; null if there were too few requests. */
  readonly p99Ms: number | null;
  /** The bytes that background work has transferred. */
  readonly spentBytes: number;
  /** Whether the rate has held up any work. */
  readonly wasShort: boolean;
}

/** Work counts as resting after this many seconds below the lowest rate. A move leaves shorter gaps at each sender. */
const RESTING_S = 10;
/** The baseline is the median of the latest quiet seconds: this many at least and at most, and none older than this. */
const QUIET = { least: 3, most: 9, ageS: 60 };
/** Background work may add this share to the baseline, and always this many milliseconds. */
const TOLERANCE = { share: 0.5, minMs: 2 };
/** Beside clients, work that has rested begins at this multiple of the lowest rate. A higher rate is not tested yet. */
const FIRST_RATE = 4;

/** Whether the latency `p99Ms` is too far above the latency without background work. */
export function isHeldUp(p99Ms: number, baselineMs: number): boolean {
  return p99Ms > baselineMs + Math.max(TOLERANCE.minMs, TOLERANCE.share * baselineMs);
}

/** The rate of background work. It has no clock: the caller reports each second. */
export class RateControl {
  #bytesPerS: number;
  /** Whether the work runs at the lowest rate now, because the baseline is unknown. */
  #isMeasuring = false;
  #seconds = 0;
  /** The last second in which the work transferred more than the lowest rate allows. */
  #workedAt = -Infinity;
  #quiet: { readonly second: number; readonly p99Ms: number }[] = [];

  constructor(bytesPerS: number) {
    this.#bytesPerS = bytesPerS;
  }

  /** The current rate, in bytes per second. */
  rateWithin({ minBytesPerS, maxBytesPerS }: RateLimits): number {
    if (this.#isMeasuring) return minBytesPerS;
    return Math.max(minBytesPerS, Math.min(maxBytesPerS, this.#bytesPerS));
  }

  /** Adjusts the rate after a second has passed. */
  onSecond({ p99Ms, spentBytes, wasShort }: PastSecond, limits: RateLimits): void {
    const { minBytesPerS: least } = limits;
    const second = ++this.#seconds;
    if (spentBytes > least) this.#workedAt = second;
    const isResting = second - this.#workedAt >= RESTING_S;
    const isQuiet = isResting || this.rateWithin(limits) <= least;
    if (p99Ms !== null && isQuiet) this.#quiet.push({ second, p99Ms });
    this.#quiet = this.#quiet.filter((one) => second - one.second < QUIET.ageS).slice(-QUIET.most);
    const baselineMs = this.#baselineMs();
    const wasMeasuring = this.#isMeasuring;
    this.#isMeasuring = false;
    const rate = this.rateWithin(limits);
    const raised = rate + Math.max(least, rate / 8);
    if (p99Ms === null) this.#bytesPerS = 2 * rate;
    else if (isResting) this.#bytesPerS = FIRST_RATE * least;
    else if (baselineMs === null) {
      this.#isMeasuring = true;
      this.#bytesPerS = this.#quiet.length === 0 ? Math.min(rate, FIRST_RATE * least) : rate;
    } else if (wasMeasuring) this.#bytesPerS = rate;
    else if (isHeldUp(p99Ms, baselineMs)) this.#bytesPerS = rate / 2;
    else this.#bytesPerS = wasShort ? raised : rate;
  }

  #baselineMs(): number | null {
    if (this.#quiet.length < QUIET.least) return null;
    const sorted = this.#quiet.map(({ p99Ms }) => p99Ms).sort((a, b) => a - b);
    return sorted[sorted.length >> 1]!;
  }
}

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
    return this.#p99Until(Math.floor(nowMs / 1000), WINDOW_S);
  }

  /** Like `p99`, for one second of the clock. If that second had a few requests only, the earlier seconds count too. */
  p99OfSecond(second: number): number | null {
    if (this.#seconds[second % WINDOW_S]?.second !== second) return null;
    return this.#p99Until(second, 1) ?? this.#p99Until(second, WINDOW_S);
  }

  #p99Until(latest: number, seconds: number): number | null {
    const recent = this.#seconds.filter(({ second }) => second > latest - seconds && second <= latest);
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
