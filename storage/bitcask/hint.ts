/**
 * Encodes and decodes hint files. A hint file has the keys of a segment but not the records, so it is usually
 * much smaller. `storage/FORMAT.md` describes the format, and says when the engine ignores a hint file.
 *
 * @module
 */

import { crc32 } from "node:zlib";
import { ByteReader } from "../util/byte_reader.ts";
import { ByteWriter } from "../util/byte_writer.ts";
import { encodeUtf8, equalBytes, u32At, u64At } from "../util/bytes.ts";
import { checkFormat } from "../engine/files.ts";
import { SEGMENT_HEADER_BYTES } from "../journal/format.ts";
import { STORE_ID_BYTES } from "../journal/log_records.ts";
import type { Placed } from "./change_codec.ts";

export const HINT_SUFFIX = ".hint";
export const HINT_HEADER_BYTES = 52;

const FORMAT_VERSION = 1;
const MAGIC = encodeUtf8("denamoht");
const CRC_AT = 48;
const CHUNK_BYTES = 256 * 1024;
const NO_ID = new Uint8Array(STORE_ID_BYTES);

export interface HintFile {
  readonly number: number;
  readonly seed: number;
  /** The offset at which the segment's last record ends, not counting the `END_RECORD` markers after it. */
  readonly end: number;
  /** The store's id, from the last record of the segment that has one. Null if no record has one. */
  readonly storeId: Uint8Array | null;
  readonly bytes: Uint8Array;
}

/** The part of a journal record that a hint file keeps. */
export interface HintedRecord {
  readonly storeId: Uint8Array | null;
  readonly changes: readonly Placed[];
}

/** Encodes the hint file of a segment. The records of the segment must be added in order. */
export class HintEncoder {
  readonly #entries = new ByteWriter(CHUNK_BYTES);
  /** The body of the hint file. It is complete after {@link HintEncoder.finish}. */
  readonly chunks: Uint8Array[] = [];
  #crc = 0;
  /** The sequence number of the segment's first change. 0 until one is added. */
  #first = 0;
  #storeId: Uint8Array = NO_ID;
  /** The offset in the segment at which the last added record ends. */
  end = SEGMENT_HEADER_BYTES;

  /** Add a record of the segment. `end` is the offset at which the record ends. */
  add({ storeId, changes }: HintedRecord, end: number): void {
    this.#storeId = storeId ?? this.#storeId;
    const entries = this.#entries;
    for (const { sequence, partition, key, recordBytes, offset } of changes) {
      this.#first ||= sequence;
      entries.u32(sequence - this.#first);
      entries.u32(offset);
      entries.u32(recordBytes);
      entries.u16(partition);
      entries.u16(key.length);
      entries.bytes(key);
      if (entries.length >= CHUNK_BYTES) this.#flush();
    }
    this.end = end;
  }

  /** Returns the header, which belongs at the beginning of the hint file. Add no records after this call. */
  finish({ number, seed }: Pick<HintFile, "number" | "seed">): Uint8Array<ArrayBuffer> {
    this.#flush();
    const header = new ByteWriter(HINT_HEADER_BYTES);
    header.bytes(MAGIC);
    for (const field of [FORMAT_VERSION, number, seed, this.end]) header.u32(field);
    header.bytes(this.#storeId);
    header.u64(this.#first);
    header.u32(crc32(header.result, this.#crc));
    return header.result;
  }

  #flush(): void {
    if (this.#entries.length === 0) return;
    this.#crc = crc32(this.#entries.result, this.#crc);
    this.chunks.push(this.#entries.result.slice());
    this.#entries.clear();
  }
}

/**
 * Decodes a hint file. Returns null if it is damaged.
 *
 * @throws {EngineError} `unknown-format` if a later release wrote it
 */
export function decodeHint(bytes: Uint8Array, path: string): HintFile | null {
  if (bytes.length < HINT_HEADER_BYTES || !equalBytes(bytes.subarray(0, 8), MAGIC)) return null;
  const crc = crc32(bytes.subarray(0, CRC_AT), crc32(bytes.subarray(HINT_HEADER_BYTES)));
  if (u32At(bytes, CRC_AT) !== crc) return null;
  checkFormat(path, u32At(bytes, 8), FORMAT_VERSION);
  const storeId = bytes.subarray(24, 40);
  return {
    number: u32At(bytes, 12),
    seed: u32At(bytes, 16),
    end: u32At(bytes, 20),
    storeId: equalBytes(storeId, NO_ID) ? null : storeId,
    bytes,
  };
}

/** Yields the entries of a valid hint file: one for each change in the segment, in order. */
export function* hintEntries({ bytes }: HintFile): Generator<Placed, void, void> {
  const first = u64At(bytes, 40);
  const fields = new ByteReader(bytes.subarray(HINT_HEADER_BYTES));
  while (fields.left > 0) {
    yield {
      sequence: first + fields.u32(),
      offset: fields.u32(),
      recordBytes: fields.u32(),
      partition: fields.u16(),
      key: fields.view(fields.u16()),
    };
  }
}
