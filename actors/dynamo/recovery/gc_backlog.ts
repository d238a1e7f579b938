/**
 * Decides whether tombstone collection is keeping up. The number of tombstones alone does not show this, because it
 * rises and falls with every round and depends on the load. Even a mass delete is no problem, as long as each round
 * reduces the backlog.
 */

import { GC_EVERY_MS, GC_WAIT_MS, MAX_COLLECT_MS, MAX_LIST_MS } from "./gc_rules.ts";

/**
 * Tombstone collection counts as stalled if no round has succeeded for this long, which is twice the maximum length of
 * a round.
 */
export const STALLED_MS = 2 * (GC_EVERY_MS + MAX_LIST_MS + 1.5 * GC_WAIT_MS + MAX_COLLECT_MS);

/**
 * The trend of the tombstone backlog. `growing`: the last two rounds did not finish their work, and the second did not
 * reduce the number of tombstones. `unconfirmed`: like `growing`, but caused by owners that failed or disagreed.
 * `stalled`: no round has succeeded for a long time.
 */
export type BacklogTrend = "ok" | "growing" | "unconfirmed" | "stalled";

export class GcBacklog {
  /** The number of tombstones left after the last round; `Infinity` if that round finished all its work. */
  #left = Infinity;
  #trend: BacklogTrend = "ok";
  #succeededAtMs: number;

  constructor(nowMs: number) {
    this.#succeededAtMs = nowMs;
  }

  /** Records a successful round. `result` is `ok` if this node finished all its work in the round. */
  onRound(nowMs: number, result: BacklogTrend, tombstones: number): void {
    this.#trend = tombstones >= this.#left ? result : "ok";
    this.#left = result === "ok" ? Infinity : tombstones;
    this.#succeededAtMs = nowMs;
  }

  /**
   * Records that collection is paused for a membership change. The pause is routine and does not count as a stall; a
   * stuck membership change is reported separately.
   */
  onPlannedPause(nowMs: number): void {
    this.onRound(nowMs, "ok", 0);
  }

  trend(nowMs: number): BacklogTrend {
    if (nowMs - this.#succeededAtMs >= STALLED_MS) return "stalled";
    return this.#trend;
  }
}
