/**
 * A memtable has the newest changes of a store in memory, including removals, until they are flushed to a table.
 *
 * LevelDB keeps its memtable sorted in a skip list. Here a memtable is a hash table, and its keys are sorted only for a
 * scan or a flush. So a write takes one look-up (0.4 us) instead of some twenty comparisons of keys all over memory.
 *
 * @module
 */

import type { Change } from "../engine/engine.ts";
import { dataPartition, isLocal, localPartitions } from "../engine/local.ts";
import { LARGE_BYTES } from "../keys/arena.ts";
import { KeyIndex } from "../keys/key_index.ts";
import type { SortedRun } from "../keys/key_order.ts";
import { hashKey } from "../keys/key_table.ts";
import { type Cursor, REMOVED } from "./cursor.ts";
import { longKeyBuffer, PARTITION_BYTES, shortKeyBuffer } from "./table_key.ts";

/** Marks an entry as a removed key. The memtable stores this flag in the entry's otherwise unused `segment` field. */
const IS_REMOVED = 1;
const NOTHING = new Uint8Array(0);
/** Memory that an entry takes in addition to its key and record. */
const ENTRY_BYTES = 48;
/** Small partitions are sorted together in one time slice, until their keys add up to this number. */
const SORT_CHUNK_KEYS = 2_048;

/** Maps the keys of all partitions to their records. Removed keys stay in the memtable, and are marked as removed. */
export class Memtable {
  /** Partitions dropped while this memtable took writes. Their records in older memtables and tables are hidden. */
  readonly drops: Set<number> = new Set();
  /** Memory that all changes have taken, including records that were overwritten later. */
  writtenBytes = 0;
  keys = 0;
  /** Total size of the keys and their records, not counting removed keys. */
  liveBytes = 0;
  /**
   * The total size of the local records (derived data, see `engine/local.ts`), which `keys` and `liveBytes` exclude.
   */
  localBytes = 0;
  readonly #index = new KeyIndex();
  /** Maps each partition to the number of its keys that are marked as removed. */
  readonly #removed = new Map<number, number>();

  /** `walFrom` is the first log segment that holds this memtable's changes. */
  constructor(readonly sequence: number, readonly walFrom: number) {}

  get isEmpty(): boolean {
    return this.#index.keys === 0 && this.drops.size === 0;
  }

  /** Roughly the size of the changes that later changes of this memtable have overridden. */
  get deadBytes(): number {
    return this.writtenBytes - this.liveBytes - this.localBytes - ENTRY_BYTES * this.#index.keys;
  }

  apply({ partition, key, record }: Change): void {
    const index = this.#index;
    const hash = hashKey(key);
    let entry = index.find(partition, hash, key);
    if (entry < 0) entry = index.insert(partition, hash, key, record ?? NOTHING);
    else {
      this.#count(entry, -1);
      index.arena.replace(entry, record ?? NOTHING);
    }
    index.arena.setSegment(entry, record === null ? IS_REMOVED : 0);
    this.#count(entry, 1);
    this.writtenBytes += key.length + (record?.length ?? 0) + ENTRY_BYTES;
  }

  /**
   * Forget the keys of a partition, and hide its entries in older memtables and tables. This also drops its three local
   * partitions of derived data (`engine/local.ts`). Dropping one local partition drops all three.
   */
  drop(partition: number): void {
    for (const dropped of [partition, ...localPartitions(dataPartition(partition))]) {
      this.#index.drop(dropped, (entry) => this.#count(entry, -1));
      this.drops.add(dropped);
    }
    this.writtenBytes += ENTRY_BYTES;
  }

  /** Returns a key's record; null if the key was removed, and undefined if the memtable does not know the key. */
  get(partition: number, hash: number, key: Uint8Array): Uint8Array | null | undefined {
    const entry = this.#index.find(partition, hash, key);
    if (entry >= 0) {
      return this.#index.arena.segment(entry) === IS_REMOVED ? null : this.#index.arena.record(entry);
    }
    return this.drops.has(partition) ? null : undefined;
  }

  /** Partitions that have keys here, in ascending order. Removed keys count, too. */
  partitions(): number[] {
    return this.#index.partitions();
  }

  /** Number of the partition's keys that have a record. */
  count(partition: number): number {
    return this.#index.count(partition) - this.removed(partition);
  }

  removed(partition: number): number {
    return this.#removed.get(partition) ?? 0;
  }

  /**
   * Returns a cursor over `partitions`, starting after the key `after`. Do not write while it is used. The partitions
   * must ascend, or descend with `reverse`.
   */
  cursor(partitions: readonly number[] = this.partitions(), after?: Uint8Array, reverse = false): Cursor {
    return new MemtableCursor(this.sequence, this.#index, partitions, after, reverse);
  }

  /** Sort all keys in chunks, before the whole memtable is read. Do not write to the memtable meanwhile. */
  *sortInSlices(): Generator<void, void, void> {
    let sortedKeys = 0;
    for (const partition of this.partitions()) {
      yield* this.#index.ordering(partition);
      sortedKeys += this.#index.count(partition);
      if (sortedKeys < SORT_CHUNK_KEYS) continue;
      sortedKeys = 0;
      yield;
    }
  }

  /** Add an entry to the totals if `by` is 1. Subtract the entry if `by` is -1. */
  #count(entry: number, by: number): void {
    const { arena } = this.#index;
    if (arena.segment(entry) === IS_REMOVED) {
      const partition = arena.partition(entry);
      this.#removed.set(partition, this.removed(partition) + by);
    } else if (isLocal(arena.partition(entry))) this.localBytes += by * arena.sizeBytes(entry);
    else {
      this.keys += by;
      this.liveBytes += by * arena.sizeBytes(entry);
    }
  }
}

class MemtableCursor implements Cursor {
  key = shortKeyBuffer();
  valid = false;
  recordAt = 0;
  keyBytes = 0;
  bytes: Uint8Array = NOTHING;
  recordBytes = 0;
  readonly #index: KeyIndex;
  readonly #partitions: readonly number[];
  /** The index in `#partitions` of the partition that is read next. */
  #next = 0;
  #run: SortedRun;
  /** How many keys of `#run` come before the current one. */
  #passed = -1;

  constructor(
    readonly sequence: number,
    index: KeyIndex,
    partitions: readonly number[],
    after: Uint8Array | undefined,
    readonly reverse: boolean,
  ) {
    this.#index = index;
    this.#partitions = partitions;
    this.#run = index.ordered(partitions[this.#next++] ?? 0, after, reverse);
    this.next();
  }

  next(): void {
    this.#passed++;
    while (this.#run.from + this.#passed >= this.#run.to) {
      const partition = this.#partitions[this.#next++];
      this.valid = partition !== undefined;
      if (partition === undefined) return;
      this.#run = this.#index.ordered(partition, undefined);
      this.#passed = 0;
    }
    this.valid = true;
    const { arena } = this.#index;
    const { sorted, from, to } = this.#run;
    const entry = sorted[this.reverse ? to - 1 - this.#passed : from + this.#passed]!;
    const bytes = arena.bytes(entry);
    const keyAt = arena.keyAt(entry);
    const partition = arena.partition(entry);
    const length = arena.keyBytes(entry);
    if (PARTITION_BYTES + length > this.key.length) this.key = longKeyBuffer(this.key);
    const { key } = this;
    key[0] = partition >>> 8;
    key[1] = partition;
    for (let i = 0; i < length; i++) key[PARTITION_BYTES + i] = bytes[keyAt + i]!;
    this.keyBytes = PARTITION_BYTES + length;
    const isLarge = arena.recordBytes(entry) >= LARGE_BYTES;
    this.bytes = isLarge ? arena.record(entry) : bytes;
    this.recordAt = isLarge ? 0 : keyAt + length;
    this.recordBytes = arena.segment(entry) === IS_REMOVED ? REMOVED : arena.recordBytes(entry);
  }
}
