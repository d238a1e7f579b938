/**
 * Chooses what to compact next.
 *
 * Level 0 has to be compacted when it has a certain number of tables, and each other level when it exceeds its size
 * limit. The fullest level comes first. All tables of level 0 are compacted together, because each of them may have any
 * key. In each other level, one table is compacted at a time, and the next compaction takes the table after it
 * (LevelDB's `doc/impl.md`). A table that overlaps no table of the next level is moved there without being read.
 *
 * Damaged tables are never compacted, so newer tables cannot be merged past them. Level 0 would get more and more
 * tables, and in the end writes would be refused. To prevent this, the youngest tables of level 0 are merged with each
 * other whenever damage blocks their compaction into level 1.
 *
 * @module
 */

import { compareBytes } from "../util/bytes.ts";
import type { LsmSettings } from "./options.ts";
import { LEVELS, type LsmVersion, overlapping, type TableMeta } from "./version.ts";

/** A level may be this many times as large as the level before it. */
const RATIO = 10;

/** The maximum input size of a merge of level-0 tables into one table. File offsets in a table have only 32 bits. */
const GATHERED_BYTES = 2 ** 30;

/** A compaction: `tables` of one level are merged with the tables `below`. */
export interface CompactionJob {
  readonly level: number;
  readonly tables: readonly TableMeta[];
  /** The tables of the level `into` that overlap `tables`. */
  readonly below: readonly TableMeta[];
  readonly into: number;
  /** Whether the job moves its only table to the level `into` without rewriting it. */
  readonly isMove: boolean;
  /** If set, the job merges only greater keys. */
  readonly after?: Uint8Array | undefined;
  /** If set, the job merges only the keys up to this one, and `tables` stay in their level. */
  readonly through?: Uint8Array | undefined;
}

export function jobTables({ tables, below }: CompactionJob): TableMeta[] {
  return [...tables, ...below];
}

export function levelLimit(level: number, { levelBytes }: LsmSettings): number {
  return levelBytes * RATIO ** (level - 1);
}

/** How full a level is, as a fraction of its limit. At 1 or more it needs compaction. Always 0 for the last level. */
function scoreOf(version: LsmVersion, level: number, settings: LsmSettings): number {
  if (level === LEVELS - 1) return 0;
  if (level === 0) return version.levels[0]!.length / settings.level0Tables;
  return version.levelBytes(level) / levelLimit(level, settings);
}

/** How full the fullest level is, as a fraction of its limit. At 1 or more, a compaction is due. */
export function fullnessOf(version: LsmVersion, settings: LsmSettings): number {
  return Math.max(...version.levels.map((_, level) => scoreOf(version, level, settings)));
}

/** Choose the next job; null if there is none. `after` has the last key that was compacted in each level. */
export function pickJob(
  version: LsmVersion,
  settings: LsmSettings,
  after: readonly Uint8Array[],
): CompactionJob | null {
  const due = version.levels
    .map((_, level) => ({ level, score: scoreOf(version, level, settings) }))
    .filter(({ score }) => score >= 1)
    .sort((a, b) => b.score - a.score);
  for (const { level } of due) {
    const job = level === 0
      ? jobOfLevel0(version) ?? gathered(version, settings)
      : jobOfLevel(version, level, after[level]);
    if (job !== null) return job;
  }
  return null;
}

export function sizeOfTables(tables: readonly TableMeta[]): number {
  return tables.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/**
 * Returns jobs that do the work of `whole`, or a part of it, with about `roomBytes` of free disk space. Each job must
 * be committed before the next one begins.
 *
 * Of level 0, the jobs take only the oldest tables that fit, but at least one. Each job merges one range of keys into
 * one table below, so the space of that table is free for the next job. The upper tables stay until the last job ends.
 * Until then they override the copies of their own entries, so a crash between two jobs changes no key.
 */
export function splitJob(version: LsmVersion, whole: CompactionJob, roomBytes: number): CompactionJob[] {
  if (whole.isMove || whole.into === 0 || sizeOfTables(jobTables(whole)) <= roomBytes) return [whole];
  const tables = [...whole.tables];
  while (tables.length > 1 && sizeOfTables(tables) > roomBytes) tables.shift();
  // A move would keep a large table of level 0 in one piece, and a later job would need space for all of it.
  const part = { ...job(version, whole.level, tables)!, isMove: false };
  const { below } = part;
  if (below.length === 0) return [part];
  return below.map((table, i) => ({
    ...part,
    below: [table],
    after: below[i - 1]?.last,
    through: i < below.length - 1 ? table.last : undefined,
  }));
}

export function debtBytes(version: LsmVersion, settings: LsmSettings): number {
  let debt = version.levels[0]!.length < settings.level0Tables ? 0 : version.levelBytes(0);
  for (let level = 1; level < LEVELS - 1; level++) {
    debt += Math.max(0, version.levelBytes(level) - levelLimit(level, settings));
  }
  return debt;
}

/**
 * Choose the next job of a full compaction; null if the compaction is finished. A full compaction merges all existing
 * tables into the deepest level, and removes delete markers and dropped partitions from that level. `before` is the
 * sequence number of the newest table that existed when the compaction began.
 */
export function pickFully(version: LsmVersion, settings: LsmSettings, before: number): CompactionJob | null {
  const deepest = Math.max(1, version.levels.findLastIndex((tables) => tables.length > 0));
  const isDue = scoreOf(version, 0, settings) >= 1 ||
    version.levels[0]!.some(({ sequence }) => sequence <= before);
  const ofLevel0 = isDue ? jobOfLevel0(version) : null;
  if (ofLevel0 !== null) return ofLevel0;
  for (let level = 1; level < deepest; level++) {
    const job = jobOfLevel(version, level, undefined);
    if (job !== null) return job;
  }
  const table = version.levels[deepest]!.find((table) =>
    !version.damaged.has(table.number) && hasDead(version, table)
  );
  return table ? { level: deepest, tables: [table], below: [], into: deepest, isMove: false } : null;
}

/** Whether a table of the deepest level has entries of removed keys or dropped partitions. */
function hasDead(version: LsmVersion, { contents, sequence }: TableMeta): boolean {
  return contents.some(({ partition, removed }) => removed > 0 || sequence <= version.dropCutoff(partition));
}

/** Choose a compaction among the level-0 tables that are older than all damaged ones. Null if there are none. */
function jobOfLevel0(version: LsmVersion): CompactionJob | null {
  const level = version.levels[0]!;
  const tables = level.slice(level.findLastIndex(({ number }) => version.damaged.has(number)) + 1);
  const oldest = tables.at(-1);
  if (!oldest) return null;
  if (overlapping(version.levels[1]!, oldest.first, oldest.last).length === 0) {
    // The oldest table overlaps no table of level 1. If it overlaps no younger table either, move only it to level 1.
    const others = tables.slice(0, -1);
    if (overlapping(others, oldest.first, oldest.last).length === 0) return job(version, 0, [oldest]);
  }
  return job(version, 0, tables);
}

/**
 * Choose a job that merges the newest level-0 tables into one. Used when damaged tables block a merge into level 1. To
 * limit write amplification, the oldest input table must not be larger than the other inputs combined.
 */
function gathered(version: LsmVersion, { level0Tables }: LsmSettings): CompactionJob | null {
  const level = version.levels[0]!;
  let count = 0;
  let sizeBytes = 0;
  for (const [i, table] of level.entries()) {
    if (version.damaged.has(table.number) || sizeBytes + table.sizeBytes > GATHERED_BYTES) break;
    if (table.sizeBytes <= sizeBytes) count = i + 1;
    sizeBytes += table.sizeBytes;
  }
  if (count < Math.max(2, level0Tables)) return null;
  return { level: 0, tables: level.slice(0, count), below: [], into: 0, isMove: false };
}

/** Returns a job for the first table after `lastKey` that can be compacted, wrapping around at the level's end. */
function jobOfLevel(
  version: LsmVersion,
  level: number,
  lastKey: Uint8Array | undefined,
): CompactionJob | null {
  const tables = version.levels[level]!;
  const from = lastKey ? tables.findIndex(({ first }) => compareBytes(first, lastKey) > 0) : 0;
  for (let i = 0; i < tables.length; i++) {
    const found = job(version, level, [tables[(Math.max(0, from) + i) % tables.length]!]);
    if (found !== null) return found;
  }
  return null;
}

/** Returns the job that merges these tables into the next level. Null if one of the tables to merge is damaged. */
function job(version: LsmVersion, level: number, tables: readonly TableMeta[]): CompactionJob | null {
  const first = tables.map((table) => table.first).reduce((a, b) => compareBytes(a, b) <= 0 ? a : b);
  const last = tables.map((table) => table.last).reduce((a, b) => compareBytes(a, b) >= 0 ? a : b);
  const into = level + 1;
  const below = overlapping(version.levels[into]!, first, last);
  if ([...tables, ...below].some(({ number }) => version.damaged.has(number))) return null;
  return { level, tables, below, into, isMove: tables.length === 1 && below.length === 0 };
}
