/** Short ways to make clocks and to read objects, for tests. */

import { type Clock, type Dot, EMPTY_CLOCK, withDot } from "../version_vector.ts";
import { type SiblingValue, type StoredObject, valueOf } from "../object.ts";

/** Makes a clock that includes these writes, in any order, and all earlier writes of their actors. */
export function clockOf(...dots: readonly Dot[]): Clock {
  return dots.reduce(withDot, EMPTY_CLOCK);
}

/** The values of all siblings except tombstones, sorted by the names (dots) of their versions. */
export function liveValues({ siblings }: StoredObject): SiblingValue[] {
  return siblings.filter(({ tombstone }) => !tombstone).map(valueOf);
}
