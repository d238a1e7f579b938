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

import type { LsmSettings } from "./options.ts";

/** The longest delay of a write's acknowledgement. It applies when the flush or compaction backlog is at its limit. */
const MAX_DELAY_MS = 100;

/** How far flushes and compactions are behind. Above 0, writes are delayed. At 1 or more, writes are refused. */
export function pressureOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  const { memtableBytes, level0Tables: usual, level0MaxTables } = settings;
  return Math.max(
    share(waitingBytes, memtableBytes, settings.waitingBytes),
    share(level0Tables, Math.min(2 * usual, level0MaxTables - 1), level0MaxTables),
  );
}

function share(owed: number, free: number, limit: number): number {
  return (owed - free) / (limit - free);
}

/** How long to delay the answer to a write, in milliseconds. */
export function delayOf(pressure: number): number {
  return pressure <= 0 ? 0 : MAX_DELAY_MS * Math.min(1, pressure) ** 2;
}
