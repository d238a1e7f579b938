/**
 * Says how far flushing and compacting are behind. `storage/engine/throttle.ts` slows writes down accordingly.
 *
 * The compaction backlog is measured in level 0 alone. The fullest level is compacted first, so level 0 fills
 * up if any level is behind.
 *
 * But level 0 shrinks only when its compaction ends, which may take a minute, and no write can wait that long.
 * Therefore throttling starts well before level 0 is full. The throttle's input, called pressure, measures
 * how far writes have run ahead of the progress of compaction (the "gear" of Sears and Ramakrishnan, "bLSM: A
 * General Purpose Log Structured Merge Tree", SIGMOD 2012, section 4.1).
 *
 * @module
 */

import { backlogShare } from "../engine/throttle.ts";
import type { LsmSettings } from "./options.ts";
import type { LsmVersion } from "./version.ts";

/**
 * How close the flush backlog or the level-0 backlog, whichever is worse, is to its hard limit. 1 means at the limit.
 */
export function backlogOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  return Math.max(
    backlogShare(waitingBytes, settings.memtableBytes, settings.waitingBytes),
    backlogShare(level0Tables, freeTables(settings), settings.level0MaxTables),
  );
}

/** The throttle's pressure reaches 1 (maximum delay) when writes are this many memtables ahead of compaction. */
export const AHEAD_MEMTABLES = 2;

/** Level 0 may have this many tables before it slows writes down. */
export function freeTables({ level0Tables, level0MaxTables }: LsmSettings): number {
  return Math.min(2 * level0Tables, level0MaxTables - 1);
}

/**
 * The writes that arrive during one compaction of level 0 may use this fraction of the level's remaining capacity.
 * Faster writes are throttled.
 */
const ROOM_SHARE = 1 / 2;

/** The bytes that a compaction which begins now must merge for each written byte, so that level 0 does not fill up. */
export function requiredMergeRatio(version: LsmVersion, level0Tables: number, settings: LsmSettings): number {
  const usedTables = Math.max(level0Tables, freeTables(settings));
  const roomBytes = Math.max(1, settings.level0MaxTables - usedTables) * settings.memtableBytes;
  return (version.levelBytes(0) + version.levelBytes(1)) / (ROOM_SHARE * roomBytes);
}
