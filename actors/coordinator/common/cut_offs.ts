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
 *
 * A node on the larger side loses only the majorities of some partitions. Two dead nodes look the same, and they must
 * not disturb all clients of a large cluster. So only the writes to those partitions are stale on older connections.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { votersOf } from "../../dynamo/ring/paxos.ts";
import { type Member, partitionOf, preferenceList, type Ring } from "../../dynamo/ring/ring.ts";
import { PEER_TIMEOUT_MS } from "../../calls/timeouts.ts";

/** All times are those of the monotonic clock. */
export class CutOffs {
  /** How often this node has lost a majority, of the members or of a partition, or further peers while it had none. */
  count = 0;
  /** The `count` of the last cut that left this node in a minority. */
  #minorityCount = 0;
  /** For each partition, the `count` of the last cut that took its majority. */
  #partitionCounts: readonly number[] = [];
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
    const lost = new Set(silent.values().filter((node) => !this.#silent.has(node) && !isExcused(node)));
    this.#silent = silent;
    if (lost.size === 0 && !this.#isCutOff) return;
    const voters = votersOf(ring);
    // A minority of the members may own some partitions, and one large zone owns none.
    this.#isCutOff = !hasMajority(ring.members.filter(({ id }) => voters.includes(id))) ||
      !ring.owners.some((_, partition) => hasMajority(preferenceList(ring, partition)));
    if (lost.size === 0) return;
    const next = this.count + 1;
    this.#partitionCounts = ring.owners.map((_, partition) => {
      const owners = preferenceList(ring, partition);
      const isLost = owners.some(({ id }) => lost.has(id)) && !hasMajority(owners);
      return isLost ? next : this.#partitionCounts[partition] ?? 0;
    });
    if (this.#partitionCounts.includes(next)) this.count = next;
    if (!this.#isCutOff) return;
    this.count = next;
    this.#minorityCount = next;
    this.#changedAt = now;
  }

  wasCutOffSince(count: number, key?: Uint8Array): boolean {
    if (this.#minorityCount > count) return true;
    if (key === undefined || this.count === count) return false;
    return this.#partitionCounts[partitionOf(key, this.#partitionCounts.length)]! > count;
  }

  onHeard(node: NodeId, now: number): void {
    if (this.#silent.delete(node) && this.#isCutOff) this.#changedAt = now;
  }

  wasDelayedByCutOff(arrivedAt: number): boolean {
    return arrivedAt + PEER_TIMEOUT_MS < this.#changedAt;
  }
}
