/**
 * Local records: what the owner of an engine has derived from a partition, and wants to know at its next start without
 * reading the partition. `storage/FORMAT.md`, "Local records", has their layout.
 *
 * A ring uses only the first quarter of an engine's partitions. So each partition has three local partitions in the
 * other quarters. The owner changes them in the same write as the data, and scans them like any other partition. They
 * lie behind all data on the disk, so reading them reads no data.
 *
 * An engine that has `Engine.localRecords` leaves local records out of its partitions and its numbers of keys, and
 * drops them together with their partition. Their loss is no loss of data.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";

/** The kinds of local partitions. A leaf describes many keys, and each other record describes one key. */
export const LOCAL = { leaves: 1, expiring: 2, removable: 3 } as const;
export type LocalKind = typeof LOCAL[keyof typeof LOCAL];

/**
 * Among the leaves, a key with this first byte is a dirty mark: the leaf that covers the rest of the key may be wrong.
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
