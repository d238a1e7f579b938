/**
 * The digest of a range of keys: the number of keys, and the sum of the hashes of the keys and their objects. Ranges
 * with equal digests have the same keys and objects. (An attacker could find other data with the same sum, but only a
 * member of the cluster could send it to some replicas and not to others.)
 */

import type { ObjectHash } from "../object/hash.ts";
import { compareBytes, equalBytes, putU32, u32At } from "../../../storage/util/bytes.ts";

/** A boundary between two key ranges, given as the last key before it. Null: the start or the end of the partition. */
export type Cut = Uint8Array | null;

export function isSameCut(a: Cut, b: Cut): boolean {
  return a === null || b === null ? a === b : equalBytes(a, b);
}

/** Whether `key` is at most `upTo`, the inclusive end of a key range. Always true if `upTo` is null. */
export function isWithin(key: Uint8Array, upTo: Cut): boolean {
  return upTo === null || compareBytes(key, upTo) <= 0;
}

/** The summary of one key's object that a hash tree uses. */
export interface KeySummary extends ObjectHash {
  /** Whether the object holds only tombstones. */
  readonly isDeleted?: boolean;
}

/** A key, and the hash of the key and its object. */
export interface HashedKey {
  readonly key: Uint8Array;
  readonly hash: KeySummary;
}

export interface Digest extends ObjectHash {
  readonly keys: number;
}

export const EMPTY_DIGEST: Digest = { keys: 0, low: 0, high: 0 };
export const DIGEST_BYTES = 12;

export function isSameDigest(a: Digest, b: Digest): boolean {
  return a.keys === b.keys && a.low === b.low && a.high === b.high;
}

type Writable = { -readonly [Field in keyof Digest]: Digest[Field] };

/** Adds hashes to a digest; negative numbers subtract them. The sums wrap as signed 32-bit integers, for speed. */
export function add(sum: Writable, keys: number, low: number, high: number): void {
  sum.keys += keys;
  sum.low = (sum.low + low) | 0;
  sum.high = (sum.high + high) | 0;
}

export function digestOf(entries: readonly HashedKey[]): Digest {
  const sum = { ...EMPTY_DIGEST };
  for (const { hash } of entries) add(sum, 1, hash.low, hash.high);
  return sum;
}

export function encodeDigest({ keys, low, high }: Digest): Uint8Array {
  const bytes = new Uint8Array(DIGEST_BYTES);
  putU32(bytes, putU32(bytes, putU32(bytes, 0, keys), low), high);
  return bytes;
}

export function decodeDigest(bytes: Uint8Array): Digest {
  return { keys: u32At(bytes, 0), low: u32At(bytes, 4) | 0, high: u32At(bytes, 8) | 0 };
}
