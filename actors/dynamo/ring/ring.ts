/**
 * The ring: which nodes are members, and which members own each of the Q equal partitions of the key space (Dynamo,
 * section 6.2, strategy 3). A ring is an immutable value with an epoch. It changes only by a vote of the members
 * (`paxos.ts`), and gossip spreads it.
 */

import type { NodeId } from "../object/ids.ts";
import { clientKeyOf, isInternalKey } from "../object/stored_key.ts";
import { encodeUtf8, u16At } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { slotOf, SLOTS } from "./slots.ts";

/** The hash that maps keys to partitions. Nodes compare its name when they connect, and when a node joins. */
export const HASH_NAME = "crc16-slots";

/** A ring member. */
export type Member = {
  readonly id: NodeId;
  /** The member's address when it joined, `host:port`. `actors/dynamo/gossip/addresses.ts` knows the current one. */
  readonly address: string;
  /** A failure domain: machines that may fail together. The replicas of a partition are spread over the zones. */
  readonly zone: string;
  /** The member's share of the partitions, relative to other members. Greater than 0. */
  readonly weight: number;
  /**
   * A small number that helps people recognize the member: the dashboard derives a letter and a colour from it. Omitted
   * if it is 0. A new member gets the lowest unused ordinal, or the ordinal of the member that it replaces.
   */
  readonly ordinal?: number;
  /**
   * Set for a member that has joined as staged, that is, without being assigned partitions. Cleared at the end of the
   * `rebalance` that gives the member its share. A staged member has no vote and stores no hints. It owns no
   * partitions, except those that a `rebalance` has already moved to it.
   */
  readonly isStaged?: boolean;
};

/** A node that asks to become a member. Its ordinal is assigned when the membership change is planned. */
export type NewMember = Omit<Member, "ordinal">;

/** Returns a copy of the member with the given ordinal. */
export function withOrdinal({ ordinal: _, ...member }: Member, ordinal = 0): Member {
  return ordinal === 0 ? member : { ...member, ordinal };
}

/** Returns a copy of the member with its `isStaged` flag set or cleared. */
export function withStaged({ isStaged: _, ...member }: Member, isStaged = false): Member {
  return isStaged ? { ...member, isStaged } : member;
}

/**
 * The shortest id prefix that is accepted as a member's name. A shorter one could be mistaken for a port or a node
 * number.
 */
const MIN_PREFIX_LENGTH = 6;

/** Whether a name that an operator has typed is a member's address, its id, or a prefix of its id. */
export function isNamed({ id, address }: Member, name: string): boolean {
  return address === name || (name.length >= MIN_PREFIX_LENGTH && id.startsWith(name));
}

/** Returns the lowest ordinal that no member has. */
export function freeOrdinal(members: readonly Member[]): number {
  const taken = new Set(members.map(({ ordinal = 0 }) => ordinal));
  let free = 0;
  while (taken.has(free)) free++;
  return free;
}

/** A new zone and weight for a member. */
export type MemberUpdate = Pick<Member, "id" | "zone" | "weight">;

/** Returns the members with their new zones and weights. */
export function applyUpdates(members: readonly Member[], updates: readonly MemberUpdate[] = []): Member[] {
  const byId = new Map(updates.map(({ id, zone, weight }) => [id, { zone, weight }]));
  return members.map((member) => ({ ...member, ...byId.get(member.id) }));
}

/**
 * A partition that is moving to new owners (`moves.ts`). In the phase `copying`, the old owners serve reads, and the
 * field `others` lists the new owners. In the phase `settling`, the new owners serve reads, and `others` lists the old
 * owners. `Ring.owners` always lists the owners that serve reads.
 */
export type PartitionMove = {
  readonly partition: number;
  readonly phase: "copying" | "settling";
  readonly others: readonly number[];
};

/** A membership change in progress. */
export type RingChange = {
  /** The ring version (epoch) in which this membership change began. This number identifies the change. */
  readonly since: number;
  /** The new members, or the staged members that are receiving partitions in a `rebalance`. */
  readonly joining: readonly NodeId[];
  /**
   * The leaving members. They are removed together, once all of them have handed over their data. If members both join
   * and leave, the change is a replacement, in which `joining[i]` takes the place of `leaving[i]`.
   */
  readonly leaving: readonly NodeId[];
  /** Members that will never come back, sorted. Nothing is copied from them, and the change does not wait for them. */
  readonly gone: readonly NodeId[];
  readonly moves: readonly PartitionMove[];
  /**
   * The zones and weights that members get when the change completes, sorted by id; absent if there are none. The ring
   * keeps the old values until then, so that its zones still match the placement of the partitions if the change is
   * cancelled.
   */
  readonly updates?: readonly MemberUpdate[];
};

/** An assignment of partitions to members, numbered by its epoch. */
export type Ring = {
  /** 16 random bytes, as hex. */
  readonly clusterId: string;
  readonly cluster: string;
  /** The version of the ring, starting at 1. */
  readonly epoch: number;
  /** The replication factor (N). It never changes. */
  readonly n: number;
  /** The number of partitions (Q). It never changes. */
  readonly partitions: number;
  /** The members, sorted by id. */
  readonly members: readonly Member[];
  /** For each partition, the 1 to N owners that serve reads, in preference order, as indexes into `members`. */
  readonly owners: readonly (readonly number[])[];
  /** The ids of former members, sorted. They can never be members again. */
  readonly removed: readonly NodeId[];
  readonly change: RingChange | null;
  /**
   * The epoch in which a membership change was last cancelled, if any. A command that is waiting for a change uses it
   * to detect a cancellation.
   */
  readonly cancelEpoch?: number;
  /**
   * Set when `recover` has left a multi-machine cluster with too few copies. Cleared once every partition has N owners
   * again.
   */
  readonly isRecovering?: true;
};

type RingSeed = Pick<Ring, "clusterId" | "cluster" | "n" | "partitions"> & { readonly member: Member };

/** Creates the ring of a new cluster. @throws {RangeError} when a value is out of its limits */
export function createRing({ clusterId, cluster, n, partitions, member }: RingSeed): Ring {
  const owners = Array.from({ length: partitions }, () => [0]);
  const seed = { clusterId, cluster, epoch: 1, n, partitions };
  const ring: Ring = { ...seed, members: [member], owners, removed: [], change: null };
  const fault = checkRing(ring);
  if (fault !== null) throw new RangeError(`cannot create the ring: ${fault}`);
  return ring;
}

/** Returns the partition of a key. */
export function partitionOf(key: Uint8Array, partitions: number): number {
  if (isInternalKey(key)) return u16At(key, 3) % partitions;
  return Math.floor(slotOf(clientKeyOf(key)) * partitions / SLOTS);
}

export interface PartitionOwners {
  /** The partition's owners. A read needs answers from R of them, and a write needs acknowledgements from W. */
  readonly owners: readonly Member[];
  /** While the partition moves: the future or former owners. A write also needs W acknowledgements from them. */
  readonly others: readonly Member[];
  readonly phase: PartitionMove["phase"] | null;
}

const placements = new WeakMap<Ring, readonly PartitionOwners[]>();

/** The members that take part in requests for a partition. Partitions with equal owners share one object. */
export function ownersOf(ring: Ring, partition: number): PartitionOwners {
  let all = placements.get(ring);
  if (all === undefined) {
    const membersAt = (indexes: readonly number[]) => indexes.map((index) => ring.members[index]!);
    const moves = new Map(ring.change?.moves.map((move) => [move.partition, move]));
    const known = new Map<string, PartitionOwners>();
    all = ring.owners.map((owners, partition) => {
      const { others = [], phase = null } = moves.get(partition) ?? {};
      const name = `${String.fromCharCode(owners.length, ...owners, ...others)}${phase}`;
      let placed = known.get(name);
      if (placed === undefined) {
        placed = { owners: membersAt(owners), others: membersAt(others), phase };
        known.set(name, placed);
      }
      return placed;
    });
    placements.set(ring, all);
  }
  const placed = all[partition];
  if (placed === undefined) {
    throw new RangeError(`partition ${partition} does not exist: the ring has ${ring.partitions} partitions`);
  }
  return placed;
}

/** The owners of a partition in preference order (Dynamo, section 4.3). */
export function preferenceList(ring: Ring, partition: number): readonly Member[] {
  return ownersOf(ring, partition).owners;
}

/** How many replicas a key has, how many must answer a read, and how many must acknowledge a write. */
export type Quorum = { readonly n: number; readonly r: number; readonly w: number };

/**
 * Caps N, R and W at the length of the longest owner list in the ring, old or new. Each request caps them further, at
 * the length of its own partition's lists.
 */
export function effectiveQuorum(ring: Ring, n: number, r: number, w: number): Quorum {
  const hasListOf = (size: number) =>
    ring.owners.some(({ length }) => length === size) ||
    ring.change?.moves.some(({ others }) => others.length === size);
  let size = ring.n;
  while (size > 1 && !hasListOf(size)) size--;
  return { n: Math.min(n, size), r: Math.min(r, size), w: Math.min(w, size) };
}

/** Returns the members that are not staged. */
export function unstaged(members: readonly Member[]): Member[] {
  return members.filter(({ isStaged }) => !isStaged);
}

/** The smallest number of owners that any partition has. */
export function fewestCopies({ n, owners }: Ring): number {
  return owners.reduce((fewest, { length }) => Math.min(fewest, length), n);
}

/** Whether a partition has fewer than N owners, or the ring fewer than N members. Staged members do not count. */
export function underReplicated(ring: Ring): boolean {
  return Math.min(fewestCopies(ring), unstaged(ring.members).length) < ring.n;
}

/**
 * Whether the ring needs a `rebalance` to restore missing copies: after `recover`, or after a cancelled change has left
 * a partition with fewer owners than it could have. The copies are not added automatically, because they may not fit
 * until the operator has added machines.
 */
export function awaitsRebalance(ring: Ring): boolean {
  return ring.isRecovering || fewestCopies(ring) < Math.min(ring.n, unstaged(ring.members).length);
}

/**
 * Returns the ring with `isRecovering` set or cleared. The flag is always cleared if no membership change is in
 * progress and every partition has N owners.
 */
export function withRecovering({ isRecovering: _, ...ring }: Ring, isRecovering = false): Ring {
  if (!isRecovering) return ring;
  return ring.change === null && fewestCopies(ring) === ring.n ? ring : { ...ring, isRecovering };
}

const HEX_ID = /^[0-9a-f]{32}$/;

/** Returns what is wrong with a ring that comes from a disk or from another node, or null. */
export function checkRing(ring: Ring): string | null {
  const { n, partitions, members, owners } = ring;
  if (!HEX_ID.test(ring.clusterId)) return "the cluster id is not 32 hex digits";
  if (!isName(ring.cluster, 1)) return `the cluster name is not 1 to ${LIMITS.nameBytes} bytes of text`;
  if (!isCount(ring.epoch, Number.MAX_SAFE_INTEGER)) return `epoch ${ring.epoch} is not positive`;
  if (!isCount(ring.cancelEpoch ?? 1, ring.epoch)) {
    return `the epoch of the last cancelled change, ${ring.cancelEpoch}, is out of range`;
  }
  if (!isCount(n, LIMITS.replicas)) return `the replication factor ${n} is not from 1 to ${LIMITS.replicas}`;
  if (!isCount(partitions, LIMITS.partitions)) {
    return `the partition count ${partitions} is not from 1 to ${LIMITS.partitions}`;
  }
  if (!isCount(members.length, LIMITS.members)) {
    return `the member count ${members.length} is not from 1 to ${LIMITS.members}`;
  }
  if (owners.length !== partitions) {
    return `owners are listed for ${owners.length} of ${partitions} partitions`;
  }
  return checkMembers(ring) ?? checkOwners(ring) ?? checkChange(ring);
}

/** Returns what is wrong with a member, or null. */
export function checkMember(member: Member): string | null {
  if (!HEX_ID.test(member.id)) return `member id ${member.id} is not 32 hex digits`;
  if (!isName(member.address, 1)) {
    return `the address of ${member.id} is not 1 to ${LIMITS.nameBytes} bytes of text`;
  }
  if (!isName(member.zone, 0)) return `the zone of ${member.id} is longer than ${LIMITS.nameBytes} bytes`;
  if (!(member.weight >= MIN_WEIGHT && member.weight <= MAX_WEIGHT)) {
    return `the weight of ${member.id} is not from ${MIN_WEIGHT} to ${MAX_WEIGHT}`;
  }
  return null;
}

/** The limits of a member's weight. A weight outside them is probably a typing error. */
export const MIN_WEIGHT = 0.001;
export const MAX_WEIGHT = 1000;

function checkMembers({ members, removed }: Ring): string | null {
  for (const member of members) {
    const fault = checkMember(member);
    if (fault !== null) return fault;
  }
  const ids = members.map(({ id }) => id);
  if (!isAscending(ids)) return "members are not sorted by id, or one is listed twice";
  if (unstaged(members).length === 0) return "all members are staged";
  if (removed.length > LIMITS.removedMembers) return `more than ${LIMITS.removedMembers} removed members`;
  if (!removed.every((id) => HEX_ID.test(id))) return "a removed id is not 32 hex digits";
  if (!isAscending(removed)) return "removed ids are not sorted, or one is listed twice";
  const gone = new Set(removed);
  const returned = ids.find((id) => gone.has(id));
  return returned === undefined ? null : `member ${returned} is also listed as removed`;
}

function checkOwners(ring: Ring): string | null {
  for (const [partition, owners] of ring.owners.entries()) {
    const fault = checkList(owners, ring);
    if (fault !== null) return `partition ${partition} has ${fault}`;
  }
  return null;
}

function checkList(list: readonly number[], { n, members }: Ring): string | null {
  if (!isCount(list.length, n)) return `${list.length} owners instead of 1 to ${n}`;
  for (const [i, owner] of list.entries()) {
    if (!Number.isInteger(owner) || members[owner] === undefined) {
      return `an owner, ${owner}, that is not a member`;
    }
    if (list.indexOf(owner) !== i) return `owner ${owner} twice`;
  }
  return null;
}

function checkChange(ring: Ring): string | null {
  const { members, owners, epoch, change } = ring;
  if (change === null) return null;
  const { since, joining, leaving, gone, moves } = change;
  if (!isCount(since, epoch)) return `the start epoch of the membership change, ${since}, is out of range`;
  const indexOf = (id: NodeId) => members.findIndex((member) => member.id === id);
  for (
    const [role, ids] of Object.entries({ "joins": joining, "leaves": leaving, "is marked as lost": gone })
  ) {
    const nonMember = ids.find((id) => indexOf(id) < 0);
    if (nonMember !== undefined) return `${nonMember} ${role}, but is not a member`;
  }
  if (!isAscending(gone)) return "the ids of lost members are not sorted, or one is listed twice";
  const repeated = [...joining, ...leaving].find((id, at, ids) => ids.indexOf(id) !== at);
  if (repeated !== undefined) return `${repeated} joins and leaves, or is listed twice`;
  if (joining.length > 0 && leaving.length > 0 && joining.length !== leaving.length) {
    return `the numbers of joining (${joining.length}) and leaving (${leaving.length}) members differ`;
  }
  if (unstaged(members).every(({ id }) => leaving.includes(id))) return "all members are leaving";
  if (moves.length === 0 && leaving.length === 0) return "the membership change has no partitions to move";
  // Exclude staged members from the check below, because they may already own partitions from a cancelled change.
  const isJoiner = members.map(({ id, isStaged }) => !isStaged && joining.includes(id));
  const isLeaver = members.map(({ id }) => leaving.includes(id));
  const hasLeaver = (list: readonly number[]) => list.some((index) => isLeaver[index]);
  const updateFault = checkUpdates(members, change.updates);
  if (updateFault !== null) return updateFault;
  const moving = new Set<number>();
  let last = -1;
  for (const { partition, phase, others } of moves) {
    if (!Number.isInteger(partition) || partition <= last || partition >= owners.length) {
      return `the move of partition ${partition} is listed out of order`;
    }
    last = partition;
    moving.add(partition);
    const fault = checkList(others, ring);
    if (fault !== null) return `the move of partition ${partition} has ${fault}`;
    const [before, after] = phase === "copying" ? [owners[partition]!, others] : [others, owners[partition]!];
    if (before.some((index) => isJoiner[index])) {
      return `partition ${partition} belonged to a joining member before it was moved`;
    }
    if (hasLeaver(after)) return `partition ${partition} moves to a leaving member`;
  }
  const stays = owners.findIndex((list, partition) => hasLeaver(list) && !moving.has(partition));
  return stays < 0 ? null : `partition ${stays} stays with a leaving member`;
}

function checkUpdates(members: readonly Member[], updates: RingChange["updates"]): string | null {
  if (updates === undefined) return null;
  const ids = updates.map(({ id }) => id);
  if (ids.length === 0 || !isAscending(ids)) return "the updated members are not sorted, or there are none";
  const nonMember = ids.find((id) => !members.some((member) => member.id === id));
  if (nonMember !== undefined) return `${nonMember} is updated, but is not a member`;
  return applyUpdates(members, updates).map(checkMember).find((fault) => fault !== null) ?? null;
}

function isCount(value: number, max: number): boolean {
  return Number.isSafeInteger(value) && value >= 1 && value <= max;
}

function isName(text: string, minBytes: number): boolean {
  if (!text.isWellFormed()) return false;
  const sizeBytes = encodeUtf8(text).length;
  return sizeBytes >= minBytes && sizeBytes <= LIMITS.nameBytes;
}

function isAscending(ids: readonly string[]): boolean {
  return ids.every((id, i) => i === 0 || ids[i - 1]! < id);
}
