/**
 * Most objects are simple: they hold a single value, no optional fields such as an expiry time, and a short version
 * vector. A replica validates such an object without decoding it, because decoding takes longer than storing. And most
 * objects, simple or not, just replace the stored object. The replica then neither decodes the old one nor merges.
 */

import { u16At, u32At, u64At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { isCounter } from "./version_vector.ts";
import { LONG } from "./pruning.ts";
import type { EncodedObject, WriterId } from "./ids.ts";
import {
  BALLOT,
  CRC_AT,
  FLAGS_AT,
  ID_BYTES,
  LENGTH_AT,
  NEEDS_BALLOT,
  OVERWRITE,
  RECENT_IDS,
  SIBLING_BYTES,
  siblingEndAt,
  TIME_AT,
  VECTOR_AT,
  VECTOR_ENTRY_BYTES,
  vectorEndOf,
  VERSION,
} from "./layout.ts";

/**
 * Whether these bytes are a valid object of the common, simple kind: one value with a correct CRC-32C and no optional
 * fields. Its version vector must have fewer than `long` entries.
 */
export function isSimple(record: EncodedObject, long: number = LONG): boolean {
  const vectorEnd = vectorEndOf(record);
  const at = vectorEnd + 4;
  const valueAt = at + SIBLING_BYTES;
  if (
    record[0] !== VERSION || valueAt + u32At(record, at + LENGTH_AT) !== record.length ||
    u32At(record, vectorEnd) !== 1 || (record[at + FLAGS_AT]! & ~OVERWRITE) !== 0 || u16At(record, 1) >= long
  ) return false;
  for (let entry = VECTOR_AT; entry < vectorEnd; entry += VECTOR_ENTRY_BYTES) {
    if (!isCounter(u64At(record, entry + ID_BYTES))) return false;
    if (entry > VECTOR_AT && !isLess(record, entry - VECTOR_ENTRY_BYTES, entry)) return false;
  }
  const vectorEntry = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, at);
  const counter = u64At(record, at + 2);
  return vectorEntry < vectorEnd && isCounter(counter) && counter <= u64At(record, vectorEntry + ID_BYTES) &&
    u64At(record, at + TIME_AT) <= Number.MAX_SAFE_INTEGER &&
    crc32c(record, 0, valueAt) === u32At(record, at + CRC_AT);
}

/** Returns the writer's counter in the version vector of an encoded object; 0 if the writer has no entry. */
export function readCounter(record: EncodedObject, writerId: WriterId): number {
  const vectorEnd = vectorEndOf(record);
  for (let entry = VECTOR_AT; entry < vectorEnd; entry += VECTOR_ENTRY_BYTES) {
    if (RECENT_IDS.read(record, entry) === writerId) return u64At(record, entry + ID_BYTES);
  }
  return 0;
}

/**
 * A fast check that avoids a merge. `newer` must be valid. True if its vector covers the vector of `older`, and `older`
 * knows none of its siblings. The merge would then be `newer`. False for a long vector, which would take longer.
 */
export function replaces(newer: EncodedObject, older: EncodedObject): boolean {
  if (u16At(newer, 1) >= LONG || !isFramed(older)) return false;
  for (let entry = VECTOR_AT, end = vectorEndOf(older); entry < end; entry += VECTOR_ENTRY_BYTES) {
    if (u64At(older, entry + ID_BYTES) > counterFor(newer, older, entry)) return false;
  }
  const firstAt = vectorEndOf(newer) + 4;
  for (let at = firstAt; at < newer.length; at = siblingEndAt(newer, at)) {
    const entry = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(newer, at);
    if (u64At(newer, at + 2) <= counterFor(older, newer, entry)) return false;
  }
  return firstAt < newer.length;
}

/** Whether the format, the counts, the flags and the lengths of a record fit together. */
function isFramed(record: EncodedObject): boolean {
  let count = u32At(record, vectorEndOf(record));
  let at = vectorEndOf(record) + 4;
  for (; count > 0 && at < record.length; count--, at = siblingEndAt(record, at)) {
    const flags = record[at + FLAGS_AT]!;
    if (flags & NEEDS_BALLOT && !(flags & BALLOT)) return false;
  }
  return record[0] === VERSION && count === 0 && at === record.length;
}

/** Returns the counter of `record` for the writer whose id is at the offset `idAt` of `other`; 0 if it has none. */
function counterFor(record: EncodedObject, other: Uint8Array, idAt: number): number {
  for (let entry = VECTOR_AT, end = vectorEndOf(record); entry < end; entry += VECTOR_ENTRY_BYTES) {
    if (isSameId(record, entry, other, idAt)) return u64At(record, entry + ID_BYTES);
  }
  return 0;
}

/** Whether the 16-byte id at offset `a` sorts before the id at offset `b`. */
function isLess(bytes: Uint8Array, a: number, b: number): boolean {
  let i = 0;
  while (i < ID_BYTES && bytes[a + i] === bytes[b + i]) i++;
  return i < ID_BYTES && bytes[a + i]! < bytes[b + i]!;
}

function isSameId(a: Uint8Array, i: number, b: Uint8Array, j: number): boolean {
  for (let n = 0; n < ID_BYTES; n++) if (a[i + n] !== b[j + n]) return false;
  return true;
}
