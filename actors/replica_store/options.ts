/** The options of the replica store, and the pure functions that make its decisions. */

import type { Engine } from "../../storage/engine.ts";
import type { ConflictPolicy } from "../objects/conflicts.ts";
import { decodeSeen } from "../objects/context.ts";
import { newActorId } from "../objects/dots.ts";
import { objectHash } from "../objects/hash.ts";
import { hasLongHistory, withoutHistory, withoutOldHistory } from "../objects/history.ts";
import type { EncodedObject, NodeId } from "../objects/ids.ts";
import { merge } from "../objects/merge.ts";
import { createVersion, type StoredObject, verifyValues } from "../objects/object.ts";
import { isSimple } from "../objects/simple.ts";
import { HashTree } from "../repair/hash_tree.ts";
import type { CurrentRing } from "../ring_manager/ring_protocol.ts";
import { type Collection, isStale } from "./collection_rounds.ts";
import { mayDrop } from "./ownership.ts";

/** The pure functions that make the store's decisions. A test can replace one of them to plant a bug. */
export const REPLICA_STORE_CORE = {
  createVersion,
  merge,
  verifyValues,
  decodeSeen,
  newActorId,
  objectHash,
  newTree: (isEmpty: boolean): HashTree => new HashTree(isEmpty),
  mayDrop,
  isStale,
  hasLongHistory: (object: StoredObject): boolean => hasLongHistory(object),
  withoutHistory,
  withoutOldHistory,
  isSimple: (record: EncodedObject): boolean => isSimple(record),
};

export type ReplicaStoreCore = typeof REPLICA_STORE_CORE;

/** The engine of a store, and how complete its data is. */
export interface OpenedStore {
  readonly engine: Engine;
  /** Whether acknowledged writes may be missing, for example because a file was damaged. */
  readonly lossy: boolean;
  /** Whether acknowledged writes of any age may be missing, as opposed to only the last writes before a crash. */
  readonly isSerious: boolean;
  /** Partitions whose copies may be outdated (`outdated.ts`). */
  readonly outdated: readonly number[];
}

export interface ReplicaStoreOptions {
  readonly node: NodeId;
  open(): Promise<OpenedStore>;
  /** Saves the list of partitions whose copies may be outdated, for the next start. */
  readonly onOutdated: (partitions: readonly number[]) => Promise<void>;
  /** The state of tombstone collection. It decides which objects are too old to be accepted. */
  readonly collection: Collection;
  /** Called when all partitions are complete again. Deletes the saved note that acknowledged writes may be missing. */
  readonly onComplete: () => void;
  /** Records on disk that the store may lack data, so that a restart does not forget it. Rejects if this fails. */
  readonly onIncomplete: () => Promise<void>;
  /** Whether the other members have confirmed that this node's data directory is not an old backup. */
  readonly isConfirmed: () => boolean;
  /** Returns the newest ring, and whether client writes must wait until a vote on the next ring is over. */
  readonly current: () => CurrentRing;
  readonly conflicts: ConflictPolicy;
  /** The wall-clock time on which the members have agreed; null while this node does not know it. */
  readonly wallMs: () => number | null;
  readonly core: ReplicaStoreCore;
  /** Returns why this node refuses all client writes now; null if it accepts them. */
  readonly refusing?: () => string | null;
}
