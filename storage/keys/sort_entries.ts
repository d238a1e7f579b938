/**
 * Sorts many entries by key. Each entry is given by its number in the {@link Arena}.
 *
 * A comparator would be called some twenty times for each of a million keys, and each call reads two keys from anywhere
 * in memory. Here four bytes of each key are read once. Together with the entry number they form a 64-bit number, and
 * V8 sorts such plain numbers ten times as fast. Only keys that are equal in these four bytes are then compared by
 * their next four bytes (Bentley and Sedgewick, "Fast Algorithms for Sorting and Searching Strings", SODA 1997). Very
 * many entries are first put into buckets by the same four bytes, so that the work can be done in chunks.
 *
 * @module
 */

import type { Arena } from "./arena.ts";

/** If there are at most this many entries, they are sorted with a comparator. */
const COMPARISON_SORT_MAX = 24;
/** Number of entries that are sorted or read in one chunk. A chunk takes half a millisecond. */
const CHUNK_KEYS = 8192;
/** Keys are compared by this many bytes at a time. */
const WORD_BYTES = 4;
const BUCKETS = 256;

/**
 * Sort entry numbers by key, in place. Yields after every `chunkKeys` entries, to let other work run. The keys must be
 * distinct, and must share a common prefix of `depth` bytes.
 */
export function* sortInSlices(
  arena: Arena,
  entries: Int32Array,
  chunkKeys = CHUNK_KEYS,
  depth = 0,
): Generator<void, void> {
  if (entries.length <= chunkKeys) return sortBehind(arena, entries, depth);
  const words = new Uint32Array(entries.length);
  let min = 2 ** 32 - 1;
  let max = 0;
  for (let i = 0; i < words.length; i++) {
    const word = arena.keyWord(entries[i]!, depth);
    words[i] = word;
    if (word < min) min = word;
    if (word > max) max = word;
    if (i % chunkKeys === chunkKeys - 1) yield;
  }
  if (min === max) {
    const ended = endedFirst(arena, entries, depth + WORD_BYTES);
    return yield* sortInSlices(arena, entries.subarray(ended), chunkKeys, depth + WORD_BYTES);
  }
  const width = Math.floor((max - min) / BUCKETS) + 1;
  const starts = scatter(entries, words, (word) => Math.floor((word - min) / width));
  for (let bucket = 0; bucket < BUCKETS; bucket++) {
    yield;
    const part = entries.subarray(starts[bucket]!, starts[bucket + 1]!);
    if (part.length > chunkKeys) yield* sortInSlices(arena, part, chunkKeys, depth);
    else sortBehind(arena, part, depth, words.subarray(starts[bucket]!, starts[bucket + 1]!));
  }
}

/** Group `entries` and their key bytes (`words`) by bucket. Returns the bucket boundaries as an array of indexes. */
function scatter(entries: Int32Array, words: Uint32Array, bucketOf: (word: number) => number): Uint32Array {
  const starts = new Uint32Array(BUCKETS + 1);
  for (let i = 0; i < words.length; i++) starts[bucketOf(words[i]!) + 1]!++;
  for (let bucket = 0; bucket < BUCKETS; bucket++) starts[bucket + 1]! += starts[bucket]!;
  const next = starts.slice();
  const unsorted = entries.slice();
  const unsortedWords = words.slice();
  for (let i = 0; i < words.length; i++) {
    const place = next[bucketOf(unsortedWords[i]!)]!++;
    entries[place] = unsorted[i]!;
    words[place] = unsortedWords[i]!;
  }
  return starts;
}

/** Sort keys that share their first `depth` bytes. `words`, if given, has the next four bytes of each key. */
function sortBehind(arena: Arena, entries: Int32Array, depth: number, words?: Uint32Array): void {
  const count = entries.length;
  if (count <= COMPARISON_SORT_MAX) {
    entries.sort((a, b) => arena.compare(a, b));
    return;
  }
  const pairs = new BigUint64Array(count);
  // View each 64-bit sort value as two halves. On little-endian CPUs, the high half (the key bytes) comes second.
  const halves = new Uint32Array(pairs.buffer);
  for (let i = 0; i < count; i++) {
    halves[2 * i] = entries[i]!;
    halves[2 * i + 1] = words ? words[i]! : arena.keyWord(entries[i]!, depth);
  }
  pairs.sort();
  for (let i = 0; i < count; i++) entries[i] = halves[2 * i]!;
  for (let from = 0; from < count;) {
    const word = halves[2 * from + 1]!;
    let to = from + 1;
    while (to < count && halves[2 * to + 1] === word) to++;
    if (to - from > 1) {
      const alike = entries.subarray(from, to);
      const ended = endedFirst(arena, alike, depth + WORD_BYTES);
      sortBehind(arena, alike.subarray(ended), depth + WORD_BYTES);
    }
    from = to;
  }
}

/**
 * Moves the keys that are shorter than `depth` bytes to the front, sorts them by length, and returns their count. These
 * keys must differ only in their number of trailing zero bytes.
 */
function endedFirst(arena: Arena, entries: Int32Array, depth: number): number {
  const ended = entries.filter((entry) => arena.keyBytes(entry) < depth);
  if (ended.length > 0) {
    const others = entries.filter((entry) => arena.keyBytes(entry) >= depth);
    entries.set(ended.sort((a, b) => arena.keyBytes(a) - arena.keyBytes(b)));
    entries.set(others, ended.length);
  }
  return ended.length;
}
