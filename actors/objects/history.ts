/**
 * The history of an object is the data that is needed only to recognise older copies of the object: tombstones, the
 * list of replaced requests, and the clock entries of actors that wrote none of the siblings. If it were never removed,
 * it would grow larger than the values.
 *
 * The history can be removed when no node holds an older copy any more. `actors/repair/collector.ts` explains how the
 * members find that out. A client may still have a context with a removed clock entry. That context stays valid,
 * because the client's next write adds the entry to the object again.
 */

import type { ActorId } from "./ids.ts";
import type { StoredObject } from "./object.ts";
import { CLOCK_ENTRY_BYTES } from "./layout.ts";
import { ENTRY_BYTES, NONE } from "./replaced.ts";
import { hasTally, shortened, tallyEntries } from "./tally.ts";

/** An object's old metadata is removed only if it has at least this many entries, because removal costs a write. */
export const LONG = 16;
/** Old metadata is not worth removing if the object's values are more than this many times as large as it. */
const MOST_TIMES = 8;
/** This many unused version vector entries are removed even from a large object, as the vector has a maximum length. */
const MANY_CLOCK_ENTRIES = 128;

/** Whether the object holds nothing but tombstones. */
export function isDeleted({ siblings }: Pick<StoredObject, "siblings">): boolean {
  return siblings.every(({ tombstone }) => tombstone);
}

/**
 * Whether the object has so many old entries that they should be removed: replaced requests, clock entries of actors
 * that wrote none of the siblings, and increments of a counter. False if there are fewer than `least`, or if they are
 * small compared to the values. Also false if the object holds only tombstones, because then it is removed as a whole.
 */
export function hasLongHistory(object: StoredObject, least: number = LONG): boolean {
  const { clock, siblings, replaced } = object;
  const writes = replaced.length / ENTRY_BYTES + (siblings.length === 1 ? tallyEntries(siblings[0]!) : 0);
  if (writes + clock.length < least || isDeleted(object)) return false;
  const clockEntries = clock.length - writersOf(object).size;
  if (writes + clockEntries < least) return false;
  const historyBytes = ENTRY_BYTES * writes + CLOCK_ENTRY_BYTES * clockEntries;
  const valueBytes = siblings.reduce((sum, { value }) => sum + value.length, 0);
  return valueBytes <= MOST_TIMES * historyBytes || clockEntries >= MANY_CLOCK_ENTRIES;
}

/**
 * Returns the object without the entries that {@link hasLongHistory} counts. The increments of a counter are added up
 * to fewer entries. Returns null if the object holds only tombstones, because then it can be removed as a whole.
 */
export function withoutHistory(object: StoredObject): StoredObject | null {
  if (isDeleted(object)) return null;
  const writers = writersOf(object);
  const { clock, siblings: [first, ...others] } = object;
  const siblings = others.length === 0 && hasTally(first!) ? [shortened(first!)] : object.siblings;
  return { clock: clock.filter(({ actor }) => writers.has(actor)), siblings, replaced: NONE };
}

/** The ids of all actors that created versions which are still siblings. */
function writersOf({ siblings }: StoredObject): ReadonlySet<ActorId> {
  const writers = new Set<ActorId>();
  for (const { dot, also } of siblings) {
    writers.add(dot.actor);
    also?.forEach(({ actor }) => writers.add(actor));
  }
  return writers;
}
