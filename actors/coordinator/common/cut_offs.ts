/**
 * Notices that this node is cut off from the majority, and so perhaps from its Redis and HTTP clients.
 *
 * The problem is that of a stall (`actors/runtime/stalls.ts`). A client gives up, sends its write to another node, and
 * then writes a newer value. When the cut ends, TCP delivers the first write, which would undo the newer one.
 *
 * The naive attempt is to discard the input that arrives just after the cut. But TCP backs off, so the old bytes may
 * come many seconds later. And a node that refused everything during a cut would fail the clients on its own side.
 *
 * The idea: only a connection from before the cut can hold old bytes. So the ports end those connections, and serve new
 * ones. The coordinator ends the writes that have waited inside the node.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { type Member, preferenceList, type Ring } from "../../dynamo/ring/ring.ts";
import { PEER_TIMEOUT_MS } from "../../messages/timeouts.ts";

/** All times are those of the monotonic clock. */
export class CutOffs {
  /** How often this node has lost its majority, or further peers while it had none. */
  count = 0;
  #isCutOff = false;
  #silent = new Set<NodeId>();
  /** When a cut last began, or began to end. */
  #changedAt = -Infinity;

  /** Whether a peer has fallen silent, and has not answered since. */
  isSilent(node: NodeId): boolean {
    return this.#silent.has(node);
  }

  /** Takes all silent peers. A peer that `isExcused` counts for neither side, because no cut has silenced it. */
  update(ring: Ring, silent: Set<NodeId>, isExcused: (node: NodeId) => boolean, now: number): void {
    const hasMajority = (members: readonly Member[]) => {
      const counted = members.filter(({ id }) => !silent.has(id) || !isExcused(id));
      return counted.filter(({ id }) => !silent.has(id)).length >= majorityOf(counted.length);
    };
    const hasLostPeer = silent.values().some((node) => !this.#silent.has(node) && !isExcused(node));
    this.#silent = silent;
    if (!hasLostPeer && !this.#isCutOff) return;
    // A minority of the members may own some partitions, and one large zone owns none.
    this.#isCutOff = !hasMajority(ring.members) ||
      !ring.owners.some((_, partition) => hasMajority(preferenceList(ring, partition)));
    if (!hasLostPeer || !this.#isCutOff) return;
    this.count++;
    this.#changedAt = now;
  }

  onHeard(node: NodeId, now: number): void {
    if (this.#silent.delete(node) && this.#isCutOff) this.#changedAt = now;
  }

  hasHeldUp(arrivedAt: number): boolean {
    return arrivedAt + PEER_TIMEOUT_MS < this.#changedAt;
  }
}
