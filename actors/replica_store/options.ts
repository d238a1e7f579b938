/** The options of the replica store, and the pure functions that make its decisions. */

import type { Engine } from "../../storage/engine/engine.ts";
import type { ConflictPolicy } from "../dynamo/object/conflicts.ts";
import { decodeSeen } from "../dynamo/object/context.ts";
import { newWriterId } from "../dynamo/object/dots.ts";
import { objectHash } from "../dynamo/object/hash.ts";
import { hasLongHistory, withoutHistory, withoutOldHistory } from "../dynamo/object/history.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";
import { merge } from "../dynamo/object/merge.ts";
import { createVersion, type StoredObject, verifyValues } from "../dynamo/object/object.ts";
import { isSimple } from "../dynamo/object/simple.ts";
import { HashTree } from "../dynamo/merkle/hash_tree.ts";
import type { CurrentRing } from "../messages/ring_protocol.ts";
import { type GcRounds, isStale } from "../dynamo/recovery/gc_rounds.ts";
import type { Space } from "./commit_groups.ts";
import { mayDrop } from "../dynamo/ring/ownership.ts";
import type { TrustKeeper } from "../dynamo/recovery/trust.ts";

/** The pure functions that make the store's decisions. A test can replace one of them to plant a bug. */
export const REPLICA_STORE_CORE = {
  createVersion,
  merge,
  verifyValues,
  decodeSeen,
  newWriterId,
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

export interface ReplicaStoreOptions {
  readonly node: NodeId;
  /** Opens the storage engine. If the engine may have lost data, this function reports that to the `TrustKeeper`. */
  open(): Promise<Engine>;
  /** Tracks whether the data directory may lack writes or hold deleted data. The store reports losses and repairs. */
  readonly trust: TrustKeeper;
  /** This node's progress in tombstone collection. The store needs it to refuse objects that could undo a delete. */
  readonly gcRounds: GcRounds;
  /** Returns the newest ring, and whether client writes must wait until the members have agreed on the next ring. */
  readonly current: () => CurrentRing;
  readonly conflicts: ConflictPolicy;
  /** The wall-clock time on which the members have agreed; null while this node does not know it. */
  readonly wallMs: () => number | null;
  readonly core: ReplicaStoreCore;
  /** Decides which writes the disk has space for. Default: all. */
  readonly space?: Space;
  /** Returns why this node refuses all client writes now; null if it accepts them. */
  readonly refusing?: () => string | null;
}
