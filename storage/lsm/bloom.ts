/**
 * Bloom filters tell whether a table may have a key, without reading the table.
 *
 * Each key sets a few bits of the filter, at positions that are computed from its hash. If one of the bits of a key is
 * not set, the table does not have the key (Bloom, "Space/Time Trade-offs in Hash Coding with Allowable Errors", 1970).
 * With ten bits per key and seven positions, there is a false positive for one missing key in 120. The positions are
 * computed from two hashes, as h1 + i h2 (Kirsch and Mitzenmacher, "Less Hashing, Same Performance", 2006).
 *
 * @module
 */

/** With ten bits per key, the filter of a table with 65,536 keys takes 80 KiB. */
const BITS_PER_KEY = 10;
/** Number of bits that each key sets. False positives are rarest when it is `BITS_PER_KEY` times ln 2 (0.69). */
const PROBES = 7;

/** Returns the hash of a key for Bloom filters. It combines the partition with `keyHash`, the result of `hashKey`. */
export function filterHash(partition: number, keyHash: number): number {
  let hash = Math.imul(keyHash ^ Math.imul(partition + 1, 0x9e3779b1), 0x85ebca6b);
  hash ^= hash >>> 15;
  return Math.imul(hash, 0xc2b2ae35) >>> 0;
}

/** Returns the distance between the filter bits that a key sets. It is the key's `hash` with its bits rotated. */
function strideOf(hash: number): number {
  return (hash >>> 17 | hash << 15) >>> 0;
}

// Below, `>>> 0` lets V8 compute `%` with 32-bit integers. With floating-point numbers, `%` takes twice as long.

/** Returns an empty Bloom filter with room for this many keys. */
export function emptyFilter(keyCount: number): Uint8Array {
  return new Uint8Array(Math.max(8, Math.ceil(keyCount * BITS_PER_KEY / 8)));
}

/** Adds keys to a Bloom filter, by default to a new one. `hashes` has the {@link filterHash} of each key. */
export function buildFilter(hashes: readonly number[], filter = emptyFilter(hashes.length)): Uint8Array {
  const bits = filter.length * 8 >>> 0;
  for (const hash of hashes) {
    const stride = strideOf(hash);
    let at = hash >>> 0;
    for (let probe = 0; probe < PROBES; probe++) {
      const bit = at % bits;
      filter[bit >>> 3]! |= 1 << (bit & 7);
      at = (at + stride) >>> 0;
    }
  }
  return filter;
}

/** Whether the Bloom filter may contain the key with this hash. There are false positives, but no false negatives. */
export function mayHold(filter: Uint8Array, hash: number): boolean {
  const bits = filter.length * 8 >>> 0;
  const stride = strideOf(hash);
  let at = hash >>> 0;
  for (let probe = 0; probe < PROBES; probe++) {
    const bit = at % bits;
    if ((filter[bit >>> 3]! & 1 << (bit & 7)) === 0) return false;
    at = (at + stride) >>> 0;
  }
  return true;
}
