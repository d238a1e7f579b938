/**
 * The preference list of a key in one version of the ring: the key's partition, and the nodes that take part in
 * requests for it. A request uses a single preference list. If the ring changes, the request may restart with a new
 * one.
 *
 * In Dynamo, the next nodes on the ring are fallbacks for owners that are down (section 4.6). Here each partition has
 * its own list of owners, so there is no next node. Instead, the fallbacks are the owners of the partitions that
 * follow, in order, and then all other members. So every coordinator finds the same fallbacks, and hints for different
 * partitions are spread over all members.
 *
 * A read that looks for hints starts with the first N fallbacks, and the copies of a write should be in different
 * zones. So the fallback order alternates between zones, starting with the zones that have no owner. A sloppy write
 * counts each machine once, so a second node of a machine is among these N only if there are no more machines.
 */

import type { NodeId } from "../object/ids.ts";
import { countCopies, type MachineMap, SEPARATE_MACHINES } from "./machines.ts";
import { isStaying } from "./moves.ts";
import { ownersOf, preferenceList, type Ring, unstaged } from "./ring.ts";

/** A partition, and the nodes that take part in requests for it, as one ring defines them. */
export class PreferenceList {
  /** The owners of the partition, in order of preference. */
  readonly replicas: readonly NodeId[];
  /** While the partition moves: the owners (old or new) that get writes but serve no reads. Otherwise empty. */
  readonly others: readonly NodeId[];
  /** All nodes that a write is sent to: `replicas` and `others`. */
  readonly recipients: readonly NodeId[];
  /** The orders in which a read may ask the replicas. If this node is a replica, it comes first in every order. */
  readonly orders: readonly (readonly NodeId[])[];
  #hintHolders: readonly NodeId[] | undefined;
  #fallbacks: readonly NodeId[] | undefined;

  constructor(
    readonly ring: Ring,
    readonly partition: number,
    self: NodeId,
    readonly machines: MachineMap = SEPARATE_MACHINES,
  ) {
    this.replicas = preferenceList(ring, partition).map(({ id }) => id);
    this.others = ring.change === null ? [] : ownersOf(ring, partition).others.map(({ id }) => id);
    this.recipients = [...new Set([...this.replicas, ...this.others])];
    const [own, away] = [true, false].map((isOwn) => this.replicas.filter((id) => (id === self) === isOwn));
    const orders = away!.map((_, first) => [...own!, ...away!.slice(first), ...away!.slice(0, first)]);
    this.orders = orders.length > 0 ? orders : [this.replicas];
  }

  get epoch(): number {
    return this.ring.epoch;
  }

  /** The members that may hold hints for the partition, in the order in which they are asked. */
  get hintHolders(): readonly NodeId[] {
    return this.#hintHolders ??= hintHoldersOf(this.ring, this.partition);
  }

  /** The members that may get new hints for the partition, in the order in which they are asked. */
  get fallbacks(): readonly NodeId[] {
    return this.#fallbacks ??= fallbacksOf(this.ring, this.partition);
  }

  /** How many copies would count towards W in a sloppy write if these owners and fallbacks stored it. */
  countCopies(nodes: readonly NodeId[]): number {
    return countCopies(this.machines, nodes.filter((id) => this.replicas.includes(id)), nodes);
  }

  /**
   * The members that a read asks first for hints: the fallbacks that writes currently prefer, and those that writes
   * preferred before a member began to leave.
   */
  nearestHintHolders(isDown: (node: NodeId) => boolean): NodeId[] {
    return [
      ...new Set([...this.#nearest(this.hintHolders, isDown), ...this.#nearest(this.fallbacks, isDown)]),
    ];
  }

  /** The first N healthy nodes, on as many machines as possible. */
  #nearest(nodes: readonly NodeId[], isDown: (node: NodeId) => boolean): NodeId[] {
    const healthy = nodes.filter((id) => !isDown(id));
    const firsts = Map.groupBy(healthy, this.machines).values().map(([first]) => first!);
    return [...new Set([...firsts, ...healthy])].slice(0, this.replicas.length);
  }

  /**
   * Chooses the next fallback for a replica. Prefers one of the first N healthy fallbacks whose machine and zone hold
   * no other copy, so that the copies stay spread over failure domains. `used` lists the fallbacks that were already
   * asked. The result never shares a machine with a node in `apartFrom`.
   */
  nextFallback(
    isDown: (node: NodeId) => boolean,
    replica: NodeId,
    used: readonly NodeId[],
    apartFrom: readonly NodeId[] = [],
  ): NodeId | undefined {
    const zones = new Map(this.ring.members.map(({ id, zone }) => [id, zone]));
    const isApart = (id: NodeId, nodes: readonly NodeId[]) =>
      nodes.every((node) => this.machines(node) !== this.machines(id));
    const isFree = (id: NodeId) => !used.includes(id) && !isDown(id) && isApart(id, apartFrom);
    const holders = [...this.recipients.filter((id) => id !== replica && !isDown(id)), ...used];
    const takenZones = holders.map((id) => zones.get(id));
    const nearest = this.#nearest(this.fallbacks, isDown).filter(isFree);
    const apart = nearest.filter((id) => isApart(id, holders));
    return apart.find((id) => !takenZones.includes(zones.get(id))) ?? apart[0] ?? nearest[0] ??
      this.fallbacks.find((id) => isFree(id) && isApart(id, holders)) ?? this.fallbacks.find(isFree);
  }
}

/**
 * The members that are not staged and do not own the partition, in the order in which they serve as its
 * fallbacks.
 *
 * @example
 * ```ts
 * import { hintHoldersOf } from "./preference_list.ts";
 * import { createRing } from "./ring.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const member = (id: string) => ({ id: id.repeat(16), address: `127.0.0.1:${id}`, zone: "z", weight: 1 });
 * const members = ["0a", "0b", "0c", "0d"].map(member);
 * const seed = { clusterId: "00".repeat(16), cluster: "c", n: 2, partitions: 3, member: members[0]! };
 * const ring = { ...createRing(seed), members, owners: [[0, 1], [3, 0], [1, 2]] };
 * assertEquals(hintHoldersOf(ring, 0), [members[3]!.id, members[2]!.id]);
 * ```
 */
export function hintHoldersOf(ring: Ring, partition: number): NodeId[] {
  const { owners, others } = ownersOf(ring, partition);
  const seen = new Set([...owners, ...others]);
  const primaries = seen.size;
  for (let step = 1; step < ring.partitions && seen.size < ring.members.length; step++) {
    for (const member of preferenceList(ring, (partition + step) % ring.partitions)) seen.add(member);
  }
  for (const member of ring.members) seen.add(member);
  const countOwners = (zone: string) => owners.filter((owner) => owner.zone === zone).length;
  return [...Map.groupBy(unstaged([...seen].slice(primaries)), ({ zone }) => zone)]
    .flatMap(([zone, members]) => members.map(({ id }, round) => ({ id, round, copies: countOwners(zone) })))
    .sort((a, b) => a.round - b.round || a.copies - b.copies)
    .map(({ id }) => id);
}

/** The members that may get new hints for a partition. Members that join or leave get none: they may soon be gone. */
export function fallbacksOf(ring: Ring, partition: number): NodeId[] {
  return hintHoldersOf(ring, partition).filter((id) => isStaying(ring, id));
}
