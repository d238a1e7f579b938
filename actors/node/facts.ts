/** The facts that a node tells other nodes and clients about itself. */

import type { NodeId } from "../objects/ids.ts";
import type { Introduction, ProcessStart } from "./starts.ts";

/** A protocol version. */
export interface Version {
  /** Raised when older and newer versions can no longer talk to each other. */
  readonly major: number;
  /** Raised when something is added, but older and newer versions can still talk to each other. */
  readonly minor: number;
}

/** A node's identity and settings, as sent in a handshake. The other side compares them with its own. */
export interface Facts extends Introduction {
  readonly address: string;
  readonly cluster: string;
  /** The cluster's id, 32 hex digits. */
  readonly clusterId: string;
  /** The number of partitions Q. */
  readonly partitions: number;
  /** The number of replicas N. */
  readonly n: number;
  readonly hash: string;
  readonly epoch: number;
}

/** The facts that a node needs for a handshake. They are read anew each time, because a join changes them. */
export interface NodeFacts extends Facts {
  /** The newest protocol version that this node speaks. */
  readonly version: Version;
  /**
   * Detects a peer that runs on an old copy of its disk. Returns a process start of the peer that this node remembers,
   * but the peer's handshake does not list; null if there is none.
   */
  startForgottenBy(theirs: Introduction): ProcessStart | null;
  /** Whether this id belongs to a former member. A former member can never join again. */
  isRemoved(id: NodeId): boolean;
  /** Whether this id is a member of this node's ring. */
  isMember(id: NodeId): boolean;
}

/** The address and the zone of a member. */
export interface Place {
  /** The address at which the member is reached, `host:port`. */
  readonly address: string;
  /** The member's failure zone. Empty if the sender speaks a protocol version without zones. */
  readonly zone: string;
}

/** A node's report about itself and its cluster. Clients get it after the handshake, and again whenever it changes. */
export interface About {
  /** The id of the cluster, 32 hex digits. Null if the node speaks a protocol version without this field. */
  readonly clusterId: string | null;
  /** Why this node cannot serve requests for keys now, in words; null if it can. */
  readonly refusing: string | null;
  readonly members: readonly Place[];
}
