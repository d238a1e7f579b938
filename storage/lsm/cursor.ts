/**
 * Cursors read sorted entries in order. Memtables, tables, levels and merges of them are all read in this way. A
 * compaction reads millions of entries. So a cursor creates no objects: its fields describe the current entry.
 *
 * A {@link MergingCursor} keeps its sources in a list that is sorted by their current keys. When a source has moved to
 * its next entry, it also moves to its new place in the list. Often the same source stays first for many entries.
 *
 * @module
 */

import { compareKeys } from "./table_key.ts";

/** {@link Cursor.recordBytes} has this value if the key was removed. */
export const REMOVED = -1;

/** Reads sorted entries one by one. Its fields describe the current entry, and are valid until the cursor moves. */
export interface Cursor {
  readonly valid: boolean;
  /** A buffer whose first bytes are the current table key: the partition number, followed by the key. */
  readonly key: Uint8Array;
  readonly keyBytes: number;
  /** The buffer that contains the current record, from the offset `recordAt` on. */
  readonly bytes: Uint8Array;
  readonly recordAt: number;
  /** Size of the record, or {@link REMOVED}. */
  readonly recordBytes: number;
  /**
   * The sequence number of the memtable or table that has the entry: a greater number means newer data (see
   * `version.ts`).
   */
  readonly sequence: number;
  next(): void;
  /**
   * If a cursor has this method, call it before each `next`, when the current record is no longer needed. If it returns
   * a promise, the cursor is reading the disk, and `next` must wait.
   */
  refill?(): Promise<void> | null;
}

interface MergeSource {
  readonly cursor: Cursor;
  /** 0 for the source with the newest data, and higher for sources with older data. */
  readonly rank: number;
}

/** Merges several sorted sources. For each key it returns the entry of the youngest source that has the key. */
export class MergingCursor {
  readonly #sources: MergeSource[];
  /** 1 if the keys ascend, and -1 if they descend. */
  readonly #direction: number;

  /**
   * @param cursors the sources, newest first; the caller must not advance them afterwards
   * @param reverse whether the keys of the sources descend
   */
  constructor(cursors: readonly Cursor[], reverse = false) {
    this.#direction = reverse ? -1 : 1;
    this.#sources = cursors.map((cursor, rank) => ({ cursor, rank })).filter(({ cursor }) => cursor.valid)
      .sort((a, b) => this.#compare(a, b));
  }

  get current(): Cursor | null {
    return this.#sources[0]?.cursor ?? null;
  }

  /** See {@link Cursor.refill}. Call it until it returns null, because several sources may have the current key. */
  refill(): Promise<void> | null {
    const sources = this.#sources;
    const { key, keyBytes } = sources[0]!.cursor;
    for (let i = 0; i < sources.length; i++) {
      const { cursor } = sources[i]!;
      if (i > 0 && compareKeys(cursor.key, cursor.keyBytes, key, keyBytes) !== 0) break;
      const reading = cursor.refill?.();
      if (reading) return reading;
    }
    return null;
  }

  next(): void {
    const sources = this.#sources;
    const { key, keyBytes } = sources[0]!.cursor;
    while (
      sources.length > 1 &&
      compareKeys(sources[1]!.cursor.key, sources[1]!.cursor.keyBytes, key, keyBytes) === 0
    ) {
      this.#advance(1);
    }
    this.#advance(0);
  }

  /** Advance the source at index `at` by one entry. Then re-sort it in `#sources`, or remove it if it has ended. */
  #advance(at: number): void {
    const sources = this.#sources;
    const source = sources[at]!;
    source.cursor.next();
    if (!source.cursor.valid) {
      sources.splice(at, 1);
      return;
    }
    for (; at + 1 < sources.length && this.#compare(sources[at + 1]!, source) < 0; at++) {
      sources[at] = sources[at + 1]!;
    }
    sources[at] = source;
  }

  #compare(a: MergeSource, b: MergeSource): number {
    const order = compareKeys(a.cursor.key, a.cursor.keyBytes, b.cursor.key, b.cursor.keyBytes);
    return order === 0 ? a.rank - b.rank : this.#direction * order;
  }
}
