/**
 * A plan describes the effects of a membership change before it is made: the next ring, the partitions that must be
 * copied, and warnings, for example about too few zones. The members then vote on the ring (`paxos.ts`).
 */

import type { NodeId } from "../object/ids.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type Assignment, claim } from "./claim.ts";
import { beginChange } from "./moves.ts";
import type { Refusal } from "./refusal.ts";
import {
  applyUpdates,
  checkMember,
  freeOrdinal,
  type Member,
  type MemberUpdate,
  type Ring,
  withOrdinal,
} from "./ring.ts";

export type MembershipChange =
  | { readonly kind: "join"; readonly member: Member }
  | { readonly kind: "leave"; readonly id: NodeId }
  /** `member` replaces the member `id`. `isGone` is true if the old member cannot hand over its data. */
  | { readonly kind: "replace"; readonly id: NodeId; readonly member: Member; readonly isGone?: boolean }
  | { readonly kind: "force-remove"; readonly id: NodeId }
  /** The members stay, and some get new zones or weights. Without `updates`, this only evens out the ownership. */
  | { readonly kind: "rebalance"; readonly updates: readonly MemberUpdate[] };

/** A partition that has to be copied to another node. */
export type Move = {
  readonly partition: number;
  /** The old owner whose place the new owner takes; null if the partition gets an additional owner. */
  readonly from: NodeId | null;
  readonly to: NodeId;
};

/** A weakness of the next ring, such as too few zones. The change is allowed, but the operator is warned. */
export type RingWarning =
  /** There are fewer members than replicas. */
  | { readonly code: "under-replicated"; readonly members: number; readonly n: number }
  /** There are several zones, but fewer than replicas. So some replicas of a partition share a zone. */
  | { readonly code: "too-few-zones"; readonly zones: number; readonly n: number };

export type ChangePlan =
  | {
    readonly ok: true;
    readonly next: Ring;
    readonly begun: Ring;
    readonly moves: readonly Move[];
    readonly violations: readonly RingWarning[];
  }
  | Refusal;

/** Plans a membership change, or says why it is refused. `addressOf` returns the current address of a member. */
export function plan(
  ring: Ring,
  change: MembershipChange,
  addressOf: (member: Member) => string = ({ address }) => address,
): ChangePlan {
  const refusal = refuse(ring, change, addressOf);
  if (refusal !== null) return refusal;
  const leaving = "id" in change ? change.id : null;
  const replaced = ring.members.find(({ id }) => id === leaving);
  const ordinal = replaced === undefined ? freeOrdinal(ring.members) : replaced.ordinal;
  const joining = "member" in change ? withOrdinal(change.member, ordinal) : null;
  const updates = "updates" in change ? change.updates.toSorted((a, b) => a.id < b.id ? -1 : 1) : [];
  const members = applyUpdates(ring.members, updates).filter(({ id }) => id !== leaving);
  if (joining !== null) members.push(joining);
  members.sort((a, b) => a.id < b.id ? -1 : 1);
  if (members.length * ring.partitions > LIMITS.claimCells) {
    const cells = `${members.length} members times ${ring.partitions} partitions`;
    return refused("cluster-limit", `${cells} is more than ${LIMITS.claimCells}`);
  }
  // If a new member replaces an old one, pretend that it already owns the old member's partitions. `claim` avoids
  // moving partitions, so the new member keeps most of them.
  const before = joining === null || leaving === null
    ? ring.members
    : ring.members.map((member) => member.id === leaving ? joining : member);
  const previous = { members: before, owners: ring.owners };
  const owners = claim({ members, partitions: ring.partitions, n: ring.n, previous });
  const removed = leaving === null ? ring.removed : [...ring.removed, leaving].sort();
  const next: Ring = { ...ring, epoch: ring.epoch + 1, members, owners, removed };
  const isGone = change.kind === "force-remove" || change.kind === "replace" && change.isGone === true;
  const gone = isGone && leaving !== null ? [leaving] : [];
  const transition = { joining: joining?.id ?? null, leaving, gone, ...(updates.length > 0 && { updates }) };
  const begun = beginChange(ring, next, transition);
  return { ok: true, next, begun, moves: movesBetween(ring, next), violations: findWarnings(next) };
}

/** Returns the partitions that must be copied to new owners when the ownership changes from `before` to `after`. */
export function movesBetween(before: Assignment, after: Assignment): Move[] {
  return after.owners.flatMap((owners, partition) => {
    const old = before.owners[partition]!.map((owner) => before.members[owner]!.id);
    const now = owners.map((owner) => after.members[owner]!.id);
    const losers = old.filter((id) => !now.includes(id));
    return now.filter((id) => !old.includes(id))
      .map((to) => ({ partition, from: losers.shift() ?? null, to }));
  });
}

/** Why a change would be refused even after the one under way has ended; null if it only has to wait. */
export function refuseAfterwards(
  ring: Ring,
  change: MembershipChange & { readonly id: NodeId },
  addressOf: (member: Member) => string,
): Refusal | null {
  const members = ring.members.filter(({ id }) => id === change.id || id !== ring.change?.leaving);
  return refuse({ ...ring, members, change: null }, change, addressOf);
}

function refuse(ring: Ring, change: MembershipChange, addressOf: (member: Member) => string): Refusal | null {
  if (ring.change !== null) {
    const message = "another membership change is in progress; wait for it to finish, or cancel it";
    return refused("change-under-way", message);
  }
  if (change.kind === "rebalance") {
    const fault = applyUpdates(ring.members, change.updates).map(checkMember).find((one) => one !== null);
    return fault === undefined ? null : refused("bad-member", fault);
  }
  if (ring.removed.length >= LIMITS.removedMembers) {
    return refused("cluster-limit", `a cluster can remove at most ${LIMITS.removedMembers} members`);
  }
  const memberOf = (id: NodeId) => ring.members.some((member) => member.id === id);
  if ("id" in change && !memberOf(change.id)) return refused("not-a-member", `${change.id} is not a member`);
  if (!("member" in change)) {
    return ring.members.length > 1 ? null : refused("last-member", "a cluster cannot lose its last member");
  }
  const { member } = change;
  const fault = checkMember(member);
  if (fault !== null) return refused("bad-member", fault);
  if (memberOf(member.id)) return refused("already-member", `${member.id} is already a member`);
  if (ring.removed.includes(member.id)) {
    const message =
      `${member.id} was removed from this cluster; it can return only with an empty data directory`;
    return refused("was-removed", message);
  }
  const staying = ring.members.filter(({ id }) => !("id" in change) || id !== change.id);
  const isLiveReplacement = change.kind === "replace" && change.isGone !== true;
  const there = isLiveReplacement ? ring.members : staying;
  const holder = there.find((other) => addressOf(other) === member.address);
  if (holder !== undefined) {
    const code = isLiveReplacement && holder.id === change.id ? "alive" : "address-taken";
    return refused(code, `${member.address} is the address of member ${holder.id}`);
  }
  if (staying.length >= LIMITS.members) {
    return refused("cluster-limit", `a cluster has at most ${LIMITS.members} members`);
  }
  return null;
}

function refused(code: Refusal["code"], message: string): Refusal {
  return { ok: false, code, message };
}

function findWarnings({ members, n }: Ring): RingWarning[] {
  const zones = new Set(members.map(({ zone }) => zone)).size;
  if (members.length < n) return [{ code: "under-replicated", members: members.length, n }];
  if (zones > 1 && zones < n) return [{ code: "too-few-zones", zones, n }];
  return [];
}
