/**
 * The budget for all background work: hints, repair, anti-entropy, transfers and compaction (Dynamo, section 6.5).
 *
 * Background work calls {@link Budget.spend} before it transfers bytes, and continues when the promise resolves. These
 * promises resolve in the order of the calls. An operator can limit or pause background work.
 *
 * The budget is a rate of bytes per second. If client requests take too long, this rate is halved. Otherwise it is
 * raised in small steps, as in congestion control. If several nodes slow each other down, their rates become about
 * equal (Chiu and Jain 1989, "Analysis of the Increase and Decrease Algorithms for Congestion Avoidance in Computer
 * Networks"). The rate never drops to zero, because repairs have to finish some day.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** The settings for background work that an operator can change. */
export type BudgetSettings = {
  /** The maximum rate of background work, in bytes per second. Null for the default, `LIMITS.backgroundBytesPerS`. */
  readonly mostBytesPerS: number | null;
  readonly isPaused: boolean;
};

/** The budget's part of the node's status report. */
export type BudgetStatus = BudgetSettings & {
  /** How many bytes per second background work may transfer now. */
  readonly bytesPerS: number;
  /** Bytes that background work has taken from the budget since the node started. */
  readonly spentBytes: number;
  /** The number of background tasks that wait for permission to transfer bytes. */
  readonly waiting: number;
  /** The latency that 1 % of the client requests exceeded; null if there were too few requests. */
  readonly p99Ms: number | null;
};

const TICK_MS = 1_000;

interface Waiting {
  readonly sizeBytes: number;
  go(): void;
}

/** The part of a {@link Budget} that background work uses. */
export interface Throttle {
  /** Resolves when this many bytes may be transferred. */
  spend(sizeBytes: number): Promise<void>;
}

export class Budget implements Throttle {
  readonly #latencies = new LatencyWindow();
  readonly #waiting: Waiting[] = [];
  #settings: BudgetSettings = { mostBytesPerS: null, isPaused: false };
  #bytesPerS: number = LIMITS.backgroundBytesPerS;
  #spentBytes = 0;
  /** Bytes that can be transferred now. Negative for some time after a large transfer. */
  #availableBytes = 0;
  #filledAt: number;
  #tickedAt: number;
  #timer: Timer | null = null;

  constructor(readonly clock: Clock) {
    this.#filledAt = this.#tickedAt = clock.now();
  }

  observe(elapsedMs: number): void {
    this.#latencies.observe(elapsedMs, this.clock.now());
  }

  spend(sizeBytes: number): Promise<void> {
    return new Promise((go) => this.#enqueue({ sizeBytes, go }));
  }

  /** Takes bytes from the budget, or returns false if that would mean waiting. For work that can be done later. */
  trySpend(sizeBytes: number): boolean {
    this.#tick();
    if (this.#settings.isPaused || this.#availableBytes < 0 || this.#waiting.length > 0) return false;
    this.#take(sizeBytes);
    return true;
  }

  /**
   * Returns a non-blocking rate limiter for compaction. The first `trySpend` queues a request for bytes, and a later
   * call returns true once the request is granted. Compaction polls instead of awaiting a promise, so that it can go
   * ahead without permission if it falls too far behind.
   */
  asker(): { trySpend(sizeBytes: number): boolean } {
    let isWaiting = false;
    let isServed = false;
    return {
      trySpend: (sizeBytes) => {
        if (!isWaiting) this.#enqueue({ sizeBytes, go: () => void (isServed = true) });
        isWaiting = !isServed;
        isServed = false;
        return !isWaiting;
      },
    };
  }

  set(settings: BudgetSettings): void {
    this.#settings = settings;
    this.#bytesPerS = Math.min(this.#bytesPerS, this.#pace().mostBytesPerS);
    this.#serve();
  }

  status(): BudgetStatus {
    this.#tick();
    return {
      ...this.#settings,
      bytesPerS: this.#settings.isPaused ? 0 : this.#bytesPerS,
      spentBytes: this.#spentBytes,
      waiting: this.#waiting.length,
      p99Ms: this.#latencies.p99(this.clock.now()),
    };
  }

  /** Called when the node stops. Lets all waiting tasks continue. */
  close(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { go } of this.#waiting.splice(0)) go();
  }

  #enqueue(request: Waiting): void {
    this.#waiting.push(request);
    this.#serve();
  }

  #pace(): PaceSettings {
    const mostBytesPerS = this.#settings.mostBytesPerS ?? LIMITS.backgroundBytesPerS;
    const leastBytesPerS = Math.min(mostBytesPerS, LIMITS.backgroundLeastBytesPerS);
    return { leastBytesPerS, mostBytesPerS, targetMs: LIMITS.backgroundTargetMs };
  }

  /** Serves waiting requests while the budget has bytes left, and sets a timer for the others. */
  #serve(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#tick();
    if (this.#settings.isPaused) return;
    while (this.#waiting.length > 0 && this.#availableBytes >= 0) {
      const { sizeBytes, go } = this.#waiting.shift()!;
      this.#take(sizeBytes);
      go();
    }
    if (this.#waiting.length === 0) return;
    const waitMs = Math.min(TICK_MS, 1 + (-this.#availableBytes / this.#bytesPerS) * 1000);
    this.#timer = this.clock.after(waitMs, () => this.#serve());
  }

  /** Takes bytes from the budget. The budget may go negative, so that a transfer larger than the budget can run. */
  #take(sizeBytes: number): void {
    this.#availableBytes -= sizeBytes;
    this.#spentBytes += sizeBytes;
  }

  /** Updates the rate, and the number of bytes that can be transferred now. */
  #tick(): void {
    const now = this.clock.now();
    // After a long idle time, make at most 60 of the missed rate updates. That is enough to reach the highest rate.
    this.#tickedAt = Math.max(this.#tickedAt, now - 60 * TICK_MS);
    for (; this.#tickedAt + TICK_MS <= now; this.#tickedAt += TICK_MS) {
      const p99Ms = this.#latencies.p99(this.#tickedAt);
      this.#bytesPerS = nextRate(this.#bytesPerS, p99Ms, this.#pace());
    }
    this.#availableBytes += this.#bytesPerS * (now - this.#filledAt) / 1000;
    this.#availableBytes = Math.min(this.#availableBytes, this.#bytesPerS / 10);
    this.#filledAt = now;
  }
}

/** Latencies of client requests are forgotten after this time. */
const WINDOW_S = 10;
/** Latencies are counted in buckets: four for each doubling of the latency, beginning at 1/16 of a millisecond. */
const BUCKETS_PER_DOUBLING = 4;
const LEAST_MS = 1 / 16;
const BUCKETS = 80;
/** The minimum number of requests that is needed to compute the 99th percentile of latency. */
const PERCENTILE_SAMPLES_MIN = 20;

/** Limits for {@link nextRate}. */
export interface PaceSettings {
  readonly leastBytesPerS: number;
  readonly mostBytesPerS: number;
  /** Background work slows down if more than 1 % of the client requests take longer than this. */
  readonly targetMs: number;
}

/** Returns the next rate for background work, in bytes per second. `p99Ms` is the clients' p99 latency, if known. */
export function nextRate(rate: number, p99Ms: number | null, settings: PaceSettings): number {
  const { leastBytesPerS, mostBytesPerS, targetMs } = settings;
  const next = p99Ms === null ? 2 * rate : p99Ms > targetMs ? rate / 2 : rate + mostBytesPerS / 16;
  return Math.max(leastBytesPerS, Math.min(mostBytesPerS, next));
}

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
    const bucket = Math.ceil(BUCKETS_PER_DOUBLING * Math.log2(Math.max(LEAST_MS, elapsedMs) / LEAST_MS));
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
      if (slower * 100 >= total) return LEAST_MS * 2 ** (bucket / BUCKETS_PER_DOUBLING);
    }
    return null;
  }
}
