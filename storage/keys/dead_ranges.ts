/**
 * Remembers ranges of keys in which a scan has found only tombstones, so that later scans can jump over them.
 *
 * An application that implements a queue deletes its oldest keys, and then asks for its first key. Each such scan would
 * have to step over all tombstones again, until they are removed much later. So the first scan remembers the range that
 * they fill, and a write of a live record takes its key out of the range. The ranges are only a cache: if one is
 * forgotten, the next scan is slower.
 *
 * The LSM engine uses this class for its removals, and the replica store for the tombstones of deleted keys.
 *
 * @module
 */

import { compareBytes } from "../util/bytes.ts";
import { justAfter, keyBefore } from "./neighbours.ts";

/**
 * The minimum length of a run of tombstones that is worth remembering. For shorter runs, a seek costs as much as
 * stepping over them.
 */
export const LONG_RUN = 64;
/** The maximum number of ranges per partition. Beyond it, the least recently used ranges are dropped. */
const MAX_RANGES = 64;

/** The keys from `first` to `last`, both included. */
interface DeadRange {
  readonly first: Uint8Array;
  readonly last: Uint8Array;
  /**
   * The sequence number of the latest `add` call that covered this range, for evicting the least recently used range.
   */
  readonly usedAt: number;
}

export class DeadRanges {
  /** For each partition: ranges that do not overlap, in ascending order. */
  readonly #ranges = new Map<number, DeadRange[]>();
  #calls = 0;

  /** Returns the last key of the range that contains `key`, or with `reverse` its first key. Null if there is none. */
  findEnd(partition: number, key: Uint8Array, reverse = false): Uint8Array | null {
    const ranges = this.#ranges.get(partition) ?? [];
    const range = ranges[firstReaching(ranges, key)];
    if (range === undefined || compareBytes(range.first, key) > 0) return null;
    return reverse ? range.first : range.last;
  }

  /**
   * Remembers that no key from `first` to `last` has a live record now. The two keys may be given in either order, and
   * are copied.
   */
  add(partition: number, first: Uint8Array, last: Uint8Array): void {
    if (compareBytes(first, last) > 0) [first, last] = [last, first];
    const ranges = this.#ranges.get(partition) ?? [];
    const from = firstReaching(ranges, first);
    let to = from;
    for (; to < ranges.length && compareBytes(ranges[to]!.first, last) <= 0; to++) {
      if (compareBytes(ranges[to]!.first, first) < 0) first = ranges[to]!.first;
      if (compareBytes(ranges[to]!.last, last) > 0) last = ranges[to]!.last;
    }
    ranges.splice(from, to - from, { first: first.slice(), last: last.slice(), usedAt: ++this.#calls });
    this.#keep(partition, ranges);
  }

  /** Takes a key out of its range. Call this whenever the key gets a live record. */
  revive(partition: number, key: Uint8Array): void {
    const ranges = this.#ranges.get(partition);
    if (ranges === undefined) return;
    const at = firstReaching(ranges, key);
    const range = ranges[at];
    if (range === undefined || compareBytes(range.first, key) > 0) return;
    const rest: DeadRange[] = [];
    if (compareBytes(range.first, key) < 0) rest.push({ ...range, last: keyBefore(key)!.slice() });
    if (compareBytes(key, range.last) < 0) rest.push({ ...range, first: justAfter(key) });
    ranges.splice(at, 1, ...rest);
    this.#keep(partition, ranges);
  }

  forget(partition: number): void {
    this.#ranges.delete(partition);
  }

  #keep(partition: number, ranges: DeadRange[]): void {
    if (ranges.length > MAX_RANGES) {
      ranges.splice(ranges.indexOf(ranges.reduce((a, b) => b.usedAt < a.usedAt ? b : a)), 1);
    }
    if (ranges.length === 0) this.#ranges.delete(partition);
    else this.#ranges.set(partition, ranges);
  }
}

/** The index of the first range that does not end before `key`. */
function firstReaching(ranges: readonly DeadRange[], key: Uint8Array): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes(ranges[middle]!.last, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
