/**
 * The outline of an object is the object with empty values. It shows whether a key exists and when it expires, and
 * outlines merge like their objects. So listings and the search for expired keys need no values.
 *
 * An object with one sibling has its value at the end. So its first bytes are enough to make its outline, and to
 * calculate its hash (`hash.ts`).
 */

import { concatBytes, putU32, u16At, u32At } from "../../../storage/util/bytes.ts";
import type { EncodedObject } from "./ids.ts";
import {
  CRC_AT,
  FLAGS_AT,
  LATE_MARK,
  LENGTH_AT,
  SIBLING_BYTES,
  TOMBSTONE,
  valueAt,
  VECTOR_AT,
  VECTOR_ENTRY_BYTES,
  VERSION,
} from "./layout.ts";

/**
 * Returns the encoded outline of an object (the object with empty values), given only the object's first bytes. Returns
 * null if these bytes end before the last value begins. The bytes are not validated until the outline is decoded.
 */
export function makeOutline(head: Uint8Array): EncodedObject | null {
  let at = siblingsAt(head);
  if (at > head.length) return null;
  const parts = [head.subarray(0, at)];
  for (let siblings = u32At(head, at - 4); siblings > 0; siblings--) {
    const end = valueAt(head, at + SIBLING_BYTES, head[at + FLAGS_AT]!);
    if (end > head.length) return null;
    const sibling = head.slice(at, end);
    for (const field of [CRC_AT, LENGTH_AT]) putU32(sibling, field, 0);
    parts.push(sibling);
    at = end + u32At(head, at + LENGTH_AT);
  }
  return at < head.length ? null : concatBytes(...parts);
}

/** Returns the size of an encoded object, given first bytes that are enough for its outline. */
export function readEncodedSize(head: Uint8Array): number {
  let at = siblingsAt(head);
  for (let siblings = u32At(head, at - 4); siblings > 0; siblings--) {
    at = valueAt(head, at + SIBLING_BYTES, head[at + FLAGS_AT]!) + u32At(head, at + LENGTH_AT);
  }
  return at;
}

/** Whether a record is an object whose only sibling is a tombstone. This is much faster than decoding it. */
export function isLoneTombstone(record: EncodedObject): boolean {
  const at = siblingsAt(record);
  const flags = record[at + FLAGS_AT]!;
  return (record[0]! & ~LATE_MARK) === VERSION && u32At(record, at - 4) === 1 && (flags & TOMBSTONE) !== 0 &&
    valueAt(record, at + SIBLING_BYTES, flags) === record.length;
}

function siblingsAt(record: EncodedObject): number {
  return VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1) + 4;
}
