/**
 * Local records hold metadata that an engine's owner derives from a partition, and needs at the next startup without
 * rereading the partition. `storage/FORMAT.md`, "Local records", has their layout.
 *
 * A ring uses only the first quarter of an engine's partition numbers, so each data partition has three local
 * partitions in the other quarters. The owner updates them in the same write as the data, and scans them like any other
 * partition. On disk they sort after all data, so scanning them reads no data.
 *
 * An engine that has `Engine.localRecords` excludes local records from its partition list and key counts, and drops
 * them together with their data partition. Losing them loses no data, because they can be derived again.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";

/**
 * The kinds of local partitions. A record in `leaves` is a Merkle tree leaf that covers many keys. A record of the
 * other kinds describes one key.
 */
export const LOCAL = { leaves: 1, expiring: 2, removable: 3 } as const;
export type LocalKind = typeof LOCAL[keyof typeof LOCAL];

/**
 * In the partition of Merkle tree leaves, a key with this first byte is a dirty mark. The remaining bytes are a data
 * key whose leaf may be out of date.
 */
export const DIRTY_MARK = 0;

export function localPartition(partition: number, kind: LocalKind): number {
  return partition + kind * LIMITS.partitions;
}

export function localPartitions(partition: number): number[] {
  return Object.values(LOCAL).map((kind) => localPartition(partition, kind));
}

export function isLocal(partition: number): boolean {
  return partition >= LIMITS.partitions;
}

/** Returns the partition that a local partition describes. Any other partition is returned unchanged. */
export function dataPartition(partition: number): number {
  return partition % LIMITS.partitions;
}
