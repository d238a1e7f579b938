/**
 * Writes a table from sorted entries, in one pass. The grammar is in `storage/FORMAT.md`.
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { putU32 } from "../util/bytes.ts";
import type { DiskFile } from "../env/environment.ts";
import { HEAD_BYTES } from "../engine/engine.ts";
import { writeAll } from "../engine/files.ts";
import { hashKey } from "../keys/key_table.ts";
import { BlockBuilder } from "./block.ts";
import { buildFilter, emptyFilter, filterHash } from "./bloom.ts";
import { type Cursor, REMOVED } from "./cursor.ts";
import {
  COMPRESSION,
  encodeFooter,
  FRAME,
  FRAME_HEADER_BYTES,
  sealFrame,
  STORED_HEAD_BYTES,
} from "./format.ts";
import { boundBetween, IndexBuilder } from "./index.ts";
import { COMPRESSED_BLOCK_TIMES } from "./options.ts";
import { PARTITION_BYTES, partitionOf } from "./table_key.ts";
import type { TableMeta } from "./version.ts";
import { compress } from "./zstd.ts";

/** The encoded parts of a table are collected in memory up to this size, and then written with one call. */
const WRITE_BYTES = 256 * 1024;
/** A block is stored compressed only if compression saves at least this fraction of its size. */
const WORTHWHILE = 1 / 8;
/**
 * After this many consecutive blocks that did not compress, the writer backs off: it stores more and more blocks
 * uncompressed between attempts.
 */
const FAILURES_BEFORE_SKIPPING = 4;
/**
 * The maximum number of blocks between two attempts to compress, so that the writer soon notices when the data becomes
 * compressible.
 */
const MAX_SKIPS = 32;
/**
 * A record counts as large if it is at least this many times the block size and this many times `HEAD_BYTES`. A copy of
 * its first bytes (its head) is then stored before it.
 */
const LARGE_TIMES = 4;
/** Keys are added to the Bloom filter in chunks of this many. */
const FILTER_CHUNK_KEYS = 16_384;

export interface TableOptions {
  readonly number: number;
  /** A random seed for the checksums of the table. */
  readonly seed: number;
  /** The maximum size of a block; see also `COMPRESSED_BLOCK_TIMES`. Only a block with a single entry may be larger. */
  readonly blockBytes: number;
  readonly compress: boolean;
}

export class TableWriter {
  readonly #options: TableOptions;
  readonly #block = new BlockBuilder();
  readonly #index = new IndexBuilder();
  /** The hashes of the keys that are not in the filter yet. */
  readonly #hashes: number[] = [];
  #filter: Uint8Array | undefined;
  /** Encoded parts of the table that are not written to the file yet. */
  readonly #pending = new ByteWriter(8 * 1024);
  readonly #blockBytes: number;
  /**
   * The number of consecutive attempts in which compression saved too little, and the number of blocks to skip before
   * the next attempt.
   */
  #failures = 0;
  #skips = 0;
  #writtenBytes = 0;
  #first: Uint8Array | null = null;
  /** The current block's key in the index: a short key prefix that separates it from earlier blocks (`index.ts`). */
  #bound: Uint8Array = new Uint8Array(0);
  /** For each partition: the number and size of the entries added so far; see `PartitionStats`. */
  readonly #contents: { partition: number; entries: number; removed: number; sizeBytes: number }[] = [];

  /** @param file an empty file, open for writing; the caller has to sync and close it */
  constructor(readonly file: DiskFile, options: TableOptions) {
    this.#options = options;
    this.#blockBytes = options.blockBytes * (options.compress ? COMPRESSED_BLOCK_TIMES : 1);
  }

  /** Size of the table so far, without its index and filter. */
  get sizeBytes(): number {
    return this.#writtenBytes + this.#pending.length + this.#block.sizeBytes;
  }

  /** Add the current entry of a cursor. Its key must be greater than all keys in the table. */
  add({ key, keyBytes, bytes, recordAt, recordBytes }: Cursor): void {
    const length = recordBytes === REMOVED ? 0 : recordBytes;
    const longest = this.#block.sizeBytes + BlockBuilder.entryBytes(keyBytes, length);
    if (this.#block.entries > 0 && longest > this.#blockBytes) {
      this.#endBlock();
      this.#bound = boundBetween(this.#block.lastKey, this.#block.lastKeyBytes, key, keyBytes);
    }
    if (length >= LARGE_TIMES * Math.max(this.#options.blockBytes, HEAD_BYTES)) {
      // A large record gets a block of its own, preceded by a small frame with its first bytes and size (its head). A
      // heads-only scan reads just that frame.
      const head = new Uint8Array(STORED_HEAD_BYTES);
      head.set(bytes.subarray(recordAt, recordAt + HEAD_BYTES));
      putU32(head, HEAD_BYTES, length);
      this.#block.add(key, keyBytes, head, 0, head.length);
      this.#frame(FRAME.head, COMPRESSION.none, this.#block.finish());
    }
    this.#block.add(key, keyBytes, bytes, recordAt, recordBytes);
    this.#first ??= key.slice(0, keyBytes);

    const partition = partitionOf(key);
    this.#hashes.push(filterHash(partition, hashKey(key, PARTITION_BYTES, keyBytes)));
    let contents = this.#contents.at(-1);
    if (contents?.partition !== partition) {
      contents = { partition, entries: 0, removed: 0, sizeBytes: 0 };
      this.#contents.push(contents);
    }
    contents.entries++;
    if (recordBytes === REMOVED) contents.removed++;
    contents.sizeBytes += keyBytes - PARTITION_BYTES + length;
  }

  /** Builds most of the Bloom filter in chunks, so that `finish` is quick. No entries may be added afterwards. */
  *filtering(): Generator<void, void, void> {
    this.#filter = emptyFilter(this.#hashes.length);
    while (this.#hashes.length > FILTER_CHUNK_KEYS) {
      buildFilter(this.#hashes.splice(-FILTER_CHUNK_KEYS), this.#filter);
      yield;
    }
  }

  /** Write the rest of the table, which must have at least one entry. The file is not synced. @throws {DiskError} */
  finish(sequence: number): TableMeta {
    this.#endBlock();
    const { number, seed } = this.#options;
    const filterAt = this.#frame(FRAME.filter, COMPRESSION.none, buildFilter(this.#hashes, this.#filter));
    const indexAt = this.#frame(FRAME.index, COMPRESSION.none, this.#index.finish());
    this.#write();
    const footer = encodeFooter({ number, seed, filterAt, indexAt });
    this.#writtenBytes = writeAll(this.file, [footer], this.#writtenBytes);
    return {
      number,
      seed,
      sequence,
      sizeBytes: this.#writtenBytes,
      first: this.#first!,
      last: this.#block.lastKey.slice(0, this.#block.lastKeyBytes),
      contents: this.#contents,
    };
  }

  #endBlock(): void {
    const plain = this.#block.finish();
    const packed = this.#options.compress ? this.#compress(plain) : null;
    const content = packed ?? plain;
    const at = this.#frame(FRAME.data, packed ? COMPRESSION.zstd : COMPRESSION.none, content);
    this.#index.add(at, FRAME_HEADER_BYTES + content.length, this.#bound);
  }

  /**
   * Compresses a block. Returns null if that saves too little, or is skipped because recent blocks did not compress.
   */
  #compress(plain: Uint8Array): Uint8Array | null {
    if (this.#skips-- > 0) return null;
    const packed = compress(plain);
    const isWorthwhile = packed.length <= plain.length * (1 - WORTHWHILE);
    this.#failures = isWorthwhile ? 0 : this.#failures + 1;
    this.#skips = Math.min(MAX_SKIPS, Math.floor(2 ** (this.#failures - FAILURES_BEFORE_SKIPPING)));
    return isWorthwhile ? packed : null;
  }

  /** Add a frame: a header with a checksum, and then `content`. Returns the offset of the frame in the file. */
  #frame(kind: number, compression: number, content: Uint8Array): number {
    const pending = this.#pending;
    if (pending.length + FRAME_HEADER_BYTES + content.length > WRITE_BYTES) this.#write();
    const at = pending.length;
    const offset = this.#writtenBytes + at;
    pending.u32(0); // the checksum, which `sealFrame` sets
    pending.u32(content.length);
    pending.u8(kind);
    pending.u8(compression);
    if (content.length > WRITE_BYTES) {
      sealFrame(pending.result.subarray(at), this.#options.seed, offset, content);
      this.#write(content);
    } else {
      pending.bytes(content);
      sealFrame(pending.result.subarray(at), this.#options.seed, offset);
    }
    return offset;
  }

  /** Write the pending bytes, and then `rest` without copying it. */
  #write(...rest: Uint8Array[]): void {
    this.#writtenBytes = writeAll(this.file, [this.#pending.result, ...rest], this.#writtenBytes);
    this.#pending.clear();
  }
}
