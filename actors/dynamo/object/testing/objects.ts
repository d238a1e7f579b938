/** Short ways to make vectors and to read objects, for tests. */

import { type Dot, EMPTY_VECTOR, type VersionVector, withDot } from "../version_vector.ts";
import { type SiblingValue, type StoredObject, valueOf } from "../object.ts";

/** Makes a vector that includes these writes, in any order, and all earlier writes of their writers. */
export function clockOf(...dots: readonly Dot[]): VersionVector {
  return dots.reduce(withDot, EMPTY_VECTOR);
}

/** The values of all siblings except tombstones, sorted by the names (dots) of their versions. */
export function liveValues({ siblings }: StoredObject): SiblingValue[] {
  return siblings.filter(({ tombstone }) => !tombstone).map(valueOf);
}
