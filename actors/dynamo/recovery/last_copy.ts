/**
 * Decides whether the records that a node loses are lost for good. `actors/node/lost_data.ts` keeps the marker of such
 * a loss. There are two cases:
 *
 * - The node has the only copy of the partition ({@link hasOnlyCopy}). It knows this before it discards a record.
 * - The partition has several copies, but none is intact ({@link isLostForGood}). Only a backfill can find that out,
 *   because it asks all other owners.
 *
 * Doubts alone are no loss. After a restore or a `recover`, or in a cluster that keeps its data in memory, every copy
 * may lack writes, and the operator knows it. So a loss needs evidence: a copy that is damaged, or whose store is gone.
 * A log with a torn tail counts as intact, because every power failure can leave one.
 */

import type { NodeId } from "../object/ids.ts";
import { isGone } from "../ring/moves.ts";
import { preferenceList, type Ring } from "../ring/ring.ts";

/**
 * The condition of a copy of a partition. A `partial` copy may lack any write, because it is new or was restored. A
 * `harmed` copy is known to have lost records.
 */
export type CopyCondition = "intact" | "partial" | "harmed";

/** The partitions of a store whose copies are not intact. */
export interface CopyFlaws {
  readonly partial: readonly number[];
  readonly harmed: readonly number[];
}

/** Maps each partition in `flaws` to its condition. */
export function conditionsOf(flaws: CopyFlaws | undefined): ReadonlyMap<number, CopyCondition> {
  const conditions = new Map<number, CopyCondition>();
  for (const partition of flaws?.partial ?? []) conditions.set(partition, "partial");
  for (const partition of flaws?.harmed ?? []) conditions.set(partition, "harmed");
  return conditions;
}

/**
 * Whether a partition is lost although this node's copy (`own`) has merged all others (`sources`). Without sources,
 * {@link hasOnlyCopy} has decided already, or the operator has confirmed that all owners are gone.
 */
export function isLostForGood(own: CopyCondition, sources: readonly CopyCondition[]): boolean {
  const copies = [own, ...sources];
  return sources.length > 0 && copies.includes("harmed") && !copies.includes("intact");
}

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
