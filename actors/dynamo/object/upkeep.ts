/**
 * Determines which background work (expiry, tombstone collection, pruning) an encoded object needs. Every write checks
 * both its old and its new record, so for speed an object with one sibling, or one version and an intent, is usually
 * inspected without decoding it. A record that is not a valid object needs no work.
 */

import { u16At, u32At, u64At } from "../../../storage/util/bytes.ts";
import { decodeObject, ObjectFormatError } from "./codec.ts";
import { expiresAt } from "./conflicts.ts";
import type { EncodedObject } from "./ids.ts";
import { BEGAN_AT, findIntent, heldSinceMs, ORPHAN_MS } from "./intent.ts";
import {
  EXPIRES,
  FLAGS_AT,
  INTENT_HEADER_BYTES,
  INTENT_MARK,
  SIBLING_BYTES,
  siblingEndAt,
  TIME_AT,
  TOMBSTONE,
  TYPED,
  valueAt,
  vectorEndOf,
} from "./layout.ts";
import type { StoredObject } from "./object.ts";
import { hasLongHistory, isDeleted, LONG } from "./pruning.ts";
import { chooseWinner } from "./winner.ts";

/** Caches decoded records, because one write calls several of these functions on the same record. */
const decoded = new WeakMap<EncodedObject, StoredObject>();

/** Like `isDeleted`, for an encoded object. */
export function readIsDeleted(record: EncodedObject): boolean {
  const at = onlySiblingAt(record);
  if (at >= 0) return (record[at + FLAGS_AT]! & TOMBSTONE) !== 0;
  if (usualIntentAt(record) >= 0) return false;
  const object = tryDecode(record);
  return object !== null && isDeleted(object);
}

/** Like `expiresAt`, for an encoded object. */
export function readExpiresMs(record: EncodedObject): number {
  const at = onlySiblingAt(record);
  if (at >= 0) {
    const expires = (record[at + FLAGS_AT]! & (TOMBSTONE | EXPIRES)) === EXPIRES;
    return expires ? u64At(record, at + SIBLING_BYTES) : Infinity;
  }
  const intentAt = usualIntentAt(record);
  if (intentAt >= 0) {
    const beganUs = u64At(record, typeAt(record, intentAt) + INTENT_HEADER_BYTES + BEGAN_AT);
    return heldSinceMs(u64At(record, intentAt + TIME_AT), beganUs) + ORPHAN_MS;
  }
  const object = tryDecode(record);
  return object === null ? Infinity : expiresAt(object);
}

/**
 * Returns the time until which a key exists for Redis clients, who see only its winning version: 0 if it does not
 * exist, and `Infinity` if it never expires. Returns null if the key has an intent, or if its winner expires at another
 * time than the whole object, which is the only time that a store indexes.
 */
export function readExistsUntilMs(record: EncodedObject): number | null {
  const at = onlySiblingAt(record);
  if (at >= 0 && !hasIntentAt(record, at)) return readIsDeleted(record) ? 0 : readExpiresMs(record);
  if (usualIntentAt(record) >= 0) return null;
  const object = tryDecode(record);
  if (object === null || findIntent(object.siblings) !== undefined) return null;
  const winner = chooseWinner(object.siblings);
  if (winner === undefined || winner.tombstone) return 0;
  if (winner.expiresMs === undefined) return Infinity;
  return winner.expiresMs === expiresAt(object) ? winner.expiresMs : null;
}

/** Whether a transaction holds the key of an encoded object. */
export function readIsHeld(record: EncodedObject): boolean {
  const at = onlySiblingAt(record);
  if (at >= 0) return hasIntentAt(record, at);
  return usualIntentAt(record) >= 0 || findIntent(tryDecode(record)?.siblings ?? []) !== undefined;
}

function hasIntentAt(record: EncodedObject, siblingAt: number): boolean {
  return (record[siblingAt + FLAGS_AT]! & TYPED) !== 0 && record[typeAt(record, siblingAt)] === INTENT_MARK;
}

/** Returns the position of the field that holds a sibling's content type or its intent. */
function typeAt(record: EncodedObject, siblingAt: number): number {
  return valueAt(record, siblingAt + SIBLING_BYTES, record[siblingAt + FLAGS_AT]! & EXPIRES);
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
  if (usualIntentAt(record) >= 0) return Infinity;
  const object = tryDecode(record);
  if (object === null) return Infinity;
  if (!isDeleted(object)) return hasLongHistory(object, longHistory) ? 0 : Infinity;
  return object.siblings.reduce((latestMs, { wallMs }) => Math.max(latestMs, wallMs), 0);
}

/** Returns the position of the only sibling; -1 if the object has none or several. */
function onlySiblingAt(record: EncodedObject): number {
  const countAt = vectorEndOf(record);
  return u32At(record, countAt) === 1 ? countAt + 4 : -1;
}

/** Returns the position of the intent if it follows the object's only version, as after a prepare; otherwise -1. */
export function usualIntentAt(record: EncodedObject): number {
  const countAt = vectorEndOf(record);
  if (u32At(record, countAt) !== 2 || hasIntentAt(record, countAt + 4)) return -1;
  const at = siblingEndAt(record, countAt + 4);
  return hasIntentAt(record, at) && siblingEndAt(record, at) === record.length ? at : -1;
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
