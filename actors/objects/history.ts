/**
 * The history of an object is the data that is needed only to recognise older copies of the object: tombstones, the
 * list of replaced requests, and the clock entries of actors that wrote none of the siblings. If it were never removed,
 * it would grow larger than the values.
 *
 * The history can be removed when no node holds an older copy any more. `actors/repair/collector.ts` explains how the
 * members find that out. A client may still have a context with a removed clock entry. That context stays valid,
 * because the client's next write adds the entry to the object again.
 *
 * A key may be written again while the members check for older copies. Then only the history that the key had at the
 * start of the check is removed.
 */

import { counterOf } from "./version_vector.ts";
import type { ActorId } from "./ids.ts";
import type { StoredObject } from "./object.ts";
import { CLOCK_ENTRY_BYTES } from "./layout.ts";
import { ENTRY_BYTES, NONE, without } from "./replaced.ts";
import { hasTally, shortened, tallyEntries } from "./tally.ts";

/** An object is cleaned up only if it has at least this many old metadata entries, because a cleanup costs a write. */
export const LONG = 16;
/** Skip the cleanup if an object's values are over 8 times as large as its old metadata. It would save too little. */
const MOST_TIMES = 8;
/**
 * An object with this many unused version vector entries is cleaned up even if its values are large. Otherwise the
 * vector could reach its maximum length.
 */
const MANY_CLOCK_ENTRIES = 128;

/** Whether the object holds nothing but tombstones. */
export function isDeleted({ siblings }: Pick<StoredObject, "siblings">): boolean {
  return siblings.every(({ tombstone }) => tombstone);
}

/**
 * Whether an object has enough old metadata to be worth a cleanup. Old metadata means the ids of replaced writes,
 * version vector entries of actors that wrote no current sibling, and the increments of a counter. It must have at
 * least `least` entries, and must not be tiny compared to the values. Always false for a deleted key.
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
 * Returns the object without its old metadata: the ids of replaced writes and the unused version vector entries. It
 * also compacts a counter's list of increments. Returns null if the key is deleted, so the whole object can go.
 */
export function withoutHistory(object: StoredObject): StoredObject | null {
  if (isDeleted(object)) return null;
  const writers = writersOf(object);
  const { clock, siblings: [first, ...others] } = object;
  const siblings = others.length === 0 && hasTally(first!) ? [shortened(first!)] : object.siblings;
  return { clock: clock.filter(({ actor }) => writers.has(actor)), siblings, replaced: NONE };
}

/** An object's old metadata: the version vector entries that no sibling uses, and the ids of replaced writes. */
export type History = Pick<StoredObject, "clock" | "replaced">;

/** Returns a copy of the object's {@link History}. Keeping the copy does not keep the object's bytes in memory. */
export function historyOf(object: StoredObject): History {
  const writers = writersOf(object);
  return {
    clock: object.clock.filter(({ actor }) => !writers.has(actor)),
    replaced: object.replaced.slice(),
  };
}

/**
 * Removes the entries of `old`, an earlier {@link History} of the object, from the object. Newer entries stay: they may
 * still be needed to recognise older copies of the object. Returns `object` itself if nothing is removed.
 */
export function withoutOldHistory(object: StoredObject, old: History): StoredObject {
  const writers = writersOf(object);
  const clock = object.clock.filter(({ actor, counter }) =>
    counter > counterOf(old.clock, actor) || writers.has(actor)
  );
  const replaced = without(object.replaced, old.replaced);
  const isSame = replaced === object.replaced && clock.length === object.clock.length;
  return isSame ? object : { ...object, clock, replaced };
}

/** The ids of the actors that wrote the object's current versions (its siblings). */
function writersOf({ siblings }: StoredObject): ReadonlySet<ActorId> {
  const writers = new Set<ActorId>();
  for (const { dot, also } of siblings) {
    writers.add(dot.actor);
    also?.forEach(({ actor }) => writers.add(actor));
  }
  return writers;
}
