/**
 * Finds out which background work an encoded object needs. Every write asks this about its old and its new record, so
 * an object with one sibling is not decoded. Bytes that are no object need no work.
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

/** A write asks several questions about the same record, which is then decoded only once. */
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
 * Returns the time of an object's latest version if it is deleted, 0 if it has a long history, and else `Infinity`.
 * With the time of its last write, a busy key would always be at the end of a backlog, and never be pruned.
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
