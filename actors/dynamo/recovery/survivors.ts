/**
 * Plans a new cluster from the surviving members after a majority has been permanently lost.
 * `actors/node/offline/recover.ts` applies the plan.
 *
 * The problem: every new ring needs a majority of the old one. So a minority cannot remove the members that are gone.
 *
 * The naive attempt: each survivor deletes the lost members from its own ring. But the survivors may have different
 * rings. And the other members may only be partitioned away, in which case two rings of one cluster would have the same
 * epoch.
 *
 * The idea, modelled on etcd's `--force-new-cluster`: each stopped survivor reports its state, and each computes the
 * same plan from all reports. The new cluster's id is a hash of the plan. So the handshake refuses old members, and
 * also a survivor that has applied another plan. The running nodes then merge the data with their usual mechanisms:
 *
 * - Every copy is incomplete, so it counts only after a backfill from all other owners. That also merges the terms.
 * - A survivor may hold a partition that the new ring does not assign to it. The partition then begins as a move that
 *   is `settling`, in which the owners also fetch from that survivor before it drops its copy (`../ring/moves.ts`).
 * - Handoff delivers the hints for a former member to all owners. The GC round numbers continue from the old cluster,
 *   so that the owners still refuse a hint which is older than a collected tombstone.
 *
 * N copies of everything may not fit on the machines that are left. So if the old cluster kept its copies on separate
 * machines, a partition stays on the survivors that already hold it, one per machine. A later `rebalance` adds the
 * missing copies.
 *
 * A survivor holds the partitions that its own ring gives it, even if that ring is not the newest: no tombstone is
 * collected while a member lacks the newest ring. Its records of other partitions are leftovers, which may hold deleted
 * values.
 */

import { createHash } from "node:crypto";
import type { NodeId } from "../object/ids.ts";
import { claim } from "../ring/claim.ts";
import { machineOf } from "../ring/machines.ts";
import { withMembers } from "../ring/moves.ts";
import { mayDrop } from "../ring/ownership.ts";
import {
  isNamed,
  type Member,
  ownersOf,
  type PartitionMove,
  type Ring,
  withRecovering,
  withStaged,
} from "../ring/ring.ts";
import { encodeRing, sameRing } from "../ring/ring_codec.ts";
import type { Rounds } from "./gc_rounds.ts";

/**
 * A cluster that is built from the data directories of an older cluster skips this many epochs, so that its terms are
 * higher than all old ballots (`../atomic/term.ts`). Skipping one epoch is not enough, because a store accepts writes
 * under rings that its node has not saved yet.
 */
export const SKIPPED_EPOCHS = 1_000;

/** The state that a surviving member reports for the recovery, while it is stopped. */
export interface SurvivorReport {
  readonly node: NodeId;
  readonly ring: Ring;
  readonly rounds: Rounds;
  /** The latest addresses of the members, as far as the survivor knows them. */
  readonly addresses: readonly {
    readonly node: NodeId;
    readonly startNumber: number;
    readonly address: string;
  }[];
  /** False if the store is damaged, replaced or an older copy. */
  readonly isIntact: boolean;
  /** The partitions in which the store has records. */
  readonly stored: readonly number[];
}

/**
 * The initial state of the new cluster, and the members and partitions that were lost. Members are listed with their
 * latest addresses.
 */
export interface RecoveryPlan {
  readonly ok: true;
  readonly ring: Ring;
  readonly rounds: Rounds;
  readonly survivors: readonly Member[];
  readonly lost: readonly Member[];
  /** The partitions that have no surviving copy. */
  readonly empty: readonly number[];
  /** The partitions whose only surviving copies are partly transferred, damaged or outdated. */
  readonly partial: readonly number[];
}

/** Why no recovery plan could be made. `awaited` means that a survivor has not reported yet. */
export interface NoRecoveryPlan {
  readonly ok: false;
  readonly code: "awaited" | "mismatch" | "not-a-member";
  readonly message: string;
}

/**
 * Plans the new cluster. Each of `lostNames` is the address, id or id prefix of a lost member. The result does not
 * depend on the order of either list.
 */
export function planRecovery(
  reports: readonly SurvivorReport[],
  lostNames: readonly string[],
): RecoveryPlan | NoRecoveryPlan {
  const refuse = (code: NoRecoveryPlan["code"], message: string) => ({ ok: false, code, message }) as const;
  const newestFirst = reports.toSorted((a, b) => b.ring.epoch - a.ring.epoch || (a.node < b.node ? -1 : 1));
  const old = newestFirst[0]!.ring;
  const isForeign = ({ ring }: SurvivorReport) =>
    ring.clusterId !== old.clusterId || (ring.epoch === old.epoch && !sameRing(ring, old));
  if (reports.some(isForeign)) return refuse("mismatch", "the reports come from different clusters");
  const announcements = newestFirst.flatMap(({ addresses }) => addresses).sort((a, b) =>
    b.startNumber - a.startNumber
  );
  const members = old.members.map((member) => (
    { ...member, address: (announcements.find(({ node }) => node === member.id) ?? member).address }
  ));
  const named = new Set<Member>();
  for (const name of lostNames) {
    const found = members.filter((member) => isNamed(member, name));
    if (found.length !== 1) {
      const why = found.length === 0 ? "is not a member" : `matches ${found.length} members, so give an id`;
      return refuse("not-a-member", `${name} ${why}; the members are ${nameMembers(members)}`);
    }
    named.add(found[0]!);
  }
  const lost = members.filter((member) => named.has(member));
  const survivors = members.filter((member) => !named.has(member));
  const surplus = reports.find(({ node }) => !survivors.some(({ id }) => id === node));
  if (surplus !== undefined) {
    return refuse(
      "mismatch",
      `node ${surplus.node} has reported, but it is named as lost, or is no longer a member`,
    );
  }
  const awaited = survivors.filter(({ id }) => !reports.some(({ node }) => node === id));
  if (awaited.length > 0) return refuse("awaited", `there is no report yet from ${nameMembers(awaited)}`);

  const machines = new Map(members.map(({ id, address }) => [id, machineOf(address)]));
  const ring = assignPartitions(old, newestFirst, machines);
  const sealed = Math.max(...reports.map(({ rounds }) => rounds.sealed));
  // Skip one GC round, because a hint may be tagged with a round that only the lost members had announced.
  const announced = 1 + Math.max(...reports.map(({ rounds }) => rounds.announced));
  const clusterId = createHash("sha256").update(encodeRing(ring)).update(`${announced} ${sealed}`).digest(
    "hex",
  ).slice(0, 32);
  const rounds = { announced, closed: sealed, sealed };
  return { ok: true, ring: { ...ring, clusterId }, rounds, survivors, lost, ...findLosses(old, reports) };
}

/** Formats a list of members for an operator, showing each member's address and id prefix. */
function nameMembers(members: readonly Member[]): string {
  return members.map(({ id, address }) => `${address} (${id.slice(0, 8)})`).join(", ");
}

/**
 * Returns a ring of the survivors. Every survivor that holds a copy of a partition either owns that partition, or is
 * listed as one of its old owners while it moves.
 */
function assignPartitions(
  old: Ring,
  newestFirst: readonly SurvivorReport[],
  machines: ReadonlyMap<NodeId, string>,
): Ring {
  const survives = ({ id }: Member) => newestFirst.some(({ node }) => node === id);
  const holdsNothing = ({ id }: Member) => {
    const { ring } = newestFirst.find(({ node }) => node === id)!;
    return ring.owners.every((_, partition) => mayDrop(ring, partition, id));
  };
  // Staged members stay staged until the next `rebalance`, unless they hold data or there are no other survivors.
  const survivors = old.members.filter(survives);
  const idle = survivors.filter((member) => member.isStaged && holdsNothing(member));
  const staged = idle.length < survivors.length ? idle : [];
  const members = survivors.filter((member) => !staged.includes(member)).map((member) =>
    withStaged(member, false)
  );
  const onePerMachine = (ids: readonly NodeId[]) =>
    [...Map.groupBy(ids, (id) => machines.get(id)).values()].map(([first]) => first!);
  const oldOwners = old.owners.map((list) => list.map((owner) => old.members[owner]!.id));
  const wereApart = oldOwners.every((ids) => onePerMachine(ids).length === ids.length);
  const indexOf = (node: NodeId) => members.findIndex(({ id }) => id === node);
  const claims = claim({ members, partitions: old.partitions, n: wereApart ? 1 : old.n, previous: old });
  const moves: PartitionMove[] = [];
  const owners = claims.map((claimed, partition) => {
    const holding = newestFirst.filter(({ ring, node }) => !mayDrop(ring, partition, node)).map(({ node }) =>
      node
    );
    if (holding.length === 0) return claimed;
    // The old owners come first, because the other nodes may have only partly transferred copies.
    const holders = [...new Set([...oldOwners[partition]!.filter((id) => holding.includes(id)), ...holding])];
    const holdersBeside = (list: readonly number[]) =>
      holders.map(indexOf).filter((at) => !list.includes(at));
    const preferred = wereApart ? onePerMachine(holders).slice(0, old.n).map(indexOf) : claimed;
    // A move lists at most N old and N new owners. A partition that was already moving may have so many holders that
    // they fill both lists.
    const chosen = holdersBeside(preferred).length > old.n ? holders.slice(0, old.n).map(indexOf) : preferred;
    const others = holdersBeside(chosen);
    if (others.length > 0) {
      moves.push({ partition, phase: "settling", others: [...others, ...chosen].slice(0, old.n) });
    }
    return chosen;
  });
  const epoch = old.epoch + SKIPPED_EPOCHS;
  const removed = [...old.removed, ...old.members.filter((member) => !survives(member)).map(({ id }) => id)]
    .sort();
  const change = moves.length === 0 ? null : { since: epoch, joining: [], leaving: [], gone: [], moves };
  const ring = withMembers({ ...old, epoch, members, owners, removed, change }, [...members, ...staged]);
  const hadSeveralMachines = old.isRecovering || new Set(machines.values()).size > 1;
  return withRecovering(ring, wereApart && hadSeveralMachines);
}

function findLosses(old: Ring, reports: readonly SurvivorReport[]): Pick<RecoveryPlan, "empty" | "partial"> {
  const stored = new Set(
    reports.flatMap(({ ring, node, stored }) =>
      stored.filter((partition) => !mayDrop(ring, partition, node))
    ),
  );
  const lacking = [...old.owners.keys()].filter((partition) => {
    const { owners, others, phase } = ownersOf(old, partition);
    const complete = phase === "settling" ? [...owners, ...others] : owners;
    return !reports.some(({ ring, node, isIntact }) =>
      isIntact && !mayDrop(ring, partition, node) && complete.some(({ id }) => id === node)
    );
  });
  return {
    empty: lacking.filter((partition) => !stored.has(partition)),
    partial: lacking.filter((partition) => stored.has(partition)),
  };
}
