/**
 * CRC-32C, the Castagnoli checksum (RFC 3720 appendix B.4). It protects every value, every frame on the wire,
 * and every journal record. SSTables use CRC-32 instead (`storage/lsm/format.ts`).
 *
 * The simplest algorithm handles one bit of the message in each step, and Sarwate's method one byte, with a table.
 * Slicing (Kounavis and Berry, "Novel Table Lookup-Based Algorithms for High-Performance CRC Generation", 2008) handles
 * eight bytes in each step. Each byte has its own table, so the processor can do the eight look-ups at the same time.
 * Sixteen bytes per step are not faster. A long message is first folded into a short one (`crc_folding.ts`).
 */

import { foldMessage } from "./crc_folding.ts";

/** The Castagnoli polynomial, with its bits in reverse order. */
const POLYNOMIAL = 0x82f63b78;
const SLICES = 8;
/**
 * Messages of at least this size are first shortened by folding (`crc_folding.ts`). For shorter ones, folding does not
 * pay off.
 */
const LONG_BYTES = 640;

/**
 * The eight lookup tables of the slicing-by-8 algorithm, in one array. `TABLE[256 * k + b]` is the CRC of the byte `b`
 * followed by `k` zero bytes. The entries are signed integers, because V8 handles them faster than unsigned ones.
 */
const TABLE = buildTable();

function buildTable(): Int32Array {
  const table = new Int32Array(SLICES * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1;
    table[byte] = crc;
  }
  for (let i = 256; i < table.length; i++) {
    const previous = table[i - 256]!;
    table[i] = table[previous & 255]! ^ (previous >>> 8);
  }
  return table;
}

/**
 * The CRC-32C of `bytes` as an unsigned 32-bit number. To compute the checksum of a message chunk by chunk, pass the
 * checksum of the earlier chunks as `seed`. `start` and `end` select a part of `bytes`, which is cheaper than creating
 * a view.
 */
export function crc32c(bytes: Uint8Array, seed = 0, start = 0, end: number = bytes.length): number {
  return end - start < LONG_BYTES ? bySlices(bytes, seed, start, end) : byFolding(bytes, seed, start, end);
}

function byFolding(bytes: Uint8Array, seed: number, start: number, end: number): number {
  const blocksEnd = end - (end - start) % 16;
  const folded = foldMessage(bytes, ~seed, start, blocksEnd);
  if (folded === null) return bySlices(bytes, seed, start, end);
  return bySlices(bytes, bySlices(folded, ~0, 0, folded.length), blocksEnd, end);
}

function bySlices(bytes: Uint8Array, seed: number, start: number, end: number): number {
  const t = TABLE;
  const lastStep = end - (SLICES - 1);
  let crc = ~seed;
  let i = start;
  while (i < lastStep) {
    crc = t[1792 + (bytes[i]! ^ (crc & 255))]! ^ t[1536 + (bytes[i + 1]! ^ (crc >>> 8 & 255))]! ^
      t[1280 + (bytes[i + 2]! ^ (crc >>> 16 & 255))]! ^ t[1024 + (bytes[i + 3]! ^ (crc >>> 24))]! ^
      t[768 + bytes[i + 4]!]! ^ t[512 + bytes[i + 5]!]! ^ t[256 + bytes[i + 6]!]! ^ t[bytes[i + 7]!]!;
    i += SLICES;
  }
  while (i < end) crc = t[(crc ^ bytes[i++]!) & 255]! ^ (crc >>> 8);
  return ~crc >>> 0;
}
