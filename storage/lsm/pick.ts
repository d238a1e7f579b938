/**
 * Chooses what to compact next.
 *
 * Level 0 has to be compacted when it has a certain number of tables, and each other level when it exceeds its target
 * (`levels.ts`). The fullest level comes first. All tables of level 0 are usually compacted together, because each of
 * them may have any key. In each other level, one or a few tables are compacted at a time, and the next compaction
 * continues with the following keys (LevelDB's `doc/impl.md`). A table that overlaps no table of the next level is
 * moved there without being read, unless it has to be compressed.
 *
 * Damaged tables are never compacted, so newer tables cannot be merged past them. Level 0 would get more and more
 * tables, and in the end writes would be refused. To prevent this, the youngest tables of level 0 are merged with each
 * other when damage blocks their compaction into level 1.
 *
 * @module
 */

import { compareBytes } from "../util/bytes.ts";
import type { LevelSizes } from "./levels.ts";
import type { LsmSettings } from "./options.ts";
import { LAST_LEVEL, type LsmVersion, overlapping, type TableMeta } from "./version.ts";

/**
 * A compaction into the last level merges up to this many adjacent tables at once. It must also rewrite the last-level
 * tables that it only partly overlaps, and with a single input table that would be about two fifths of all compression
 * work.
 */
const TABLES_INTO_LAST = 4;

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
  /** If set, the job merges only keys greater than this one. */
  readonly after?: Uint8Array | undefined;
  /** If set, the job merges only the keys up to this one, and `tables` stay in their level. */
  readonly through?: Uint8Array | undefined;
}

export function jobTables({ tables, below }: CompactionJob): TableMeta[] {
  return [...tables, ...below];
}

/** Choose the next job; null if there is none. `after` has the last key that was compacted in each level. */
export function pickJob(sizes: LevelSizes, after: readonly Uint8Array[]): CompactionJob | null {
  const due = sizes.version.levels
    .map((_, level) => ({ level, score: sizes.score(level) }))
    .filter(({ score }) => score >= 1)
    // Among levels with equal scores, such as levels being emptied, compact the deepest first, so that the others need
    // not be merged with it.
    .sort((a, b) => b.score - a.score || b.level - a.level);
  for (const { level } of due) {
    const job = level === 0
      ? jobOfLevel0(sizes) ?? gathered(sizes.version, sizes.settings)
      : jobOfLevel(sizes, level, after[level]);
    if (job !== null) return job;
  }
  return null;
}

/**
 * For a nearly full disk: choose a job that pushes `table` from an upper level as far down as possible. In level 0 the
 * job also includes all older tables. Returns null if the table no longer exists, if a damaged table blocks the job, if
 * less than `minShare` of the rewritten bytes would move down, or if one of its steps (`splitJob`) may not fit into
 * `roomBytes`.
 */
export function pickDown(
  sizes: LevelSizes,
  table: TableMeta,
  minShare: number,
  roomBytes: number,
): CompactionJob | null {
  const { levels } = sizes.version;
  const level = levels.findIndex((tables) => tables.includes(table));
  if (level < 0 || level === LAST_LEVEL) return null;
  const tables = level === 0 ? levels[0]!.slice(levels[0]!.indexOf(table)) : [table];
  const into = levels.findIndex((others, at) =>
    at === LAST_LEVEL || (at > level && overlappingSpan(others, tables).length > 0)
  );
  const found = job(sizes, level, tables, into);
  if (found === null || sizeOfTables(tables) < minShare * sizeOfTables(jobTables(found))) return null;
  const stepBytes = sizeOfTables(tables) + Math.max(0, ...found.below.map(({ sizeBytes }) => sizeBytes));
  return stepBytes <= roomBytes ? found : null;
}

export function sizeOfTables(tables: readonly TableMeta[]): number {
  return tables.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/**
 * Returns jobs that do the work of `whole`, or a part of it, with about `roomBytes` of free disk space. Each job must
 * be committed before the next one begins.
 *
 * The jobs include only as many of the upper-level tables as fit, but at least one. They are taken from the end of the
 * list, which in level 0 means the oldest. Each job merges one range of keys into one table below, so the space of that
 * table is free for the next job. The upper tables stay until the last job ends. Until then they override the copies of
 * their own entries, so a crash changes no key.
 */
export function splitJob(whole: CompactionJob, roomBytes: number): CompactionJob[] {
  if (whole.isMove || whole.into === 0 || sizeOfTables(jobTables(whole)) <= roomBytes) return [whole];
  const tables = [...whole.tables];
  while (tables.length > 1 && sizeOfTables(tables) > roomBytes) tables.shift();
  // Rewrite the tables even if nothing overlaps them. A move would keep a large level-0 table in one piece, and a later
  // job would need space for all of it.
  const below = overlappingSpan(whole.below, tables);
  const part = { ...whole, tables, below };
  if (below.length === 0) return [part];
  return below.map((table, i) => ({
    ...part,
    below: [table],
    after: below[i - 1]?.last,
    through: i < below.length - 1 ? table.last : undefined,
  }));
}

/**
 * Choose the next job of a full compaction; null if the compaction is finished. A full compaction merges all existing
 * tables into the deepest level, and removes delete markers and dropped partitions from that level. `before` is the
 * sequence number of the newest table that existed when the compaction began.
 */
export function pickFully(sizes: LevelSizes, before: number): CompactionJob | null {
  const { version } = sizes;
  const deepest = Math.max(1, version.levels.findLastIndex((tables) => tables.length > 0));
  const isDue = sizes.score(0) >= 1 ||
    version.levels[0]!.some(({ sequence }) => sequence <= before);
  const ofLevel0 = isDue ? jobOfLevel0(sizes) : null;
  if (ofLevel0 !== null) return ofLevel0;
  for (let level = 1; level < deepest; level++) {
    const job = jobOfLevel(sizes, level, undefined);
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
function jobOfLevel0(sizes: LevelSizes): CompactionJob | null {
  const { version } = sizes;
  const level = version.levels[0]!;
  const tables = level.slice(level.findLastIndex(({ number }) => version.damaged.has(number)) + 1);
  const oldest = tables.at(-1);
  if (!oldest) return null;
  if (overlapping(version.levels[1]!, oldest.first, oldest.last).length === 0) {
    // The oldest table overlaps no table of level 1. If it overlaps no younger table either, move only it to level 1.
    const others = tables.slice(0, -1);
    if (overlapping(others, oldest.first, oldest.last).length === 0) return job(sizes, 0, [oldest]);
  }
  return job(sizes, 0, tables);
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

/** Returns a job for the first tables after `lastKey` that can be compacted, wrapping around at the level's end. */
function jobOfLevel(sizes: LevelSizes, level: number, lastKey: Uint8Array | undefined): CompactionJob | null {
  const tables = sizes.version.levels[level]!;
  const count = sizes.next(level) === LAST_LEVEL ? TABLES_INTO_LAST : 1;
  const from = lastKey ? tables.findIndex(({ first }) => compareBytes(first, lastKey) > 0) : 0;
  for (let i = 0; i < tables.length; i++) {
    const at = (Math.max(0, from) + i) % tables.length;
    const found = job(sizes, level, tables.slice(at, at + count)) ?? job(sizes, level, [tables[at]!]);
    if (found !== null) return found;
  }
  return null;
}

/** Returns the job that merges these tables into a deeper level. Null if one of the tables to merge is damaged. */
function job(
  sizes: LevelSizes,
  level: number,
  tables: readonly TableMeta[],
  into = sizes.next(level),
): CompactionJob | null {
  const { version, settings: { compressFrom } } = sizes;
  const below = overlappingSpan(version.levels[into]!, tables);
  if ([...tables, ...below].some(({ number }) => version.damaged.has(number))) return null;
  const needsCompression = level < compressFrom && into >= compressFrom;
  return {
    level,
    tables,
    below,
    into,
    isMove: tables.length === 1 && below.length === 0 && !needsCompression,
  };
}

/** The tables of a level that overlap the range from the first key of `tables` to their last. */
function overlappingSpan(level: readonly TableMeta[], tables: readonly TableMeta[]): TableMeta[] {
  const first = tables.map((table) => table.first).reduce((a, b) => compareBytes(a, b) <= 0 ? a : b);
  const last = tables.map((table) => table.last).reduce((a, b) => compareBytes(a, b) >= 0 ? a : b);
  return overlapping(level, first, last);
}
