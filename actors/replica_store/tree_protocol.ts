/**
 * The messages with which the replicas of a partition find and repair differences (`actors/repair/exchange.ts`).
 *
 * A store refuses a request if it does not own the partition, or if the owners have changed since the epoch of the
 * sender's ring. In an answer, `ok` is false if the request was refused or the disk cannot be read.
 *
 * If the engine of a store has failed to write, the store still sends the keys and objects that it has. But it sends no
 * digests of whole partitions, and merges nothing.
 */

import type { Cut } from "../repair/digest.ts";
import type { PartitionEntry, Placement, Stamped } from "./protocol.ts";

/** The most partitions in one request `treeRoots`, and the most boundaries in one request `treeDigests`. */
export const TREE_ITEMS = 1024;

export interface Stretch extends Placement {
  /** The range begins after this key. If null, it begins with the first key of the partition. */
  readonly after: Cut;
  /** The range ends with this key. If null, it ends with the last key of the partition. */
  readonly upTo: Cut;
}

/** One digest (`encodeDigest`) for each requested partition or range; null if this store cannot provide it. */
export interface Digests {
  readonly ok: boolean;
  readonly digests: readonly (Uint8Array | null)[];
}

/** The digests of the pieces of a range. `cuts`: the boundaries of the pieces, including both ends of the range. */
export interface CutDigests extends Digests {
  readonly cuts: readonly Cut[];
}

/** A request for one page of the keys in a range. */
export interface KeyRequest extends Stretch {
  /** The most keys in the page. */
  readonly most?: number;
  /** Whether the page should contain the objects, too. Members of older releases ignore this field. */
  readonly withObjects?: boolean;
}

/** One page of the keys in a range, in order. */
export interface KeyPage extends Partial<Stamped> {
  readonly ok: boolean;
  /** The keys, each with the hash of its object (`encodeHash`), and with the object if it was requested. */
  readonly keys:
    readonly ({ readonly key: Uint8Array; readonly hash: Uint8Array } & Partial<PartitionEntry>)[];
  /** The next page begins after this key; null if the range has no more keys. */
  readonly next: Uint8Array | null;
  readonly isDamaged: boolean;
}

/** The objects under the requested keys. If the answer would be too large, it covers only the first `done` keys. */
export interface Objects extends Stamped {
  readonly ok: boolean;
  readonly entries: readonly PartitionEntry[];
  readonly done: number;
}

/**
 * The answer to objects that were sent to be merged. `taken`: all objects were merged. `busy`: no object was merged,
 * because earlier objects are not durable yet; send the objects again. `refused`: at least one object was not merged.
 */
export type MergeAnswer = "taken" | "busy" | "refused";

/** The answers of a store that refuses a request. */
export const NO_DIGESTS: Digests = { ok: false, digests: [] };
export const NO_PIECES: CutDigests = { ok: false, digests: [], cuts: [] };
export const NO_KEYS: KeyPage = { ok: false, keys: [], next: null, isDamaged: false };
export const NO_OBJECTS: Objects = { ok: false, entries: [], done: 0, stamp: 0 };

export type TreeProtocol = {
  /** Return the digests of whole partitions. */
  treeRoots: [{ epoch: number; partitions: readonly number[] }, Digests];
  /** Divide a range into at most `most` pieces, and return their digests. Sent only by this node. */
  treePieces: [Stretch & { most: number }, CutDigests];
  /** Return the digest of each range between two neighbouring boundaries (`cuts`). */
  treeDigests: [Placement & { cuts: readonly Cut[] }, Digests];
  /** Return one page of the keys in a range, with the hashes of their objects. */
  treeKeys: [KeyRequest, KeyPage];
  treeObjects: [Placement & { keys: readonly Uint8Array[] }, Objects];
  treeMerge: [Placement & Stamped & { entries: readonly PartitionEntry[] }, MergeAnswer];
  /** Read some of the keys that the hash trees do not contain yet. Sent by the store's own timer. */
  survey: [Record<never, never>, void];
};

/** The part of the node's status report about the hash trees. */
export interface TreeStatus {
  /** How many partitions have a hash tree that does not contain all keys yet. */
  readonly unknown: number;
  /** How many leaves all hash trees have together. */
  readonly leaves: number;
  /** How often a hash tree did not match the stored data although nothing was damaged. That is a bug. */
  readonly wrong: number;
}
