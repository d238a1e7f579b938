/**
 * Reads a segment, even if it is damaged.
 *
 * A record has two checksums: one for its header and one for its payload. The checksum of the header depends on the
 * file and on the offset. So if it verifies, the header was written at this place, and the length in it can be trusted.
 * A damaged payload then costs only one record. If the header itself is damaged, the reader tries each following offset
 * that is a multiple of 8, until a header verifies. Bytes that a client has stored cannot pass for a header, because
 * the checksum is seeded with random bytes from the file's header, which clients never see.
 *
 * A power cut damages records, too, but only records that were not synced yet. The section "Lost data or a crash"
 * of `storage/FORMAT.md` has the rules that distinguish such damage from lost data (compare Alagappan et al.,
 * "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018, section 3.3). For these rules, this module checks
 * whether a damaged record was written completely. If it was, a power cut cannot explain the damage. Nor does it
 * explain a bad sector, so an unreadable part of a log is never taken for its end.
 *
 * Bytes that do not verify are read again before they count as damaged. They may be intact on the disk, and have been
 * corrupted only in transit, in a cable, a controller or the memory.
 *
 * @module
 */

import { crc32c } from "../util/crc32c.ts";
import type { Disk, DiskFile } from "../env/environment.ts";
import { isWorthPrefetching } from "../env/slow_reads.ts";
import {
  ALIGNMENT_BYTES,
  decodeRecordHeader,
  RECORD_HEADER_BYTES,
  recordBytes,
  SEGMENT_HEADER_BYTES,
} from "./format.ts";

interface Found {
  /**
   * Set if the next record is not in memory and is worth prefetching. Call and await it once the current
   * record is no longer needed, so that the event loop does not block on the disk. It never rejects: the
   * reader reads whatever is still missing synchronously.
   */
  prefetchNext?: () => Promise<void>;
}

export interface FoundRecord extends Found {
  readonly kind: "record";
  readonly offset: number;
  /** The offset at which the next record begins. */
  readonly end: number;
  readonly type: number;
  /** The offset up to which the segment was already durable when this record was written. */
  readonly durable: number;
  /** The record's payload. The array is valid only until the next record is read. */
  readonly payload: Uint8Array;
  /** Whether the padding after the payload has only zeros. */
  readonly isPadded: boolean;
}

/** A range of bytes that is not a valid record. */
export interface FoundDamage extends Found {
  readonly kind: "damage";
  readonly offset: number;
  /** The offset at which reading continues. */
  readonly end: number;
  readonly detail: string;
  /** True if the write of these bytes is known to have finished, so a crash cannot have caused the damage. */
  readonly wasWritten: boolean;
}

const WINDOW_BYTES = 1 << 20;
/**
 * The size of the first read of a segment. It is small because that read is never prefetched, so it blocks the event
 * loop.
 */
const FIRST_BYTES = 64 * 1024;
/** Disks write whole sectors of at least this size. So a write that a crash interrupts ends between two sectors. */
const SECTOR_BYTES = 512;
/** Data is read up to this many times. It counts as damaged only if its checksum fails every time. */
export const READ_TRIES = 4;

/** The part of a file that is in memory. It moves forward as the file is read. */
class ReadBuffer {
  readonly #file: DiskFile;
  readonly #end: number;
  /** The loaded bytes of the file. */
  bytes: Uint8Array<ArrayBuffer>;
  #from = 0;
  #to = 0;

  constructor(file: DiskFile, end: number) {
    this.#file = file;
    this.#end = end;
    this.bytes = new Uint8Array(Math.min(end, WINDOW_BYTES));
  }

  /** Discard the loaded bytes, so that the next {@link ReadBuffer.seek} reads from the disk again. */
  forget(): void {
    this.#from = 0;
    this.#to = 0;
  }

  /** Whether this range is in the buffer, ignoring any part beyond the end of the file. */
  has(offset: number, length: number): boolean {
    return offset >= this.#from && Math.min(offset + length, this.#end) <= this.#to;
  }

  /** Load at least `length` bytes from `offset` on, on another thread. After a failure, nothing is loaded. */
  async prefetch(disk: Disk, offset: number, length: number): Promise<void> {
    const wanted = Math.min(Math.max(length, this.bytes.length), this.#end - offset);
    if (wanted > this.bytes.length) this.bytes = new Uint8Array(wanted);
    this.#from = offset;
    this.#to = offset +
      await disk.prefetch(this.#file.path, this.bytes.subarray(0, wanted), offset).catch(() => 0);
  }

  /** Load `length` bytes of the file from `offset` on. Returns their index in `bytes`; -1 if the file is too short. */
  seek(offset: number, length: number): number {
    if (offset + length > this.#end) return -1;
    if (offset < this.#from || offset + length > this.#to) {
      if (length > this.bytes.length) this.bytes = new Uint8Array(length);
      const maxBytes = offset === SEGMENT_HEADER_BYTES ? FIRST_BYTES : Infinity;
      const wanted = Math.min(this.bytes.length, this.#end - offset, maxBytes);
      this.#from = offset;
      this.#to = offset + this.#file.read(this.bytes.subarray(0, wanted), offset);
      if (offset + length > this.#to) return -1;
    }
    return offset - this.#from;
  }
}

/** Sets `found.prefetchNext` if the next record is not completely in the buffer. */
function offerPrefetch(found: FoundRecord | FoundDamage, window: ReadBuffer, seed: number, disk: Disk): void {
  const offset = found.end;
  const neededBytes = () => {
    const at = window.has(offset, RECORD_HEADER_BYTES) ? window.seek(offset, RECORD_HEADER_BYTES) : -1;
    const header = at < 0 ? null : decodeRecordHeader(seed, offset, window.bytes, at);
    return header === null ? RECORD_HEADER_BYTES : recordBytes(header.payloadBytes);
  };
  if (window.has(offset, neededBytes())) return;
  found.prefetchNext = async () => {
    await window.prefetch(disk, offset, neededBytes());
    // The header that was just loaded may show that the record is longer than the buffer. If so, prefetch again.
    if (!window.has(offset, neededBytes())) await window.prefetch(disk, offset, neededBytes());
  };
}

/**
 * Yields each record and each damaged range before the offset `end`, in order. The results have a `prefetchNext` only
 * if `disk` is given. @throws {DiskError}
 */
export function* readSegment(
  file: DiskFile,
  seed: number,
  end: number,
  disk?: Disk,
): Generator<FoundRecord | FoundDamage, void, void> {
  const window = new ReadBuffer(file, end);
  const headerAt = (offset: number) => {
    const at = window.seek(offset, RECORD_HEADER_BYTES);
    return at < 0 ? null : decodeRecordHeader(seed, offset, window.bytes, at);
  };
  const headerWasWritten = (offset: number) => {
    const at = window.seek(offset, RECORD_HEADER_BYTES);
    if (at < 0) return false;
    const header = window.bytes.slice(at, at + RECORD_HEADER_BYTES);
    // Check the header again: a flaky sector may have returned the correct bytes only on this read.
    if (decodeRecordHeader(seed, offset, header, 0) !== null) return true;
    return isWhole(header, offset, () => bitFlippedInHeader(header, seed, offset));
  };
  const nextHeader = (offset: number) => {
    let next = offset + ALIGNMENT_BYTES;
    while (next < end && headerAt(next) === null) next += ALIGNMENT_BYTES;
    return next;
  };
  /** Read the record at `offset`. Returns a damage report if the payload is bad, and null if the header is bad. */
  const recordAt = (offset: number): FoundRecord | FoundDamage | null => {
    const header = headerAt(offset);
    if (header === null) return null;
    const { type, payloadBytes, payloadCrc, durable } = header;
    const next = offset + recordBytes(payloadBytes);
    const start = offset + RECORD_HEADER_BYTES;
    const paddingEnd = Math.min(next, end) - start;
    const at = start + payloadBytes > end ? -1 : window.seek(start, paddingEnd);
    if (at < 0) {
      const detail = `the file ends inside a record of ${payloadBytes} bytes`;
      return { kind: "damage", offset, end, detail, wasWritten: false };
    }
    const payload = window.bytes.subarray(at, at + payloadBytes);
    if (crc32c(payload) === payloadCrc) {
      const isPadded = isZero(window.bytes, at + payloadBytes, at + paddingEnd);
      return { kind: "record", offset, end: next, type, durable, payload, isPadded };
    }
    const wasWritten = file.hasBadPage?.(start, start + paddingEnd) ||
      isWhole(payload, start, () => findFlippedBit(payload, payloadCrc));
    const detail = "the payload fails its checksum";
    return { kind: "damage", offset, end: Math.min(next, end), detail, wasWritten };
  };
  for (let offset = SEGMENT_HEADER_BYTES; offset < end;) {
    let found = recordAt(offset);
    for (let tries = 1; tries < READ_TRIES && found?.kind !== "record"; tries++) {
      window.forget();
      found = recordAt(offset);
    }
    if (found === null) {
      let next = end;
      for (let tries = 0; tries < READ_TRIES; tries++) {
        window.forget();
        next = Math.min(next, nextHeader(offset));
      }
      const detail = "the header of a record is damaged";
      const wasWritten = file.hasBadPage?.(offset, next) || headerWasWritten(offset);
      found = { kind: "damage", offset, end: next, detail, wasWritten };
    }
    if (disk && found.end < end && isWorthPrefetching(disk, end - found.end)) {
      offerPrefetch(found, window, seed, disk);
    }
    yield found;
    offset = found.end;
  }
}

function isZero(bytes: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to; at++) if (bytes[at]) return false;
  return true;
}

/**
 * Whether a torn write can be ruled out as the cause of the damage in `bytes`, which begin at `offset` in the file.
 * `storage/FORMAT.md`, "Lost data or a crash", has the rules (2 and 3). The callback `flipped` looks for a single
 * flipped bit that explains the damage, and returns the index of its byte, or -1.
 */
function isWhole(bytes: Uint8Array, offset: number, flipped: () => number): boolean {
  const endOfSector = (at: number) =>
    Math.min(bytes.length, at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES);
  let isTornable = false;
  for (let end = endOfSector(0); !isTornable; end = endOfSector(end)) {
    isTornable = bytes[end - 1] === 0;
    if (end === bytes.length) break;
  }
  if (!isTornable) return true;
  const at = flipped();
  return at >= 0 && bytes.subarray(at, endOfSector(at)).some((byte) => byte !== 0);
}

/** Find the bit that must be flipped so that a damaged record header verifies. Returns the index of its byte, or -1. */
function bitFlippedInHeader(header: Uint8Array, seed: number, offset: number): number {
  for (let bit = 0; bit < 8 * header.length; bit++) {
    const mended = header.with(bit >> 3, header[bit >> 3]! ^ 1 << bit % 8);
    if (decodeRecordHeader(seed, offset, mended, 0) !== null) return bit >> 3;
  }
  return -1;
}

/** CRCs are linear: if the last byte of any data is XORed with i, its CRC-32C is XORed with `DIFFERENCE[i]`. */
const DIFFERENCE = Uint32Array.from({ length: 256 }, (_, byte) => {
  return crc32c(Uint8Array.of(byte)) ^ crc32c(Uint8Array.of(0));
});

/** Find the bit that must be flipped to give `bytes` this CRC-32C. Returns the index of its byte, or -1. */
function findFlippedBit(bytes: Uint8Array, expected: number): number {
  const difference = (crc32c(bytes) ^ expected) >>> 0;
  // `flips[bit]` is the change in the checksum if that bit of `bytes[at]` is flipped. `at` starts at the last byte.
  const flips = Uint32Array.from({ length: 8 }, (_, bit) => DIFFERENCE[1 << bit]!);
  for (let at = bytes.length - 1; at >= 0; at--) {
    for (let bit = 0; bit < 8; bit++) {
      const flip = flips[bit]!;
      if (flip === difference) return at;
      flips[bit] = (flip >>> 8) ^ DIFFERENCE[flip & 0xff]!;
    }
  }
  return -1;
}
