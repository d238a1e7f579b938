/**
 * Reads tables in the order of their keys.
 *
 * @module
 */

import { type EngineError, isDamage } from "../engine/engine.ts";
import { justAfter } from "../keys/neighbours.ts";
import { BlockWalker } from "./block.ts";
import type { Cursor } from "./cursor.ts";
import type { BlockIndex } from "./index.ts";
import type { Table } from "./table.ts";
import { firstReaching, type TableMeta } from "./version.ts";

/** A cursor reads several consecutive blocks at once, up to this many bytes. */
export const READ_AHEAD_BYTES = 64 * 1024;
/** A cursor's read-ahead grows by this factor with each disk read. It starts small to keep short scans cheap. */
const AHEAD_GROWTH = 4;
const NO_KEY: Uint8Array = new Uint8Array(0);

/** A range of keys that cannot be read, because a table is damaged. It begins with `from`, and ends before `to`. */
export interface Hole {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** The offset of the damage in the file. */
  readonly offset: number;
  readonly error: EngineError;
}

export interface Reading {
  readonly open: (table: TableMeta) => Table;
  /** How many bytes the cursor reads from each table at first. Later reads are longer. */
  readonly aheadBytes: number;
  /** Whether the cursor may show only the head of a large record, so that it need not read the record. */
  readonly headsOnly?: boolean | undefined;
  /** Called for each damaged range of keys, which the cursor then skips. If this is absent, damage throws an error. */
  readonly onHole?: ((hole: Hole) => void) | undefined;
}

/** A cursor over the entries of one table, or of several tables in the same level that do not overlap. */
export class TableCursor extends BlockWalker implements Cursor {
  valid = false;
  age = 0;
  readonly #blocks: Generator<Uint8Array, void, void>;

  /** The cursor begins at the first key that is not less than `from`. @throws {EngineError} `corrupt`, `io` */
  constructor(tables: readonly TableMeta[], reading: Reading, from = NO_KEY, fromBytes = from.length) {
    super();
    this.#blocks = this.#read(tables, reading, from, fromBytes);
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

  /** Yields the data blocks, starting at the key `from`. The buffer `from` is needed only until the first yield. */
  *#read(
    tables: readonly TableMeta[],
    { open, aheadBytes, headsOnly, onHole }: Reading,
    from: Uint8Array,
    fromBytes: number,
  ): Generator<Uint8Array, void, void> {
    const skip = (error: unknown, offset: number, from: Uint8Array, to: Uint8Array) => {
      if (!onHole || !isDamage(error)) throw error;
      onHole({ from, to, offset, error });
    };
    const start = firstReaching(tables, from, fromBytes);
    for (let i = start; i < tables.length; i++) {
      const meta = tables[i]!;
      const table = open(meta);
      let index: BlockIndex;
      try {
        index = table.index;
      } catch (error) {
        skip(error, 0, meta.first, justAfter(meta.last));
        continue;
      }
      this.age = meta.age;
      const readBlock = createBlockReader(table, aheadBytes);
      for (let block = i === start ? index.find(from, fromBytes) : 0; block < index.count; block++) {
        const offset = index.offset(block);
        let content: Uint8Array;
        try {
          content = headsOnly
            ? table.readHead(block) ?? readBlock(offset, index.sizeBytes(block), findNextHead(index, block))
            : readBlock(offset, index.sizeBytes(block));
        } catch (error) {
          const isLast = block + 1 === index.count;
          const to = isLast ? justAfter(meta.last) : index.bound(block + 1);
          skip(error, offset, block === 0 ? meta.first : index.bound(block), to);
          continue;
        }
        yield content;
      }
    }
  }
}

/** Returns a function that reads a block. It also reads ahead, at most to the offset `end`, for the next calls. */
function createBlockReader(
  table: Table,
  aheadBytes: number,
): (offset: number, sizeBytes: number, end?: number) => Uint8Array {
  let chunk = new Uint8Array(0);
  let from = 0;
  let to = 0;
  return (offset, sizeBytes, end = Infinity) => {
    if (offset < from || offset + sizeBytes > to) {
      const wanted = Math.max(sizeBytes, Math.min(aheadBytes, table.dataEnd - offset, end - offset));
      aheadBytes = Math.min(READ_AHEAD_BYTES, aheadBytes * AHEAD_GROWTH);
      if (chunk.length < wanted) chunk = new Uint8Array(wanted);
      table.read(chunk.subarray(0, wanted), offset);
      from = offset;
      to = offset + wanted;
    }
    return table.contentOf(chunk, offset - from, sizeBytes, offset);
  };
}

/** The offset of the next head after `block`, if read-ahead could reach it. A scan of heads reads no further. */
function findNextHead(index: BlockIndex, block: number): number {
  const reach = index.offset(block) + READ_AHEAD_BYTES;
  for (let next = block + 1; next < index.count && index.offset(next - 1) < reach; next++) {
    if (index.headBytes(next) > 0) return index.offset(next) - index.headBytes(next);
  }
  return Infinity;
}
