/**
 * A table key identifies a key in the whole store. It has the number of the partition in two bytes, and then the key.
 * So sorting by byte order sorts by partition first, and then by key.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";
import { Slab } from "../util/slab.ts";

export const PARTITION_BYTES = 2;
export const TABLE_KEY_BYTES: number = PARTITION_BYTES + LIMITS.storedKeyBytes;

/** A cursor's buffer for its key has this size until it meets a longer key. */
const SHORT_KEY_BYTES = 128;

/** Memory for the first buffers of cursors, because a listing opens a cursor in each of hundreds of partitions. */
export const cursorSlab: Slab = new Slab(64 * 1024, 8 * 1024);

/** Returns a buffer for the current key of a cursor. Replace it by {@link longKeyBuffer} if a key does not fit. */
export function shortKeyBuffer(): Uint8Array {
  return cursorSlab.take(SHORT_KEY_BYTES);
}

/** Returns a buffer that fits every table key, and begins with the bytes of `short`. */
export function longKeyBuffer(short: Uint8Array): Uint8Array {
  const long = new Uint8Array(TABLE_KEY_BYTES);
  long.set(short);
  return long;
}

/** A range of table keys, from `from` (inclusive) to `to` (exclusive). */
export interface TableKeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** Write a table key to the beginning of `into`. Returns its length. */
export function writeTableKey(into: Uint8Array, partition: number, key: Uint8Array): number {
  into[0] = partition >>> 8;
  into[1] = partition;
  const length = key.length;
  if (length > SHORT_KEY_BYTES) into.set(key, PARTITION_BYTES);
  else for (let i = 0; i < length; i++) into[PARTITION_BYTES + i] = key[i]!;
  return PARTITION_BYTES + length;
}

export function partitionOf(stored: Uint8Array): number {
  return stored[0]! << 8 | stored[1]!;
}

/** Compare two keys, like a comparator for `sort`. The key `a` begins at the offset `aFrom`, and `b` at 0. */
export function compareKeys(a: Uint8Array, aBytes: number, b: Uint8Array, bBytes: number, aFrom = 0): number {
  const shorter = aBytes < bBytes ? aBytes : bBytes;
  for (let i = 0; i < shorter; i++) {
    const difference = a[aFrom + i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return aBytes - bBytes;
}
