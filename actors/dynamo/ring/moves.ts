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
 * other. This does not hold for states that are further apart. So a partition enters its next state only when no node
 * still uses its previous state. An owner refuses requests that use an older ring than its own, if the owners of the
 * partition have changed since. The steps are:
 *
 * - `copying` becomes `settling` when every new owner has a verified copy from **every** old owner, made after that old
 *   owner has learned of the change. An old owner that knows of the change accepts only writes that also go to the new
 *   owners. If the partition gets fewer owners than before, the owners that stay must also copy it from all old owners.
 *   Otherwise an acknowledged write may be on only one of them.
 * - `settling` ends when every old and every new owner uses the newest ring. Then no coordinator can find R old owners
 *   that still accept requests with an older ring, and the old owners drop their copies. The step also waits while a
 *   new owner has lost data, because this owner may need the copy of an old owner.
 *
 * Copying can be cancelled at any moment, because the old owners still get every write.
 *
 * A leaving member remains a member until it has handed over its partitions and its hints, because a hint may be the
 * only copy of a write (`actors/repair/handoff.ts`). A member is `gone` if an operator has force-removed it, or has
 * replaced it while it did not answer. Nothing is copied from a `gone` member, and no step waits for it. But W is not
 * lowered: until the moves are over, a write needs W acknowledgements although a `gone` owner gives none. In a
 * sloppy write, a fallback may count for it.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { NodeId } from "../object/ids.ts";
import type { Refusal } from "./refusal.ts";
import {
  applyUpdates,
  freeOrdinal,
  type Member,
  type Motion,
  ownersOf,
  type Ring,
  type RingChange,
  withOrdinal,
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
  /** Only for the leaving member: whether it has handed over all its partitions and hints. */
  readonly isEmptied?: boolean;
};

/** The reports of the members that have responded. */
export type MoveReports = ReadonlyMap<NodeId, MoveReport>;

/**
 * Returns the first intermediate ring of a membership change from `ring` to `next`. It has the members of both rings,
 * and marks every partition that must move as `copying`. If no data has to move, it returns the final ring at once.
 */
export function beginChange(
  ring: Ring,
  next: Ring,
  transition: Pick<RingChange, "joining" | "leaving" | "gone" | "updates">,
): Ring {
  assert(ring.change === null, "a membership change begins while another one is under way");
  const members = [...ring.members, ...next.members.filter(({ id }) => !has(ring.members, id))]
    .sort((a, b) => a.id < b.id ? -1 : 1);
  const before = translated(ring, members);
  const after = translated(next, members);
  const motions: Motion[] = [];
  const owners = before.map((list, partition) => {
    const others = after[partition]!;
    if (isSameSet(list, others)) return others;
    motions.push({ partition, phase: "copying", others });
    return list;
  });
  const epoch = ring.epoch + 1;
  const isOver = transition.leaving === null || transition.gone.includes(transition.leaving);
  if (motions.length === 0 && isOver) return { ...next, epoch, change: null };
  return { ...ring, epoch, members, owners, change: { since: epoch, ...transition, motions } };
}

/** The ring for the next step of the membership change; null if the reports allow no step yet. */
export function nextRing(ring: Ring, reports: MoveReports): Ring | null {
  if (ring.change === null) return null;
  const owners = [...ring.owners];
  const motions: Motion[] = [];
  let isNew = false;
  for (const motion of ring.change.motions) {
    const { partition, phase, others } = motion;
    if (phase === "copying" && isCopied(ring, motion, reports)) {
      motions.push({ partition, phase: "settling", others: owners[partition]! });
      owners[partition] = others;
      isNew = true;
    } else if (phase === "settling" && isSettled(ring, motion, reports)) {
      isNew = true;
    } else motions.push(motion);
  }
  const epoch = ring.epoch + 1;
  if (motions.length === 0 && isEmptied(ring, reports)) {
    const members = applyUpdates(ring.members, ring.change.updates);
    return without({ ...ring, epoch, members, owners, change: null }, ring.change.leaving);
  }
  if (!isNew) return null;
  return { ...ring, epoch, owners, change: { ...ring.change, motions } };
}

/** Whether every member that must copy a moving partition has reported its copy for this membership change. */
export function isCopied(ring: Ring, motion: Motion, reports: MoveReports): boolean {
  return receiversOf(ring, motion).every((id) => {
    const report = reports.get(id);
    return report?.since === ring.change?.since && report?.ready.has(motion.partition) === true;
  });
}

/**
 * Whether all old and new owners of a moving partition have learned this ring, and no new owner lacks data. Ignores
 * permanently lost members.
 */
export function isSettled(ring: Ring, { partition, others }: Motion, reports: MoveReports): boolean {
  return [...ring.owners[partition]!, ...others].every((index) => {
    const { id } = ring.members[index]!;
    const report = reports.get(id);
    const lacksData = ring.owners[partition]!.includes(index) && report?.incomplete?.has(partition);
    return isGone(ring, id) || (report?.epoch ?? 0) >= ring.epoch && !lacksData;
  });
}

/** Whether the leaving member has handed over all its data. Also true if it is permanently lost, or nobody leaves. */
export function isEmptied(ring: Ring, reports: MoveReports): boolean {
  const leaving = ring.change?.leaving ?? null;
  if (leaving === null || isGone(ring, leaving)) return true;
  const report = reports.get(leaving);
  return ring.change?.motions.length === 0 && report !== undefined && report.epoch >= ring.epoch &&
    report.isEmptied === true;
}

/** Whether a node stays a member both if the running membership change completes and if it is cancelled. */
export function isStaying({ change }: Ring, id: NodeId): boolean {
  return change === null || ![change.joining, change.leaving, ...change.gone].includes(id);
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
export function receiversOf(ring: Ring, motion: Motion): NodeId[] {
  const { partition, phase, others } = motion;
  const incoming = incomingOf(ring, motion);
  const isHere = (id: NodeId) => !isGone(ring, id);
  const owners = ring.owners[partition]!;
  if (phase === "settling" || others.length >= owners.length && incoming.every(isHere)) return incoming;
  const ids = (indexes: readonly number[]) => indexes.map((index) => ring.members[index]!.id).filter(isHere);
  const staying = ids(others);
  return staying.length > 0 || ids(owners).length === 0 ? staying : incoming;
}

export function incomingOf(ring: Ring, { partition, phase, others }: Motion): NodeId[] {
  if (phase === "settling") return [];
  const owners = ring.owners[partition]!;
  return others.filter((index) => !owners.includes(index)).map((index) => ring.members[index]!.id);
}

/** Whether a member is leaving, and can still hand over its data. */
export function isLeaving(ring: Ring, id: NodeId): boolean {
  return ring.change?.leaving === id && !isGone(ring, id);
}

export function isGone({ change }: Ring, id: NodeId): boolean {
  return change !== null && change.gone.includes(id);
}

/**
 * Returns the members from which `node` must copy a partition: all other owners, because an acknowledged write may be
 * on any W of them. If the partition has just switched to new owners (phase `settling`), the old owners are included.
 * If it has only one old owner, the new owners are included, because they have the only other copy of recent writes.
 */
export function sourcesOf(ring: Ring, partition: number, node: NodeId): NodeId[] {
  const { owners, others, phase } = ownersOf(ring, partition);
  const ids = new Set(
    [...owners, ...(phase === "settling" || owners.length === 1 ? others : [])].map(({ id }) => id),
  );
  return [...ids].filter((id) => id !== node && !isGone(ring, id));
}

/**
 * Returns the ring that cancels the change under way. Partitions that are still being copied stay with their old
 * owners. If no partition has new owners yet, a joining node is removed from the ring; otherwise it stays a member. A
 * leaving member stays. All members keep their old zones and weights.
 */
export function cancelChange(ring: Ring): { readonly ok: true; readonly next: Ring } | Refusal {
  const { change } = ring;
  if (change === null) {
    return { ok: false, code: "no-change", message: "no membership change is in progress" };
  }
  const tooLate = (why: string): Refusal => {
    return { ok: false, code: "too-late", message: `this change can no longer be cancelled: ${why}` };
  };
  const copies = Math.min(ring.n, ring.members.length);
  const hasOtherSize = (list: readonly number[]) => list.length !== copies;
  const joiner = ring.members.findIndex(({ id }) => id === change.joining);
  const motions = change.motions.filter(({ phase }) => phase === "settling");
  const epoch = ring.epoch + 1;
  const hasFlipped = motions.length > 0 || ring.owners.some((list) => list.includes(joiner)) ||
    change.joining === null && ring.owners.some(hasOtherSize);
  if (!hasFlipped) return { ok: true, next: without({ ...ring, epoch, change: null }, change.joining) };
  const addressOf = (id: NodeId | null) => ring.members.find((member) => member.id === id)?.address;
  if (change.joining !== null && addressOf(change.joining) === addressOf(change.leaving)) {
    return tooLate("the replaced member and the new one have the same address; they cannot both be members");
  }
  if (ring.owners.some(hasOtherSize) || motions.some(({ others }) => hasOtherSize(others))) {
    return tooLate("some partitions already have a new number of copies, and all must have the same number");
  }
  const rest = { since: change.since, gone: change.gone, joining: null, leaving: null, motions };
  // After a cancelled replacement both members stay, so they cannot share an ordinal any longer.
  const members = joiner < 0 || change.leaving === null
    ? ring.members
    : ring.members.with(joiner, withOrdinal(ring.members[joiner]!, freeOrdinal(ring.members)));
  return { ok: true, next: { ...ring, epoch, members, change: motions.length === 0 ? null : rest } };
}

/**
 * Returns a ring that marks a member as never coming back, so that the membership change no longer waits for it.
 * Returns null if no change is under way, or if the member is already marked or unknown.
 */
export function giveUp(ring: Ring, id: NodeId): Ring | null {
  const { change } = ring;
  if (change === null || change.gone.includes(id) || !has(ring.members, id)) return null;
  return { ...ring, epoch: ring.epoch + 1, change: { ...change, gone: [...change.gone, id].sort() } };
}

/** Removes a member that owns no partition from a ring. */
function without(ring: Ring, gone: NodeId | null): Ring {
  if (gone === null) return ring;
  const members = ring.members.filter(({ id }) => id !== gone);
  const owners = translated(ring, members);
  assert(owners.every((list) => !list.includes(-1)), "a member is removed while it owns a partition");
  return { ...ring, members, owners, removed: [...ring.removed, gone].sort() };
}

/** Returns the owners of each partition of a ring, as indexes into another member list, `into`. */
function translated({ members, owners }: Ring, into: readonly Member[]): number[][] {
  const to = members.map((member) => into.findIndex(({ id }) => id === member.id));
  return owners.map((list) => list.map((index) => to[index]!));
}

function has(members: readonly Member[], id: NodeId): boolean {
  return members.some((member) => member.id === id);
}

function isSameSet(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((index) => b.includes(index));
}
