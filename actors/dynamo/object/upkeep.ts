/**
 * Determines which background work (expiry, tombstone collection, pruning) an encoded object needs. Every write checks
 * both its old and its new record, so for speed an object with one sibling is usually inspected without decoding it. A
 * record that is not a valid object needs no work.
 */

import { u16At, u32At, u64At } from "../../../storage/util/bytes.ts";
import { decodeObject, ObjectFormatError } from "./codec.ts";
import { expiresAt } from "./conflicts.ts";
import type { EncodedObject } from "./ids.ts";
import {
  EXPIRES,
  FLAGS_AT,
  SIBLING_BYTES,
  TIME_AT,
  TOMBSTONE,
  VECTOR_AT,
  VECTOR_ENTRY_BYTES,
} from "./layout.ts";
import type { StoredObject } from "./object.ts";
import { hasLongHistory, isDeleted, LONG } from "./pruning.ts";

/** Caches decoded records, because one write calls several of these functions on the same record. */
const decoded = new WeakMap<EncodedObject, StoredObject>();

/** Like `isDeleted`, for an encoded object. */
export function readIsDeleted(record: EncodedObject): boolean {
  const at = onlySiblingAt(record);
  if (at >= 0) return (record[at + FLAGS_AT]! & TOMBSTONE) !== 0;
  const object = tryDecode(record);
  return object !== null && isDeleted(object);
}

/** Like `expiresAt`, for an encoded object. */
export function readExpiresMs(record: EncodedObject): number {
  const at = onlySiblingAt(record);
  if (at < 0) {
    const object = tryDecode(record);
    return object === null ? Infinity : expiresAt(object);
  }
  const expires = (record[at + FLAGS_AT]! & (TOMBSTONE | EXPIRES)) === EXPIRES;
  return expires ? u64At(record, at + SIBLING_BYTES) : Infinity;
}

/**
 * Returns the time by which garbage collection orders an object: the time of its latest version if it is deleted, 0 if
 * it needs pruning ({@link hasLongHistory}), and otherwise `Infinity`. Pruning uses 0 rather than the time of the last
 * write, because a frequently written key would otherwise stay at the end of the backlog and never be pruned.
 */
export function readRemovableMs(record: EncodedObject, longHistory: number = LONG): number {
  const at = onlySiblingAt(record);
  if (at >= 0 && record[at + FLAGS_AT]! & TOMBSTONE) return u64At(record, at + TIME_AT);
  if (at >= 0 && u16At(record, 1) < longHistory) return Infinity;
  const object = tryDecode(record);
  if (object === null) return Infinity;
  if (!isDeleted(object)) return hasLongHistory(object, longHistory) ? 0 : Infinity;
  return object.siblings.reduce((latestMs, { wallMs }) => Math.max(latestMs, wallMs), 0);
}

/** Returns the position of the only sibling; -1 if the object has none or several. */
function onlySiblingAt(record: EncodedObject): number {
  const countAt = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1);
  return u32At(record, countAt) === 1 ? countAt + 4 : -1;
}

function tryDecode(record: EncodedObject): StoredObject | null {
  try {
    if (!decoded.has(record)) decoded.set(record, decodeObject(record));
    return decoded.get(record)!;
  } catch (error) {
    if (error instanceof ObjectFormatError) return null;
    throw error;
  }
}
