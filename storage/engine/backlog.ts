/**
 * Slows down writes when flushing and compacting fall behind.
 *
 * It would be simpler to accept all writes until the backlog reaches a limit, and then none until it is shorter. But
 * then no write would be answered for seconds (Luo and Carey, "On Performance Stability in LSM-based Storage Systems",
 * VLDB 2019, section 5). Here the answers to writes are delayed, and the delay grows with the backlog. So clients that
 * wait for the answer write more slowly. Clients that do not wait are refused when the backlog reaches the limit.
 *
 * @module
 */

import { EngineError } from "./engine.ts";

/** The longest delay of a write's acknowledgement. It applies when the backlog is at its limit. */
const MAX_DELAY_MS = 100;

/** Where a backlog stands between the size that is `free` (0) and its `limit` (1). May be below 0 or above 1. */
export function backlogShare(backlog: number, free: number, limit: number): number {
  return (backlog - free) / (limit - free);
}

/**
 * How long to delay the answer to a write, in whole milliseconds. `pressure` is a {@link backlogShare}. It is slightly
 * above 0 during most flushes, and a timer for a tiny delay would still take a millisecond.
 */
export function delayOf(pressure: number): number {
  return pressure <= 0 ? 0 : Math.round(MAX_DELAY_MS * Math.min(1, pressure) ** 2);
}

/** @throws {EngineError} `overloaded` if the backlog is at its limit. `pressure` is a {@link backlogShare}. */
export function refuseAtLimit(pressure: number): void {
  if (pressure < 1) return;
  throw new EngineError("overloaded", "compaction is too far behind the writes; try again later");
}
