/**
 * A time index lists the keys that need some background work, for each partition in the order of time. A store has two:
 * one for the values that expire, and one for tombstones and long version vectors.
 *
 * Each item is a local record (`local_records.ts`), whose key consists of the time and the object's key. The write of
 * an object removes its old item and adds the new one. An item is only a pointer, and the stored object is
 * authoritative. So a stale item left by disk damage does no harm, and is removed when the store next reads it.
 *
 * Only one scan position per partition is kept in memory. A scan begins there, and so skips the items that were removed
 * before, which `lsm` keeps until a compaction.
 */

import type { Change } from "../../storage/engine/engine.ts";
import { type LocalKind, localPartition } from "../../storage/engine/local.ts";
import { putBytes, putU64, u64At } from "../../storage/util/bytes.ts";
import { Slab } from "../../storage/util/slab.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { TIME_BYTES } from "../dynamo/object/layout.ts";
import type { IndexRange } from "../messages/removal_protocol.ts";
import type { LocalRecords } from "./local_records.ts";
import type { Replacement } from "./records.ts";

const NOTHING = new Uint8Array(0);
const PAGE_BYTES = 512 * 1024;

const slab = new Slab(64 * 1024, 4_096);

export interface TimeIndexItem {
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly key: Uint8Array;
}

export class TimeIndex {
  /**
   * For each partition, the position after which its next scan begins. A partition without an entry has no items left
   * to scan.
   */
  readonly positions = new Map<number, TimeIndexItem>();

  /** @param timeOf returns the time under which a record is indexed, or `Infinity` if the record is not indexed */
  constructor(
    readonly local: LocalRecords,
    readonly kind: LocalKind,
    readonly timeOf: (record: EncodedObject) => number,
  ) {
    this.rewindAll();
  }

  /** Makes the next scan of each partition begin with its first item. */
  rewindAll(): void {
    for (const partition of this.local.engine.partitions()) {
      if (this.local.mayHold(localPartition(partition, this.kind))) this.rewind(partition, 0);
    }
  }

  /** Appends to `into` the index updates that must be written atomically with the replacement of a record. */
  prepare({ partition, key, before, record }: Replacement, into: Change[]): void {
    const oldMs = before ? this.timeOf(before) : Infinity;
    const atMs = record ? this.timeOf(record) : Infinity;
    if (oldMs < Infinity && oldMs !== atMs) into.push(this.#change(partition, { atMs: oldMs, key }, null));
    if (atMs === Infinity) return;
    into.push(this.#change(partition, { atMs, key }, NOTHING));
    this.rewind(partition, atMs);
  }

  /** Makes the next scan begin at this time, or earlier. */
  rewind(partition: number, atMs: number): void {
    if (atMs > (this.positions.get(partition)?.atMs ?? Infinity)) return;
    this.positions.set(partition, { atMs, key: NOTHING });
  }

  /** Moves a partition to the end of `positions`, so that an unreadable partition does not block the others. */
  postpone(partition: number): void {
    const position = this.positions.get(partition);
    if (this.positions.delete(partition)) this.positions.set(partition, position!);
  }

  /**
   * Passes the next items of a partition to `take`, which returns how many of them it has consumed. Later scans skip
   * those. Damaged items are left out, so call {@link TimeIndex.rewindAll} after a salvage.
   *
   * @throws {EngineError} `io`
   * @throws `NOT_PREFETCHED` if the handler must wait, also from `take`. The position then stays.
   */
  scan(
    partition: number,
    limit: number,
    take: (items: readonly TimeIndexItem[]) => number,
  ): void {
    const position = this.positions.get(partition);
    if (position === undefined) return;
    const { entries, done } = this.local.scan({
      partition: localPartition(partition, this.kind),
      after: encodeItem(position),
      limit,
      limitBytes: PAGE_BYTES,
      onDamaged: () => {},
    });
    const items = entries.map(({ key }) => decodeItem(key));
    const passed = take(items);
    const [last, next] = [items[passed - 1] ?? position, items[passed]];
    // The partition goes to the end of the map, so that a busy partition does not keep the others waiting.
    this.positions.delete(partition);
    if (next !== undefined && next.atMs > last.atMs) this.rewind(partition, next.atMs);
    else if (next !== undefined || !done) this.positions.set(partition, { ...last, key: last.key.slice() });
  }

  /**
   * Returns the first items of a range, whose bounds come from {@link encodeItem}. Throws like {@link TimeIndex.scan}.
   */
  read(
    { partition, after, upTo }: IndexRange,
    limit: number,
  ): { items: TimeIndexItem[]; done: boolean } {
    // Advance the saved position to the first remaining item before each page, so that no single scan has to skip all
    // the items that a GC round has removed.
    this.scan(partition, 1, () => 0);
    const position = this.positions.get(partition);
    if (position === undefined) return { items: [], done: true };
    const { entries, done } = this.local.scan({
      partition: localPartition(partition, this.kind),
      after: after ?? encodeItem(position),
      ...upTo && { upTo },
      limit,
      limitBytes: PAGE_BYTES,
      onDamaged: () => {},
    });
    return { items: entries.map(({ key }) => decodeItem(key)), done };
  }

  /**
   * Returns the first items from `fromMs` to `toMs`, both inclusive, regardless of the saved position. Throws like
   * {@link TimeIndex.scan}, and also if an item is damaged.
   */
  readBetween(
    partition: number,
    fromMs: number,
    toMs: number,
    limit: number,
  ): { items: TimeIndexItem[]; done: boolean } {
    const { entries, done } = this.local.scan({
      partition: localPartition(partition, this.kind),
      after: encodeItem({ atMs: fromMs, key: NOTHING }),
      upTo: encodeItem({ atMs: toMs + 1, key: NOTHING }),
      limit,
      limitBytes: PAGE_BYTES,
    });
    return { items: entries.map(({ key }) => decodeItem(key)), done };
  }

  /**
   * Whether an index item matches the current record of its key. If not, removes the item, and adds the correct one if
   * the record needs one.
   */
  confirm(partition: number, item: TimeIndexItem, record: EncodedObject | null): boolean {
    if (record !== null && this.timeOf(record) === item.atMs) return true;
    const changes = [this.#change(partition, item, null)];
    this.prepare({ partition, key: item.key, record }, changes);
    this.local.save(changes);
    return false;
  }

  #change(partition: number, item: TimeIndexItem, record: Uint8Array | null): Change {
    return { partition: localPartition(partition, this.kind), key: encodeItem(item), record };
  }
}

/** Returns the key of an item's local record. */
export function encodeItem({ atMs, key }: TimeIndexItem): Uint8Array {
  const bytes = slab.take(TIME_BYTES + key.length);
  putBytes(bytes, putU64(bytes, 0, atMs), key);
  return bytes;
}

function decodeItem(bytes: Uint8Array): TimeIndexItem {
  return { atMs: u64At(bytes, 0), key: bytes.subarray(TIME_BYTES) };
}
