/**
 * The partitions that belong to a node in its current ring.
 *
 * A request names the epoch of the ring that its sender used. If the owners of the partition have changed since that
 * epoch, the node refuses the request (`actors/dynamo/ring/moves.ts` explains why). If a node has missed a version of
 * the ring, it assumes that the owners of all partitions have changed.
 */

import { incomingOf, receiversOf } from "./moves.ts";
import { ownersOf, type PartitionMove, type Ring } from "./ring.ts";
import type { NodeId } from "../object/ids.ts";

/** Whether a node may drop its copy of a partition: it is a member, but neither an old nor a new owner. */
export function mayDrop(ring: Ring, partition: number, node: NodeId): boolean {
  if (partition >= ring.partitions || !ring.members.some(({ id }) => id === node)) return false;
  const { owners, others } = ownersOf(ring, partition);
  return ![...owners, ...others].some(({ id }) => id === node);
}

export class Ownership {
  /** Partitions that are moving, and that this node must copy from their old owners before the move can finish. */
  receiving: ReadonlySet<number> = new Set();
  /** Partitions that the node will own but does not own yet. */
  incoming: ReadonlySet<number> = new Set();
  #owned: readonly boolean[] = [];
  #since: number[] = [];
  /** For each partition: the ids of its old and new owners, joined into one string. */
  #parts: readonly string[] = [];

  constructor(readonly node: NodeId, public ring: Ring) {
    this.takeRing(ring);
  }

  /** Switches to a new ring. Returns the partitions that belong to the node now, and did not belong to it before. */
  takeRing(ring: Ring): number[] {
    const had = this.#owned;
    const isSame = ring.clusterId === this.ring.clusterId && ring.epoch === this.ring.epoch;
    const isNext = ring.clusterId === this.ring.clusterId && ring.epoch === this.ring.epoch + 1;
    const before = this.#parts;
    const all = Array.from({ length: ring.partitions }, (_, partition) => ownersOf(ring, partition));
    const ids = (members: readonly { readonly id: NodeId }[]) => members.map(({ id }) => id).sort().join();
    // Many partitions have the same owners, so they share one string.
    const texts = new Map(
      [...new Set(all)].map((lists) => [lists, `${ids(lists.owners)} ${ids(lists.others)}`]),
    );
    this.#parts = all.map((lists) => texts.get(lists)!);
    this.#owned = this.#parts.map((text) => text.includes(this.node));
    const isKept = (partition: number) => isSame || (isNext && before[partition] === this.#parts[partition]);
    this.#since = this.#parts.map((_, partition) =>
      isKept(partition) ? this.#since[partition] ?? ring.epoch : ring.epoch
    );
    this.ring = ring;
    this.incoming = this.#movesOf(incomingOf);
    this.receiving = this.#movesOf(receiversOf);
    return all.map((_, partition) => partition).filter((p) => this.#owned[p] === true && had[p] !== true);
  }

  #movesOf(who: (ring: Ring, move: PartitionMove) => readonly NodeId[]): ReadonlySet<number> {
    const moves = this.ring.change?.moves ?? [];
    const own = moves.filter((move) => who(this.ring, move).includes(this.node));
    return new Set(own.map(({ partition }) => partition));
  }

  /** Whether the node is an owner of the partition. While the partition moves, both old and new owners count. */
  has(partition: number): boolean {
    return this.#owned[partition] === true;
  }

  /** The ring version (epoch) since which the partition has had its current owners, as far as this node knows. */
  since(partition: number): number {
    return this.#since[partition] ?? this.ring.epoch;
  }

  /** Whether to refuse a request: this node does not own the partition, or the owners changed after ring `epoch`. */
  isMisplaced({ partition, epoch }: Placement): boolean {
    return !this.has(partition) || epoch < this.since(partition);
  }
}

/** The partition that a request is for, and the epoch of the ring in which the sender found its owners. */
export type Placement = { readonly partition: number; readonly epoch: number };
