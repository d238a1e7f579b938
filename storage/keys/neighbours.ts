/**
 * Computes the neighbours of a key in the byte order of keys.
 *
 * @module
 */

import { afterPrefix, concatBytes } from "../util/bytes.ts";
import { LIMITS } from "../util/limits.ts";
import { Slab } from "../util/slab.ts";

/** Memory for padded keys. Every listing needs several. */
const slab = new Slab(64 * 1024, LIMITS.storedKeyBytes);

/** The smallest key that is greater than `key`. */
export function justAfter(key: Uint8Array): Uint8Array {
  return concatBytes(key, Uint8Array.of(0));
}

/** The greatest possible key that is less than `key`; null if there is none. */
export function keyBefore(key: Uint8Array): Uint8Array | null {
  const last = key.at(-1);
  if (last === undefined) return null;
  if (last === 0) return key.length === 1 ? null : key.slice(0, -1);
  const before = key.slice();
  before[key.length - 1] = last - 1;
  return filledUp(before);
}

/** The smallest key within the key size limit that is greater than `key`; null if there is none. */
export function keyAfter(key: Uint8Array): Uint8Array | null {
  return key.length < LIMITS.storedKeyBytes ? justAfter(key) : afterPrefix(key);
}

/** The greatest possible key that begins with these bytes. Copy it if you keep it for long. */
export function filledUp(bytes: Uint8Array): Uint8Array {
  const key = slab.take(LIMITS.storedKeyBytes).fill(0xff);
  key.set(bytes.subarray(0, key.length));
  return key;
}
