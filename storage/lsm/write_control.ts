/**
 * Says how far flushing and compacting are behind. `storage/engine/backlog.ts` slows writes down accordingly.
 *
 * Only level 0 counts for compaction. The fullest level is compacted first, so level 0 fills up if any level is behind.
 *
 * @module
 */

import { backlogShare } from "../engine/backlog.ts";
import type { Change } from "../engine/engine.ts";
import type { LsmSettings } from "./options.ts";

/** How far flushes and compactions are behind. Above 0, writes are delayed. From 1 on, most are refused. */
export function pressureOf(waitingBytes: number, level0Tables: number, settings: LsmSettings): number {
  const { memtableBytes, level0Tables: usual, level0MaxTables } = settings;
  return Math.max(
    backlogShare(waitingBytes, memtableBytes, settings.waitingBytes),
    backlogShare(level0Tables, Math.min(2 * usual, level0MaxTables - 1), level0MaxTables),
  );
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
  const sizeBytes = changes.reduce(
    (sum, { key, record }) => sum + CHANGE_BYTES + key.length + (record?.length ?? 0),
    0,
  );
  return SMALL_WRITES * sizeBytes <= roomBytes;
}
