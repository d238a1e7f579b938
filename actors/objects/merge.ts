/**
 * Merges what two replicas know about one key. `object.ts` explains the rules. Merging is commutative, associative and
 * idempotent, as long as no list of replaced requests exceeds its maximum length. So replicas become equal in whatever
 * order they exchange their objects.
 */

import { type Clock, compareDots, covers, descends, type Dot, join } from "./clock.ts";
import type { RequestId } from "./ids.ts";
import { coversAny, dotsOf, type Sibling, type StoredObject } from "./object.ts";
import { has, join as joinReplaced, type Replaced, withWrites } from "./replaced.ts";
import { longerCopy } from "./tally.ts";

/** Merges two objects of the same key. The limits on objects do not apply here: a merge is never refused. */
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

/** Finds the sibling of an object that comes from the same client write as the given one, maybe under another dot. */
function sameWrite({ siblings }: StoredObject, { dot, requestId }: Sibling): Sibling | undefined {
  return siblings.find((one) => compareDots(one.dot, dot) === 0) ??
    siblings.find((one) => one.requestId === requestId);
}

/**
 * Combines two copies of one write: `mine`, from an object with the version vector `own`, and `theirs`, from one with
 * the vector `other`. Returns null if either object knows that the write was replaced. That is the case if its vector
 * includes a version id (dot) of the other copy that its own copy lacks.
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

/** Combines two siblings of the same write into one that has the dots of both. */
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
 * Chooses the siblings to keep if each of two objects says that all siblings of the other were replaced. This happens
 * if a retried write has replaced its own first version. One sibling of each write is kept, with all its dots.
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
 * Makes an object from `siblings`, but leaves out late retries: siblings whose request id is in `known`, the list of
 * replaced writes. Adds to this list the siblings that were left out, and the replaced siblings in `gone`. If all
 * siblings seem to be late retries, a client has used one request id for several writes. Then all siblings are kept,
 * because an additional value does less harm than a lost one.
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
