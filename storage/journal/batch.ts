/**
 * Gathers records that are written to a segment with one call, and become durable with one sync.
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { putBytes } from "../util/bytes.ts";
import { crc32c } from "../util/crc32c.ts";
import { ALIGNMENT_BYTES, putRecordHeader, RECORD_HEADER_BYTES, recordBytes } from "./format.ts";

/** The usual maximum size of a buffer (slab) into which small parts of records are copied before they are written. */
const SLAB_BYTES = 256 * 1024;
/** Initial size of the buffer for records. It is small because most journals write little, and it grows as needed. */
const FIRST_SLAB_BYTES = 4 * 1024;
/** Payload parts of at least this size are not copied. They are written to disk directly from the caller's array. */
export const BY_REFERENCE_BYTES = 32 * 1024;

/** Encodes records and keeps them, in order, until they are written to the file. */
export class RecordBuffer extends ByteWriter {
  /** The offset in the segment at which the first record of this buffer begins. */
  readonly start: number;
  /** The offset in the segment at which the next record will begin. */
  end: number;
  readonly #seed: number;
  #chunks: Uint8Array[] = [];
  /** The index in the current buffer of the first byte that is not yet in `#chunks`, the list of arrays to write. */
  #from = 0;

  /** Creates a buffer for records from the segment offset `start` on. `seed` is the segment's checksum seed. */
  constructor(seed: number, start: number, slab = new Uint8Array(FIRST_SLAB_BYTES)) {
    super(0);
    this.#seed = seed;
    this.start = start;
    this.end = start;
    this.target = slab;
  }

  /** Add a record. `durable` is the offset up to which the segment is already durable. */
  append(type: number, parts: readonly Uint8Array[], durable: number): void {
    let payloadBytes = 0;
    let copiedBytes = RECORD_HEADER_BYTES + ALIGNMENT_BYTES;
    for (const { length } of parts) {
      payloadBytes += length;
      if (length < BY_REFERENCE_BYTES) copiedBytes += length;
    }
    if (this.next + copiedBytes > this.target.length) this.grow(copiedBytes);
    const bytes = this.target;
    const headerAt = this.next;
    // The index in `bytes` of the first payload byte that the checksum `payloadCrc` does not cover yet.
    let from = headerAt + RECORD_HEADER_BYTES;
    let at = from;
    let payloadCrc = 0;
    for (const part of parts) {
      if (part.length < BY_REFERENCE_BYTES) at = putBytes(bytes, at, part);
      else {
        payloadCrc = crc32c(part, crc32c(bytes, payloadCrc, from, at));
        this.next = at;
        from = at;
        this.#seal();
        this.#chunks.push(part);
      }
    }
    payloadCrc = crc32c(bytes, payloadCrc, from, at);
    putRecordHeader(this.#seed, this.end, bytes, headerAt, { type, payloadBytes, payloadCrc, durable });
    const sizeBytes = recordBytes(payloadBytes);
    for (let n = RECORD_HEADER_BYTES + payloadBytes; n < sizeBytes; n++) bytes[at++] = 0;
    this.next = at;
    this.end += sizeBytes;
  }

  chunks(): readonly Uint8Array[] {
    this.#seal();
    return this.#chunks;
  }

  /** Call this after the records were written. Returns the internal buffer for reuse, unless it is too large. */
  release(): Uint8Array<ArrayBuffer> | undefined {
    this.#chunks = [];
    return this.target.length > SLAB_BYTES ? undefined : this.target;
  }

  /** Enlarge the current buffer, or begin a new buffer if the current one would exceed {@link SLAB_BYTES}. */
  protected override grow(sizeBytes: number): void {
    if (this.next + sizeBytes <= SLAB_BYTES) return super.grow(sizeBytes);
    this.#seal();
    this.target = new Uint8Array(Math.max(SLAB_BYTES, sizeBytes));
    this.next = 0;
    this.#from = 0;
  }

  #seal(): void {
    if (this.next > this.#from) this.#chunks.push(this.target.subarray(this.#from, this.next));
    this.#from = this.next;
  }
}
