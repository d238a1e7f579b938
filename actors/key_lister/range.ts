/** Computes ranges of stored keys (`actors/dynamo/object/stored_key.ts`). */

import {
  isItemKey,
  itemKeyOf,
  itemsPrefixOf,
  readStoredKey,
  storedKeyOf,
  termKeyOf,
} from "../dynamo/object/stored_key.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { OTHER_DATABASES } from "../messages/listing_protocol.ts";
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
const ITEMS: KeyRange = rangeOf(itemsPrefixOf(new Uint8Array(0)));
/** Only the keys of terms, of locks and of the databases 1 to 15 lie between this key and the items. */
const BEFORE_TERMS: Cut = keyBefore(termKeyOf(0));

/**
 * Returns the key ranges that remain to be scanned for keys that begin with `prefix`. The scan has reached `after`.
 * The ranges of database 0 include the items of its keys. If `after` is a plain key, its items are skipped. If `after`
 * is an item, the scan continues with the next item of the same key.
 * No range contains the key of a term, or a key of another database. So these are never listed, and never become a
 * cursor.
 */
export function rangesAfter(prefix: Uint8Array, after: Cut, database = 0): readonly KeyRange[] {
  const ranges = database === 0
    ? withItemsAfter(prefix, after)
    : databaseRanges(prefix, database).map((range) => both(range, { after, upTo: null }));
  return ranges.filter(({ after, upTo }) => after === null || upTo === null || compareBytes(after, upTo) < 0);
}

function withItemsAfter(prefix: Uint8Array, after: Cut): KeyRange[] {
  const last = after && (readStoredKey(after) ?? { key: after });
  const afterItems = last && filledUp(itemKeyOf(last.key, new Uint8Array(0)));
  const lastItem = last?.item === undefined ? afterItems : after;
  const keys = both(rangeOf(storedKeyOf(prefix)), { after: last && storedKeyOf(last.key), upTo: null });
  return [
    both(keys, { after: null, upTo: BEFORE_TERMS }),
    both(rangeOf(itemsPrefixOf(prefix)), { after: lastItem, upTo: null }),
    both(keys, { after: ITEMS.upTo, upTo: null }),
  ];
}

function databaseRanges(prefix: Uint8Array, database: number): KeyRange[] {
  if (database !== OTHER_DATABASES) return [rangeOf(storedKeyOf(prefix, database))];
  const ranges = Array.from({ length: LIMITS.databases - 1 }, (_, i) => rangeOf(storedKeyOf(prefix, i + 1)));
  return prefix.length > 0 ? ranges : [{ after: ranges[0]!.after, upTo: ranges.at(-1)!.upTo }];
}

/** Whether a range of {@link rangesAfter} contains items. Such a range contains nothing else. */
export function isOfItems({ upTo }: KeyRange): boolean {
  return upTo !== null && isItemKey(upTo);
}

function both(a: KeyRange, b: KeyRange): KeyRange {
  const isFirst = b.upTo === null || a.upTo !== null && compareBytes(a.upTo, b.upTo) < 0;
  return { after: later(a.after, b.after), upTo: isFirst ? a.upTo : b.upTo };
}

/** Returns the range of all keys that begin with `prefix`. */
export function rangeOf(prefix: Uint8Array): KeyRange {
  return prefix.length === 0 ? ALL : { after: keyBefore(prefix), upTo: filledUp(prefix) };
}

/** The range of a key's items with names from `from` on and before `to`. Null: no limit. */
export function itemRange(parent: Uint8Array, from: Cut, to: Cut): KeyRange {
  const all = itemKeyOf(parent, new Uint8Array(0));
  return {
    after: keyBefore(from === null ? all : itemKeyOf(parent, from)),
    upTo: to === null ? filledUp(all) : keyBefore(itemKeyOf(parent, to)),
  };
}

/** Returns the same keys as a range of {@link itemRange}, in descending order. */
export function reversed({ after, upTo }: KeyRange): KeyRange {
  return { after: upTo && keyAfter(upTo), upTo: after && keyAfter(after), reverse: true };
}

/** Returns the rest of a range, beginning with its key `key`. */
export function startingAt(range: KeyRange, key: Uint8Array): KeyRange {
  return { ...range, after: range.reverse ? keyAfter(key) : keyBefore(key) };
}

/** Returns a range as the message `listKeys` has it: without the bytes that {@link filledUp} has added. */
export function abridged(range: KeyRange): KeyRange & { fillsAfter?: boolean; fillsUpTo?: boolean } {
  const [after, upTo] = [range.after, range.upTo].map((key) =>
    key?.length === LIMITS.storedKeyBytes &&
    key.slice(0, Math.max(1, key.findLastIndex((byte) => byte < 0xff) + 1))
  );
  return { ...range, ...after && { after, fillsAfter: true }, ...upTo && { upTo, fillsUpTo: true } };
}

/** The later of two positions at which a range can begin. Null is the beginning of the partition. */
function later(a: Cut, b: Cut): Cut {
  if (a === null || b === null) return a ?? b;
  return compareBytes(a, b) >= 0 ? a : b;
}
