import type { LeaderPriority } from "../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../dynamo/object/ids.ts";

/** A node's opinion about its peers. Every actor may read it. Only the coordinator writes it (`peer_table.ts`). */
export interface PeerView {
  readonly cutOffs: {
    /** Rises when this node loses a majority. Older connections of clients may then hold old requests. */
    readonly count: number;
    /** Whether this node has lost its majority, or that of a stored key's owners, since it had this `count`. */
    wasCutOffSince(count: number, key?: Uint8Array): boolean;
    /** Whether a call has waited in a cut for so long that its client may have given up. */
    wasDelayedByCutOff(arrivedAt: number): boolean;
  };
  /**
   * Sorts nodes in the order in which to ask them: this node, then the fastest, and last those that do not answer.
   * Nodes that are about equally fast keep their order.
   */
  rank(nodes: readonly NodeId[]): readonly NodeId[];
  /** False if a node is down, or has answered nothing for `PEER_TIMEOUT_MS` since a request or a probe. */
  answers(node: NodeId): boolean;
  /** Whether a member answers probes much later than others do. Its process may be starved, or its link slow. */
  isLagging(node: NodeId): boolean;
  /** The average round trip to a node's store, in milliseconds; 0 until it is measured. */
  latencyMs(node: NodeId): number;
  /** How long a read waits for this node before it also asks another one, in milliseconds. */
  hedgeMs(node: NodeId): number;
  /** What a member, which may be this node, has last said about itself. */
  leaderPriorityOf(node: NodeId): LeaderPriority;
}
