/**
 * Moves: how partitions get new owners while clients read and write them.
 *
 * The problem: two successive rings name different owners for a partition, and nodes learn of the new ring one after
 * the other. A read from the old owners may then miss a write that only the new owners have acknowledged, and the other
 * way round. The new owners also start without any data.
 *
 * The naive attempts: change the ring first, then copy. This is how Riak lost acknowledged writes when nodes joined
 * under load. Or copy first, then change the ring. Then the new owners lack the writes that arrive during the copy.
 *
 * The idea: while a partition moves, both its old and its new owners take part in requests, as in Raft's joint
 * consensus (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014, section 6). Each
 * partition goes through four states. Each state is part of a ring that the members vote on (`paxos.ts`):
 *
 *     at rest     writes need W of the old owners               reads R of the old
 *     copying     writes need W of the old, and W of the new    reads R of the old
 *     settling    writes need W of the old, and W of the new    reads R of the new
 *     at rest     writes need W of the new                      reads R of the new
 *
 * If two coordinators use two successive states, a read by one of them still reaches a node that has the writes of the
 * other. This does not hold for states that are further apart. So a partition enters its next state only when requests
 * that use its previous state can no longer succeed. An owner refuses requests that use an older ring than its own, if
 * the owners of the partition have changed since. The steps are:
 *
 * - `copying` becomes `settling` when every new owner has a verified copy from **every** old owner, made after that old
 *   owner has learned of the change. An old owner that knows of the change accepts only writes that also go to the new
 *   owners. If the partition gets fewer owners than before, the owners that stay must also copy it from all old owners.
 *   Otherwise an acknowledged write may be on only one of them.
 * - `settling` ends when every old and every new owner uses the newest ring. Then no coordinator can find R old owners
 *   that still accept requests with an older ring, and the old owners drop their copies. The step also waits while a
 *   new owner has lost data, because this owner may need the copy of an old owner.
 *
 * It is safe to cancel the copying, because the old owners still get every write.
 *
 * A leaving member remains a member until it has handed over its partitions and its hints, because a hint may be the
 * only copy of a write (`actors/repair/handoff.ts`). A member is `gone` if an operator has force-removed it, or has
 * replaced it while it did not answer. Nothing is copied from a `gone` member, and no step waits for it. But W is not
 * lowered: until the moves are over, a write needs W acknowledgements although a `gone` owner gives none. In a
 * sloppy write, a fallback may count for it.
 *
 * None of these rules depends on how many owners of a partition change. So one change can have several joining and
 * leaving members, and each partition moves once. The leaving members are removed together, once all of them have
 * handed over their data.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { NodeId } from "../object/ids.ts";
import type { Refusal } from "./refusal.ts";
import {
  applyUpdates,
  freeOrdinal,
  type Member,
  ownersOf,
  type PartitionMove,
  type Ring,
  type RingChange,
  unstaged,
  withOrdinal,
  withRecovering,
  withStaged,
} from "./ring.ts";

/** A member's progress report for a membership change. */
export type MoveReport = {
  readonly epoch: number;
  /** The membership change that the report is about, identified by the epoch of its first ring. */
  readonly since: number;
  /** The partitions that this member has copied for the change. The copies are complete, verified and durable. */
  readonly ready: ReadonlySet<number>;
  /** The partitions that this member still has to fetch, for example because it has lost data. */
  readonly incomplete?: ReadonlySet<number>;
  /** Only for a leaving member: whether it has handed over all its partitions and hints. */
  readonly isEmptied?: boolean;
};

/** The reports of the members that have responded. */
export type MoveReports = ReadonlyMap<NodeId, MoveReport>;

/**
 * Returns the first intermediate ring of a membership change from `ring` to `next`. It has the members of
 * both rings, and marks every partition that must move as `copying`. If no partition has to move and no
 * leaving member has to hand over its hints, it returns the final ring at once.
 */
export function beginChange(
  ring: Ring,
  next: Ring,
  transition: Pick<RingChange, "joining" | "leaving" | "gone" | "updates">,
): Ring {
  assert(ring.change === null, "a membership change begins while another one is under way");
  const { members, owners: before } = withMembers(ring, [
    ...ring.members,
    ...next.members.filter(({ id }) => !has(ring.members, id)),
  ]);
  const after = withMembers(next, members).owners;
  const moves: PartitionMove[] = [];
  const owners = before.map((list, partition) => {
    const others = after[partition]!;
    if (isSameSet(list, others)) return others;
    moves.push({ partition, phase: "copying", others });
    return list;
  });
  const epoch = ring.epoch + 1;
  const isOver = transition.leaving.every((id) => transition.gone.includes(id));
  if (moves.length === 0 && isOver) return { ...next, epoch, change: null };
  return { ...ring, epoch, members, owners, change: { since: epoch, ...transition, moves } };
}

/** Whether a new member can take over exactly the partitions of an old one, so that nothing else has to move. */
export function isEquivalent(old: Member, member: Member): boolean {
  return old.zone === member.zone && old.weight === member.weight;
}

/**
 * Adds the replacement of the member `lost` to a replacement that is already in progress. Returns the new ring, or null
 * if the additional replacement has to wait.
 *
 * A partition must not move twice in one membership change, because a progress report for its first move would also
 * count for the second. The ring does not record which partitions have already moved. But as long as every new member
 * has the same zone and weight as its predecessor, only the partitions of these members move.
 */
export function addReplacement(ring: Ring, lost: Member, member: Member): Ring | null {
  const pairs = replacementsOf(ring);
  if (pairs.length === 0 || !pairs.every((pair) => isEquivalent(...pair)) || !isEquivalent(lost, member)) {
    return null;
  }
  const involved = new Set(pairs.flat().map(({ id }) => id));
  if (involved.has(lost.id)) return null;
  const next = withMembers(ring, [...ring.members, member]);
  const { members, owners } = next, change = next.change!;
  const [from, to] = [members.findIndex(({ id }) => id === lost.id), members.indexOf(member)];
  const moves = [...change.moves];
  for (const [partition, list] of owners.entries()) {
    if (!list.includes(from)) continue;
    if (list.some((index) => involved.has(members[index]!.id))) return null;
    moves.push({ partition, phase: "copying", others: list.with(list.indexOf(from), to) });
  }
  moves.sort((a, b) => a.partition - b.partition);
  const [joining, leaving] = [[...change.joining, member.id], [...change.leaving, lost.id]];
  const gone = [...new Set([...change.gone, lost.id])].sort();
  return { ...next, epoch: ring.epoch + 1, change: { ...change, joining, leaving, gone, moves } };
}

/** Returns each member that is being replaced, paired with its successor. */
export function replacementsOf({ members, change }: Ring): [old: Member, successor: Member][] {
  if (change === null || change.joining.length === 0) return [];
  const memberOf = (id: NodeId) => members.find((member) => member.id === id)!;
  return change.leaving.map((id, at) => [memberOf(id), memberOf(change.joining[at]!)]);
}

/** Returns the members that the ring will have if its change completes. */
export function finalMembers({ members, change }: Ring): readonly Member[] {
  if (change === null) return members;
  const { joining, leaving, gone, updates } = change;
  // A rebalance ends the staged status of the members in `joining`. A lost member stays staged, because giving it a
  // vote would only increase the size of a majority. The successor of a staged member also stays staged.
  const isFilled = ({ id }: Member) => joining.includes(id) && !gone.includes(id) && leaving.length === 0;
  return applyUpdates(members, updates).filter(({ id }) => !leaving.includes(id))
    .map((member) => isFilled(member) ? withStaged(member, false) : member);
}

/** Returns the ring as it will be once its membership change completes, but with the current epoch. */
export function finalRing(ring: Ring): Ring {
  const owners = [...ring.owners];
  for (const { partition, phase, others } of ring.change?.moves ?? []) {
    if (phase === "copying") owners[partition] = others;
  }
  const final = withMembers({ ...ring, owners, change: null }, finalMembers(ring));
  return withRecovering(final, ring.isRecovering);
}

/** The ring for the next step of the membership change; null if the reports allow no step yet. */
export function nextRing(ring: Ring, reports: MoveReports): Ring | null {
  if (ring.change === null) return null;
  const owners = [...ring.owners];
  const moves: PartitionMove[] = [];
  let isNew = false;
  for (const move of ring.change.moves) {
    const { partition, phase, others } = move;
    if (phase === "copying" && isCopied(ring, move, reports)) {
      moves.push({ partition, phase: "settling", others: owners[partition]! });
      owners[partition] = others;
      isNew = true;
    } else if (phase === "settling" && isSettled(ring, move, reports)) {
      isNew = true;
    } else moves.push(move);
  }
  const epoch = ring.epoch + 1;
  if (moves.length === 0 && isEmptied(ring, reports)) return { ...finalRing(ring), epoch };
  if (!isNew) return null;
  return { ...ring, epoch, owners, change: { ...ring.change, moves } };
}

/** Whether every member that must copy a moving partition has reported its copy for this membership change. */
export function isCopied(ring: Ring, move: PartitionMove, reports: MoveReports): boolean {
  return receiversOf(ring, move).every((id) => {
    const report = reports.get(id);
    return report?.since === ring.change?.since && report?.ready.has(move.partition) === true;
  });
}

/**
 * Whether all old and new owners of a moving partition have learned this ring, and no new owner lacks data. Ignores
 * permanently lost members.
 */
export function isSettled(ring: Ring, { partition, others }: PartitionMove, reports: MoveReports): boolean {
  return [...ring.owners[partition]!, ...others].every((index) => {
    const { id } = ring.members[index]!;
    const report = reports.get(id);
    const lacksData = ring.owners[partition]!.includes(index) && report?.incomplete?.has(partition);
    if (isGone(ring, id)) return true;
    return (report?.epoch ?? 0) >= ring.epoch && !lacksData;
  });
}

/** Whether every leaving member has handed over all its data, or is permanently lost. Also true if nobody leaves. */
export function isEmptied(ring: Ring, reports: MoveReports): boolean {
  return (ring.change?.leaving ?? []).filter((id) => !isGone(ring, id)).every((id) => {
    const report = reports.get(id);
    return ring.change?.moves.length === 0 && report !== undefined && report.epoch >= ring.epoch &&
      report.isEmptied === true;
  });
}

/**
 * Whether a node stays a member both if the running membership change completes and if it is cancelled. The cluster
 * does not rely on a staged member to stay.
 */
export function isStaying({ members, change }: Ring, id: NodeId): boolean {
  if (members.some((member) => member.isStaged && member.id === id)) return false;
  return change === null || ![change.joining, change.leaving, change.gone].some((ids) => ids.includes(id));
}

/**
 * Returns the members that must copy a partition before it switches to its new owners:
 *
 * - Usually only the added owners, because the others already have their copies.
 * - If the list of owners shrinks, or an added owner is permanently lost: every new owner that is not lost. Otherwise
 *   an acknowledged write may end up on too few of them.
 * - If all new owners are lost but an old one is not: the added owners, although they can never copy. This blocks the
 *   move on purpose, so that the last copy is not dropped.
 */
export function receiversOf(ring: Ring, move: PartitionMove): NodeId[] {
  const { partition, phase, others } = move;
  const incoming = incomingOf(ring, move);
  const isHere = (id: NodeId) => !isGone(ring, id);
  const owners = ring.owners[partition]!;
  if (phase === "settling") return incoming;
  if (others.length >= owners.length && incoming.every(isHere)) return incoming;
  const ids = (indexes: readonly number[]) => indexes.map((index) => ring.members[index]!.id).filter(isHere);
  const staying = ids(others);
  return staying.length > 0 || ids(owners).length === 0 ? staying : incoming;
}

export function incomingOf(ring: Ring, { partition, phase, others }: PartitionMove): NodeId[] {
  if (phase === "settling") return [];
  const owners = ring.owners[partition]!;
  return others.filter((index) => !owners.includes(index)).map((index) => ring.members[index]!.id);
}

/** Whether a member is leaving, and can still hand over its data. */
export function isLeaving(ring: Ring, id: NodeId): boolean {
  return ring.change !== null && ring.change.leaving.includes(id) && !isGone(ring, id);
}

export function isGone({ change }: Ring, id: NodeId): boolean {
  return change !== null && change.gone.includes(id);
}

/** Whether a member is permanently lost, and the running change replaces or removes it. */
export function isBeingRemoved(ring: Ring, id: NodeId): boolean {
  return isGone(ring, id) && ring.change!.leaving.includes(id);
}

/**
 * Returns the members from which `node` must copy a partition. These are all other owners that are not `gone`, because
 * an acknowledged write may be on any W of the owners. If the partition has just switched to new owners (phase
 * `settling`), the old owners are included. If the partition has only one old owner, the new owners are included,
 * because they hold the only other copy of recent writes.
 */
export function sourcesOf(ring: Ring, partition: number, node: NodeId): NodeId[] {
  const { owners, others, phase } = ownersOf(ring, partition);
  const ids = new Set(
    [...owners, ...(phase === "settling" || owners.length === 1 ? others : [])].map(({ id }) => id),
  );
  return [...ids].filter((id) => id !== node && !isGone(ring, id));
}

/**
 * Returns the ring that cancels the membership change in progress. Partitions that are still being copied stay with
 * their old owners. A new member that owns no partition yet is removed from the ring. All other members stay, even
 * those that were leaving. They keep their old zones and weights, and staged members stay staged.
 */
export function cancelChange(ring: Ring): { readonly ok: true; readonly next: Ring } | Refusal {
  const { change } = ring;
  if (change === null) {
    return { ok: false, code: "no-change", message: "no membership change is in progress" };
  }
  const pairs = replacementsOf(ring);
  const owning = new Set(ring.owners.flat());
  const isNew = ({ id, isStaged }: Member) => change.joining.includes(id) && (!isStaged || pairs.length > 0);
  const members = ring.members.filter((member, index) => !isNew(member) || owning.has(index));
  for (const [old, successor] of pairs.filter(([, successor]) => members.includes(successor))) {
    if (old.address === successor.address) {
      const why = "the replaced member and the new one have the same address; they cannot both be members";
      return { ok: false, code: "too-late", message: `this change can no longer be cancelled: ${why}` };
    }
    // After a cancelled replacement both members stay, so they cannot share an ordinal any longer.
    members[members.indexOf(successor)] = withOrdinal(successor, freeOrdinal(members));
  }
  const moves = change.moves.filter(({ phase }) => phase === "settling");
  const gone = change.gone.filter((id) => has(members, id));
  const epoch = ring.epoch + 1;
  const rest = moves.length === 0 ? null : { since: change.since, joining: [], leaving: [], gone, moves };
  const next = withMembers({ ...ring, epoch, cancelEpoch: epoch, change: rest }, members);
  return { ok: true, next: withRecovering(next, ring.isRecovering) };
}

/**
 * The kind of a membership change. `settle` is the final phase of a rebalance, a recovery or a cancelled change, in
 * which no partition is being copied any more.
 */
export type RingChangeKind = "join" | "replace" | "leave" | "force-remove" | "rebalance" | "settle";

/** Returns the kind of the running change. */
export function kindOfChange({ members, change }: Ring): RingChangeKind {
  const { joining, leaving, gone, moves, updates } = change!;
  if (leaving.length > 0 && joining.length > 0) return "replace";
  if (leaving.length > 0) return leaving.every((id) => gone.includes(id)) ? "force-remove" : "leave";
  if (unstaged(members).some(({ id }) => joining.includes(id))) return "join";
  const isCopying = moves.some(({ phase }) => phase === "copying");
  return isCopying || joining.length > 0 || updates !== undefined ? "rebalance" : "settle";
}

/**
 * Whether the owner list `list` is weaker than `other`: it has fewer live members, or the same number of live members
 * but more lost ones.
 */
export function isWeaker(
  { members }: Ring,
  list: readonly number[],
  other: readonly number[],
  isLost: (id: NodeId) => boolean,
): boolean {
  const countLiving = (owners: readonly number[]) =>
    owners.filter((index) => !isLost(members[index]!.id)).length;
  const gain = countLiving(list) - countLiving(other);
  return gain === 0 ? list.length > other.length : gain < 0;
}

/**
 * Returns a ring that marks the given members as permanently lost, so that the membership change no longer waits for
 * them. Returns null if no change is in progress, or if all the members are already marked or unknown.
 *
 * A `settling` partition goes back to `copying` if at least two of its new owners, or at least half of them,
 * are lost, and this leaves the new owners weaker than the old ones ({@link isWeaker}). Its old owners still
 * receive every write, and may hold the last copies.
 */
export function giveUp(ring: Ring, ...ids: readonly NodeId[]): Ring | null {
  const { change } = ring;
  const gone = ring.members.map(({ id }) => id).filter((id) => ids.includes(id) || isGone(ring, id));
  if (change === null || gone.length === change.gone.length) return null;
  const isLost = (id: NodeId) => gone.includes(id);
  const owners = [...ring.owners];
  const moves = change.moves.map((move): PartitionMove => {
    const { partition, phase, others } = move, serving = owners[partition]!;
    const lost = serving.filter((index) => isLost(ring.members[index]!.id)).length;
    const isAtRisk = lost >= Math.min(2, serving.length / 2) && isWeaker(ring, serving, others, isLost);
    if (phase === "copying" || !isAtRisk) return move;
    owners[partition] = others;
    return { partition, phase: "copying", others: serving };
  });
  return { ...ring, epoch: ring.epoch + 1, owners, change: { ...change, gone, moves } };
}

/**
 * Returns the ring with a new member list and unchanged partition ownership. Members that are missing from the list are
 * recorded as removed.
 */
export function withMembers(ring: Ring, unsorted: readonly Member[]): Ring {
  const members = unsorted.toSorted((a, b) => a.id < b.id ? -1 : 1);
  const indexes = ring.members.map((member) => members.findIndex(({ id }) => id === member.id));
  const translate = (list: readonly number[]) => {
    assert(list.every((index) => indexes[index]! >= 0), "a member is removed while it owns a partition");
    return list.map((index) => indexes[index]!);
  };
  const removed = [...ring.removed, ...ring.members.filter((_, at) => indexes[at]! < 0).map(({ id }) => id)]
    .sort();
  const change = ring.change &&
    {
      ...ring.change,
      moves: ring.change.moves.map((move) => ({ ...move, others: translate(move.others) })),
    };
  return { ...ring, members, owners: ring.owners.map(translate), removed, change };
}

function has(members: readonly Member[], id: NodeId): boolean {
  return members.some((member) => member.id === id);
}

function isSameSet(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((index) => b.includes(index));
}
