/**
 * Version vectors. A version vector says which writes of a key a replica, an object or a client has seen.
 *
 * A dot (actor, n) names one write: the n-th version that the actor created. A version vector is a set of dots, stored
 * as one number per actor: the entry (actor, n) stands for the dots 1 to n of that actor. So the union of two sets has
 * the larger number for each actor (Parker et al. 1983, "Detection of Mutual Inconsistency in Distributed Systems";
 * Dynamo, section 4.4). `object.ts` explains why these numbers alone are not enough.
 *
 * The code calls a version vector a clock. It is a sorted array, because nearly all clocks have one to five entries. An
 * operation returns one of its operands if the result equals it, so `===` shows that nothing has changed.
 */

import type { ActorId } from "./ids.ts";

/** The unique id of one write: the actor that created the version, and that actor's counter. */
export interface Dot {
  readonly actor: ActorId;
  /** The number of the version among all versions that the actor has created, over all keys: 1 to 2^53-1. */
  readonly counter: number;
}

/** A version vector, sorted by actor id. The entry (actor, n) stands for the writes 1 to n of that actor. */
export type Clock = readonly Dot[];

/** The version vector that includes no writes. */
export const EMPTY_CLOCK: Clock = [];

/** Orders dots by actor id, then by counter. The result is negative, zero or positive, as `sort` expects. */
export function compareDots(a: Dot, b: Dot): number {
  if (a.actor !== b.actor) return a.actor < b.actor ? -1 : 1;
  return a.counter - b.counter;
}

/** Whether `n` can be the counter of a dot: a whole number from 1 to 2^53-1. */
export function isCounter(n: number): boolean {
  return Number.isSafeInteger(n) && n >= 1;
}

/** The index of the actor's entry in the clock, or the index at which to insert one. */
function indexOf(clock: Clock, actor: ActorId): number {
  let low = 0;
  let high = clock.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (clock[middle]!.actor < actor) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The counter of the actor's last write that the clock includes; 0 if the clock includes none of its writes. */
export function counterOf(clock: Clock, actor: ActorId): number {
  const entry = clock[indexOf(clock, actor)];
  return entry !== undefined && entry.actor === actor ? entry.counter : 0;
}

/** Whether the clock includes the write `dot`: its entry for the same actor has this counter or a higher one. */
export function covers(clock: Clock, dot: Dot): boolean {
  return dot.counter <= counterOf(clock, dot.actor);
}

/** Adds `dot` and all earlier writes of its actor to a clock. @throws {RangeError} when the counter is invalid */
export function withDot(clock: Clock, dot: Dot): Clock {
  if (!isCounter(dot.counter)) {
    throw new RangeError(`a counter in a version vector must be 1 to 2^53-1, not ${dot.counter}`);
  }
  if (clock.length === 0) return [dot];
  const at = indexOf(clock, dot.actor);
  const present = clock[at]?.actor === dot.actor;
  if (present && clock[at]!.counter >= dot.counter) return clock;
  return [...clock.slice(0, at), dot, ...clock.slice(present ? at + 1 : at)];
}

/** Merges two clocks. The result includes exactly the writes that `a` or `b` includes. */
export function join(a: Clock, b: Clock): Clock {
  if (descends(a, b)) return a;
  if (descends(b, a)) return b;
  const joined: Dot[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length && j < b.length) {
    const x = a[i]!;
    const y = b[j]!;
    if (x.actor === y.actor) {
      joined.push(x.counter >= y.counter ? x : y);
      i++;
      j++;
    } else if (x.actor < y.actor) {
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

/** Whether `a` includes all writes that `b` includes. Also true if the clocks are equal. */
export function descends(a: Clock, b: Clock): boolean {
  if (a === b) return true;
  if (a.length < b.length) return false;
  let i = 0;
  for (const entry of b) {
    while (i < a.length && a[i]!.actor < entry.actor) i++;
    const mine = a[i];
    if (mine === undefined || mine.actor !== entry.actor || mine.counter < entry.counter) return false;
  }
  return true;
}
