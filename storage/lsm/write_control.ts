/**
 * Says how far flushing and compacting are behind. `storage/engine/backlog.ts` slows writes down accordingly.
 *
 * Only level 0 counts for compaction. The fullest level is compacted first, so level 0 fills up if any level is behind.
 *
 * But level 0 shrinks only when its compaction ends, which may take a minute, and no write can wait that long. So long
 * before level 0 is full, writes may run only one memtable ahead of the progress of compaction.
 *
 * @module
 */

import { backlogShare, sizeOfChanges } from "../engine/backlog.ts";
import type { Change } from "../engine/engine.ts";
import type { LsmSettings } from "./options.ts";

/** How far flushes and compactions are behind. Above 0, writes are delayed. From 1 on, most are refused. */
export function pressureOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  return Math.max(
    backlogShare(waitingBytes, settings.memtableBytes, settings.waitingBytes),
    level0Pressure(level0Tables, settings),
  );
}

/** The part of {@link pressureOf} that is due to compaction. */
export function level0Pressure(tableCount: number, { level0Tables, level0MaxTables }: LsmSettings): number {
  return backlogShare(tableCount, Math.min(2 * level0Tables, level0MaxTables - 1), level0MaxTables);
}

/** A write is small if the memtable has room for this many of its kind. */
const SMALL_WRITES = 256;
/** A change takes about this much of a memtable besides its key and its record. */
const CHANGE_BYTES = 64;

/**
 * Whether a write may go on although the backlog is at its limit. `roomBytes` is what the memtable can take before it
 * adds to the backlog. The larger a write is, the earlier it is refused, so a bulk load leaves room for other clients.
 */
export function isSmallFor(roomBytes: number, changes: readonly Change[]): boolean {
  const sizeBytes = sizeOfChanges(changes) + CHANGE_BYTES * changes.length;
  return SMALL_WRITES * sizeBytes <= roomBytes;
}
