/**
 * Version vectors. A version vector says which writes of a key a replica, an object or a client has seen.
 *
 * A dot (writer, n) names one write: the n-th version that the writer created. A version vector is a set of dots,
 * stored as one number per writer: the entry (writer, n) stands for the dots 1 to n of that writer. So the union of two
 * sets has the larger number for each writer (Parker et al. 1983, "Detection of Mutual Inconsistency in Distributed
 * Systems"; Dynamo, section 4.4). `object.ts` explains why these numbers alone are not enough.
 *
 * A version vector is a sorted array, because nearly all vectors have one to five entries. An
 * operation returns one of its operands if the result equals it, so `===` shows that nothing has changed.
 */

import type { WriterId } from "./ids.ts";

/** The unique id of one write: the writer that created the version, and that writer's counter. */
export interface Dot {
  readonly writerId: WriterId;
  /** The number of the version among all versions that the writer has created, over all keys: 1 to 2^53-1. */
  readonly counter: number;
}

/** A version vector, sorted by writer id. The entry (writer, n) stands for the writes 1 to n of that writer. */
export type VersionVector = readonly Dot[];

/** The version vector that includes no writes. */
export const EMPTY_VECTOR: VersionVector = [];

/** Orders dots by writer id, then by counter. The result is negative, zero or positive, as `sort` expects. */
export function compareDots(a: Dot, b: Dot): number {
  if (a.writerId !== b.writerId) return a.writerId < b.writerId ? -1 : 1;
  return a.counter - b.counter;
}

/** Whether `n` can be the counter of a dot: a whole number from 1 to 2^53-1. */
export function isCounter(n: number): boolean {
  return Number.isSafeInteger(n) && n >= 1;
}

/** The index of the writer's entry in the vector, or the index at which to insert one. */
function indexOf(vector: VersionVector, writerId: WriterId): number {
  let low = 0;
  let high = vector.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (vector[middle]!.writerId < writerId) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The counter of the writer's last write that the vector includes; 0 if the vector includes none of its writes. */
export function counterOf(vector: VersionVector, writerId: WriterId): number {
  const entry = vector[indexOf(vector, writerId)];
  return entry !== undefined && entry.writerId === writerId ? entry.counter : 0;
}

/** Whether the vector includes the write `dot`: its entry for the same writer has this counter or a higher one. */
export function covers(vector: VersionVector, dot: Dot): boolean {
  return dot.counter <= counterOf(vector, dot.writerId);
}

/** Adds `dot` and all earlier writes of its writer to a vector. @throws {RangeError} when the counter is invalid */
export function withDot(vector: VersionVector, dot: Dot): VersionVector {
  if (!isCounter(dot.counter)) {
    throw new RangeError(`a counter in a version vector must be 1 to 2^53-1, not ${dot.counter}`);
  }
  if (vector.length === 0) return [dot];
  const at = indexOf(vector, dot.writerId);
  const present = vector[at]?.writerId === dot.writerId;
  if (present && vector[at]!.counter >= dot.counter) return vector;
  if (!present) return vector.toSpliced(at, 0, dot);
  return vector.map((entry, index) => index === at ? dot : entry); // several times faster than `with`
}

/** Merges two vectors. The result includes exactly the writes that `a` or `b` includes. */
export function join(a: VersionVector, b: VersionVector): VersionVector {
  if (descends(a, b)) return a;
  if (descends(b, a)) return b;
  const joined: Dot[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length && j < b.length) {
    const x = a[i]!;
    const y = b[j]!;
    if (x.writerId === y.writerId) {
      joined.push(x.counter >= y.counter ? x : y);
      i++;
      j++;
    } else if (x.writerId < y.writerId) {
      joined.push(x);
      i++;
    } else {
      joined.push(y);
      j++;
    }
  }
  while (i < a.length) joined.push(a[i++]!);
  while (j < b.length) joined.push(b[j++]!);
  return joined;
}

/** Whether `a` includes all writes that `b` includes. Also true if the vectors are equal. */
export function descends(a: VersionVector, b: VersionVector): boolean {
  if (a === b) return true;
  if (a.length < b.length) return false;
  let i = 0;
  for (const entry of b) {
    while (i < a.length && a[i]!.writerId < entry.writerId) i++;
    const mine = a[i];
    if (mine === undefined || mine.writerId !== entry.writerId || mine.counter < entry.counter) return false;
  }
  return true;
}
