/**
 * A table key identifies a key in the whole store. It has the number of the partition in two bytes, and then the key.
 * So sorting by byte order sorts by partition first, and then by key.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";

export const PARTITION_BYTES = 2;
export const TABLE_KEY_BYTES: number = PARTITION_BYTES + LIMITS.storedKeyBytes;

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
  for (let i = 0; i < length; i++) into[PARTITION_BYTES + i] = key[i]!;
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
