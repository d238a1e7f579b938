/** Computes ranges of stored keys (`actors/dynamo/object/stored_key.ts`). */

import { LAST_RESERVED_PREFIX, storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { type ListRequest, OTHER_DATABASES } from "../messages/listing_protocol.ts";
import { filledUp, keyAfter, keyBefore } from "../../storage/keys/neighbours.ts";
import { compareBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** All keys after the key `after`, up to and including the key `upTo`. Null: no limit on this side. */
export interface KeyRange {
  readonly after: Cut;
  readonly upTo: Cut;
  /** Whether the range is read in descending order. Its keys are then less than `after`, and not less than `upTo`. */
  readonly reverse?: boolean;
}

const ALL: KeyRange = { after: null, upTo: null };
/**
 * The two ranges of stored keys that make up database 0. Term keys, locks and the databases 1 to 15 lie between them.
 */
const FIRST_DATABASE: readonly KeyRange[] = [
  { after: null, upTo: keyBefore(termKeyOf(0)) },
  { after: filledUp(LAST_RESERVED_PREFIX), upTo: null },
];

/**
 * Returns the key ranges that remain to be scanned for keys that begin with `prefix`, when the scan has reached
 * `after`. The ranges exclude term keys and the keys of other databases, so those keys are never listed and never
 * become a cursor.
 */
export function rangesAfter(prefix: Uint8Array, after: Cut, database = 0): readonly KeyRange[] {
  return databaseRanges(prefix, database).map((range) => both(range, { after, upTo: null })).filter(hasRoom);
}

function databaseRanges(prefix: Uint8Array, database: number): KeyRange[] {
  if (database === 0) return FIRST_DATABASE.map((range) => both(range, rangeOf(storedKeyOf(prefix))));
  if (database !== OTHER_DATABASES) return [rangeOf(storedKeyOf(prefix, database))];
  const ranges = Array.from({ length: LIMITS.databases - 1 }, (_, i) => rangeOf(storedKeyOf(prefix, i + 1)));
  return prefix.length > 0 ? ranges : [{ after: ranges[0]!.after, upTo: ranges.at(-1)!.upTo }];
}

function hasRoom({ after, upTo }: KeyRange): boolean {
  return after === null || upTo === null || compareBytes(after, upTo) < 0;
}

function both(a: KeyRange, b: KeyRange): KeyRange {
  const isFirst = b.upTo === null || (a.upTo !== null && compareBytes(a.upTo, b.upTo) < 0);
  return { after: later(a.after, b.after), upTo: isFirst ? a.upTo : b.upTo };
}

/** Returns the range of all keys that begin with `prefix`. */
export function rangeOf(prefix: Uint8Array): KeyRange {
  return prefix.length === 0 ? ALL : { after: keyBefore(prefix), upTo: filledUp(prefix) };
}

/**
 * Returns the ranges that a `list` request still has to read, in the requested direction. They cover the keys of the
 * prefix, narrowed by `from`, `to` and the cursor. There are two only if the reserved keys lie within the prefix.
 */
export function listRanges(
  { prefix, from, to, cursor, reverse, database = 0 }: Omit<ListRequest, "limit" | "timeoutMs">,
): readonly KeyRange[] {
  const stored = (key: Cut) => key && storedKeyOf(key, database);
  let ranges = rangesAfter(prefix, !reverse && cursor?.length ? stored(cursor) : null, database);
  const start = stored(from);
  if (start !== null) ranges = ranges.map((range) => both(range, { after: keyBefore(start), upTo: null }));
  for (const end of [stored(to), reverse ? stored(cursor) : null]) {
    if (end === null) continue;
    const upTo = keyBefore(end);
    if (upTo === null) return [];
    ranges = ranges.map((range) => both(range, { after: null, upTo }));
  }
  ranges = ranges.filter(hasRoom);
  return reverse ? ranges.map(reversed).reverse() : ranges;
}

export function isInRange(key: Uint8Array, { after, upTo, reverse }: KeyRange): boolean {
  const direction = reverse ? -1 : 1;
  if (after !== null && direction * compareBytes(key, after) <= 0) return false;
  return upTo === null || direction * compareBytes(key, upTo) <= 0;
}

/** Returns the range that contains only `key`. */
export function rangeAt(key: Uint8Array): KeyRange {
  return { after: keyBefore(key), upTo: key };
}

/** Converts an ascending range into a descending range that covers the same keys. */
function reversed({ after, upTo }: KeyRange): KeyRange {
  return { after: upTo && keyAfter(upTo), upTo: after && keyAfter(after), reverse: true };
}

/** Returns the part of a range that begins at `key`, inclusive. */
export function startingAt(range: KeyRange, key: Uint8Array): KeyRange {
  return { ...range, after: range.reverse ? keyAfter(key) : keyBefore(key) };
}

/**
 * Converts a range to the form that the stores are asked in, without the padding bytes that {@link filledUp} added.
 */
export function withoutPadding(range: KeyRange): KeyRange & { fillsAfter?: boolean; fillsUpTo?: boolean } {
  const after = unpadded(range.after);
  const upTo = unpadded(range.upTo);
  return { ...range, ...after && { after, fillsAfter: true }, ...upTo && { upTo, fillsUpTo: true } };
}

/** Returns a key of the greatest length without its final bytes 0xff; null for any other key. */
function unpadded(key: Cut): Cut {
  if (key?.length !== LIMITS.storedKeyBytes) return null;
  let length = key.length;
  while (length > 1 && key[length - 1] === 0xff) length--;
  return key.slice(0, length);
}

/** The later of two positions at which a range can begin. Null is the beginning of the partition. */
function later(a: Cut, b: Cut): Cut {
  if (a === null || b === null) return a ?? b;
  return compareBytes(a, b) >= 0 ? a : b;
}
