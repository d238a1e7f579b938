/**
 * Decides whether a node has the last copy of a partition, and so whether the records that it loses are lost for good.
 * `actors/node/lost_data.ts` keeps the marker of such a loss.
 */

import type { NodeId } from "../object/ids.ts";
import { isGone } from "../ring/moves.ts";
import { preferenceList, type Ring } from "../ring/ring.ts";

/** Whether the cluster has no member but `node`. */
export function isAlone(ring: Ring, node: NodeId): boolean {
  return ring.members.every(({ id }) => id === node);
}

/**
 * Whether a partition has an owner other than `node` that is not permanently gone. A node on the other side of a
 * partition move does not count as an owner, because a ring vote may drop its copy.
 */
export function hasOtherOwner(ring: Ring, node: NodeId, partition: number): boolean {
  return ownerIds(ring, partition).some((id) => id !== node && !isGone(ring, id));
}

/** Whether `node` owns one of `partitions` (by default, any partition) that has no other owner. */
export function hasOnlyCopy(
  ring: Ring,
  node: NodeId,
  partitions: readonly number[] = [...ring.owners.keys()],
): boolean {
  return partitions.some((partition) =>
    ownerIds(ring, partition).includes(node) && !hasOtherOwner(ring, node, partition)
  );
}

/** The owners of a partition. A store's local partitions, which are numbered above those of the ring, have none. */
function ownerIds(ring: Ring, partition: number): NodeId[] {
  return partition < ring.partitions ? preferenceList(ring, partition).map(({ id }) => id) : [];
}
