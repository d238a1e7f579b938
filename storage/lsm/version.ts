/**
 * A version: the tables that make up a store at one moment. The manifest has the current version.
 *
 * Level 0 has tables as they were flushed, and a key may be in all of them. In each deeper level the keys of the tables
 * do not overlap. An entry overrides the entries of its key in all deeper levels.
 *
 * To drop a partition, the engine does not write a removal for each key, which would take long. Instead, it hides old
 * entries. Each memtable has a sequence number; newer memtables have greater numbers. The sequence number of a table is
 * that of the newest memtable whose changes it has. A dropped partition has a cutoff: its entries are hidden in all
 * memtables and tables whose sequence number is at most this cutoff.
 *
 * For example, a partition is dropped while the current memtable has the sequence number 8. This memtable forgets the
 * keys of the partition, and the partition's cutoff becomes 7. So its entries in all earlier memtables and tables are
 * hidden. A merge of earlier tables that is still running gives a table with a sequence number of at most 7, so it is
 * hidden, too. The cutoff is forgotten when it does not hide any entries any more.
 *
 * @module
 */

import { compareBytes } from "../util/bytes.ts";
import { compareKeys, PARTITION_BYTES, partitionOf } from "./table_key.ts";

/** Statistics about one partition's entries in one table. */
export interface PartitionStats {
  readonly partition: number;
  /** Number of entries, including those that say that a key was removed. */
  readonly entries: number;
  /** Number of entries that say that a key was removed. */
  readonly removed: number;
  readonly sizeBytes: number;
}

/** The sums of a partition's entries over all tables. */
interface PartitionTotals {
  records: number;
  removed: number;
  sizeBytes: number;
  /**
   * A lower bound for the partition's live keys in the tables. It relies on each removal hiding at most one record of a
   * table.
   */
  minKeys: number;
}

/** The sums by partition, without the entries that a drop hides. A key counts once for each of its records. */
type TableTotals = ReadonlyMap<number, Readonly<PartitionTotals>>;

export interface TableMeta {
  readonly number: number;
  readonly sizeBytes: number;
  readonly seed: number;
  /** The sequence number of the newest memtable whose changes the table has. Greater means newer data. */
  readonly sequence: number;
  readonly first: Uint8Array;
  readonly last: Uint8Array;
  /** Describes the table's entries of each partition, in ascending order of the partitions. */
  readonly contents: readonly PartitionStats[];
}

/** The id of a store. If the manifest and the write-ahead log record different ids, the higher `serial` wins. */
export interface ManifestStoreId {
  readonly serial: number;
  readonly bytes: Uint8Array;
}

/** An edit of the manifest turns a version of the store into the next one. A crash never leaves half of an edit. */
export interface Edit {
  readonly number: number;
  /** Whether the edit is a full snapshot of the version. A snapshot replaces all earlier edits. */
  readonly isSnapshot: boolean;
  /** The first segment of the write-ahead log whose records may not be in tables yet; 0 if there is no log yet. */
  readonly walFrom: number;
  /**
   * The sequence number of the memtable that the next startup creates. It is higher than every table's sequence number.
   */
  readonly sequence: number;
  readonly nextFile: number;
  readonly storeId: ManifestStoreId;
  readonly added: readonly { readonly level: number; readonly table: TableMeta }[];
  readonly removed: readonly number[];
  /** The dropped partitions, each with a cutoff. Its entries in tables with `sequence <= cutoff` are ignored. */
  readonly drops: readonly (readonly [partition: number, cutoff: number])[];
  /** Numbers of tables in which damage was found. A salvage replaces them. */
  readonly damaged: readonly number[];
}

const NO_CHANGES = { added: [], removed: [], drops: [], damaged: [] };

/** The first edit of a new store, which has no tables and no log yet. */
export function firstEdit(storeId: ManifestStoreId): Edit {
  return { ...NO_CHANGES, number: 1, isSnapshot: true, walFrom: 0, sequence: 1, nextFile: 1, storeId };
}

/** The fields that a manifest edit changes. Omitted fields stay as they are in the current version. */
export type VersionChanges = Partial<Omit<Edit, "number" | "isSnapshot">>;

/** Number of levels, including level 0. The last level has no size limit. */
export const LEVELS = 7;
export const LAST_LEVEL: number = LEVELS - 1;

/**
 * What {@link LsmVersion.dropCutoff} returns for a partition that is not dropped. It is lower than every table's
 * sequence number.
 */
const NO_CUTOFF = -1;

/** The tables of a store at one moment. A version never changes: each edit of the manifest creates a new one. */
export class LsmVersion {
  /** The tables of each level. In level 0, the newest table comes first. The other levels are sorted by key. */
  readonly levels: readonly (readonly TableMeta[])[];
  /** The number of levels up to the last one that has tables. */
  readonly depth: number;
  readonly drops: ReadonlyMap<number, number>;
  readonly damaged: ReadonlySet<number>;
  readonly tableCount: number;
  // A store may have thousands of tables. So sums over them are computed only once, when they are first needed.
  readonly #levelBytes: number[] = [];
  #numbers: ReadonlySet<number> | undefined;
  #totals: TableTotals | undefined;

  /** @param before the version to which `edit` is applied; null if `edit` is a full snapshot */
  constructor(readonly edit: Edit, before: LsmVersion | null) {
    const { added, removed, damaged } = edit;
    const gone = new Set(removed);
    this.levels = Array.from({ length: LEVELS }, (_, level) => {
      const stay = (before?.levels[level] ?? []).filter(({ number }) => !gone.delete(number));
      const come = added.filter((entry) => entry.level === level).map(({ table }) => table);
      if (come.length === 0) return stay;
      return [...stay, ...come].sort((a, b) =>
        level === 0 ? b.sequence - a.sequence : compareBytes(a.first, b.first)
      );
    });
    for (const number of gone) throw new Error(`the manifest removes table ${number}, which does not exist`);
    this.tableCount = this.levels.reduce((sum, { length }) => sum + length, 0);
    this.depth = 1 + this.levels.findLastIndex((tables) => tables.length > 0);
    const drops = new Map(before?.drops);
    for (const [partition, cutoff] of edit.drops) {
      drops.set(partition, Math.max(cutoff, drops.get(partition) ?? NO_CUTOFF));
    }
    for (const [partition, cutoff] of drops) {
      if (!this.#isAnyHidden(partition, cutoff)) drops.delete(partition);
    }
    this.drops = drops;
    this.damaged = new Set([...before?.damaged ?? [], ...damaged].filter((number) => this.has(number)));
  }

  *tables(): Generator<TableMeta, void, void> {
    for (const level of this.levels) yield* level;
  }

  has(number: number): boolean {
    this.#numbers ??= new Set(Array.from(this.tables(), ({ number }) => number));
    return this.#numbers.has(number);
  }

  /** The tables of a level that have entries of a partition, even if the partition was dropped. */
  tablesWith(level: number, partition: number): TableMeta[] {
    const tables = this.levels[level]!;
    const has = (table: TableMeta) => contentsOf(table, partition) !== undefined;
    if (level === 0 || tables.length === 0) return tables.filter(has);
    const from = firstReaching(tables, Uint8Array.of(partition >>> 8, partition), PARTITION_BYTES);
    let to = from;
    while (to < tables.length && partitionOf(tables[to]!.first) <= partition) to++;
    return tables.slice(from, to).filter(has);
  }

  get totals(): TableTotals {
    return this.#totals ??= this.#sumUp();
  }

  #sumUp(): TableTotals {
    const totals = new Map<number, PartitionTotals>();
    for (const { sequence, contents } of this.tables()) {
      for (const { partition, entries, removed, sizeBytes } of contents) {
        if (sequence <= this.dropCutoff(partition)) continue;
        let own = totals.get(partition);
        if (!own) {
          own = { records: 0, removed: 0, sizeBytes: 0, minKeys: 0 };
          totals.set(partition, own);
        }
        own.minKeys = Math.max(own.minKeys, entries - removed - own.removed);
        own.records += entries - removed;
        own.removed += removed;
        own.sizeBytes += sizeBytes;
      }
    }
    return totals;
  }

  /** Returns a dropped partition's cutoff, or -1. Its entries in tables with `sequence <= cutoff` are ignored. */
  dropCutoff(partition: number): number {
    return this.drops.size === 0 ? NO_CUTOFF : this.drops.get(partition) ?? NO_CUTOFF;
  }

  /** Whether a deeper level than `level` has a table whose key range includes this key. */
  mayHoldBelow(level: number, key: Uint8Array, keyBytes: number): boolean {
    for (let deeper = level + 1; deeper < LEVELS; deeper++) {
      const table = this.levels[deeper]![firstReaching(this.levels[deeper]!, key, keyBytes)];
      if (table && compareKeys(table.first, table.first.length, key, keyBytes) <= 0) return true;
    }
    return false;
  }

  get sizeBytes(): number {
    return this.levels.reduce((sum, _, level) => sum + this.levelBytes(level), 0);
  }

  levelBytes(level: number): number {
    return this.#levelBytes[level] ??= this.levels[level]!.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  /** The version that results if these changes are applied to this version. */
  after(changes: VersionChanges): LsmVersion {
    const number = this.edit.number + 1;
    return new LsmVersion({ ...this.edit, ...NO_CHANGES, ...changes, number, isSnapshot: false }, this);
  }

  /** Returns a full snapshot of this version, as one manifest edit that needs no earlier edits. */
  asSnapshot(number: number): Edit {
    return {
      ...this.edit,
      number,
      isSnapshot: true,
      added: this.levels.flatMap((tables, level) => tables.map((table) => ({ level, table }))),
      removed: [],
      drops: [...this.drops],
      damaged: [...this.damaged],
    };
  }

  #isAnyHidden(partition: number, cutoff: number): boolean {
    return this.levels.some((_, level) =>
      this.tablesWith(level, partition).some(({ sequence }) => sequence <= cutoff)
    );
  }
}

/** Describes the records of a partition in a table. Returns undefined if the table has none. */
export function contentsOf({ contents }: TableMeta, partition: number): PartitionStats | undefined {
  let low = 0;
  let high = contents.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (contents[middle]!.partition < partition) low = middle + 1;
    else high = middle;
  }
  const found = contents[low];
  return found?.partition === partition ? found : undefined;
}

/** Split a level into sorted runs: groups of non-overlapping tables, each of which one cursor can read in order. */
export function splitIntoRuns(level: number, tables: readonly TableMeta[]): (readonly TableMeta[])[] {
  return level === 0 ? tables.map((table) => [table]) : [tables];
}

/** The index of the first table whose last key is at least `key`, or `level.length`. The tables must not overlap. */
export function firstReaching(level: readonly TableMeta[], key: Uint8Array, keyBytes: number): number {
  let low = 0;
  let high = level.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const { last } = level[middle]!;
    if (compareKeys(last, last.length, key, keyBytes) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The tables that overlap the range from `first` to `last`. Both keys belong to the range. */
export function overlapping(level: readonly TableMeta[], first: Uint8Array, last: Uint8Array): TableMeta[] {
  return level.filter((table) =>
    compareBytes(table.first, last) <= 0 && compareBytes(table.last, first) >= 0
  );
}
