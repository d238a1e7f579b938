/**
 * Most objects are simple: they hold a single value, no optional fields such as an expiry time, and a short version
 * vector. This module has two shortcuts for them. A replica validates a simple object without decoding
 * it, because decoding takes longer than storing. And if a new object just overwrites the only value of the stored
 * object, the replica stores the new object without a merge.
 */

import { u16At, u32At, u64At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { isCounter } from "./version_vector.ts";
import { LONG } from "./pruning.ts";
import type { EncodedObject, WriterId } from "./ids.ts";
import {
  CRC_AT,
  FLAGS_AT,
  ID_BYTES,
  LENGTH_AT,
  OVERWRITE,
  SIBLING_BYTES,
  TIME_AT,
  VECTOR_AT,
  VECTOR_ENTRY_BYTES,
  VERSION,
  writerIdAt,
} from "./layout.ts";

/**
 * Whether these bytes are a valid object of the common, simple kind: one value with a correct CRC-32C and no optional
 * fields. Its version vector must have fewer than `long` entries.
 */
export function isSimple(record: EncodedObject, long: number = LONG): boolean {
  const vectorEnd = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1);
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
  const vectorEnd = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1);
  for (let entry = VECTOR_AT; entry < vectorEnd; entry += VECTOR_ENTRY_BYTES) {
    if (writerIdAt(record, entry) === writerId) return u64At(record, entry + ID_BYTES);
  }
  return 0;
}

/**
 * A fast check that avoids a merge. `newer` must be simple. True if `older` has a single version, the vector of `newer`
 * covers the vector of `older`, and `older` does not know the version of `newer`. The merge would then be `newer`.
 */
export function replaces(newer: EncodedObject, older: EncodedObject): boolean {
  const newerEnd = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(newer, 1);
  const olderEnd = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(older, 1);
  const olderAt = olderEnd + 4;
  if (
    older[0] !== VERSION || u32At(older, olderEnd) !== 1 || (older[olderAt + FLAGS_AT]! & ~OVERWRITE) !== 0 ||
    olderAt + SIBLING_BYTES + u32At(older, olderAt + LENGTH_AT) !== older.length
  ) return false;
  const writerAt = VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(newer, newerEnd + 4);
  let at = VECTOR_AT;
  for (let entry = VECTOR_AT; entry < olderEnd; entry += VECTOR_ENTRY_BYTES) {
    while (at < newerEnd && !isSameId(older, entry, newer, at)) at += VECTOR_ENTRY_BYTES;
    if (at === newerEnd) return false;
    const maxCounter = at === writerAt ? u64At(newer, newerEnd + 6) - 1 : u64At(newer, at + ID_BYTES);
    if (u64At(older, entry + ID_BYTES) > maxCounter) return false;
  }
  return true;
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
