/** The messages of the actors that repair replicas, and their parts of the status report. */

import type { NodeId } from "../dynamo/object/ids.ts";

/** The backfiller's part of the node's status report. */
export type CopyStatus = {
  /** The number of bytes that this actor has fetched from other owners of partitions since it started. */
  readonly fetchedBytes: number;
};

export type BackfillerProtocol = {
  /** Fetch the data that this node lacks. Sent by a timer, and by the replica store after it has lost data. */
  backfill: [Record<never, never>, void];
  /** Decide whether to salvage damaged files, and whether to keep outdated copies. Sent by the actor's own timer. */
  recover: [Record<never, never>, void];
  describe: [Record<never, never>, CopyStatus];
};

/** A partition that this node shares with other owners. */
export type PartitionHealth = {
  readonly partition: number;
  /** The time since the partition was last compared successfully with all other owners; null: not yet. */
  readonly comparedMs: number | null;
};

/** The part of the node's status report about anti-entropy. The counters are 0 when the actor starts. */
export type RepairStatus = {
  readonly partitions: number;
  /** The number of partitions not yet compared successfully with all other owners since the actor started. */
  readonly unknown: number;
  /**
   * The longest time since any partition was last compared with all its other owners; null if none was compared yet.
   */
  readonly oldestComparedMs: number | null;
  /** For each member that has missed writes which this node coordinated: how many keys wait to be sent to it. */
  readonly missedKeys: readonly { readonly address: string; readonly count: number }[];
  /** How often differences between two owners were repaired. Comparisons without a difference do not count. */
  readonly exchanges: number;
  /** Failed comparisons and exchanges: an owner did not respond, the ring changed, or something was damaged. */
  readonly failures: number;
  /** The number of keys that anti-entropy has updated on at least one of the two compared owners. */
  readonly keysRepaired: number;
  readonly bytesExchanged: number;
};

export type AntiEntropyProtocol = {
  /** Compare all shared partitions with their other owners. Sent by the actor's own timer. */
  round: [Record<never, never>, void];
  /** Send the members that are back the keys that they have missed. Sent by the actor's own timer. */
  sendMissedKeys: [Record<never, never>, void];
  describe: [Record<never, never>, RepairStatus];
  partitions: [Record<never, never>, readonly PartitionHealth[]];
  /**
   * Count the partitions that have not been compared with all their other owners since `since` (monotonic clock),
   * ignoring the owners listed in `away`.
   */
  countUncompared: [{ since: number; away: readonly NodeId[] }, number];
};

export type ExpirerProtocol = {
  /** Delete the values that have expired. Sent by the expirer's own timer. */
  tick: [Record<never, never>, void];
};
