/** Computes ranges of stored keys (`actors/dynamo/object/stored_key.ts`). */

import {
  itemKeyOf,
  itemsPrefixOf,
  readStoredKey,
  storedKeyOf,
  termKeyOf,
} from "../dynamo/object/stored_key.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { compareBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** All keys after the key `after`, up to and including the key `upTo`. Null: no limit on this side. */
export interface KeyRange {
  readonly after: Cut;
  readonly upTo: Cut;
}

const ALL: KeyRange = { after: null, upTo: null };
const ITEMS: KeyRange = rangeOf(itemsPrefixOf(new Uint8Array(0)));
/** Only the keys of terms and of the databases 1 to 15 lie between this key and the items. */
const BEFORE_TERMS: Cut = keyBefore(termKeyOf(0));

/**
 * Returns the key ranges that remain to be scanned for keys that begin with `prefix`. The scan has reached `after`.
 * The engine also stores the items of a key, such as hash fields, and the ranges include them. If `after` is a plain
 * key, its items are skipped. If `after` is an item, the scan continues with the next item of the same key.
 * No range contains the key of a term. So a term is never listed, and never becomes a cursor.
 */
export function rangesAfter(prefix: Uint8Array, after: Cut, database = 0): readonly KeyRange[] {
  const last = after && (readStoredKey(after) ?? { key: after });
  const afterItems = last && filledUp(itemKeyOf(last.key, 0xff, new Uint8Array(0)));
  const lastItem = last?.item === undefined ? afterItems : after;
  const keys = both(rangeOf(storedKeyOf(prefix, database)), {
    after: last && storedKeyOf(last.key, database),
    upTo: null,
  });
  const ranges = database > 0 ? [keys] : [
    both(keys, { after: null, upTo: BEFORE_TERMS }),
    both(rangeOf(itemsPrefixOf(prefix)), { after: lastItem, upTo: null }),
    both(keys, { after: ITEMS.upTo, upTo: null }),
  ];
  return ranges.filter(({ after, upTo }) => after === null || upTo === null || compareBytes(after, upTo) < 0);
}

function both(a: KeyRange, b: KeyRange): KeyRange {
  const isFirst = b.upTo === null || a.upTo !== null && compareBytes(a.upTo, b.upTo) < 0;
  return { after: later(a.after, b.after), upTo: isFirst ? a.upTo : b.upTo };
}

/** Returns the range of all keys that begin with `prefix`. */
export function rangeOf(prefix: Uint8Array): KeyRange {
  return prefix.length === 0 ? ALL : { after: keyBefore(prefix), upTo: filledUp(prefix) };
}

export function allItems(parent: Uint8Array): KeyRange {
  const [before, behind] = [0, 0xff].map((type) => itemKeyOf(parent, type, new Uint8Array(0)));
  return { after: before!.subarray(0, -1), upTo: behind! };
}

/** The range of a key's items, such as hash fields, with names from `from` on and before `to`. Null: no limit. */
export function itemRange(parent: Uint8Array, type: number, from: Cut, to: Cut): KeyRange {
  const all = itemKeyOf(parent, type, new Uint8Array(0));
  return {
    after: keyBefore(from === null ? all : itemKeyOf(parent, type, from)),
    upTo: to === null ? filledUp(all) : keyBefore(itemKeyOf(parent, type, to)),
  };
}

/** The greatest possible key that is less than `key`; null if there is none. */
function keyBefore(key: Uint8Array): Cut {
  const last = key.at(-1)!;
  if (last === 0) return key.length === 1 ? null : key.slice(0, -1);
  const before = key.slice();
  before[key.length - 1] = last - 1;
  return filledUp(before);
}

/** The greatest possible key that begins with these bytes. */
function filledUp(bytes: Uint8Array): Uint8Array {
  const key = new Uint8Array(LIMITS.storedKeyBytes).fill(0xff);
  key.set(bytes.subarray(0, key.length));
  return key;
}

/** The later of two positions at which a range can begin. Null is the beginning of the partition. */
function later(a: Cut, b: Cut): Cut {
  if (a === null || b === null) return a ?? b;
  return compareBytes(a, b) >= 0 ? a : b;
}
