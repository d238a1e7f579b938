/**
 * The history of an object is the data that is needed only to recognise older copies of the object: tombstones, and
 * the vector entries of writers that wrote none of the siblings. Retry markers are such entries, too. If the history
 * were never removed, it would grow larger than the values.
 *
 * The history can be removed when no node holds an older copy any more. `actors/repair/tombstone_collector.ts` explains
 * how the members find that out. A client may still have a context with a removed vector entry. That context stays
 * valid, because the client's next write adds the entry to the object again.
 *
 * `set`s and atomic changes that are hidden by a later write are removed in the same way, because the key may never be
 * written again.
 *
 * A key may be written again while the members check for older copies. Then only the history that the key had at the
 * start of the check is removed.
 */

import { counterOf } from "./version_vector.ts";
import type { WriterId } from "./ids.ts";
import { findIntent } from "./intent.ts";
import type { Sibling, StoredObject } from "./object.ts";
import { VECTOR_ENTRY_BYTES } from "./layout.ts";
import { findLastChange, findLastOverwrite, hasLostTo } from "./winner.ts";

/** It is worth rewriting an object to remove its unused version vector entries once it has this many. */
export const LONG = 8;
/** Unused vector entries are not worth removing if the values are more than this many times as large. */
const MAX_TIMES = 8;
/**
 * With this many unused version vector entries, they are removed however large the object's values are. Otherwise the
 * vector could reach its maximum length.
 */
const MANY_VECTOR_ENTRIES = 128;

/** Whether the object holds nothing but tombstones. */
export function isDeleted({ siblings }: Pick<StoredObject, "siblings">): boolean {
  return siblings.every(({ tombstone }) => tombstone);
}

/**
 * Whether it is worth rewriting an object to prune it. True if the object has at least `minEntries` unused version
 * vector entries and they are very many or not negligible in size compared to the values. Also true if it holds a
 * hidden write that {@link withoutLosers} removes. Always false for a deleted key, and while a transaction holds
 * the key.
 */
export function hasLongHistory(object: StoredObject, minEntries: number = LONG): boolean {
  const { vector, siblings } = object;
  if (isDeleted(object) || findIntent(siblings)) return false;
  if (withoutLosers(siblings).length < siblings.length) return true;
  if (vector.length < minEntries) return false;
  const vectorEntries = vector.length - writersOf(object).size;
  if (vectorEntries < minEntries) return false;
  const historyBytes = VECTOR_ENTRY_BYTES * vectorEntries;
  const valueBytes = siblings.reduce((sum, { value }) => sum + value.length, 0);
  return valueBytes <= MAX_TIMES * historyBytes || vectorEntries >= MANY_VECTOR_ENTRIES;
}

/**
 * Returns the object without its unused version vector entries and without the hidden writes that
 * {@link withoutLosers} removes. Returns null if the object has only tombstones.
 */
export function withoutHistory(object: StoredObject): StoredObject | null {
  if (isDeleted(object)) return null;
  const writers = writersOf(object);
  const { vector, siblings } = object;
  return {
    vector: vector.filter(({ writerId }) => writers.has(writerId)),
    siblings: withoutLosers(siblings),
  };
}

/**
 * Removes the `set`s that have lost to a later overwrite. Also removes all atomic changes before the last one, unless
 * the last one has `keepsSiblings` set. The last change stays even if it is hidden, because its ballot prevents changes
 * with lower ballots from winning.
 */
export function withoutLosers(siblings: readonly Sibling[]): readonly Sibling[] {
  if (siblings.length < 2 || findIntent(siblings)) return siblings;
  const overwrite = findLastOverwrite(siblings);
  const change = findLastChange(siblings);
  return siblings.filter((sibling) =>
    sibling.ballot ? sibling === change || change!.keepsSiblings : !hasLostTo(sibling, overwrite)
  );
}

/** An object's obsolete metadata: version vector entries that no sibling uses. */
export type ObsoleteMetadata = Pick<StoredObject, "vector">;

/** Returns the object's {@link ObsoleteMetadata}. */
export function findObsoleteMetadata(object: StoredObject): ObsoleteMetadata {
  const writers = writersOf(object);
  return { vector: object.vector.filter(({ writerId }) => !writers.has(writerId)) };
}

/**
 * Removes from an object the obsolete metadata that is listed in `old`. Metadata that was added after `old` was
 * recorded stays. Returns `object` itself if nothing is removed.
 */
export function withoutOldHistory(object: StoredObject, old: ObsoleteMetadata): StoredObject {
  const writers = writersOf(object);
  const vector = object.vector.filter(({ writerId, counter }) =>
    counter > counterOf(old.vector, writerId) || writers.has(writerId)
  );
  return vector.length === object.vector.length ? object : { ...object, vector };
}

/** The ids of the writers that wrote the object's current versions (its siblings). */
function writersOf({ siblings }: StoredObject): ReadonlySet<WriterId> {
  return new Set(siblings.map(({ dot }) => dot.writerId));
}
