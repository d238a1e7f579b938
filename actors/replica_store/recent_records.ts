/**
 * A short-lived cache of the records that a store has just read, and expects to be written next.
 *
 * An overwrite first asks the replicas which versions they hold, and so does an atomic change. A moment later each of
 * these replicas needs the same record again, to merge the new version into it. In a large store, a lookup searches
 * several tables and may read the disk. So the store keeps the record in between.
 *
 * The records are views of larger buffers, which stay in memory with them. So they must not be kept for long: the cache
 * is cleared whenever the store has read or written a few megabytes, and before a record is added to a cache that is
 * half a second old. Writes in flight at that moment look their keys up twice.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { hashKey } from "../../storage/keys/key_table.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import { NumberMap } from "../../storage/util/number_map.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";

/** The cache is cleared once the store has read and written this many bytes since the first record was cached. */
export const RECENT_BYTES = 8 * 1024 * 1024;
/**
 * A cache of this age is cleared before the next record is added. Under a moderate load, reaching `RECENT_BYTES` takes
 * several seconds. V8 would meanwhile promote the records' buffers to its old generation, where only a full garbage
 * collection frees them, and full collections are the main cause of tail latency.
 */
export const RECENT_MS = 500;
/** The estimated memory overhead of each record, for its key and the objects that describe it. */
const OVERHEAD_BYTES = 1024;

interface KeptRecord {
  readonly partition: number;
  readonly key: Uint8Array;
  /** Null if the key has no record. */
  record: EncodedObject | null;
}

export class RecentRecords {
  /** The cached records, by key hash. On a hash collision, the newer key evicts the older one. */
  #kept = new NumberMap<KeptRecord>();
  #handledBytes = 0;
  /** When the oldest record was cached, on the monotonic clock. */
  #firstKeptAt = 0;

  constructor(readonly clock: Pick<Clock, "now">) {}

  /** Returns the record of a key, null if the key has none, or undefined if that is not known. */
  find(partition: number, key: Uint8Array): EncodedObject | null | undefined {
    return this.#find(partition, key)?.record;
  }

  /** Caches a record that the engine has just returned. */
  keep(partition: number, key: Uint8Array, record: EncodedObject | null): void {
    const nowMs = this.clock.now();
    if (nowMs - this.#firstKeptAt >= RECENT_MS) this.clear();
    if (this.#kept.size === 0) this.#firstKeptAt = nowMs;
    this.#kept.set(hashKey(key), { partition, key, record });
  }

  /** Counts a record that the engine has returned towards `RECENT_BYTES`, and clears the cache at that limit. */
  onRead(record: EncodedObject | null): void {
    if (this.#kept.size === 0) return;
    this.#handledBytes += OVERHEAD_BYTES + (record?.length ?? 0);
    if (this.#handledBytes >= RECENT_BYTES) this.clear();
  }

  /** Called when the engine has applied a change. */
  onWrite(partition: number, key: Uint8Array, record: EncodedObject | null): void {
    const kept = this.#find(partition, key);
    if (kept !== undefined) kept.record = record;
    this.onRead(record);
  }

  clear(): void {
    this.#kept = new NumberMap();
    this.#handledBytes = 0;
  }

  #find(partition: number, key: Uint8Array): KeptRecord | undefined {
    if (this.#kept.size === 0) return undefined;
    const kept = this.#kept.get(hashKey(key));
    return kept?.partition === partition && equalBytes(kept.key, key) ? kept : undefined;
  }
}
