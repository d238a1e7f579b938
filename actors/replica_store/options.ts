/** The options of the replica store. */

import type { FailureStreak } from "../../storage/util/failure_streak.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { BugCounter } from "../calls/bugs.ts";
import type { CurrentRing } from "../messages/ring_protocol.ts";
import type { ScrubStatus } from "../messages/store_protocol.ts";
import type { GcRoundsView } from "../dynamo/recovery/gc_rounds.ts";
import type { Space } from "./commit_groups.ts";
import type { Budget } from "../runtime/budget.ts";
import type { TrustRef } from "../dynamo/recovery/trust.ts";
import type { NodeContext } from "../messages/directory.ts";

/**
 * The actor that opens an engine. The engine's background work stops with this actor, and a bug in that work crashes
 * the actor.
 */
export type EngineOwner = Pick<NodeContext, "onStop" | "crash">;

export interface ReplicaStoreOptions {
  readonly node: NodeId;
  /** Opens the storage engine. If the engine may have lost data, this function reports that to the registrar. */
  open(owner: EngineOwner): Promise<Engine>;
  /** Tracks whether the data directory may lack writes or hold deleted data. The store reports losses and repairs. */
  readonly trust: TrustRef;
  /** Durably records that the store is about to discard records that have no other replica. Rejects if it cannot. */
  reportLoss(): Promise<void>;
  /** Whether the node has reported a loss that the operator has not accepted yet. */
  hasLoss(): boolean;
  /** This node's progress in tombstone collection. The store needs it to refuse objects that could undo a delete. */
  readonly gcRounds: GcRoundsView;
  /** Returns the newest ring, and whether client writes must wait until the members have agreed on the next ring. */
  readonly current: () => CurrentRing;
  /** Counts the calls that fail because of a bug. */
  readonly metrics?: BugCounter;
  /** The wall-clock time on which the members have agreed; null while this node does not know it. */
  readonly wallMs: () => number | null;
  /** The average number of keys in a leaf of a hash tree: a power of two, the same on all nodes. Default 32. */
  readonly leafKeys?: number | undefined;
  /** An object with at least this many obsolete metadata entries is rewritten without them. Default 8. */
  readonly longHistory?: number | undefined;
  /** Memory limits in bytes: for reads that wait for a disk sync, and for hash tree leaves. Default: no limits. */
  readonly memory?: { readonly readers: number; readonly trees: number };
  /** Decides which writes the disk has space for. Default: all. */
  readonly space?: Space;
  /** Limits how fast the store sends objects to nodes that copy or repair a partition. Default: no limit. */
  readonly budget?: Pick<
    Budget,
    "charge" | "chunkBytes" | "beginSlice" | "cooldownMs" | "onRequest" | "isPaused"
  >;
  /** Called when a membership change is over, and the store has dropped the partitions that it has handed off. */
  readonly onHandedOff?: () => void;
  /** Returns the status of the scrub (the background check for disk damage); undefined if the engine needs none. */
  readonly describeScrub?: () => ScrubStatus | undefined;
  /**
   * Whether this node has announced that its disk is slow. If so, the store lets other owners become leaders instead.
   */
  readonly isDiskSlow?: () => boolean;
  readonly salvageFailures?: FailureStreak;
}
