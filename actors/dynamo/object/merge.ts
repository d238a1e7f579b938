/**
 * Merges two replicas' objects for one key: the join of dotted version vectors (Preguiça et al. 2010), and one filter
 * for re-sent writes. `object.ts` explains the rules. Merging is commutative, associative and idempotent, so replicas
 * become equal in whatever order they exchange their objects (`tests/models/` checks this).
 */

import { assert } from "../../../storage/util/assert.ts";
import { compareDots, covers, descends, join } from "./version_vector.ts";
import { isAbandoned, type Sibling, type StoredObject } from "./object.ts";

/** Merges two objects of the same key. A merge never fails, even if the result exceeds the size or sibling limits. */
export function merge(a: StoredObject, b: StoredObject): StoredObject {
  if (a === b) return a;
  const vector = join(a.vector, b.vector);
  assert(descends(vector, a.vector) && descends(vector, b.vector), "a merge forgets versions");
  // A sibling stays if both sides hold it, or if the other side has never heard of it.
  const siblings: Sibling[] = b.siblings.filter(({ dot }) => !covers(a.vector, dot));
  for (const mine of a.siblings) {
    const isShared = b.siblings.some(({ dot }) => compareDots(dot, mine.dot) === 0);
    if (isShared || !covers(b.vector, mine.dot)) siblings.push(mine);
  }
  siblings.sort((x, y) => compareDots(x.dot, y.dot));
  return { vector, siblings: siblings.filter((sibling) => !isAbandoned(vector, sibling)) };
}

/** Whether `a` already contains everything that `b` contains. Then a replica that holds `a` need not merge `b`. */
export function includes(a: StoredObject, b: StoredObject): boolean {
  if (!descends(a.vector, b.vector)) return false;
  const { siblings } = merge(a, b);
  return siblings.length === a.siblings.length && siblings.every((sibling, i) => sibling === a.siblings[i]);
}

/** Whether a merge has kept the vector and the very siblings of `part`, and nothing else. Then both encode alike. */
export function isUnchanged(part: StoredObject, merged: StoredObject): boolean {
  return merged.siblings.length === part.siblings.length &&
    merged.siblings.every((sibling, i) => sibling === part.siblings[i]) &&
    descends(part.vector, merged.vector);
}
