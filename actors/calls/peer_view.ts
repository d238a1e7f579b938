import type { LeaderPriority } from "../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { PeerCondition } from "./peer_condition.ts";

/**
 * This node's view of the health and latency of its peers. Every actor may read it, but only the coordinator writes it
 * (`peer_table.ts`).
 */
export interface PeerView {
  readonly cutOffs: {
    /**
     * Increases whenever this node loses contact with a majority. Client connections opened before that may still
     * deliver stale requests.
     */
    readonly count: number;
    /**
     * Whether this node has lost contact with a majority of the members, or of the owners of `key` (in its stored
     * form), since `count` had the given value.
     */
    wasCutOffSince(count: number, key?: Uint8Array): boolean;
    /** Whether a network partition has delayed a call for so long that its client may have given up on it. */
    wasDelayedByCutOff(arrivedAt: number): boolean;
  };
  /**
   * Sorts nodes in the order in which to ask them: this node, then the fastest, and last those that do not answer.
   * Nodes that are about equally fast keep their order.
   */
  rank(nodes: readonly NodeId[]): readonly NodeId[];
  /** False if a node is down, or has answered nothing for `PEER_TIMEOUT_MS` since a request or a probe. */
  answers(node: NodeId): boolean;
  /** How well a member responds, compared with the others. */
  conditionOf(node: NodeId): PeerCondition;
  /** The average round trip to a node's store, in milliseconds; 0 until it is measured. */
  latencyMs(node: NodeId): number;
  /** How long a read waits for this node before it also asks another one, in milliseconds. */
  hedgeMs(node: NodeId): number;
  /** The leader priority that a member, which may be this node, last announced for itself. */
  leaderPriorityOf(node: NodeId): LeaderPriority;
}
