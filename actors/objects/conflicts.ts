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
 */

import { type Clock, compareDots, join } from "./version_vector.ts";
import type { Seen } from "./context.ts";
import { hasSeen, type Sibling, type SiblingValue, type StoredObject, valueOf } from "./object.ts";
import { ageOf, counted, hasTally } from "./tally.ts";

/** The policy for concurrent writes. All nodes of a cluster use the same policy. */
export type ConflictPolicy = "siblings" | "last-write-wins";

/** All conflict policies. */
export const CONFLICT_POLICIES: readonly ConflictPolicy[] = ["siblings", "last-write-wins"];

/**
 * Returns a version vector of the versions that a write replaces. These are the versions that its client had seen
 * (`context`). With `last-write-wins`, the write also replaces all versions in the stored object `held`.
 */
export function replacedBy(policy: ConflictPolicy, context: Clock, held: StoredObject | null): Clock {
  return policy === "siblings" || held === null ? context : join(context, held.clock);
}

/** Counts the stored values that a write overwrites although its client never saw them (only `last-write-wins`). */
export function unseen(policy: ConflictPolicy, seen: Seen, held: StoredObject | null): number {
  if (policy === "siblings" || held === null) return 0;
  return held.siblings.filter((sibling) => !sibling.tombstone && !hasSeen(seen, sibling)).length;
}

/** The part of an object that a reader gets. */
export interface Shown {
  /** The values, sorted by version id (actor id, then counter). */
  readonly values: readonly SiblingValue[];
  /**
   * The write time of the newest deleted or expired sibling; absent if there is none. Clients that expect a single
   * value, such as Redis clients, see the key as deleted unless one of the `values` was written after this time.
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
  let { siblings } = object;
  const nowMs = siblings.some(canExpire) ? wallMs() ?? -Infinity : -Infinity;
  if (siblings.some(hasTally)) siblings = [counted(siblings, nowMs)];
  else if (policy === "last-write-wins" && siblings.length > 1) {
    siblings = [siblings.reduce((a, b) => isYounger(b, a) ? b : a)];
  }
  const values: SiblingValue[] = [];
  let goneMs = -1;
  for (const sibling of siblings) {
    const { tombstone, expiresMs } = sibling;
    const isGone = tombstone || expiresMs !== undefined && expiresMs <= nowMs;
    if (isGone) goneMs = Math.max(goneMs, ageOf(sibling));
    else values.push(valueOf(sibling));
  }
  return goneMs < 0 ? { values } : { values, goneMs };
}

/** Whether a version has an expiry time. */
export function canExpire({ expiresMs }: Sibling): boolean {
  return expiresMs !== undefined;
}

function isYounger(a: Sibling, b: Sibling): boolean {
  return (ageOf(a) - ageOf(b) || compareDots(a.dot, b.dot)) > 0;
}

/**
 * Returns the most recently written value, for a reader that expects only one. A tie goes to the value that expires
 * last. Returns null if the key does not exist, or if its most recent value was deleted or has expired.
 */
export function youngest({ values, goneMs = -1 }: Shown): SiblingValue | null {
  let found: SiblingValue | null = null;
  for (const one of values) {
    if (one.writtenMs <= goneMs) continue;
    const order = found === null ? 1 : one.writtenMs - found.writtenMs;
    if (order > 0 || order === 0 && (one.expiresMs ?? Infinity) > (found!.expiresMs ?? Infinity)) found = one;
  }
  return found;
}
