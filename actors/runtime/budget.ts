/**
 * The budget for all background work: hints, repair, anti-entropy, transfers and compaction (Dynamo, section 6.5).
 *
 * Background work calls {@link Budget.spend} before it transfers bytes, and continues when the promise resolves. These
 * promises resolve in the order of the calls. An operator can limit or pause background work.
 *
 * A node that sends objects to another node calls {@link Budget.charge}, and tells the receiver how long to rest. So a
 * transfer runs at the rate of the busier node, even if the receiver has no clients yet.
 *
 * The budget is a rate of bytes per second, which `rate_control.ts` adjusts to the latency of client requests.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { LatencyWindow, RateControl, type RateLimits } from "./rate_control.ts";

/** The settings for background work that an operator can change. */
export type BudgetSettings = {
  /** The maximum rate of background work, in bytes per second. Null for the default, `LIMITS.backgroundBytesPerS`. */
  readonly maxBytesPerS: number | null;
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
/**
 * One piece of a transfer has the bytes that the rate allows in this time, within the bounds below. If requests take
 * longer, their latency counts instead: a request for a piece waits as long, and could not reach the rate otherwise.
 */
const PIECE_MS = 8;
const PIECE_MIN_BYTES = 32 * 1024;
const PIECE_MAX_BYTES = 512 * 1024;

interface Waiting {
  readonly sizeBytes: number;
  go(): void;
}

/** The part of a {@link Budget} that background work uses. */
export interface Throttle {
  /** Resolves when this many bytes may be transferred. */
  spend(sizeBytes: number): Promise<void>;
  /** The size of one piece of a transfer. A node serves no client while it reads or merges a piece. Default: any. */
  readonly pieceBytes?: number;
}

export class Budget implements Throttle {
  readonly #latencies = new LatencyWindow();
  readonly #waiting: Waiting[] = [];
  #settings: BudgetSettings = { maxBytesPerS: null, isPaused: false };
  readonly #control = new RateControl(LIMITS.backgroundBytesPerS);
  #spentBytes = 0;
  /** The value of `#spentBytes` when the current second began. */
  #spentBeforeBytes = 0;
  /** Whether the rate has held up any work in the current second. */
  #wasShort = false;
  /** The clients' latency in the last second; null if there were too few requests. */
  #p99Ms: number | null = null;
  /** Bytes that can be transferred now. Negative for some time after a large transfer. */
  #availableBytes = 0;
  #filledAt: number;
  /** The current second on the clock. The rate was adjusted for all earlier ones. */
  #second: number;
  #timer: Timer | null = null;

  constructor(readonly clock: Clock) {
    this.#filledAt = clock.now();
    this.#second = Math.floor(this.#filledAt / TICK_MS);
  }

  get #bytesPerS(): number {
    return this.#control.rateWithin(this.#limits());
  }

  get pieceBytes(): number {
    this.#tick();
    const sizeBytes = Math.floor(this.#bytesPerS * Math.max(PIECE_MS, this.#p99Ms ?? 0) / 1000);
    return Math.min(PIECE_MAX_BYTES, Math.max(PIECE_MIN_BYTES, sizeBytes));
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
    if (this.#settings.isPaused) return false;
    if (this.#availableBytes < 0 || this.#waiting.length > 0) {
      this.#wasShort = true;
      return false;
    }
    this.#take(sizeBytes);
    return true;
  }

  /**
   * Takes the bytes that this node has sent for the background work of another node. Returns how many whole
   * milliseconds that node should rest before it asks for more. A pause does not stop such work.
   */
  charge(sizeBytes: number): number {
    this.#tick();
    // Give the node's own work a turn. Otherwise two receivers could keep the budget in debt for ever.
    if (!this.#settings.isPaused && this.#waiting.length > 0) this.#grant();
    this.#take(sizeBytes);
    // Beside clients, saved bytes do not shorten the rest, because the clients would feel a burst of pieces.
    const owedBytes = Math.max(this.#p99Ms === null ? 0 : sizeBytes, -this.#availableBytes);
    const restMs = Math.floor(1000 * owedBytes / this.#bytesPerS);
    this.#wasShort ||= restMs > 0;
    return restMs;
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

  #limits(): RateLimits {
    const maxBytesPerS = this.#settings.maxBytesPerS ?? LIMITS.backgroundBytesPerS;
    const minBytesPerS = Math.min(maxBytesPerS, LIMITS.backgroundMinBytesPerS);
    return { minBytesPerS, maxBytesPerS };
  }

  /** Serves waiting requests while the budget has bytes left, and sets a timer for the others. */
  #serve(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#tick();
    if (this.#settings.isPaused) return;
    while (this.#waiting.length > 0 && this.#availableBytes >= 0) this.#grant();
    if (this.#waiting.length === 0) return;
    this.#wasShort = true;
    const waitMs = Math.min(TICK_MS, 1 + (-this.#availableBytes / this.#bytesPerS) * 1000);
    this.#timer = this.clock.after(waitMs, () => this.#serve());
  }

  /** Lets the first waiting task continue. */
  #grant(): void {
    const { sizeBytes, go } = this.#waiting.shift()!;
    this.#take(sizeBytes);
    go();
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
    const second = Math.floor(now / TICK_MS);
    for (this.#second = Math.max(this.#second, second - 60); this.#second < second; this.#second++) {
      const p99Ms = this.#latencies.p99OfSecond(this.#second);
      const spentBytes = this.#spentBytes - this.#spentBeforeBytes;
      this.#control.onSecond({ p99Ms, spentBytes, wasShort: this.#wasShort }, this.#limits());
      this.#spentBeforeBytes = this.#spentBytes;
      this.#wasShort = false;
      this.#p99Ms = p99Ms;
    }
    this.#availableBytes += this.#bytesPerS * (now - this.#filledAt) / 1000;
    this.#availableBytes = Math.min(this.#availableBytes, this.#bytesPerS / 10);
    this.#filledAt = now;
  }
}
