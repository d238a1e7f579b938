/**
 * The policy for concurrent writes.
 *
 * With `siblings`, all concurrent values are kept and shown, until a client reads them and writes the key again.
 *
 * `last-write-wins` is for users who prefer losing a write to resolving conflicts. A write then replaces everything
 * that its coordinator holds under the key, whether the client has seen it or not. The node counts the values that are
 * lost in this way. Replicas may still have several siblings, if clients wrote through different coordinators. Then a
 * reader gets only the newest: the one with the latest creation time, by the clock of the node that created it, or at
 * equal times the one whose version has the greater name (dot). Merging does not depend on the policy. So replicas
 * become equal whatever their wall clocks say, and a change of the policy loses no stored data.
 *
 * Expiry follows three rules, which are the same at all ports:
 *  - A value that has expired, and its tombstone, hide no sibling (except as the newest one of `last-write-wins`). So
 *    a change of the expiry time that the expirer has missed keeps the value alive.
 *  - Of concurrent changes of one value's expiry time, the latest expiry time counts.
 *  - A change of the expiry time writes no new value. So it is void beside a younger `set` or `delete` of all values,
 *    which counts as coming after the change. A write with a context never voids it: its client may not have seen the
 *    value, and the value would be lost.
 */

import { compareDots, join, type VersionVector } from "./version_vector.ts";
import type { CausalContext } from "./context.ts";
import { isDeleted } from "./history.ts";
import { hasSeen, type Sibling, type SiblingValue, type StoredObject, valueOf } from "./object.ts";
import { counted, isCounting } from "./tally.ts";
import { compareAges, writeTimeOf } from "./age.ts";

/** The policy for concurrent writes. All nodes of a cluster use the same policy. */
export type ConflictPolicy = "siblings" | "last-write-wins";

/** All conflict policies. */
export const CONFLICT_POLICIES: readonly ConflictPolicy[] = ["siblings", "last-write-wins"];

/**
 * Returns a version vector of the versions that a write replaces. These are the versions that its client had seen
 * (`context`). With `last-write-wins`, the write also replaces all versions in the stored object `held`.
 */
export function replacedBy(
  policy: ConflictPolicy,
  context: VersionVector,
  held: StoredObject | null,
): VersionVector {
  return policy === "siblings" || held === null ? context : join(context, held.vector);
}

/** Counts the stored values that a write overwrites although its client never saw them (only `last-write-wins`). */
export function unseen(policy: ConflictPolicy, seen: CausalContext, held: StoredObject | null): number {
  if (policy === "siblings" || held === null) return 0;
  return held.siblings.filter((sibling) => !sibling.tombstone && !hasSeen(seen, sibling)).length;
}

/** The part of an object that a reader gets. */
export interface Shown {
  /** The values, sorted by version id (writer id, then counter). */
  readonly values: readonly SiblingValue[];
  /**
   * The time of the newest delete among the siblings; absent if there is none. Clients that expect a single value,
   * such as Redis clients, see the key as deleted if all `values` were written before this time.
   */
  readonly goneMs?: number;
}

/**
 * Returns the values of an object that are shown to a reader: all of them, or with `last-write-wins` only the newest.
 * A counter has only one value, whatever the policy is. Expired values are left out. `wallMs` returns the current time,
 * and is called only if a value can expire. If it returns null, the time is not known and no value counts as expired.
 */
export function shownValues(
  policy: ConflictPolicy,
  object: StoredObject,
  wallMs: () => number | null,
): Shown {
  const nowMs = object.siblings.some(canExpire) ? wallMs() ?? -Infinity : -Infinity;
  let siblings = effective(object, nowMs);
  if (policy === "last-write-wins" && siblings.length > 1) {
    siblings = [siblings.reduce((a, b) => isYounger(b, a) ? b : a)];
  }
  const values: SiblingValue[] = [];
  let goneMs = -1;
  for (const sibling of siblings) {
    const { tombstone, expiresMs } = sibling;
    if (tombstone && expiresMs === undefined) goneMs = Math.max(goneMs, writeTimeOf(sibling));
    else if (!tombstone && (expiresMs ?? Infinity) > nowMs) values.push(valueOf(sibling));
  }
  return goneMs < 0 ? { values } : { values, goneMs };
}

/**
 * When all values of an object have expired, in milliseconds since the Unix epoch. Infinity if one never expires, or if
 * the object has only tombstones. 0 if it holds only values that no reader gets.
 */
export function expiresAt(object: StoredObject): number {
  if (isDeleted(object)) return Infinity;
  let lastMs = 0;
  for (const { tombstone, expiresMs } of effective(object, Infinity)) {
    if (!tombstone) lastMs = Math.max(lastMs, expiresMs ?? Infinity);
  }
  return lastMs;
}

/** The siblings that decide what readers get at `nowMs`. A counter has one. Void changes of expiry are left out. */
function effective({ siblings }: StoredObject, nowMs: number): readonly Sibling[] {
  if (isCounting(siblings, nowMs)) return [counted(siblings, nowMs)];
  return siblings.length < 2 ? siblings : siblings.filter((one) => !siblings.some((by) => voids(by, one)));
}

/** Whether `change` only changed when a value expires, and `by` has replaced that value or keeps it for longer. */
function voids(by: Sibling, change: Sibling): boolean {
  const { writtenAtMs, tombstone, crc32c } = change;
  if (writtenAtMs === undefined || tombstone) return false;
  if (by.isOverwrite && writeTimeOf(by) > writtenAtMs) return true;
  return by.writtenAtMs === writtenAtMs && !by.tombstone && by.crc32c === crc32c && isYounger(by, change);
}

/** Whether a version has an expiry time. */
export function canExpire({ expiresMs }: Sibling): boolean {
  return expiresMs !== undefined;
}

function isYounger(a: Sibling, b: Sibling): boolean {
  return (compareAges(a, b) || compareDots(a.dot, b.dot)) > 0;
}

/**
 * Returns the most recently written value, for a reader that expects only one. A tie goes to the value that expires
 * last. Returns null if the key does not exist, or if it was deleted after that value was written.
 */
export function youngest({ values, goneMs = -1 }: Shown): SiblingValue | null {
  let found: SiblingValue | null = null;
  for (const one of values) {
    if (one.writtenMs >= goneMs && (found === null || compareAges(one, found) > 0)) found = one;
  }
  return found;
}
