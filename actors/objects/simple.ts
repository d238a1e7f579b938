/**
 * Most objects are simple: they hold a single value, no optional fields such as an expiry time, and little metadata
 * about earlier writes. This module has two shortcuts for them. A replica validates a simple object without decoding
 * it, because decoding takes longer than storing. And if a new object just overwrites the only value of the stored
 * object, the replica stores the new object without a merge.
 */

import { u16At, u32At, u64At } from "../runtime/bytes.ts";
import { crc32c } from "../runtime/crc32c.ts";
import { murmur3 } from "../runtime/murmur3.ts";
import { isCounter } from "./version_vector.ts";
import { LONG } from "./history.ts";
import type { ActorId, EncodedObject } from "./ids.ts";
import {
  actorAt,
  CLOCK_AT,
  CLOCK_ENTRY_BYTES,
  CRC_AT,
  FLAGS_AT,
  ID_BYTES,
  LENGTH_AT,
  REQUEST_AT,
  SIBLING_BYTES,
  TIME_AT,
  VERSION,
} from "./layout.ts";
import { ENTRY_BYTES, faultOf, TIME_BYTES } from "./replaced.ts";

/**
 * Whether these bytes are a valid object of the common, simple kind: one value with a correct CRC-32C and no optional
 * fields. Its version vector and its list of replaced writes must together have fewer than `long` entries.
 */
export function isSimple(record: EncodedObject, long: number = LONG): boolean {
  const clockEnd = CLOCK_AT + CLOCK_ENTRY_BYTES * u16At(record, 1);
  const writes = u16At(record, clockEnd);
  const listEnd = clockEnd + 2 + ENTRY_BYTES * writes;
  const at = listEnd + 4;
  const valueAt = at + SIBLING_BYTES;
  if (
    record[0] !== VERSION || valueAt + u32At(record, at + LENGTH_AT) !== record.length ||
    u32At(record, listEnd) !== 1 || record[at + FLAGS_AT] !== 0 || u16At(record, 1) + writes >= long
  ) return false;
  for (let entry = CLOCK_AT; entry < clockEnd; entry += CLOCK_ENTRY_BYTES) {
    if (!isCounter(u64At(record, entry + ID_BYTES))) return false;
    if (entry > CLOCK_AT && !isLess(record, entry - CLOCK_ENTRY_BYTES, entry)) return false;
  }
  const clockEntry = CLOCK_AT + CLOCK_ENTRY_BYTES * u16At(record, at);
  const counter = u64At(record, at + 2);
  return clockEntry < clockEnd && isCounter(counter) && counter <= u64At(record, clockEntry + ID_BYTES) &&
    u64At(record, at + TIME_AT) <= Number.MAX_SAFE_INTEGER &&
    faultOf(record, clockEnd + 2, listEnd) === null &&
    crc32c(record, 0, valueAt) === u32At(record, at + CRC_AT);
}

/** Returns the actor's counter in the version vector of an encoded object; 0 if the actor has no entry. */
export function counterIn(record: EncodedObject, actor: ActorId): number {
  const clockEnd = CLOCK_AT + CLOCK_ENTRY_BYTES * u16At(record, 1);
  for (let entry = CLOCK_AT; entry < clockEnd; entry += CLOCK_ENTRY_BYTES) {
    if (actorAt(record, entry) === actor) return u64At(record, entry + ID_BYTES);
  }
  return 0;
}

/**
 * A fast check that avoids a merge. True if `older` has a single version, and `newer` is certainly the result of
 * overwriting that version. Merging the two objects would then return `newer`.
 */
export function replaces(newer: EncodedObject, older: EncodedObject): boolean {
  const clockEnd = CLOCK_AT + CLOCK_ENTRY_BYTES * u16At(newer, 1);
  // Both objects list the writes that they have overwritten. `newer` must list one more: the write that made `older`.
  const writes = u16At(newer, clockEnd) - 1;
  const lastAt = clockEnd + 2 + ENTRY_BYTES * writes;
  const olderAt = lastAt + 4;
  const newerAt = olderAt + ENTRY_BYTES;
  if (
    older[0] !== VERSION || u16At(older, 1) !== u16At(newer, 1) || u16At(older, clockEnd) !== writes ||
    u32At(older, lastAt) !== 1 || older[olderAt + FLAGS_AT] !== 0 ||
    olderAt + SIBLING_BYTES + u32At(older, olderAt + LENGTH_AT) !== older.length
  ) return false;
  for (let entry = CLOCK_AT; entry < clockEnd; entry += CLOCK_ENTRY_BYTES) {
    const isCovered = u64At(older, entry + ID_BYTES) <= u64At(newer, entry + ID_BYTES);
    if (!isCovered || !isEqual(older, entry, newer, entry, ID_BYTES)) return false;
  }
  const clockEntry = CLOCK_AT + CLOCK_ENTRY_BYTES * u16At(newer, newerAt);
  const requestAt = olderAt + REQUEST_AT;
  return u64At(newer, newerAt + 2) > u64At(older, clockEntry + ID_BYTES) &&
    isEqual(older, clockEnd + 2, newer, clockEnd + 2, ENTRY_BYTES * writes) &&
    isEqual(older, olderAt + TIME_AT + 1, newer, lastAt, TIME_BYTES) &&
    murmur3(older, 1, requestAt, requestAt + ID_BYTES) === u32At(newer, lastAt + TIME_BYTES) &&
    murmur3(older, 2, requestAt, requestAt + ID_BYTES) === u32At(newer, lastAt + TIME_BYTES + 4) &&
    !isEqual(older, requestAt, newer, newerAt + REQUEST_AT, ID_BYTES);
}

/** Whether the 16-byte id at offset `a` sorts before the id at offset `b`. */
function isLess(bytes: Uint8Array, a: number, b: number): boolean {
  let i = 0;
  while (i < ID_BYTES && bytes[a + i] === bytes[b + i]) i++;
  return i < ID_BYTES && bytes[a + i]! < bytes[b + i]!;
}

function isEqual(a: Uint8Array, i: number, b: Uint8Array, j: number, sizeBytes: number): boolean {
  for (let n = 0; n < sizeBytes; n++) if (a[i + n] !== b[j + n]) return false;
  return true;
}
