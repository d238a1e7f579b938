/**
 * The layout of an encoded object: sizes, positions and flags, and how ids are read and written. `storage/FORMAT.md`,
 * "Object", explains it.
 */

import { u32At } from "../../../storage/util/bytes.ts";
import type { RequestId, WriterId } from "./ids.ts";
import { NO_TERM, type Term, TERM_BYTES } from "./winner.ts";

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
/** A length that no content type has. See {@link TYPED}. */
export const INTENT_MARK = 0;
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
  if (flags & TYPED) at += bytes[at] === INTENT_MARK ? 5 + u32At(bytes, at + 1) : 1 + (bytes[at] ?? 0);
  if (flags & INHERITS) at += WRITE_TIME_BYTES;
  if (flags & BALLOT) at += BALLOT_BYTES;
  if (flags & REWRITE) at += VECTOR_ENTRY_BYTES;
  return at;
}

/** Returns the value (0 to 15) of the hex digit at position `at` of `id`. */
function digitAt(id: string, at: number): number {
  const code = id.charCodeAt(at);
  return (code & 15) + 9 * (code >> 6);
}

/** Writes an id, and returns the position after it. */
export function putId(bytes: Uint8Array, at: number, id: WriterId | RequestId): number {
  if (id.length !== ID_DIGITS) throw new RangeError(`an id must have ${ID_DIGITS} digits, not ${id.length}`);
  return putDigits(bytes, at, id);
}

/**
 * Writes hex digits as bytes, and returns the position after them. Takes 50 ns per id, compared with 390 ns for
 * `fromHex`.
 */
export function putDigits(bytes: Uint8Array, at: number, hex: string): number {
  for (let i = 0; i < hex.length; i += 2) {
    bytes[at++] = digitAt(hex, i) << 4 | digitAt(hex, i + 1);
  }
  return at;
}

/**
 * A cache of recent writer ids. This array holds their bytes, and `seenWriters` holds their hex strings. The last byte
 * of an id selects its slot. Different ids can share a slot, so a lookup must compare all bytes.
 */
const seenIds = new Uint8Array(256 * ID_BYTES);
const seenWriters: WriterId[] = new Array(256).fill("0".repeat(ID_DIGITS));

/** Reads a writer id. The same few writers occur again and again, so most ids come from the cache. */
export function writerIdAt(bytes: Uint8Array, at: number): WriterId {
  return cachedHexAt(bytes, at, ID_BYTES, seenIds, seenWriters, bytes[at + ID_BYTES - 1]!);
}

/**
 * A cache of recent terms, like the writer id cache. The last byte of a term's number and the last byte of its writer
 * id select the slot.
 */
const seenTermBytes = new Uint8Array(256 * TERM_BYTES);
const seenTerms: Term[] = new Array(256).fill(NO_TERM);

/** Reads a term. Most terms come from the cache. */
export function termAt(bytes: Uint8Array, at: number): Term {
  const last = at + TERM_BYTES - 1;
  return cachedHexAt(bytes, at, TERM_BYTES, seenTermBytes, seenTerms, bytes[last - ID_BYTES]! ^ bytes[last]!);
}

function cachedHexAt(
  bytes: Uint8Array,
  at: number,
  sizeBytes: number,
  seenBytes: Uint8Array,
  seenHex: string[],
  slot: number,
): string {
  const seenAt = slot * sizeBytes;
  for (let i = 0; i < sizeBytes; i++) {
    if (bytes[at + i] !== seenBytes[seenAt + i]) {
      const found = bytes.subarray(at, at + sizeBytes);
      seenBytes.set(found, seenAt);
      const hex = found.toHex();
      seenHex[slot] = hex;
      return hex;
    }
  }
  return seenHex[slot]!;
}

/** Writes a writer id, and returns the position after it. Most ids come from the cache, as in {@link writerIdAt}. */
export function putWriterId(bytes: Uint8Array, at: number, writerId: WriterId): number {
  const slot = digitAt(writerId, ID_DIGITS - 2) << 4 | digitAt(writerId, ID_DIGITS - 1);
  const seenAt = slot * ID_BYTES;
  if (seenWriters[slot] !== writerId) {
    putId(seenIds, seenAt, writerId);
    seenWriters[slot] = writerId;
  }
  for (let i = 0; i < ID_BYTES; i++) bytes[at + i] = seenIds[seenAt + i]!;
  return at + ID_BYTES;
}
