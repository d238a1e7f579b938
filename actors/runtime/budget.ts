/**
 * The budget for all background work: hints, repair, anti-entropy, transfers and compaction (Dynamo, section 6.5).
 *
 * Background work calls {@link Budget.spend} before it transfers bytes, and continues when the promise resolves. These
 * promises resolve in the order of the calls. An operator can limit or pause background work.
 *
 * A node that sends objects to another node calls {@link Budget.charge}, and tells the receiver how long to pause
 * before its next request (the cooldown). So a transfer runs at the rate of the busier node, even if the receiver has
 * no clients yet. The sent bytes have a limit of their own, as on a network link. When a machine is removed, every node
 * both sends and receives, and a shared limit would double the time during which copies are missing.
 *
 * Bytes say little about the cost: a MiB of tiny values keeps the event loop busy a hundred times as long as one large
 * value. So while the node has clients, the budget also counts time. Work comes in slices of a few milliseconds, each
 * followed by a cooldown. Without clients, only the byte rate is limited.
 *
 * The budget is work-conserving: background work gets the share of the time and of the bytes that clients leave unused,
 * and at least `LIMITS.backgroundShare` and `LIMITS.backgroundBesideClientsBytesPerS`. An idle event loop does not mean
 * an idle disk or network, so a client call counts as busy time for its whole latency. If background work slows the
 * calls, its share shrinks.
 *
 * A slice is timed until the end of its turn of the event loop. That includes the messages and disk writes that it
 * causes. It also includes the client requests handled in that turn, so background work backs off further on a busy
 * node or machine.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { LatencyWindow } from "./latency_window.ts";

/** The settings for background work that an operator can change. */
export type BudgetSettings = {
  /** The maximum rate of background work, in bytes per second, whether idle or under load. Null for the defaults. */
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
  /** The 99th percentile latency of client requests; null if there were too few requests. */
  readonly p99Ms: number | null;
};

/**
 * A node counts as under client load if it receives this many requests within this time. A monitor's probes alone stay
 * below this rate.
 */
const CLIENTS = { requests: 8, withinMs: 1_000 };
/** The approximate window of the moving average that estimates how much of the time client requests take. */
const AVERAGE_MS = 500;
/** The assumed duration of a request to a replica, which cannot see the latency of the client's call. */
const REPLICA_REQUEST_MS = 2;
/**
 * Caps the time charged for one slice of background work. A longer turn of the event loop has another cause, such as a
 * long script or a suspended process.
 */
const MAX_SLICE_MS = 50;
/** A transfer chunk holds one second's byte budget divided by this number, clamped to the bounds below. */
const CHUNKS_PER_S = 128;
const MAX_CHUNK_BYTES = 512 * 1024;
const MIN_CHUNK_BYTES = 32 * 1024;

interface Waiting {
  readonly sizeBytes: number;
  go(): void;
}

/** The part of a {@link Budget} that background work uses. */
export interface Throttle {
  /** Resolves when this many bytes may be transferred. */
  spend(sizeBytes: number): Promise<void>;
  /**
   * The maximum size of a transfer chunk. A node cannot serve clients while it reads or merges one. Default: no limit.
   */
  readonly chunkBytes?: number;
}

export class Budget implements Throttle {
  readonly #latencies = new LatencyWindow();
  readonly #waiting: Waiting[] = [];
  #settings: BudgetSettings = { maxBytesPerS: null, isPaused: false };
  #spentBytes = 0;
  /** The number of requests since `#countedFrom`, and the sum of their durations. */
  #requests = 0;
  #requestsMs = 0;
  /** The share of the time that recent requests have taken, at most 1. */
  #clientShare = 0;
  #countedFrom = -Infinity;
  #hasClientsUntil = -Infinity;
  /** The time until which background work must pause, to make up for the event loop time of its earlier slices. */
  #cooldownUntil = -Infinity;
  /** The timer that ends the running slice of background work; null if none is running. */
  #sliceEnd: Timer | null = null;
  /** Bytes that can be transferred now. Negative for some time after a large transfer. */
  #availableBytes = 0;
  /** Like `#availableBytes`, but for the data that this node sends for the background work of other nodes. */
  #sendableBytes = 0;
  #filledAt: number;
  #timer: Timer | null = null;

  constructor(readonly clock: Clock) {
    this.#filledAt = clock.now();
  }

  get isPaused(): boolean {
    return this.#settings.isPaused;
  }

  get #hasClients(): boolean {
    return this.clock.now() < this.#hasClientsUntil;
  }

  /** The fraction of the time that client requests leave unused. */
  get #idleShare(): number {
    return this.#hasClients ? 1 - this.#clientShare : 1;
  }

  get #bytesPerS(): number {
    const idleBytesPerS = Math.round(this.#idleShare * LIMITS.backgroundBytesPerS);
    return this.#settings.maxBytesPerS ?? Math.max(LIMITS.backgroundBesideClientsBytesPerS, idleBytesPerS);
  }

  /**
   * The size of one transfer chunk. Unless an operator has set the rate, it is small under any client load, because
   * each call may have to wait behind a chunk.
   */
  get chunkBytes(): number {
    const bytesPerS = this.#settings.maxBytesPerS ??
      (this.#hasClients ? LIMITS.backgroundBesideClientsBytesPerS : LIMITS.backgroundBytesPerS);
    return Math.min(MAX_CHUNK_BYTES, Math.max(MIN_CHUNK_BYTES, Math.floor(bytesPerS / CHUNKS_PER_S)));
  }

  /** How long background work should pause before its next slice, to stay within its share of the time. */
  get cooldownMs(): number {
    return Math.max(0, this.#cooldownUntil - this.clock.now());
  }

  /** Records the latency of a client call that this node has answered. */
  observe(elapsedMs: number): void {
    this.#latencies.observe(elapsedMs, this.clock.now());
    this.onRequest(elapsedMs);
  }

  /** Counts a request as client load. Replicas call this too, because they serve the clients of other nodes. */
  onRequest(elapsedMs = REPLICA_REQUEST_MS): void {
    this.#requestsMs += elapsedMs;
    if (++this.#requests < CLIENTS.requests) return;
    const now = this.clock.now();
    const countedMs = now - this.#countedFrom;
    if (countedMs <= CLIENTS.withinMs) this.#hasClientsUntil = now + CLIENTS.withinMs;
    const earlierMs = this.#clientShare * Math.max(0, AVERAGE_MS - countedMs);
    this.#clientShare = Math.min(1, (earlierMs + this.#requestsMs) / Math.max(AVERAGE_MS, countedMs));
    this.#requests = 0;
    this.#requestsMs = 0;
    this.#countedFrom = now;
  }

  /** Counts the rest of this turn of the event loop as background work. `spend` and `asker` do so by themselves. */
  beginSlice(): void {
    if (this.#sliceEnd !== null || !this.#hasClients) return;
    const begunAt = this.clock.now();
    this.#sliceEnd = this.clock.after(0, () => {
      const now = this.clock.now();
      const tookMs = Math.min(MAX_SLICE_MS, now - begunAt);
      const share = Math.max(LIMITS.backgroundShare, this.#idleShare);
      const cooldownUntil = Math.max(this.#cooldownUntil, now - tookMs) + tookMs / share;
      // Cap the cooldown. Some work requested by other nodes never pauses, and the time charged for it must not starve
      // this node's own background work.
      this.#cooldownUntil = Math.min(cooldownUntil, now + MAX_SLICE_MS / share);
      this.#sliceEnd = null;
      if (this.#timer === null) this.#serve();
    });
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
   * Charges the bytes that this node has sent for another node's background work. Returns how many whole milliseconds
   * that node should wait before it asks for more. Ignores an operator's pause.
   */
  charge(sizeBytes: number): number {
    this.#tick();
    this.#sendableBytes -= sizeBytes;
    this.#spentBytes += sizeBytes;
    return Math.floor(Math.max(this.cooldownMs, this.#debtMs(this.#sendableBytes)));
  }

  /**
   * Returns a non-blocking rate limiter for compaction. The first `trySpend` queues a request for bytes, and a later
   * call returns true once the request is granted. Compaction polls instead of awaiting a promise, so that it can go
   * ahead without permission if it falls too far behind.
   */
  asker(): { trySpend(sizeBytes: number, onGranted?: () => void): boolean } {
    let isWaiting = false;
    let isServed = false;
    return {
      trySpend: (sizeBytes, onGranted) => {
        const go = () => {
          isServed = true;
          onGranted?.();
        };
        if (!isWaiting) this.#enqueue({ sizeBytes, go });
        isWaiting = !isServed;
        isServed = false;
        if (!isWaiting) this.beginSlice();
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
    this.#sliceEnd?.cancel();
    this.#timer?.cancel();
    this.#timer = null;
    for (const { go } of this.#waiting.splice(0)) go();
  }

  #enqueue(request: Waiting): void {
    this.#waiting.push(request);
    if (this.#timer === null) this.#serve();
  }

  /** How long it takes to refill a negative byte balance to zero. */
  #debtMs(availableBytes: number): number {
    return Math.max(0, -1000 * availableBytes / this.#bytesPerS);
  }

  /**
   * Serves waiting requests while the budget has bytes and time left, and sets a timer for the others. A request waits
   * out only one cooldown, even if work for other nodes extends the cooldown meanwhile.
   */
  #serve(hasCooledDown = false): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#tick();
    while (
      !this.#settings.isPaused && this.#waiting.length > 0 && (hasCooledDown || this.#sliceEnd === null)
    ) {
      const waitMs = Math.max(this.#debtMs(this.#availableBytes), hasCooledDown ? 0 : this.cooldownMs);
      if (waitMs > 0) {
        this.#timer = this.clock.after(
          Math.min(CLIENTS.withinMs, Math.ceil(waitMs)),
          () => this.#serve(true),
        );
        return;
      }
      this.#grant();
      hasCooledDown = false;
    }
  }

  /** Lets the first waiting task continue. */
  #grant(): void {
    const { sizeBytes, go } = this.#waiting.shift()!;
    this.#take(sizeBytes);
    this.beginSlice();
    go();
  }

  /** Takes bytes from the budget. The budget may go negative, so that a transfer larger than the budget can run. */
  #take(sizeBytes: number): void {
    this.#availableBytes -= sizeBytes;
    this.#spentBytes += sizeBytes;
  }

  /** Updates the number of bytes that can be transferred now. */
  #tick(): void {
    const now = this.clock.now();
    const gainedBytes = this.#bytesPerS * (now - this.#filledAt) / 1000, maxBytes = this.#bytesPerS / 10;
    this.#availableBytes = Math.min(this.#availableBytes + gainedBytes, maxBytes);
    this.#sendableBytes = Math.min(this.#sendableBytes + gainedBytes, maxBytes);
    this.#filledAt = now;
  }
}
