/**
 * Reads whole tables for compaction and other background work: in large pieces, on other threads, and bypassing the
 * caches.
 *
 * A prefetch never reports errors or damage. If it fails, or its bytes fail their checksum, they are read again
 * synchronously.
 *
 * @module
 */

import { isWorthPrefetching } from "../env/slow_reads.ts";
import { assert } from "../util/assert.ts";
import { BlockIterator } from "./block.ts";
import type { Cursor } from "./cursor.ts";
import { Table } from "./table.ts";
import { compareKeys } from "./table_key.ts";
import type { Tables } from "./tables.ts";
import { firstReaching, type TableMeta } from "./version.ts";

/** The maximum size of one read from a table's file. Only a single frame that is larger exceeds it. */
const PIECE_BYTES = 512 * 1024;
const NO_BYTES: Uint8Array = new Uint8Array(0);

interface FramePlace {
  readonly offset: number;
  readonly sizeBytes: number;
}

/** A contiguous range of a table's file that consists of complete frames. */
interface Piece extends FramePlace {
  readonly frames: readonly FramePlace[];
}

interface ReadPiece extends Piece {
  readonly table: Table;
  readonly bytes: Uint8Array;
}

/** Called for a part of a table that cannot be read. The part is skipped, unless this function throws. */
export type OnUnreadable = (offset: number, error: unknown) => void;

const rethrow: OnUnreadable = (_, error) => {
  throw error;
};

/** A table that is read once. */
export class StreamedTable extends Table {
  constructor(readonly tables: Tables, meta: TableMeta) {
    super(tables, meta);
  }

  /** Reads the footer and the index. @throws {EngineError} rejects with `io` */
  async open(): Promise<void> {
    await this.tables.lookUp(() => this.index);
  }

  /**
   * Returns a cursor over some blocks of the table, which must be open. By default, an unreadable block causes an
   * error.
   */
  stream(blocks: readonly number[], onUnreadable: OnUnreadable = rethrow): Promise<Cursor> {
    return beginAt(NO_BYTES, this.pieces(blocks.map((block) => this.placeOf(block)), onUnreadable));
  }

  placeOf(block: number): FramePlace {
    return { offset: this.index.offset(block), sizeBytes: this.index.sizeBytes(block) };
  }

  /**
   * Reads `frames`, which must be in ascending order, and yields the intact ones in contiguous pieces. The bytes of a
   * piece are valid until the next piece is requested. The next piece is prefetched meanwhile, unless it is oversized.
   * Consecutive calls may share `buffers`.
   */
  async *pieces(
    frames: Iterable<FramePlace>,
    onUnreadable: OnUnreadable,
    buffers: Uint8Array[] = [],
  ): AsyncGenerator<ReadPiece, void, void> {
    const pieces = groupFrames(frames);
    const begin = (i: number) => {
      const { offset, sizeBytes } = pieces[i]!;
      const own = sizeBytes > PIECE_BYTES ? 2 : i % 2;
      if ((buffers[own]?.length ?? -1) < sizeBytes) buffers[own] = new Uint8Array(sizeBytes);
      const bytes = buffers[own]!.subarray(0, sizeBytes);
      return { bytes, isPrefetched: this.#tryPrefetch(bytes, offset) };
    };
    const succeeds = (offset: number, read: () => void) => {
      try {
        read();
        return true;
      } catch (error) {
        onUnreadable(offset, error);
        return false;
      }
    };
    let ahead: ReturnType<typeof begin> | null = null;
    for (const [i, piece] of pieces.entries()) {
      const { bytes, isPrefetched } = ahead ?? begin(i);
      ahead = (pieces[i + 1]?.sizeBytes ?? Infinity) <= PIECE_BYTES ? begin(i + 1) : null;
      if (!await isPrefetched && !succeeds(piece.offset, () => this.read(bytes, piece.offset))) continue;
      const intact = piece.frames.filter(({ offset, sizeBytes }) =>
        succeeds(offset, () => this.checkFrame(bytes, offset - piece.offset, sizeBytes, offset))
      );
      if (intact.length > 0) yield { ...piece, table: this, bytes, frames: intact };
    }
  }

  /** Prefetches the bytes. Resolves to false if the caller must read them synchronously instead. Never rejects. */
  async #tryPrefetch(into: Uint8Array, offset: number): Promise<boolean> {
    const { disk } = this.tables;
    if (!isWorthPrefetching(disk, into.length)) return false;
    return await disk.prefetch(this.path, into, offset).catch(() => -1) === into.length;
  }
}

function groupFrames(frames: Iterable<FramePlace>): Piece[] {
  const pieces: { offset: number; sizeBytes: number; frames: FramePlace[] }[] = [];
  for (const frame of frames) {
    const end = frame.offset + frame.sizeBytes;
    let piece = pieces.at(-1);
    if (!piece || end - piece.offset > PIECE_BYTES) {
      piece = { ...frame, frames: [] };
      pieces.push(piece);
    }
    piece.sizeBytes = end - piece.offset;
    piece.frames.push(frame);
  }
  return pieces;
}

export interface StreamOptions {
  /** Begin at the first key that is not less than this one. */
  readonly from?: Uint8Array | undefined;
}

/**
 * Returns a cursor over a sorted run of tables. The caller must call {@link Cursor.refill} before each `next`.
 *
 * @throws {EngineError} rejects with `corrupt` or `io`
 */
export function streamTables(
  tables: Tables,
  run: readonly TableMeta[],
  { from = NO_BYTES }: StreamOptions = {},
): Promise<Cursor> {
  return beginAt(from, readRun(tables, run, from));
}

async function beginAt(from: Uint8Array, pieces: AsyncGenerator<ReadPiece, void, void>): Promise<Cursor> {
  const cursor = new StreamCursor(pieces);
  do await cursor.refill(); while (
    cursor.next() && compareKeys(cursor.key, cursor.keyBytes, from, from.length) < 0
  );
  return cursor;
}

/** Yields the data blocks of a sorted run, starting with the block that may contain the key `from`. */
async function* readRun(
  tables: Tables,
  run: readonly TableMeta[],
  from: Uint8Array,
): AsyncGenerator<ReadPiece, void, void> {
  const buffers: Uint8Array[] = [];
  for (const meta of run.slice(firstReaching(run, from, from.length))) {
    const table = new StreamedTable(tables, meta);
    await table.open();
    const { index } = table;
    const blocks: FramePlace[] = [];
    for (let block = index.find(from, from.length); block < index.count; block++) {
      blocks.push(table.placeOf(block));
    }
    yield* table.pieces(blocks, rethrow, buffers);
  }
}

class StreamCursor extends BlockIterator implements Cursor {
  valid = false;
  sequence = 0;
  /** The part of the file that is being read. Undefined before the first part, and null after the last. */
  #piece: ReadPiece | null | undefined;
  /** The blocks of the piece that the cursor has not entered yet. */
  #blocksLeft = 0;

  constructor(readonly pieces: AsyncGenerator<ReadPiece, void, void>) {
    super();
  }

  refill(): Promise<void> | null {
    if (this.#blocksLeft > 0 || this.hasNext || this.#piece === null) return null;
    return this.pieces.next().then(({ value }) => {
      this.#piece = value ?? null;
      this.#blocksLeft = this.#piece?.frames.length ?? 0;
    });
  }

  override next(): boolean {
    const piece = this.#piece;
    if (!this.hasNext && piece !== null) {
      assert(this.#blocksLeft > 0, "a cursor moves on without a refill");
      const { table, bytes, frames, offset: from } = piece!;
      const { offset, sizeBytes } = frames.at(-this.#blocksLeft--)!;
      const content = table.contentOf(bytes, offset - from, sizeBytes, offset);
      this.enter(content, 0, content.length);
      this.sequence = table.meta.sequence;
    }
    this.valid = super.next();
    return this.valid;
  }
}
