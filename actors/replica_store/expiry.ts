/**
 * Finds the keys whose values have all expired. `actors/repair/expirer.ts` deletes them.
 *
 * A replica does not remove an expired value on its own, because repair would bring it back from a replica whose clock
 * is behind. Instead the value is deleted by a write that replaces exactly the expired versions. The second owner of a
 * partition deletes an expired key only if the first owner has not done so in time. So usually only one owner creates a
 * tombstone.
 *
 * Each partition has a queue of its expiring keys, ordered by time. The queues are in memory. Every write with a time
 * to live enters its key, and after a start the store enters the keys that it reads to build its hash trees. So the
 * index has no state that a crash, a move or a restore could leave behind. It only says when to look at a key, and the
 * stored record decides whether the key has expired. So a write without a time to live need not change the index.
 *
 * The memory is limited. When it is full, the largest queue drops its later half, and remembers the earliest time that
 * it has dropped: its horizon. At that time the store scans the heads of the partition's records to fill the queue
 * again. So one scan serves all keys that a queue can hold.
 */

import { fromHex, toHex } from "../../storage/util/bytes.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { expiresAt } from "../dynamo/object/conflicts.ts";
import { isDeleted } from "../dynamo/object/pruning.ts";
import { readHead, scanHeads } from "./heads.ts";
import type { Records } from "./records.ts";
import { TimeQueue } from "./time_queue.ts";
import type { ExpiryChunk } from "../messages/store_protocol.ts";

/** Each owner of a partition waits this much longer than the previous owner before it deletes an expired key. */
const DELAY_PER_RANK_MS = 15_000;
/** If an expired key still exists after this time, its delete may have failed, and is repeated. */
const DELETE_RETRY_MS = 30_000;
/** A chunk ends after this many keys or bytes. */
const CHUNK_KEYS = 256;
const CHUNK_BYTES = 512 * 1024;

class ExpiringKeys {
  readonly queue = new TimeQueue();
  /** Keys that expire at this time or later may be missing in the queue. */
  horizonMs = Infinity;
  /** The scan that fills the queue again, with the last key that it has read. Null if there is no scan. */
  scan: { after: Uint8Array | null } | null = null;
}

export class ExpiryIndex {
  readonly #partitions = new Map<number, ExpiringKeys>();
  #sizeBytes = 0;

  /** @param maxBytes the memory that the index may take */
  constructor(readonly records: Records, readonly maxBytes: number = Infinity) {}

  /** Remembers when an object expires. Called for each object that is written, or read to build a hash tree. */
  note(partition: number, key: Uint8Array, object: StoredObject): void {
    const atMs = expiresAt(object);
    if (atMs < Infinity || isDeleted(object)) this.#schedule(partition, key, atMs);
  }

  forget(partition: number): void {
    this.#sizeBytes -= this.#partitions.get(partition)?.queue.sizeBytes ?? 0;
    this.#partitions.delete(partition);
  }

  /**
   * Returns some expired keys of one partition, possibly none. Returns null if nothing is due. `rankOf` returns the
   * position of this node among the owners of a partition; -1 if this node is not an owner.
   *
   * @throws {EngineError} `io`
   */
  async nextChunk(
    partitions: number,
    nowMs: number,
    rankOf: (partition: number) => number,
  ): Promise<ExpiryChunk | null> {
    for (const [partition, keys] of this.#partitions) {
      const { queue, horizonMs, scan } = keys;
      if (partition >= partitions || scan === null && Math.min(queue.firstMs, horizonMs) > nowMs) continue;
      const rank = rankOf(partition);
      const times = { nowMs, dueMs: nowMs - DELAY_PER_RANK_MS * rank };
      const isQueued = queue.firstMs <= times.dueMs;
      if (rank < 0 || !isQueued && scan === null && horizonMs > times.dueMs) continue;
      // The partition goes to the end of the map, so that a busy partition does not keep the others waiting.
      this.#partitions.delete(partition);
      this.#partitions.set(partition, keys);
      return isQueued ? this.#takeDue(partition, queue, times) : await this.#scan(partition, keys, times);
    }
    return null;
  }

  #takeDue(partition: number, queue: TimeQueue, times: Times): ExpiryChunk {
    const due: Uint8Array[] = [];
    let readBytes = 0;
    for (let n = 0; n < CHUNK_KEYS && readBytes < CHUNK_BYTES && queue.firstMs <= times.dueMs; n++) {
      const key = fromHex(queue.firstName)!;
      const record = this.records.read(partition, key);
      if (typeof record === "string") {
        this.#schedule(partition, key, times.nowMs + DELETE_RETRY_MS);
        continue;
      }
      readBytes += key.length + (record?.length ?? 0);
      // A damaged record leaves the queue. The write that repairs it enters the key again.
      this.#judge(partition, key, record && this.records.decode(record), times, due);
    }
    return { due, readBytes };
  }

  async #scan(partition: number, keys: ExpiringKeys, times: Times): Promise<ExpiryChunk> {
    if (keys.scan === null) keys.horizonMs = Infinity;
    const scan = keys.scan ??= { after: null };
    const scanned = scanHeads(this.records, partition, scan.after);
    // An `await` would let a write run, whose time this page would then replace by an older one.
    const { entries, done } = scanned instanceof Promise ? await scanned : scanned;
    const due: Uint8Array[] = [];
    let readBytes = 0;
    for (const entry of entries) {
      const found = readHead(this.records, partition, entry);
      readBytes += entry.key.length + (found?.read.length ?? 0);
      if (found !== null) this.#judge(partition, entry.key, found.object, times, due);
      else this.#schedule(partition, entry.key, times.nowMs + DELETE_RETRY_MS);
      scan.after = entry.key;
      if (readBytes >= CHUNK_BYTES) return { due, readBytes };
    }
    if (done) keys.scan = null;
    return { due, readBytes };
  }

  /** Adds a key to `due` if its object has expired, and decides when to look at the key again. */
  #judge(partition: number, key: Uint8Array, object: StoredObject | null, times: Times, due: Uint8Array[]) {
    const atMs = object === null ? Infinity : expiresAt(object);
    if (atMs > times.dueMs) return this.#schedule(partition, key, atMs);
    due.push(key);
    this.#schedule(partition, key, times.nowMs + DELETE_RETRY_MS);
  }

  /** Sets the time at which to look at a key. `Infinity` means never. */
  #schedule(partition: number, key: Uint8Array, atMs: number): void {
    let keys = this.#partitions.get(partition);
    if (keys === undefined) {
      if (atMs === Infinity) return;
      this.#partitions.set(partition, keys = new ExpiringKeys());
    }
    const { queue } = keys;
    this.#sizeBytes -= queue.sizeBytes;
    if (atMs < keys.horizonMs) queue.set(toHex(key), atMs);
    else if (queue.sizeBytes > 0) queue.delete(toHex(key));
    this.#sizeBytes += queue.sizeBytes;
    while (this.#sizeBytes > this.maxBytes) this.#makeRoom();
  }

  #makeRoom(): void {
    const keys = this.#partitions.values().reduce((a, b) => b.queue.sizeBytes > a.queue.sizeBytes ? b : a);
    this.#sizeBytes -= keys.queue.sizeBytes;
    keys.horizonMs = Math.min(keys.horizonMs, keys.queue.dropLaterHalf());
    this.#sizeBytes += keys.queue.sizeBytes;
  }
}

interface Times {
  readonly nowMs: number;
  /** This node deletes the keys that have expired by this time. The second and later owners wait longer. */
  readonly dueMs: number;
}
