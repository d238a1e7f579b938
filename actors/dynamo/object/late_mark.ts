/**
 * The late mark: a replica sets it on a record whose last atomic change may have arrived after the replica learned of a
 * later term (`actors/dynamo/atomic/reading.ts` explains why).
 *
 * The mark is one bit of the record's first byte, so it becomes durable together with the object. The decoder and the
 * hash ignore it. The mark is meaningless on any other replica, so each replica sets or clears it when it stores a
 * record.
 */

import type { EncodedObject } from "./ids.ts";
import { LATE_MARK } from "./layout.ts";

export function hasLateMark(record: EncodedObject): boolean {
  return (record[0]! & LATE_MARK) !== 0;
}

/** Returns the record with its late mark set or cleared. Copies the record only if the mark changes, which is rare. */
export function withLateMark(record: EncodedObject, isLate: boolean): EncodedObject {
  return hasLateMark(record) === isLate ? record : record.with(0, record[0]! ^ LATE_MARK);
}
