/**
 * Reads tables in the order of their keys.
 *
 * @module
 */

import { type EngineError, isDamage } from "../engine/engine.ts";
import { BlockIterator } from "./block.ts";
import type { Cursor } from "./cursor.ts";
import type { BlockIndex } from "./index.ts";
import type { Table } from "./table.ts";
import { compareKeys, cursorSlab, type TableKeyRange } from "./table_key.ts";
import { firstReaching, type TableMeta } from "./version.ts";

/** A cursor reads several consecutive blocks at once, up to this many bytes. */
const READ_AHEAD_BYTES = 64 * 1024;
/** A cursor's read-ahead grows by this factor with each disk read. It starts small to keep short scans cheap. */
const AHEAD_GROWTH = 4;
const NO_BYTES: Uint8Array = new Uint8Array(0);

/** A range of keys that cannot be read, because a table is damaged. */
export interface Hole extends TableKeyRange {
  /** The offset of the damage in the file. */
  readonly offset: number;
  readonly error: EngineError;
}

export interface Reading {
  readonly open: (table: TableMeta) => Table;
  /** How many bytes the cursor reads from each table at first. Later reads are longer. */
  readonly aheadBytes: number;
  /**
   * Whether the cursor may return just the head (first bytes and size) of a large record, instead of reading the whole
   * record.
   */
  readonly headsOnly?: boolean | undefined;
  /** Called for each damaged range of keys, which the cursor then skips. If this is absent, damage throws an error. */
  readonly onHole?: ((hole: Hole) => void) | undefined;
}

/** A cursor over the entries of one table, or of several tables in the same level that do not overlap. */
export class TableCursor extends BlockIterator implements Cursor {
  valid = false;
  sequence = 0;
  readonly #blocks: Generator<Uint8Array, void, void>;

  /** The cursor begins at the first key that is not less than `from`. @throws {EngineError} `corrupt`, `io` */
  constructor(tables: readonly TableMeta[], reading: Reading, from = NO_BYTES, fromBytes = from.length) {
    super();
    this.#blocks = readBlocks(this, tables, reading, from, fromBytes, false);
    const first = this.#blocks.next().value;
    if (first) this.enterAt(first, 0, first.length, from, fromBytes);
  }

  override next(): boolean {
    this.valid = super.next();
    while (!this.valid) {
      const block = this.#blocks.next().value;
      if (!block) break;
      this.enter(block, 0, block.length);
      this.valid = super.next();
    }
    return this.valid;
  }
}

/** Like {@link TableCursor}, but its keys descend. A block can only be read forwards, so it decodes whole blocks. */
export class ReverseTableCursor implements Cursor {
  valid = false;
  sequence = 0;
  key = NO_BYTES;
  keyBytes = 0;
  bytes = NO_BYTES;
  recordAt = 0;
  recordBytes = 0;
  readonly #blocks: Generator<Uint8Array, void, void>;
  readonly #iterator = new BlockIterator();
  /** The remaining entries of the current block, as a stack: the next entry is at the end. */
  readonly #entries: Pick<Cursor, "key" | "recordAt" | "recordBytes">[] = [];
  readonly #before: Uint8Array;

  /** The cursor begins at the last key that is less than `before`. @throws {EngineError} `corrupt`, `io` */
  constructor(
    tables: readonly TableMeta[],
    reading: Reading,
    before: Uint8Array,
    beforeBytes = before.length,
  ) {
    this.#before = before.slice(0, beforeBytes);
    this.#blocks = readBlocks(this, tables, reading, this.#before, beforeBytes, true);
    this.next();
  }

  next(): void {
    const iterator = this.#iterator;
    while (this.#entries.length === 0) {
      const block = this.#blocks.next().value;
      if (!block) {
        this.valid = false;
        return;
      }
      this.bytes = block;
      iterator.enter(block, 0, block.length);
      while (
        iterator.next() && compareKeys(iterator.key, iterator.keyBytes, this.#before, this.#before.length) < 0
      ) {
        const { key, keyBytes, recordAt, recordBytes } = iterator;
        this.#entries.push({ key: key.slice(0, keyBytes), recordAt, recordBytes });
      }
    }
    ({ key: this.key, recordAt: this.recordAt, recordBytes: this.recordBytes } = this.#entries.pop()!);
    this.keyBytes = this.key.length;
    this.valid = true;
  }
}

/**
 * Yields the data blocks, starting at the key `from`, and sets the sequence number of the cursor to that of their
 * table. The buffer `from` is needed only until the first yield.
 */
function* readBlocks(
  cursor: { sequence: number },
  tables: readonly TableMeta[],
  { open, aheadBytes, headsOnly, onHole }: Reading,
  from: Uint8Array,
  fromBytes: number,
  reverse: boolean,
): Generator<Uint8Array, void, void> {
  const direction = reverse ? -1 : 1;
  const start = reverse
    ? tables.findLastIndex(({ first }) => compareKeys(first, first.length, from, fromBytes) < 0)
    : firstReaching(tables, from, fromBytes);
  for (let i = start; i >= 0 && i < tables.length; i += direction) {
    const meta = tables[i]!;
    const table = open(meta);
    const { index } = table;
    cursor.sequence = meta.sequence;
    const readBlock = createBlockReader(table, aheadBytes, reverse);
    const findStop = reverse ? findEarlierLarge : findNextHead;
    const edge = reverse ? index.count - 1 : 0;
    const first = i === start ? index.find(from, fromBytes) : edge;
    for (let block = first; block >= 0 && block < index.count; block += direction) {
      const offset = index.offset(block);
      let content: Uint8Array;
      try {
        content = headsOnly
          ? table.readHead(block) ?? readBlock(offset, index.sizeBytes(block), findStop(index, block))
          : readBlock(offset, index.sizeBytes(block));
      } catch (error) {
        if (!onHole || !isDamage(error)) throw error;
        onHole({ ...table.rangeOf(block), offset, error });
        continue;
      }
      yield content;
    }
  }
}

/** Returns a function that reads a block. It also reads ahead, at most to the offset `stop`, for the next calls. */
function createBlockReader(
  table: Table,
  aheadBytes: number,
  reverse: boolean,
): (offset: number, sizeBytes: number, stop?: number) => Uint8Array {
  let chunk = NO_BYTES;
  let from = 0;
  let to = 0;
  return (offset, sizeBytes, stop = reverse ? 0 : Infinity) => {
    if (offset < from || offset + sizeBytes > to) {
      const piece = table.findPieceAround(offset, sizeBytes);
      if (piece !== null) {
        aheadBytes = Math.min(READ_AHEAD_BYTES, piece.sizeBytes * AHEAD_GROWTH);
        return table.contentOf(piece.bytes, offset - piece.position, sizeBytes, offset);
      }
      const roomBytes = reverse ? offset + sizeBytes - stop : Math.min(table.dataEnd, stop) - offset;
      const wanted = Math.max(sizeBytes, Math.min(aheadBytes, roomBytes));
      const begin = reverse ? offset + sizeBytes - wanted : offset;
      aheadBytes = Math.min(READ_AHEAD_BYTES, aheadBytes * AHEAD_GROWTH);
      if (chunk.length < wanted) chunk = cursorSlab.take(wanted);
      table.read(chunk.subarray(0, wanted), begin);
      from = begin;
      to = begin + wanted;
    }
    return table.contentOf(chunk, offset - from, sizeBytes, offset);
  };
}

/**
 * The offset of the next large record's head frame after `block`; Infinity if none is within read-ahead distance. A
 * heads-only scan stops its read-ahead there, so that it does not read the large record.
 */
function findNextHead(index: BlockIndex, block: number): number {
  const reach = index.offset(block) + READ_AHEAD_BYTES;
  for (let next = block + 1; next < index.count && index.offset(next - 1) < reach; next++) {
    if (index.headBytes(next) > 0) return index.offset(next) - index.headBytes(next);
  }
  return Infinity;
}

/**
 * The end offset of the nearest large record before `block`; 0 if none is within read-ahead distance. A reverse
 * heads-only scan stops its read-ahead there, so that it does not read the large record.
 */
function findEarlierLarge(index: BlockIndex, block: number): number {
  const reach = index.offset(block) - READ_AHEAD_BYTES;
  for (let earlier = block - 1; earlier >= 0 && index.offset(earlier + 1) > reach; earlier--) {
    if (index.headBytes(earlier) > 0) return index.offset(earlier) + index.sizeBytes(earlier);
  }
  return 0;
}
