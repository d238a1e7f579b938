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
  const siblings: Sibling[] = b.siblings.filter(({ dot }) => !covers(a.vector, dot));
  for (const mine of a.siblings) if (survives(mine, b)) siblings.push(mine);
  siblings.sort((x, y) => compareDots(x.dot, y.dot));
  return { vector, siblings: siblings.filter((sibling) => !isAbandoned(vector, sibling)) };
}

/** A sibling survives a merge if the other object holds it too, or has never heard of it. */
function survives({ dot }: Sibling, other: StoredObject): boolean {
  return !covers(other.vector, dot) || other.siblings.some((sibling) => compareDots(sibling.dot, dot) === 0);
}

/** Whether `a` already contains everything that `b` contains. Then a replica that holds `a` need not merge `b`. */
export function includes(a: StoredObject, b: StoredObject): boolean {
  return descends(a.vector, b.vector) &&
    a.siblings.every((mine) => survives(mine, b) && !isAbandoned(a.vector, mine));
}

/**
 * Whether the merge result `merged` has the same vector and the identical sibling objects as its input `part`. If so,
 * both have the same encoding.
 */
export function isUnchanged(part: StoredObject, merged: StoredObject): boolean {
  return merged.siblings.length === part.siblings.length &&
    merged.siblings.every((sibling, i) => sibling === part.siblings[i]) &&
    descends(part.vector, merged.vector);
}
