/** The pure functions of key listing, which merge the answers of several replicas into one list of keys. */

import { decodeObject } from "../dynamo/object/codec.ts";
import { type Shown, shownValues } from "../dynamo/object/conflicts.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { merge } from "../dynamo/object/merge.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { chooseWinner } from "../dynamo/object/winner.ts";
import { decodeDigest, isWithin } from "../dynamo/merkle/digest.ts";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { StoreListing } from "../messages/tree_protocol.ts";
import { compareBytes, equalBytes } from "../../storage/util/bytes.ts";
import {
  type KeysPosition,
  LIST_PAGE_BYTES,
  type ListedKey,
  type ListEntry,
  sizeOfEntry,
} from "../messages/listing_protocol.ts";

/**
 * A page of keys from one owner of a partition, in order. Each key comes with the hash of its object, and optionally
 * the object itself.
 */
export type OwnerPage = Omit<StoreListing, "ok">;

/** The answers of several owners for one key. */
export interface MergedKey {
  readonly key: Uint8Array;
  /** The objects that the owners have sent; only one if they agree. */
  readonly objects: readonly EncodedObject[];
  /** Whether all owners in the quorum listed the key with the same hash. */
  readonly isAgreed: boolean;
}

/** A key that exists, with the values that a reader gets. */
export interface FoundKey extends Shown, Pick<MergedKey, "key" | "isAgreed"> {
  readonly object: StoredObject;
}

/** A stored key that a listing has found. */
export type StoredName = Pick<ListedKey, "key" | "agreed">;

/** A part of an ordered list of keys. The next part begins after the key `next`; null if this is the last part. */
export interface KeyBatch<K> {
  readonly keys: readonly K[];
  readonly next: Uint8Array | null;
}

const MAX_AT_ONCE = 16;

/** Whether a replica's copy of a partition was complete both before and after the replica answered a listing. */
export function isComplete(before: ReadAnswer, after: ReadAnswer): boolean {
  return before.ok && after.ok;
}

/** Merges the owners' pages of keys, up to the page that ends first. Later keys are not yet known from all owners. */
export function mergePages(pages: readonly OwnerPage[], reverse = false): KeyBatch<MergedKey> {
  const compare = (a: Uint8Array, b: Uint8Array) => reverse ? compareBytes(b, a) : compareBytes(a, b);
  const [next = null] = pages.map((page) => page.next).filter((end) => end !== null).sort(compare);
  const all = pages.flatMap(({ keys }) => keys).filter(({ key }) => next === null || compare(key, next) <= 0)
    .sort((a, b) => compare(a.key, b.key));
  const keys: MergedKey[] = [];
  for (let from = 0, to = 0; from < all.length; from = to) {
    const { key, hash } = all[from]!;
    while (to < all.length && equalBytes(all[to]!.key, key)) to++;
    const copies = all.slice(from, to);
    const isAgreed = copies.length === pages.length && copies.every((copy) => equalBytes(copy.hash, hash));
    const objects = copies.flatMap(({ object }) => object ? [object] : []);
    keys.push({ key, objects: isAgreed ? objects.slice(0, 1) : objects, isAgreed });
  }
  return { keys, next };
}

/**
 * Whether the owners are known to agree on the deleted keys that they omitted: either none was omitted, or the root
 * hashes of their partitions are equal.
 */
export function agreeOnSkipped(pages: readonly OwnerPage[]): boolean {
  return pages.every(({ hasSkipped }) => !hasSkipped) ||
    pages.every(({ root }) => root !== null && equalBytes(root, pages[0]!.root!));
}

export function first<K extends { readonly key: Uint8Array }>(
  { keys, next }: KeyBatch<K>,
  limit: number,
): KeyBatch<K> {
  return keys.length <= limit ? { keys, next } : { keys: keys.slice(0, limit), next: keys[limit - 1]!.key };
}

/** Merges the objects of each key, and drops deleted and expired keys. */
export function keepExisting(
  part: KeyBatch<MergedKey>,
  wallMs: () => number | null,
): KeyBatch<FoundKey> {
  const keys = part.keys.flatMap(({ key, objects, isAgreed }) => {
    const object = objects.map(decodeObject).reduce((a, b) => merge(a, b));
    const shown = shownValues(object, wallMs);
    return shown.values.length === 0 ? [] : [{ key, isAgreed, object, ...shown }];
  });
  return { keys, next: part.next };
}

/**
 * Like {@link keepExisting}, but for a strict listing. Drops a key only if the owners agree that its winning version is
 * a delete or has expired. Merging differing responses is not enough, because the merge may show a write that reached
 * only one owner and never takes effect. So a key on which the owners disagree is kept, without `agreed`. The same
 * applies to a key with an expiry time while the cluster time is unknown.
 */
export function keepWinners(part: KeyBatch<MergedKey>, wallMs: number | null): KeyBatch<StoredName> {
  const keys = part.keys.flatMap(({ key, objects, isAgreed }): StoredName[] => {
    if (!isAgreed) return [{ key }];
    const winner = chooseWinner(decodeObject(objects[0]!).siblings);
    if (winner === undefined || winner.tombstone) return [];
    const { contentType, expiresMs } = winner;
    if (expiresMs !== undefined && wallMs === null) return [{ key }];
    if (expiresMs !== undefined && expiresMs <= wallMs!) return [];
    const agreed = {
      ...contentType !== undefined && { contentType },
      ...expiresMs !== undefined && { expiresMs },
    };
    return [{ key, agreed }];
  });
  return { keys, next: part.next };
}

/**
 * Merges the keys of several ranges (see `rangesAfter`) into one ordered list. Removes duplicates, because the prefixes
 * that a user may access can overlap.
 */
export function mergeRanges(parts: readonly KeyBatch<StoredName>[]): KeyBatch<StoredName> {
  const [next = null] = parts.flatMap((part) => part.next ?? []).sort(compareBytes);
  const keys = parts.flatMap(({ keys }) => keys).filter(({ key }) => isWithin(key, next))
    .sort((a, b) => compareBytes(a.key, b.key))
    .filter(({ key }, at, all) => at === 0 || !equalBytes(all[at - 1]!.key, key));
  return { keys, next };
}

/** Truncates a page before the entry that would take it over `LIST_PAGE_BYTES`. The first entry is always kept. */
export function fitPage(part: KeyBatch<ListEntry>): KeyBatch<ListEntry> {
  let sizeBytes = 0;
  for (let i = 0; i < part.keys.length; i++) {
    sizeBytes += sizeOfEntry(part.keys[i]!);
    if (sizeBytes > LIST_PAGE_BYTES) return first(part, Math.max(1, i));
  }
  return part;
}

/** Concatenates the keys of successive partitions. Stops at the first partition that has more keys to read. */
export function joined<K extends { readonly key: Uint8Array }>(
  from: number,
  parts: readonly KeyBatch<K>[],
  limit: number,
): { readonly keys: readonly K[]; readonly next: KeysPosition } {
  const keys: K[] = [];
  let partition = from;
  for (const part of parts) {
    if (keys.length === limit) break;
    const some = first(part, limit - keys.length);
    keys.push(...some.keys);
    if (some.next !== null) return { keys, next: { partition, after: some.next } };
    partition++;
  }
  return { keys, next: { partition, after: null } };
}

/**
 * How many partitions to read next in parallel. The listing has found `found` keys in `scanned` partitions,
 * and needs `missing` more keys. Estimates how many partitions hold that many keys, but caps the estimate at
 * twice `scanned` and at `MAX_AT_ONCE`. The result is at least 1.
 */
export function lookahead(scanned: number, found: number, missing: number): number {
  const expected = found === 0 ? Infinity : Math.ceil(missing * scanned / found);
  return Math.max(1, Math.min(expected, 2 * scanned, MAX_AT_ONCE));
}

/** Whether all these owners say that the partition has no keys. A digest is null if its owner cannot tell. */
export function isEmpty(digests: readonly (Uint8Array | null)[]): boolean {
  return digests.every((digest) => digest !== null && decodeDigest(digest).keys === 0);
}
