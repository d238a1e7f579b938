/**
 * Decides whether tombstone collection keeps up. The number of tombstones alone cannot tell, because it rises and falls
 * with every round, and follows the load. A mass delete is no problem either, as long as each round reduces it.
 */

import { GC_EVERY_MS, GC_WAIT_MS, MAX_COLLECT_MS, MAX_LIST_MS } from "./gc_rules.ts";

/** Collection counts as stalled if no round has succeeded in the time of two rounds of the maximum length. */
export const STALLED_MS = 2 * (GC_EVERY_MS + MAX_LIST_MS + 1.5 * GC_WAIT_MS + MAX_COLLECT_MS);

/**
 * `growing`: the last two rounds have left work undone, and the second has left no fewer tombstones. `unconfirmed`: the
 * same, because owners have failed or disagreed. `stalled`: no round has succeeded for a long time.
 */
export type BacklogTrend = "ok" | "growing" | "unconfirmed" | "stalled";

export class GcBacklog {
  /** The tombstones after the last round; `Infinity` if that round did all its work. */
  #left = Infinity;
  #trend: BacklogTrend = "ok";
  #succeededAtMs: number;

  constructor(nowMs: number) {
    this.#succeededAtMs = nowMs;
  }

  /** Notes a round that has succeeded. `result` is `ok` if this node has done all its work in it. */
  onRound(nowMs: number, result: BacklogTrend, tombstones: number): void {
    this.#trend = tombstones >= this.#left ? result : "ok";
    this.#left = result === "ok" ? Infinity : tombstones;
    this.#succeededAtMs = nowMs;
  }

  /** Notes that a membership change is running. That is routine, and a change that hangs has its own report. */
  onPlannedPause(nowMs: number): void {
    this.onRound(nowMs, "ok", 0);
  }

  trend(nowMs: number): BacklogTrend {
    if (nowMs - this.#succeededAtMs >= STALLED_MS) return "stalled";
    return this.#trend;
  }
}
