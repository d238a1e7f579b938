/**
 * Says how far flushing and compacting are behind. `storage/engine/backlog.ts` slows writes down accordingly.
 *
 * Only level 0 counts for compaction. The fullest level is compacted first, so level 0 fills up if any level is behind.
 *
 * @module
 */

import { backlogShare } from "../engine/backlog.ts";
import type { LsmSettings } from "./options.ts";

/** How far flushes and compactions are behind. Above 0, writes are delayed. At 1 or more, writes are refused. */
export function pressureOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  const { memtableBytes, level0Tables: usual, level0MaxTables } = settings;
  return Math.max(
    backlogShare(waitingBytes, memtableBytes, settings.waitingBytes),
    backlogShare(level0Tables, Math.min(2 * usual, level0MaxTables - 1), level0MaxTables),
  );
}
