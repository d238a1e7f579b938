/**
 * Merges two replicas' objects for one key. `object.ts` explains the rules. Merging is commutative, associative and
 * idempotent, so replicas become equal in whatever order they exchange their objects. This holds as long as no object's
 * list of overwritten writes exceeds its maximum length.
 */

import { type Clock, compareDots, covers, descends, type Dot, join } from "./version_vector.ts";
import type { RequestId } from "./ids.ts";
import { coversAny, dotsOf, type Sibling, type StoredObject } from "./object.ts";
import { has, join as joinReplaced, type Replaced, withWrites } from "./replaced.ts";
import { longerCopy } from "./tally.ts";

/** Merges two objects of the same key. A merge never fails, even if the result exceeds the size or sibling limits. */
export function merge(a: StoredObject, b: StoredObject): StoredObject {
  if (a === b) return a;
  const siblings: Sibling[] = [];
  const gone: Sibling[] = [];
  for (const mine of a.siblings) {
    const theirs = sameWrite(b, mine);
    const kept = theirs === undefined
      ? coversAny(b.clock, mine) ? null : mine
      : combined(mine, a.clock, theirs, b.clock);
    if (kept !== null) siblings.push(kept);
    else gone.push(mine, ...(theirs === undefined ? [] : [theirs]));
  }
  for (const theirs of b.siblings) {
    if (sameWrite(a, theirs) !== undefined) continue; // the first loop has merged this sibling
    if (coversAny(a.clock, theirs)) gone.push(theirs);
    else siblings.push(theirs);
  }
  if (siblings.length === 0) siblings.push(...survivors(gone));
  siblings.sort((x, y) => compareDots(x.dot, y.dot));
  return withoutReplaced(join(a.clock, b.clock), siblings, gone, joinReplaced(a.replaced, b.replaced));
}

/** Finds the object's sibling that comes from the same client write: it has the same version id or request id. */
function sameWrite({ siblings }: StoredObject, { dot, requestId }: Sibling): Sibling | undefined {
  return siblings.find((one) => compareDots(one.dot, dot) === 0) ??
    siblings.find((one) => one.requestId === requestId);
}

/**
 * Combines two replicas' copies of one client write. `own` and `other` are the version vectors of the objects that hold
 * `mine` and `theirs`. A retried write can have several version ids. If a replica's vector covers an id that only the
 * other copy has, that replica has seen the write overwritten, and the result is null.
 */
function combined(mine: Sibling, own: Clock, theirs: Sibling, other: Clock): Sibling | null {
  if (mine.also === undefined && theirs.also === undefined && compareDots(mine.dot, theirs.dot) === 0) {
    return longerCopy(mine, theirs);
  }
  const lacks = (sibling: Sibling) => (dot: Dot) =>
    !dotsOf(sibling).some((one) => compareDots(one, dot) === 0);
  const added = dotsOf(theirs).filter(lacks(mine));
  if (added.some((dot) => covers(own, dot))) return null;
  if (dotsOf(mine).filter(lacks(theirs)).some((dot) => covers(other, dot))) return null;
  return added.length === 0 && copyOf(mine, theirs) === mine ? mine : withAllDots(mine, theirs);
}

/** Combines two copies of a retried write into one sibling that carries the version ids of both. */
function withAllDots(a: Sibling, b: Sibling): Sibling {
  const dots = [...dotsOf(a), ...dotsOf(b)].sort(compareDots);
  const [dot, ...also] = dots.filter((one, at) => at === 0 || compareDots(dots[at - 1]!, one) !== 0);
  return { ...copyOf(a, b), dot: dot!, ...(also.length > 0 && { also }) };
}

/** Chooses between two copies of a retried write by the smaller version id, so that all replicas keep the same one. */
function copyOf(a: Sibling, b: Sibling): Sibling {
  const order = compareDots(a.dot, b.dot);
  return order === 0 ? longerCopy(a, b) : order < 0 ? a : b;
}

/**
 * Restores siblings when a merge would leave none, because each object regards the other's siblings as overwritten.
 * This can happen when the retry of a write has overwritten the first attempt. Keeps one sibling per client write.
 */
function survivors(gone: readonly Sibling[]): Sibling[] {
  const kept = new Map<RequestId, Sibling>();
  for (const sibling of gone) {
    const same = kept.get(sibling.requestId);
    kept.set(sibling.requestId, same === undefined ? sibling : withAllDots(same, sibling));
  }
  return [...kept.values()];
}

/**
 * Builds the merged object. `known` lists the request ids of overwritten writes. A sibling with one of these ids is a
 * late retry, and is dropped. `gone` holds the siblings that the merge has already found to be overwritten. The result
 * lists the dropped siblings and those in `gone` as overwritten, too.
 *
 * Exception: if this would drop every sibling, a client has reused a request id for different writes. Then all siblings
 * are kept, because an extra value does less harm than a lost one.
 */
function withoutReplaced(
  clock: Clock,
  siblings: readonly Sibling[],
  gone: readonly Sibling[],
  known: Replaced,
): StoredObject {
  const late = siblings.filter(({ requestId }) => has(known, requestId));
  const isNone = late.length === 0 || late.length === siblings.length;
  return {
    clock,
    siblings: isNone ? siblings : siblings.filter((sibling) => !late.includes(sibling)),
    replaced: withWrites(known, isNone ? gone : [...gone, ...late]),
  };
}

/** Whether `a` already contains everything that `b` contains. Then a replica that holds `a` need not merge `b`. */
export function includes(a: StoredObject, b: StoredObject): boolean {
  if (!descends(a.clock, b.clock)) return false;
  const { siblings, replaced } = merge(a, b);
  return replaced === a.replaced && siblings.length === a.siblings.length &&
    siblings.every((sibling, i) => sibling === a.siblings[i]);
}
