/**
 * How a transaction validates many keys with one message to each owner, instead of reading each key again.
 *
 * A read that needed no leader has seen a committed object on a majority of the key's owners, its witnesses. Every
 * later write or intent that anybody can have observed is on a majority, too, and so on at least one witness. If all
 * witnesses still hold the same object, the key has therefore not changed. That needs no term and no wait for a sync,
 * because the object is already known to be committed. In any other case the key is simply read again.
 */

import { type ObjectHash, objectHash } from "../object/hash.ts";
import type { EncodedObject, NodeId } from "../object/ids.ts";
import type { StoredObject } from "../object/object.ts";

/** What a read has seen, and where. */
export interface ReadReceipt {
  readonly key: Uint8Array;
  /** See {@link hashOfRecord}. */
  readonly hash: ObjectHash | null;
  /** A majority of the key's owners. */
  readonly witnesses: readonly NodeId[];
  /** The epoch of the ring in which they are the key's only list of owners. */
  readonly epoch: number;
  /** See {@link findFirstExpiry}. */
  readonly expiresMs: number;
}

/** Larger records get no receipt, so that no message keeps a store busy for long. */
export const MAX_CONFIRMED_BYTES = 16 * 1024;

/** Returns the hash by which a witness compares its record; null for a key without one. */
export function hashOfRecord(key: Uint8Array, record: EncodedObject | null): ObjectHash | null {
  return record && objectHash(key, record);
}

/** Whether a witness that holds `record` confirms the receipt. */
export function matches(
  { key, hash }: Pick<ReadReceipt, "key" | "hash">,
  record: EncodedObject | null,
): boolean {
  const held = hashOfRecord(key, record);
  return held?.low === hash?.low && held?.high === hash?.high;
}

/** Returns when the first value of an object expires, which changes the key without a write. */
export function findFirstExpiry(object: StoredObject | null): number {
  let firstMs = Infinity;
  for (const { expiresMs = Infinity } of object?.siblings ?? []) firstMs = Math.min(firstMs, expiresMs);
  return firstMs;
}

/** Whether the witnesses can still vouch for the key. `wallMs` is the cluster's time, or null if it is unknown. */
export function isUsable(receipt: ReadReceipt, epoch: number, wallMs: number | null): boolean {
  return receipt.epoch === epoch &&
    (receipt.expiresMs === Infinity || receipt.expiresMs > (wallMs ?? Infinity));
}
