/**
 * A model of membership changes that add or remove several members at once. It runs the product's code for planning and
 * advancing a change, and models each member's data as a set of writes. Each write reaches only as many members as its
 * quorums require, and members copy partitions and report their progress in any order.
 *
 * All members always have the same ring here. The test checks separately that the quorums of successive rings overlap.
 */

import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import {
  cancelChange,
  giveUp,
  isGone,
  isLeaving,
  isStaying,
  type MoveReport,
  nextRing,
  receiversOf,
  sourcesOf,
} from "../../actors/dynamo/ring/moves.ts";
import { mayDrop } from "../../actors/dynamo/ring/ownership.ts";
import { majority } from "../../actors/dynamo/ring/paxos.ts";
import { type MembershipChange, plan } from "../../actors/dynamo/ring/plan.ts";
import { checkRing, createRing, type Member, ownersOf, type Ring } from "../../actors/dynamo/ring/ring.ts";
import { decodeRing, encodeRing } from "../../actors/dynamo/ring/ring_codec.ts";
import { following, id, member } from "../../actors/dynamo/ring/testing/rings.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";

const PARTITIONS = 8, QUORUM = 2, STEPS = 150;

/** Returns a random membership change that names up to three members. It may be invalid, so `plan` may reject it. */
export function drawChange(random: SimulatedRandom, ring: Ring, newcomer: Member): MembershipChange {
  const drawMember = () => ring.members[random.integer(ring.members.length)]!;
  const ids = Array.from({ length: 1 + random.integer(3) }, () => drawMember().id);
  const old = drawMember();
  const staged = { kind: "join", member: { ...newcomer, isStaged: true } } as const;
  const lost = {
    kind: "replace",
    id: old.id,
    member: { ...newcomer, zone: old.zone },
    isGone: true,
  } as const;
  const changes: MembershipChange[] = [
    ...[staged, staged, staged, lost, lost],
    { kind: "join", member: newcomer },
    { kind: "rebalance", updates: [] },
    { kind: "leave", ids },
    { kind: "force-remove", ids },
    { kind: "replace", id: old.id, member: newcomer, isGone: random.integer(2) === 0 },
  ];
  return changes[random.integer(changes.length)]!;
}

/** An acknowledged write, and the members that have it. */
type ModelWrite = { readonly partition: number; readonly holders: Set<NodeId> };

export class MovesModel {
  ring: Ring;
  /** The kinds of membership change that have added or removed several members at once in this run. */
  readonly seen = new Set<string>();
  readonly #random: SimulatedRandom;
  #writes: ModelWrite[] = [];
  /** The members that have hints, each of which may be the only copy of a write. */
  readonly #hintHolders = new Set<NodeId>();
  /** The partition copies that members have completed, as strings "<change's `since`> <partition> <member id>". */
  readonly #copies = new Set<string>();
  /** The partitions that have switched to their new owners, as strings "<change's `since`> <partition>". */
  readonly #switched = new Set<string>();
  #created = 0;

  constructor(seed: number, readonly onStep: (before: Ring, after: Ring) => void) {
    this.#random = new SimulatedRandom(`${seed}`);
    this.ring = createRing({
      clusterId: id(0),
      cluster: "c",
      n: 3,
      partitions: PARTITIONS,
      member: this.#create(),
    });
    for (let left = this.#random.integer(9); left > 0; left--) {
      this.ring = following(this.ring, { kind: "join", member: this.#create() });
    }
  }

  /** Runs one random history of writes and membership changes. Throws as soon as an invariant is violated. */
  run(): void {
    for (let step = 0; step < STEPS; step++) {
      this.#write();
      const chance = this.#random.integer(30);
      if (this.ring.change === null || chance < 8) this.#begin();
      else if (chance === 8) {
        const cancelled = cancelChange(this.ring);
        if (cancelled.ok) this.#adopt(cancelled.next);
      } else if (chance === 9) this.#adopt(giveUp(this.ring, ...this.#pick(this.ring.members, 1 + step % 2)));
      else this.#adopt(nextRing(this.ring, this.#work()));
    }
  }

  #create(): Member {
    const number = ++this.#created;
    return { ...member(number), id: id(number * 2654435761 >>> 0), zone: `z${number % 3}` };
  }

  #pick(members: readonly Member[], count: number): NodeId[] {
    const ids = members.map(({ id }) => id);
    while (ids.length > count) ids.splice(this.#random.integer(ids.length), 1);
    return ids;
  }

  #write(): void {
    const partition = this.#random.integer(PARTITIONS);
    const { owners, others } = ownersOf(this.ring, partition);
    const holders = [...this.#pick(owners, QUORUM), ...this.#pick(others, QUORUM)];
    if (!holders.some((id) => isGone(this.ring, id))) {
      this.#writes.push({ partition, holders: new Set(holders) });
    }
    for (const id of this.#pick(this.ring.members, 1)) {
      if (isStaying(this.ring, id)) this.#hintHolders.add(id);
    }
  }

  #begin(): void {
    const { ring } = this, change = drawChange(this.#random, ring, this.#create());
    const planned = plan(ring, change);
    if (!planned.ok) return;
    const { begun, next, transfers } = planned;
    if (change.kind === "replace" && change.isGone || change.kind === "join" && change.member.isStaged) {
      assertEquals(majority(begun), majority(ring), "the majority has changed");
    }
    const isStaged = (id: NodeId) => next.members.some((member) => member.id === id && member.isStaged);
    assert(
      change.kind === "replace" || !transfers.some(({ to }) => isStaged(to)),
      "a staged member gains a partition",
    );
    const { joining = [], leaving = [] } = begun.change ?? {};
    if (joining.length > 1 || leaving.length > 1) this.seen.add(change.kind);
    this.#adopt(begun);
  }

  /**
   * Lets random members copy partitions and deliver their hints, and returns their progress reports. Each member
   * occasionally does nothing and sends no report.
   */
  #work(): Map<NodeId, MoveReport> {
    const { ring } = this, { since, moves } = ring.change!;
    const reports = new Map<NodeId, MoveReport>();
    for (const { id } of ring.members) {
      if (isGone(ring, id) || this.#random.integer(8) === 0) continue;
      const ready = new Set<number>();
      for (const { partition } of moves.filter((move) => receiversOf(ring, move).includes(id))) {
        const name = `${since} ${partition} ${id}`;
        if (!this.#copies.has(name) && this.#random.integer(2) === 0) {
          this.#copy(partition, id);
          this.#copies.add(name);
        }
        if (this.#copies.has(name)) ready.add(partition);
      }
      if (moves.length === 0 && this.#random.integer(2) === 0) this.#hintHolders.delete(id);
      reports.set(id, { epoch: ring.epoch, since, ready, isEmptied: !this.#hintHolders.has(id) });
    }
    return reports;
  }

  #copy(partition: number, node: NodeId): void {
    const sources = sourcesOf(this.ring, partition, node);
    for (const write of this.#writes) {
      if (write.partition === partition && sources.some((id) => write.holders.has(id))) {
        write.holders.add(node);
      }
    }
  }

  #adopt(next: Ring | null): void {
    if (next === null) return;
    const before = this.ring;
    this.ring = next;
    assertEquals(checkRing(next), null);
    assertEquals(decodeRing(encodeRing(next)), { ok: true, ring: next });
    this.onStep(before, next);
    for (const id of next.removed) {
      assert(!isLeaving(before, id) || !this.#hintHolders.has(id), "a member has left with hints");
    }
    for (const { partition, phase } of next.change?.moves ?? []) {
      const name = `${next.change!.since} ${partition}`;
      if (phase === "settling") this.#switched.add(name);
      else if (ownersOf(before, partition).phase === "settling") this.#switched.delete(name); // the move was reverted
      else assert(!this.#switched.has(name), "a partition moves twice in one change");
    }
    this.#writes = this.#writes.filter((write) => !this.#isGivenUp(write, before));
    for (const { partition, holders } of this.#writes) {
      const { owners } = ownersOf(next, partition);
      for (const id of holders) if (mayDrop(next, partition, id)) holders.delete(id);
      // Count a permanently lost owner as having the write: it answers no reads, so it cannot make a read miss it.
      for (const { id } of owners) if (isGone(next, id)) holders.add(id);
      const lacking = owners.filter(({ id }) => !holders.has(id));
      assert(lacking.length < Math.min(QUORUM, owners.length), "a read can miss an acknowledged write");
    }
  }

  /** Whether all owners that had this write have now been declared permanently lost, so that it cannot survive. */
  #isGivenUp({ partition, holders }: ModelWrite, before: Ring): boolean {
    const having = ownersOf(before, partition).owners.filter(({ id }) => holders.has(id));
    return having.every(({ id }) => isGone(this.ring, id));
  }
}
