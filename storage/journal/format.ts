/**
 * Encodes and decodes the header of a segment and the header of each record. `storage/FORMAT.md` describes their bytes.
 * No other module writes or reads these headers.
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { concatBytes, encodeUtf8, equalBytes, putU32, u32At } from "../util/bytes.ts";
import { crc32c } from "../util/crc32c.ts";

/**
 * The version of the format that this code writes and reads. Every data directory has journals, so this version also
 * changes when the records in them get a new meaning. That way, no release can misread a directory that another release
 * has written.
 */
export const FORMAT_VERSION = 6;
/** Size of a segment's header. It consists of two equal copies, so the header is readable if one copy is damaged. */
export const SEGMENT_HEADER_BYTES = 64;
export const RECORD_HEADER_BYTES = 16;
/** The offset of every record in its segment is a multiple of this. */
export const ALIGNMENT_BYTES = 8;
/** The record type of a marker which says that all earlier data in the segment is durable. Other types are 1 to 255. */
export const END_RECORD = 0;

const HEADER_COPY_BYTES = 32;
const MAGIC = encodeUtf8("denamolg");

export interface SegmentHeader {
  readonly version: number;
  /** Number of the segment, which gives the name of its file. The first segment of a journal has the number 1. */
  readonly number: number;
  /** The random seed for the checksums of the record headers in this segment. */
  readonly seed: number;
  /** Size of the previous segment when this segment was created. Null if there was none, or if the size is unknown. */
  readonly previousBytes: number | null;
  /** Whether both copies of the header are intact. */
  readonly isIntact: boolean;
}

/** A segment whose file does not exist yet. */
export interface NewSegment {
  readonly number: number;
  readonly seed: number;
  readonly header: Uint8Array;
}

/** Encode the header of a segment. `id` is 8 random bytes. `previousBytes` is the size of the segment before it. */
export function newSegment(
  number: number,
  id: Uint8Array,
  previousBytes: number | null,
  version: number = FORMAT_VERSION,
): NewSegment {
  const copy = new ByteWriter(HEADER_COPY_BYTES);
  copy.bytes(MAGIC);
  copy.u32(version);
  copy.u32(number);
  copy.bytes(id);
  copy.u32((previousBytes ?? 0) / ALIGNMENT_BYTES);
  const seed = crc32c(copy.result);
  copy.u32(seed);
  return { number, seed, header: concatBytes(copy.result, copy.result) };
}

/** Decode a segment's header from the first of its two copies that is intact. Returns null if both are damaged. */
export function decodeSegmentHeader(bytes: Uint8Array): SegmentHeader | null {
  const copies = [0, HEADER_COPY_BYTES].map((at) => bytes.subarray(at, at + HEADER_COPY_BYTES));
  for (const copy of copies) {
    if (copy.length < HEADER_COPY_BYTES || !equalBytes(copy.subarray(0, 8), MAGIC)) continue;
    const seed = u32At(copy, 28);
    if (crc32c(copy.subarray(0, 28)) !== seed) continue;
    return {
      version: u32At(copy, 8),
      number: u32At(copy, 12),
      seed,
      previousBytes: u32At(copy, 24) * ALIGNMENT_BYTES || null,
      isIntact: equalBytes(copies[0]!, copies[1]!),
    };
  }
  return null;
}

export interface RecordHeader {
  readonly type: number;
  readonly payloadBytes: number;
  readonly payloadCrc: number;
  /** The offset up to which the segment was already durable when this record was written. A multiple of 8. */
  readonly durable: number;
}

/** The initial value for a checksum. It includes the file offset, so data at a wrong offset fails its checksum. */
export function seedAt(seed: number, offset: number): number {
  return (seed + offset) >>> 0;
}

/** Encode a record header at `bytes[at]`. The record will be at `offset` in its segment. */
export function putRecordHeader(
  seed: number,
  offset: number,
  bytes: Uint8Array,
  at: number,
  { type, payloadBytes, payloadCrc, durable }: RecordHeader,
): void {
  putU32(bytes, at + 4, payloadCrc);
  putU32(bytes, at + 8, payloadBytes);
  putU32(bytes, at + 12, type << 24 | durable / ALIGNMENT_BYTES);
  putU32(bytes, at, crc32c(bytes, seedAt(seed, offset), at + 4, at + RECORD_HEADER_BYTES));
}

/** Decode the record header at `bytes[at]`, which is at `offset` in its segment. Null if its checksum is wrong. */
export function decodeRecordHeader(
  seed: number,
  offset: number,
  bytes: Uint8Array,
  at: number,
): RecordHeader | null {
  if (at + RECORD_HEADER_BYTES > bytes.length) return null;
  if (crc32c(bytes, seedAt(seed, offset), at + 4, at + RECORD_HEADER_BYTES) !== u32At(bytes, at)) return null;
  return {
    type: bytes[at + 12]!,
    payloadBytes: u32At(bytes, at + 8),
    payloadCrc: u32At(bytes, at + 4),
    durable: (u32At(bytes, at + 12) & 0xffffff) * ALIGNMENT_BYTES,
  };
}

/** Size of a record in a segment, with its header and its padding. */
export function recordBytes(payloadBytes: number): number {
  return (RECORD_HEADER_BYTES + payloadBytes + ALIGNMENT_BYTES - 1) & -ALIGNMENT_BYTES;
}
