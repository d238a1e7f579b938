/**
 * The layout of an encoded object: sizes, positions and flags, and how ids are read and written. `storage/FORMAT.md`,
 * "Object", explains it.
 */

import { putHex, u16At, u32At } from "../../../storage/util/bytes.ts";
import { HexCache } from "../../../storage/util/hex_cache.ts";
import type { RequestId, WriterId } from "./ids.ts";
import { TERM_BYTES } from "./winner.ts";

/** The version of the encoding. It is the first byte of an object. */
export const VERSION = 5;
/**
 * A bit that a replica may set in the first byte of a stored record (see `late_mark.ts`). It is not part of the object.
 */
export const LATE_MARK = 128;

export const ID_BYTES = 16;
const ID_DIGITS = 2 * ID_BYTES;

/** Position of the version vector's entries in an encoded object, after the format version and the entry count. */
export const VECTOR_AT = 3;
/** Bytes of an entry of a version vector: writer id and counter. */
export const VECTOR_ENTRY_BYTES: number = ID_BYTES + 8;
/** Bytes of an object without its vector entries and its siblings. */
export const OBJECT_BYTES: number = VECTOR_AT + 4;

// Positions of the fields in a sibling.
export const FLAGS_AT = 10;
/** Position of the value's CRC-32C within an encoded sibling. */
export const CRC_AT = 11;
/** Position of the creation time within an encoded sibling. */
export const TIME_AT = 15;
/** Position of the value's length within an encoded sibling. */
export const LENGTH_AT = 23;
export const REQUEST_AT = 27;
/** Bytes of a sibling without its optional fields and its value. */
export const SIBLING_BYTES: number = REQUEST_AT + ID_BYTES;

// Flags of a sibling. Each flag except the first two and the last says that an optional field follows.
export const TOMBSTONE = 1;
/** Flag of a sibling: the write that created it was meant to replace all values of the key. */
export const OVERWRITE = 2;
/** Flag of a sibling: an optional field holds the time at which the value expires. */
export const EXPIRES = 4;
/**
 * Flag of a sibling: an optional field holds the content type, after its length (one byte). No flag was free for
 * intents, so the length {@link INTENT_MARK} says that the field holds an intent instead, after its size (four bytes).
 */
export const TYPED = 8;
/** Flag of a sibling: an optional field holds the inherited write time: milliseconds, writer id and counter. */
export const INHERITS = 16;
/** Flag of a sibling: an optional field holds the ballot: term and serial number. */
export const BALLOT = 32;
/** Flag of a sibling: it is a rewrite of an earlier version, and an optional field holds that version's dot. */
export const REWRITE = 64;
/** Flag of a sibling: it is an atomic change, and the leader kept the key's other values as its siblings. */
export const KEEPS_SIBLINGS = 128;
/** The flags that only an atomic change can set. */
export const NEEDS_BALLOT: number = INHERITS | REWRITE | KEEPS_SIBLINGS;
/** A length that no content type has. See {@link TYPED}. */
export const INTENT_MARK = 0;
/** Bytes of an intent's mark and size. */
export const INTENT_HEADER_BYTES = 5;
/**
 * Bytes of an intent's field without the content type and the replaced dots: the mark, the size and the fixed fields.
 */
export const INTENT_BYTES = 49;
export const TIME_BYTES = 8;
export const WRITE_TIME_BYTES: number = TIME_BYTES + VECTOR_ENTRY_BYTES;
export const BALLOT_BYTES: number = TERM_BYTES + 8;

/**
 * Returns the offset of a sibling's value, given the offset `at` of its optional fields. If the buffer ends within
 * these fields, the result is beyond the end of the buffer.
 */
export function valueAt(bytes: Uint8Array, at: number, flags: number): number {
  if (flags & EXPIRES) at += TIME_BYTES;
  if (flags & TYPED) {
    at += bytes[at] === INTENT_MARK ? INTENT_HEADER_BYTES + u32At(bytes, at + 1) : 1 + (bytes[at] ?? 0);
  }
  if (flags & INHERITS) at += WRITE_TIME_BYTES;
  if (flags & BALLOT) at += BALLOT_BYTES;
  if (flags & REWRITE) at += VECTOR_ENTRY_BYTES;
  return at;
}

/** Returns the offset after the vector of an encoded object. The number of siblings follows there, in four bytes. */
export function vectorEndOf(record: Uint8Array): number {
  return VECTOR_AT + VECTOR_ENTRY_BYTES * u16At(record, 1);
}

/** Returns the offset after the sibling that begins at `at`. */
export function siblingEndAt(bytes: Uint8Array, at: number): number {
  return valueAt(bytes, at + SIBLING_BYTES, bytes[at + FLAGS_AT]!) + u32At(bytes, at + LENGTH_AT);
}

/** Writes an id, and returns the position after it. */
export function putId(bytes: Uint8Array, at: number, id: WriterId | RequestId): number {
  if (id.length !== ID_DIGITS) throw new RangeError(`an id must have ${ID_DIGITS} digits, not ${id.length}`);
  return putHex(bytes, at, id);
}

/** The recent ids of writers and nodes. */
export const RECENT_IDS: HexCache = new HexCache(ID_BYTES);
/** Each partition has a term of its own. */
export const RECENT_TERMS: HexCache = new HexCache(TERM_BYTES, 4_096);
