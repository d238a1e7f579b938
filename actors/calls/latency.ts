/**
 * Measures how fast a node answers probes. A coordinator measures its peers in this way, and a client its nodes.
 *
 * The latencies of ordinary requests would mislead: they depend on the size of a value, and a node that gets no
 * requests could never show that it has recovered. Each probe is weighted by the time since the last one. So a node
 * that runs in short bursts stays slow, however many probes it answers in a burst.
 */

import { BASE_WINDOW_MS, LATENCY_WINDOW_MS, PEER_TIMEOUT_MS } from "./timeouts.ts";

/**
 * A node counts as slower than another only if its latency exceeds this multiple of the other's, plus
 * `NOISE_MS`.
 */
const SLOWER = 1.5;
const NOISE_MS = 3;
/**
 * The number of recent probes that are checked for queueing delay. All must be on time to show that there is no queue.
 */
const QUEUE_PROBES = 4;

/** Whether the first of two latencies is clearly the longer one. */
export function isSlower(aMs: number, bMs: number): boolean {
  return aMs > SLOWER * bMs + NOISE_MS;
}

/** Tracks the minimum of a delay over a recent window. Any delay above this baseline is attributed to queueing. */
export class BaseDelay {
  #lastMs = Infinity;
  #presentMs = Infinity;
  #windowEnd = -Infinity;

  constructor(readonly windowMs: number) {}

  /** The minimum of the last two windows that had values; 0 before the first value. */
  get ms(): number {
    return this.#presentMs === Infinity ? 0 : Math.min(this.#lastMs, this.#presentMs);
  }

  add(tookMs: number, now: number): void {
    if (now < this.#windowEnd) this.#presentMs = Math.min(this.#presentMs, tookMs);
    else [this.#lastMs, this.#presentMs, this.#windowEnd] = [this.#presentMs, tookMs, now + this.windowMs];
  }
}

/**
 * Returns a function that tracks a measured delay, but accepts an increase only if this node's own scheduling lag is
 * too small to explain it. A busy node notices the end of each sync late. If it mistook that for a slow disk, it would
 * admit more calls and get busier still.
 */
export function withoutLag(measuredMs: () => number, lagMs: () => number): () => number {
  let trustedMs = 0;
  return () => {
    const ms = measuredMs();
    trustedMs = lagMs() <= ms / 8 ? ms : Math.min(trustedMs, ms);
    return trustedMs;
  };
}

/** Statistics of the round-trip times to one node. */
export class Latency {
  /**
   * The baseline round-trip time. Its window is much longer than that of `minMs`, because queues can persist for many
   * seconds during an overload.
   */
  readonly base: BaseDelay = new BaseDelay(BASE_WINDOW_MS);
  /** The latest round trips, oldest first. */
  readonly #samples: { readonly at: number; readonly tookMs: number }[] = [];

  /** @param averageMs an initial estimate, which the first probe replaces */
  constructor(public averageMs = 0) {}

  /**
   * The shortest recent round trip; 0 before the second probe. Load hardly affects it, so it measures network distance.
   */
  get minMs(): number {
    return this.#samples.length < 2 ? 0 : Math.min(...this.#samples.map(({ tookMs }) => tookMs));
  }

  /** The longest of the last few round trips. It reveals queueing that a single probe might happen to miss. */
  get recentMaxMs(): number {
    return Math.max(0, ...this.#samples.slice(-QUEUE_PROBES).map(({ tookMs }) => tookMs));
  }

  /** Records a probe that was sent at `sentAt` and answered at `at`. */
  add(sentAt: number, at: number): void {
    const samples = this.#samples;
    const tookMs = Math.min(at - sentAt, PEER_TIMEOUT_MS);
    const last = samples.at(-1);
    const weight = last === undefined ? 1 : Math.min(1 / 2, (at - last.at) / LATENCY_WINDOW_MS);
    this.averageMs += (tookMs - this.averageMs) * weight;
    this.base.add(tookMs, at);
    samples.push({ at, tookMs });
    while (samples.length > 2 && samples[0]!.at < at - LATENCY_WINDOW_MS) samples.shift();
  }
}
