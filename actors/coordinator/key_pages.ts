/** The pure functions of key listing, which merge the answers of several replicas into one list of keys. */

import { decodeObject } from "../dynamo/object/codec.ts";
import { type ConflictPolicy, type Shown, shownValues } from "../dynamo/object/conflicts.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { merge } from "../dynamo/object/merge.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { clientKeyOf, isItemKey, readStoredKey, storedKeyOf } from "../dynamo/object/stored_key.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { chooseWinner } from "../dynamo/object/winner.ts";
import { decodeDigest, isWithin } from "../dynamo/merkle/digest.ts";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { Objects } from "../messages/tree_protocol.ts";
import type { KeyPage } from "../dynamo/merkle/difference.ts";
import { compareBytes, equalBytes, toHex } from "../../storage/util/bytes.ts";
import type { ListedKey, ListPosition } from "../messages/listing_protocol.ts";

/** The keys of one owner of a partition, in order, each with the hash of its object. */
export interface OwnerPage extends Pick<KeyPage, "keys" | "next"> {
  readonly owner: NodeId;
}

export interface KeyToFetch {
  readonly key: Uint8Array;
  /** The owners from which to fetch the key's object: one owner for each distinct version of the object. */
  readonly owners: readonly NodeId[];
  /** The hash of the object, if all owners that were asked have the same one. */
  readonly commonHash?: Uint8Array;
}

/** A key that exists, with the values that a reader gets. */
export interface FoundKey extends KeyToFetch, Shown {
  readonly object: StoredObject;
}

/** A key of a listing, in its stored form. */
export type Named = Omit<ListedKey, "database">;

/** A stored key that a listing has found. */
export type StoredName = Pick<Named, "key" | "agreed">;

/** A part of an ordered list of keys. The next part begins after the key `next`; null if this is the last part. */
export interface KeyBatch<K> {
  readonly keys: readonly K[];
  readonly next: Uint8Array | null;
}

/** One owner's answer to a request for the objects of the keys `asked`. It may cover only the first `done` keys. */
export interface OwnerObjects extends Pick<Objects, "entries" | "done"> {
  readonly asked: readonly Uint8Array[];
}

const MOST_AT_ONCE = 16;

/** Whether a replica's copy of a partition was complete both before and after the replica answered a listing. */
export function isComplete(before: ReadAnswer, after: ReadAnswer): boolean {
  return before.ok && after.ok;
}

/** Whether an owner has sent an object for each key that its answer covers. An owner omits damaged records. */
export function hasAll({ entries, done }: Pick<Objects, "entries" | "done">): boolean {
  return done > 0 && entries.length === done;
}

/** Merges the owners' pages of keys, up to the page that ends first. Later keys are not yet known from all owners. */
export function mergePages(pages: readonly OwnerPage[]): KeyBatch<KeyToFetch> {
  const next = earliest(pages.map((page) => page.next));
  const all = pages
    .flatMap(({ owner, keys }) => keys.map((one) => ({ ...one, owner })))
    .filter(({ key }) => next === null || compareBytes(key, next) <= 0)
    .sort((a, b) => compareBytes(a.key, b.key));
  const keys: { key: Uint8Array; owners: NodeId[]; hashes: Uint8Array[]; same: number }[] = [];
  for (const { key, hash, owner } of all) {
    const last = keys.at(-1);
    if (last === undefined || !equalBytes(last.key, key)) {
      keys.push({ key, owners: [owner], hashes: [hash], same: 1 });
    } else if (equalBytes(last.hashes[0]!, hash)) last.same++;
    else if (!last.hashes.some((known) => equalBytes(known, hash))) {
      last.owners.push(owner);
      last.hashes.push(hash);
    }
  }
  return {
    keys: keys.map(({ key, owners, hashes, same }) => ({
      key,
      owners,
      ...same === pages.length && { commonHash: hashes[0]! },
    })),
    next,
  };
}

export function first<K extends { readonly key: Uint8Array }>(
  { keys, next }: KeyBatch<K>,
  most: number,
): KeyBatch<K> {
  return keys.length <= most ? { keys, next } : { keys: keys.slice(0, most), next: keys[most - 1]!.key };
}

/** Drops deleted and expired keys from `part`. Cuts `part` off at the first key that an owner has left unanswered. */
export function keepExisting(
  part: KeyBatch<KeyToFetch>,
  answers: readonly OwnerObjects[],
  policy: ConflictPolicy,
  wallMs: () => number | null,
): KeyBatch<FoundKey> {
  const next = endOf(part, answers);
  const objects = new Map<string, StoredObject>();
  for (const { key, object } of answers.flatMap(({ entries }) => entries)) {
    const name = toHex(key);
    const known = objects.get(name);
    const decoded = decodeObject(object);
    objects.set(name, known === undefined ? decoded : merge(known, decoded));
  }
  const keys = part.keys.flatMap((candidate) => {
    const { key } = candidate;
    const object = isWithin(key, next) ? objects.get(toHex(key)) : undefined;
    if (object === undefined) return [];
    const shown = shownValues(policy, object, wallMs);
    return shown.values.length === 0 ? [] : [{ ...candidate, object, ...shown }];
  });
  return { keys, next };
}

/**
 * Like {@link keepExisting}, for a strict listing. It drops a key only if the owners agree that its winner is a delete
 * or has expired. A merge of different answers would not do: it may show a write that has reached one owner and never
 * takes effect. Such a key stays, without `agreed`. So does a key that can expire while the time is unknown.
 */
export function keepWinners(
  part: KeyBatch<KeyToFetch>,
  answers: readonly OwnerObjects[],
  wallMs: number | null,
): KeyBatch<StoredName> {
  const next = endOf(part, answers);
  const records = new Map(
    answers.flatMap(({ entries }) => entries).map(({ key, object }) => [toHex(key), object]),
  );
  const keys = part.keys.filter(({ key }) => isWithin(key, next)).flatMap(
    ({ key, commonHash }): StoredName[] => {
      const record = commonHash && records.get(toHex(key));
      // The object may have changed since its owner has sent the hash.
      if (!record || !equalBytes(encodeHash(objectHash(key, record)), commonHash)) return [{ key }];
      const winner = chooseWinner(decodeObject(record).siblings);
      if (winner === undefined || winner.tombstone) return [];
      const { contentType, expiresMs } = winner;
      if (expiresMs !== undefined && wallMs === null) return [{ key }];
      if (expiresMs !== undefined && expiresMs <= wallMs!) return [];
      const agreed = {
        ...contentType !== undefined && { contentType },
        ...expiresMs !== undefined && { expiresMs },
      };
      return [{ key, agreed }];
    },
  );
  return { keys, next };
}

/** The last key of `part` for which all owners have answered; null if nothing follows. */
function endOf(part: KeyBatch<KeyToFetch>, answers: readonly OwnerObjects[]): Uint8Array | null {
  const ends = answers.map(({ asked, done }) => done < asked.length ? asked[done - 1]! : null);
  return earliest([part.next, ...ends]);
}

/**
 * Merges the stored keys of several key ranges (see `rangesAfter`) into one ordered list of clients' keys. A key
 * appears only once, even if it has several items.
 */
export function named(parts: readonly KeyBatch<StoredName>[]): KeyBatch<Named> {
  const [next = null] = parts.flatMap((part) => part.next ?? []).sort((a, b) =>
    // If one range ends at a key and another at one of that key's items, resume at the item.
    compareBytes(nameOf(a), nameOf(b)) || Number(isItemKey(b)) - Number(isItemKey(a))
  );
  const end = next && nameOf(next);
  const found = parts.flatMap(({ keys }) =>
    keys.map(({ key, agreed }) => ({ key, agreed, name: nameOf(key) }))
  )
    .filter(({ key, name }) => isWithin(name, end) && !(isItemKey(key) && readStoredKey(key)?.isRetired))
    .sort((a, b) => compareBytes(a.name, b.name));
  const keys: Named[] = [];
  for (const { key, agreed, name } of found) {
    const isSame = keys.length > 0 && equalBytes(keys.at(-1)!.key, name);
    const known = isSame ? keys.pop()! : { key: name, hasValue: false, hasItems: false };
    keys.push(
      isItemKey(key) ? { ...known, hasItems: true } : { ...known, hasValue: true, ...agreed && { agreed } },
    );
  }
  const last = keys.at(-1);
  // If the page ends among the items of a key that is already listed, resume after that key.
  const isDone = end !== null && last?.hasItems && equalBytes(last.key, end);
  return { keys, next: isDone ? end : next };
}

/** Maps an item to the stored key of its parent. Other stored keys are returned unchanged. */
function nameOf(stored: Uint8Array): Uint8Array {
  return isItemKey(stored) ? storedKeyOf(clientKeyOf(stored)) : stored;
}

/** Concatenates the keys of successive partitions. Stops at the first partition that has more keys to read. */
export function joined<K extends { readonly key: Uint8Array }>(
  from: number,
  parts: readonly KeyBatch<K>[],
  most: number,
): { readonly keys: readonly K[]; readonly next: ListPosition } {
  const keys: K[] = [];
  let partition = from;
  for (const part of parts) {
    if (keys.length === most) break;
    const some = first(part, most - keys.length);
    keys.push(...some.keys);
    if (some.next !== null) return { keys, next: { partition, after: some.next } };
    partition++;
  }
  return { keys, next: { partition, after: null } };
}

/**
 * How many partitions to read next in parallel. The listing has found `found` keys in `looked` partitions, and needs
 * `missing` more keys. Estimates how many partitions hold that many keys, but returns at most twice `looked`.
 */
export function lookahead(looked: number, found: number, missing: number): number {
  const expected = found === 0 ? Infinity : Math.ceil(missing * looked / found);
  return Math.max(1, Math.min(expected, 2 * looked, MOST_AT_ONCE));
}

/** Whether all owners say that the partition has no keys. A digest is null if its owner has not answered. */
export function isEmpty(digests: readonly (Uint8Array | null)[]): boolean {
  return digests.every((digest) => digest !== null && decodeDigest(digest).keys === 0);
}

function earliest(ends: readonly (Uint8Array | null)[]): Uint8Array | null {
  const [end = null] = ends.filter((end) => end !== null).sort(compareBytes);
  return end;
}
