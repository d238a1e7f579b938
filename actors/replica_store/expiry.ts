/**
 * Finds the keys whose values have all expired. `actors/repair/expirer.ts` deletes them.
 *
 * A replica does not remove an expired value on its own, because repair would bring it back from a replica whose clock
 * is behind. Instead the value is deleted by a write that replaces exactly the expired versions. The second owner of a
 * partition deletes an expired key only if the first owner has not done so in time. So usually only one owner creates a
 * tombstone.
 *
 * A time index (`time_index.ts`) lists the expiring keys in the order of time. So the store reads only the keys that
 * are due, however many others there are. The write of the tombstone takes a key out of the time index.
 */

import { EngineError } from "../../storage/engine/engine.ts";
import { LOCAL } from "../../storage/engine/local.ts";
import { readExpiresMs } from "../dynamo/object/upkeep.ts";
import type { ExpiryChunk } from "../messages/store_protocol.ts";
import { TimeIndex } from "./time_index.ts";
import type { LocalRecords } from "./local_records.ts";
import type { Records } from "./records.ts";

/** Each owner of a partition waits this much longer than the previous owner before it deletes an expired key. */
const DELAY_PER_RANK_MS = 15_000;
/** If an expired key still exists after this time, its delete may have failed, and is repeated. */
const DELETE_RETRY_MS = 30_000;
/** Limits the keys and bytes that one search for expired keys reads. The rest is left for the next chunk. */
const CHUNK_KEYS = 64;
const CHUNK_BYTES = 512 * 1024;

export class ExpiryIndex {
  readonly timeIndex: TimeIndex;
  /**
   * The scheduled retry for each partition: at `atMs`, the scan rewinds to `fromMs`, and reports again the expired keys
   * that still exist. The rewind waits until the scan has passed `untilMs`. Otherwise many keys whose deletes always
   * fail would starve the keys behind them.
   */
  readonly #retries = new Map<number, Readonly<Record<"atMs" | "fromMs" | "untilMs", number>>>();

  constructor(readonly records: Records, local: LocalRecords) {
    this.timeIndex = new TimeIndex(local, LOCAL.expiring, readExpiresMs);
  }

  /**
   * Returns some expired keys of one partition, possibly none. Returns null if nothing is due. `rankOf` returns the
   * position of this node among the owners of a partition; -1 if this node is not an owner.
   *
   * @throws {EngineError} `io`
   */
  nextChunk(
    partitions: number,
    nowMs: number,
    rankOf: (partition: number) => number,
  ): ExpiryChunk | null {
    this.#beginRetries(nowMs);
    for (const [partition, { atMs }] of this.timeIndex.positions) {
      if (partition >= partitions || atMs > nowMs) continue;
      const rank = rankOf(partition);
      const dueMs = nowMs - DELAY_PER_RANK_MS * rank;
      if (rank < 0 || atMs > dueMs) continue;
      try {
        return this.#takeDue(partition, nowMs, dueMs);
      } catch (error) {
        if (error instanceof EngineError) this.timeIndex.postpone(partition);
        throw error;
      }
    }
    return null;
  }

  /** Returns how long ago the oldest value that may still await deletion expired. Does not read the disk. */
  lagMs(nowMs: number, rankOf: (partition: number) => number): number {
    return Math.round(nowMs - (this.#findOldest(nowMs, rankOf)?.atMs ?? nowMs));
  }

  /**
   * Makes `lagMs` more accurate, by skipping the already deleted index entries of the partition that lags most. Returns
   * false if that partition's oldest entry still exists, which means that `lagMs` is exact.
   *
   * @throws {EngineError} `io`
   */
  refreshLag(nowMs: number, rankOf: (partition: number) => number): boolean {
    const oldest = this.#findOldest(nowMs, rankOf);
    if (oldest === null) return false;
    const { partition, atMs } = oldest;
    this.#retries.delete(partition);
    this.timeIndex.rewind(partition, atMs);
    this.timeIndex.scan(partition, 1, () => 0);
    return this.timeIndex.positions.get(partition)?.atMs !== atMs;
  }

  #findOldest(nowMs: number, rankOf: (partition: number) => number) {
    let oldest = { partition: -1, atMs: nowMs };
    const note = (partition: number, atMs: number) => {
      // The time 0 only says that the partition has not been scanned yet.
      if (atMs > 0 && atMs < oldest.atMs && rankOf(partition) >= 0) oldest = { partition, atMs };
    };
    for (const [partition, { atMs }] of this.timeIndex.positions) note(partition, atMs);
    for (const [partition, { fromMs }] of this.#retries) note(partition, fromMs);
    return oldest.partition < 0 ? null : oldest;
  }

  #beginRetries(nowMs: number): void {
    for (const [partition, { atMs, fromMs, untilMs }] of this.#retries) {
      if (atMs > nowMs || (this.timeIndex.positions.get(partition)?.atMs ?? Infinity) <= untilMs) continue;
      this.#retries.delete(partition);
      this.timeIndex.rewind(partition, fromMs);
    }
  }

  /** Returns some keys that have expired by `dueMs`. */
  #takeDue(partition: number, nowMs: number, dueMs: number): ExpiryChunk {
    const due: Uint8Array[] = [];
    let readBytes = 0;
    this.timeIndex.scan(partition, CHUNK_KEYS, (items) => {
      const read = this.records.readMany(
        partition,
        items.filter(({ atMs }) => atMs <= dueMs).map(({ key }) => key),
        CHUNK_BYTES,
      );
      for (const [passed, item] of items.entries()) {
        if (item.atMs > dueMs || readBytes >= CHUNK_BYTES) return passed;
        const retry = this.#retries.get(partition) ??
          { atMs: nowMs + DELETE_RETRY_MS, fromMs: Infinity, untilMs: dueMs };
        if (item.atMs < retry.fromMs) this.#retries.set(partition, { ...retry, fromMs: item.atMs });
        const record = read(passed);
        if (!this.records.isIntact(record)) continue;
        readBytes += item.key.length + (record?.length ?? 0);
        if (this.timeIndex.confirm(partition, item, record)) due.push(item.key);
      }
      return items.length;
    });
    return { due, readBytes };
  }
}
