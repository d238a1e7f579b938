/** The data that a health check examines for problems, and the helpers that the individual checks share. */

import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { DemotionReason } from "../dynamo/gossip/leader_priority.ts";
import type { CollectionStatus } from "../messages/collector_protocol.ts";
import type { PeerStatus } from "../messages/network_protocol.ts";
import type { HintTarget } from "../messages/handoff_protocol.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { DiskSpace } from "../../storage/env/environment.ts";
import type { CertificateStatus, MemberSettings } from "../messages/operator_protocol.ts";
import type { ReplicaStoreStatus } from "../messages/store_protocol.ts";
import type { ServerFlags } from "./server_command.ts";
import type { Finding, Help, Problem, ProblemCode } from "../admin_rules/health_report.ts";

/** A disk is reported as almost full only if less than this fraction of it is free. */
const LOW_SHARE = 0.15;
/**
 * A disk is not reported as almost full while it has this much free space and enough room for the store to double. This
 * avoids warnings about large disks that mostly hold other files.
 */
const AMPLE_BYTES = 5 * 2 ** 30;

/** How this node reaches a member. `unreachable`: gossip says that it is alive, but there is no connection to it. */
export type Reachability = Liveness | "unreachable";

export interface HealthInputs {
  readonly node: NodeId;
  readonly address: string;
  readonly directory: string;
  /** The settings of this node that differ from the defaults. */
  readonly flags: ServerFlags;
  readonly ring: Ring;
  readonly quorum: { readonly r: number; readonly w: number; readonly sloppy: boolean };
  readonly reach: ReadonlyMap<NodeId, Reachability>;
  /**
   * For each member, including this node, the reason why it should not lead (for example a slow disk), if there is one.
   */
  readonly demotionReasons: ReadonlyMap<NodeId, DemotionReason | undefined>;
  /** For each member with which the last handshake was refused, by either side: the reason. */
  readonly refusals?: ReadonlyMap<NodeId, PeerStatus["refusal"]>;
  /** The members that refuse this node because they cannot reach it at its new address. */
  readonly notReachedBy: ReadonlySet<NodeId>;
  readonly isStopping: boolean;
  /** The seeds through which this node tries to join a cluster, and their last refusal; null if it is not joining. */
  readonly asks: {
    readonly seeds: readonly string[];
    /** The seeds that do not answer. */
    readonly silent?: readonly string[];
    readonly refusal: HandshakeRefusal | null;
    /** Whether a request to join is in flight. */
    readonly isAsking?: boolean;
  } | null;
  readonly writesBlocked: boolean;
  /** Whether other members have confirmed that this node's data is not an old copy. If not, reads ignore this node. */
  readonly isConfirmed: boolean;
  /** Whether the data directory was moved or restored, and some members have not accepted this node since then. */
  readonly isMoved: boolean;
  /** Whether this node may have forgotten how it voted on a membership change, for example after a restore. */
  readonly hasLostVote: boolean;
  /** The problems that other members report. Contains only members that were asked and have answered. */
  readonly reports: ReadonlyMap<NodeId, readonly Problem[]>;
  /** The settings of this node, and of the members that were asked and have answered. */
  readonly settings: ReadonlyMap<NodeId, MemberSettings>;
  /** Why writes to the replica store, or to the node's other files, fail: a full disk or an earlier I/O error. */
  readonly refusing: { readonly store: string | null; readonly others: string | null };
  /**
   * Whether atomic reads of some partitions fail because their latest records are not durable (`ReplicaStoreReport`).
   */
  readonly refusesAtomicReads?: boolean;
  /** Why the reads, flushes or compactions of the replica store, or of the hint store, keep failing. */
  readonly failingStores?: { readonly store?: string | undefined; readonly hints?: string | undefined };
  /** The other background jobs that keep failing, each with its cause. */
  readonly failingJobs?: readonly string[] | undefined;
  /** The file that marks lost records without another replica, until the operator removes it. */
  readonly lossMarker?: string | null | undefined;
  readonly space: DiskSpace | null;
  /** The size of the replica store on the disk. */
  readonly storeBytes: number;
  /** Whether the replica store has recently held writes back, because its disk cannot keep up. */
  readonly isThrottled?: boolean;
  readonly oversized?: ReplicaStoreStatus["oversized"];
  readonly collection?: Pick<CollectionStatus, "backlog" | "activity" | "waitedFor"> & {
    readonly tombstones: number;
  };
  readonly expiryLagMs?: number;
  /** How many of the keys that this node leads a transaction has been holding for too long. */
  readonly overdueKeys?: number | undefined;
  readonly certificates: readonly CertificateStatus[];
  /** This machine's time, in milliseconds since 1970. */
  readonly wallMs: number;
  readonly damagedFiles: number;
  readonly incomplete: ReadonlySet<number>;
  /** How many partitions anti-entropy has yet to compare since this node was down or cut off. */
  readonly uncompared?: number;
  readonly hints: readonly HintTarget[];
  /** The members for which the number of hints is falling. */
  readonly receivingHints?: ReadonlySet<NodeId>;
  readonly clockAheadMs: number | null;
  readonly seeds: readonly string[];
  readonly isPaused: boolean;
  /** Whether this node is shedding load: admission control has been queueing calls for a sustained period. */
  readonly isShedding: boolean;
  /** The number of recent requests that were answered, and the number that failed for each error code. */
  readonly requests: { readonly answered: number; readonly failed: Readonly<Record<string, number>> };
}

export interface HandshakeRefusal {
  readonly by: string;
  readonly setting?: Refusal["setting"];
  readonly code: string;
  readonly message: string;
}

export function failing(code: ProblemCode, message: string, help: readonly Help[]): Finding {
  return { code, member: null, severity: "failing", message, help };
}

export function degraded(code: ProblemCode, message: string, help: readonly Help[]): Finding {
  return { code, member: null, severity: "degraded", message, help };
}

/** Returns whether a member can be reached. A member that gossip has not mentioned yet counts as alive. */
export function judgeReachability({ node, reach }: HealthInputs, id: NodeId): Reachability {
  return id === node ? "alive" : reach.get(id) ?? "alive";
}

/** Whether this node's disk is full, or almost full. */
export function isShortOfSpace({ space, storeBytes, refusing }: HealthInputs): boolean {
  if (refusing.store?.startsWith("full")) return true;
  if (space === null) return false;
  return space.freeBytes < Math.min(LOW_SHARE * space.totalBytes, Math.max(AMPLE_BYTES, storeBytes));
}
