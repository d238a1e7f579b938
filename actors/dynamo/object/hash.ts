/**
 * Hashes a key and its object to 64 bits. The hash trees (`actors/dynamo/merkle/hash_tree.ts`) add up these hashes.
 *
 * Two replicas must get the same hash exactly if they hold the same object. So the hash is calculated from the encoding
 * (`codec.ts`), which is the same for equal objects. Every write needs two hashes, of the old record and of the new
 * one, and a value may have 8 MiB. So the hash leaves out the values. Instead it covers the CRC-32C, the length and the
 * dot of each value. No two values ever have the same dot.
 *
 * The two halves of the hash are calculated in different ways. A CRC alone would not be enough, because it is linear:
 * if two keys exchanged their objects, the sum of their hashes would not change.
 */

import { putU32, u16At, u32At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";
import {
  FLAGS_AT,
  LENGTH_AT,
  SIBLING_BYTES,
  TOMBSTONE,
  valueAt,
  VECTOR_AT,
  VECTOR_ENTRY_BYTES,
} from "./layout.ts";
import type { EncodedObject } from "./ids.ts";

/** A hash of 64 bits, as two unsigned numbers: `low` is calculated with Murmur3, and `high` with CRC-32C. */
export interface ObjectHash {
  readonly low: number;
  readonly high: number;
}

/** Bytes of an encoded hash. */
export const HASH_BYTES = 8;

const LOW_SEED = 0x5bd1_e995;
const HIGH_SEED = 0x1b87_3593;

/** The hash of a key and of the encoded object under it. Bytes that are not a valid object get a hash, too. */
export function objectHash(key: Uint8Array, record: EncodedObject): ObjectHash {
  let low = murmur3(key, LOW_SEED);
  let high = murmur3(key, HIGH_SEED);
  let from = 1; // the first byte may differ between replicas (`late_mark.ts`)
  let at = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1);
  let siblings = u32At(record, at);
  at += 4;
  for (; siblings > 0 && at < record.length; siblings--) {
    const valueBytes = u32At(record, at + LENGTH_AT);
    const flags = record[at + FLAGS_AT]!;
    at += SIBLING_BYTES;
    if (flags > TOMBSTONE) at = valueAt(record, at, flags);
    if (valueBytes === 0) continue;
    const end = Math.min(at, record.length);
    low = murmur3(record, low, from, end);
    high = crc32c(record, high, from, end);
    at += valueBytes;
    from = at;
  }
  if (from < record.length) {
    low = murmur3(record, low, from);
    high = crc32c(record, high, from);
  }
  return { low, high: mix(high) };
}

/** Encodes a hash as bytes, to send it to other nodes. */
export function encodeHash({ low, high }: ObjectHash): Uint8Array {
  const bytes = new Uint8Array(HASH_BYTES);
  putU32(bytes, putU32(bytes, 0, low), high);
  return bytes;
}

/** The last step of the Murmur3 hash. After it, every bit of the result depends on every bit of the input. */
function mix(bits: number): number {
  let hash = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
