/**
 * Says how far flushing and compacting are behind. `storage/engine/backlog.ts` slows writes down accordingly.
 *
 * Only level 0 counts for compaction. The fullest level is compacted first, so level 0 fills up if any level is behind.
 *
 * But level 0 shrinks only when its compaction ends, which may take a minute, and no write can wait that long. So long
 * before level 0 is full, writes may run only one memtable ahead of the progress of compaction (the "gear" of
 * Sears and Ramakrishnan, "bLSM: A General Purpose Log Structured Merge Tree", SIGMOD 2012, section 4.1).
 *
 * @module
 */

import { backlogShare, sizeOfChanges } from "../engine/backlog.ts";
import type { Change } from "../engine/engine.ts";
import type { LsmSettings } from "./options.ts";
import type { LsmVersion } from "./version.ts";

/** How far flushes and compactions are behind. Above 0, writes are delayed. From 1 on, most are refused. */
export function pressureOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  return Math.max(
    backlogShare(waitingBytes, settings.memtableBytes, settings.waitingBytes),
    backlogShare(level0Tables, freeTables(settings), settings.level0MaxTables),
  );
}

/** Level 0 may have this many tables before it slows writes down. */
export function freeTables({ level0Tables, level0MaxTables }: LsmSettings): number {
  return Math.min(2 * level0Tables, level0MaxTables - 1);
}

/** The writes during one compaction of level 0 may take this share of the room that is left there. */
const ROOM_SHARE = 1 / 2;

/** The bytes that a compaction which begins now must merge for each written byte, so that level 0 does not fill up. */
export function gearOf(version: LsmVersion, settings: LsmSettings): number {
  const usedTables = Math.max(version.levels[0]!.length, freeTables(settings));
  const roomBytes = Math.max(1, settings.level0MaxTables - usedTables) * settings.memtableBytes;
  return (version.levelBytes(0) + version.levelBytes(1)) / (ROOM_SHARE * roomBytes);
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
