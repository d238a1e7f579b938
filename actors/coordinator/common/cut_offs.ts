/**
 * Detects when a network partition cuts this node off from the majority, and so perhaps from its Redis and HTTP
 * clients.
 *
 * The problem is the same as after a process stall (`actors/runtime/stalls.ts`). A client gives up, sends its write to
 * another node, and then writes a newer value. When the network heals, TCP delivers the first write, which would undo
 * the newer one.
 *
 * The naive attempt is to discard the input that arrives just after the network heals. But TCP backs off, so the old
 * bytes may come many seconds later. And a node that refused everything while it is cut off would fail the clients on
 * its own side.
 *
 * The idea: only a connection opened before the network partition can deliver old bytes. So the ports close those
 * connections, and serve new ones. The coordinator aborts the writes that have waited inside the node.
 *
 * A node on the majority side loses the majority only for some data partitions. The failure of two nodes looks the
 * same, and must not disturb all clients of a large cluster. So on older connections, only the writes to those data
 * partitions are treated as stale.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { votersOf } from "../../dynamo/ring/paxos.ts";
import { type Member, partitionOf, preferenceList, type Ring } from "../../dynamo/ring/ring.ts";
import { PEER_TIMEOUT_MS } from "../../calls/timeouts.ts";

/** Tracks when this node has lost contact with a majority. All times are on the monotonic clock. */
export class CutOffs {
  /**
   * Increases each time this node loses contact with a majority of the members or of a partition's owners, and each
   * time it loses further peers while it has no majority.
   */
  count = 0;
  /** The value of `count` when a network partition last left this node in a minority. */
  #minorityCount = 0;
  /** For each data partition, the value of `count` when this node last lost contact with a majority of its owners. */
  #partitionCounts: readonly number[] = [];
  #isCutOff = false;
  #silent = new Set<NodeId>();
  /** When this node was last cut off from the majority, or last heard from a silent peer again while it was cut off. */
  #changedAt = -Infinity;

  /** Whether a peer has fallen silent, and has not answered since. */
  isSilent(node: NodeId): boolean {
    return this.#silent.has(node);
  }

  /**
   * Updates the state from the complete set of unresponsive peers. An unresponsive peer for which `isExcused` is true
   * is left out of the majority calculation, because its silence is not caused by a network partition.
   */
  update(ring: Ring, silent: Set<NodeId>, isExcused: (node: NodeId) => boolean, now: number): void {
    const hasMajority = (members: readonly Member[]) => {
      const counted = members.filter(({ id }) => !silent.has(id) || !isExcused(id));
      return counted.filter(({ id }) => !silent.has(id)).length >= majorityOf(counted.length);
    };
    const lost = new Set(silent.values().filter((node) => !this.#silent.has(node) && !isExcused(node)));
    this.#silent = silent;
    if (lost.size === 0 && !this.#isCutOff) return;
    const voters = votersOf(ring);
    // This node is cut off if it reaches no majority of the voters, or if there is no partition for which it reaches a
    // majority of the owners. Both tests are needed: a minority of the members may hold a majority for some partitions,
    // while one large zone holds a majority for none.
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
