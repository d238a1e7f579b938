/**
 * Tests the rules by which a member votes. `commit_history_test.ts` tests votes of whole clusters.
 *
 * @module
 */

import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import {
  type Acceptor,
  type Ballot,
  ballotAbove,
  compareBallots,
  createAcceptor,
  isSameCluster,
  keepsMajority,
  learnRing,
  onAccept,
  onPrepare,
  unchanged,
} from "./paxos.ts";
import { decodeAcceptor, encodeAcceptor } from "./paxos_codec.ts";
import type { Ring } from "./ring.ts";
import { encodeRing } from "./ring_codec.ts";
import { begun, following, id, member, ringOf } from "./testing/rings.ts";

const RING = ringOf(3);
const SELF = id(1);
const ballot = (round: number, digit = "0"): Ballot => ({ round, proposal: digit.repeat(32) });
const prepare = (round: number, ring: Ring = RING, fence = false) => {
  return { ballot: ballot(round), ring: encodeRing(ring), fence };
};
const accept = (round: number, ring: Ring) => ({ ballot: ballot(round), ring: encodeRing(ring) });

Deno.test("ring vote: ballots are totally ordered, and a new ballot is higher than the known ones", () => {
  const dice = new SimulatedRandom(`${1}`);
  const ballots = [ballot(2, "a"), null, ballot(1, "b"), ballot(2, "1")];
  assertEquals(ballots.sort(compareBallots), [null, ballot(1, "b"), ballot(2, "1"), ballot(2, "a")]);
  for (const [at, ballot] of ballots.entries()) {
    const signs = ballots.map((other) => Math.sign(compareBallots(ballot, other)));
    assertEquals(signs, ballots.map((_, other) => Math.sign(at - other)));
  }
  const above = ballotAbove(dice, ...ballots);
  assert(ballots.every((other) => compareBallots(other, above) < 0));
  assertEquals([above.round, ballotAbove(dice).round], [3, 1]);
  assert(compareBallots(ballotAbove(dice), ballotAbove(dice)) !== 0);
});

Deno.test("ring vote: a member that has promised a ballot refuses lower ones, and reports the ring that it accepted before", () => {
  const promised = onPrepare(createAcceptor(RING), SELF, prepare(2), false);
  assertEquals(promised.reply, { kind: "promise", ballot: ballot(2), accepted: null, holdsData: false });
  const outbid = { acceptor: promised.acceptor, reply: { kind: "outbid", promised: ballot(2) } as const };
  assertEquals(onPrepare(promised.acceptor, SELF, prepare(1), false), outbid);
  assertEquals(onAccept(promised.acceptor, SELF, accept(1, unchanged(RING))), outbid);
  const accepted = onAccept(promised.acceptor, SELF, accept(2, unchanged(RING)));
  assertEquals(accepted.reply, { kind: "accepted", ballot: ballot(2) });
  const { reply } = onPrepare(accepted.acceptor, SELF, prepare(3), true);
  const known = accept(2, unchanged(RING));
  assertEquals(reply, { kind: "promise", ballot: ballot(3), accepted: known, holdsData: true });
});

Deno.test("ring vote: a member adopts a proposer's newer ring, and sends its own ring to an outdated proposer", () => {
  const next = following(RING, { kind: "leave", ids: [id(3)] });
  const newer = {
    acceptor: createAcceptor(next),
    reply: { kind: "newer-ring", ring: encodeRing(next) } as const,
  };
  assertEquals(onPrepare(createAcceptor(next), SELF, prepare(1), false), newer);
  assertEquals(onAccept(createAcceptor(next), SELF, accept(1, next)), newer);
  const behind = onPrepare(createAcceptor(RING), SELF, prepare(1, next), false);
  assertEquals([behind.reply.kind, behind.acceptor.ring], ["promise", next]);
  assertEquals(onAccept(createAcceptor(RING), SELF, accept(1, unchanged(next))).reply.kind, "refused");
  assertEquals(
    onPrepare(createAcceptor(RING), id(3), prepare(1, next), false).reply.kind,
    "refused",
    "no member",
  );
});

Deno.test("ring vote: two rings belong to one cluster only if they have the same id, name, number of replicas and of partitions", () => {
  assert(isSameCluster(RING, { ...RING, epoch: 9, members: [] }));
  for (const other of [{ clusterId: id(7) }, { cluster: "d" }, { n: 3 }, { partitions: 4 }]) {
    const foreignRing = { ...RING, epoch: 9, ...other };
    assert(!isSameCluster(RING, foreignRing), JSON.stringify(other));
    assertEquals(learnRing(createAcceptor(RING), foreignRing).ring, RING);
  }
});

Deno.test("ring vote: while members vote on a join, a member without data blocks client writes, and one with data does not", () => {
  const fence = (holdsData: boolean) =>
    onPrepare(createAcceptor(RING), SELF, prepare(1, RING, true), holdsData);
  assertEquals([fence(false).acceptor.fenced, fence(true).acceptor.fenced], [ballot(1), null]);
  assertEquals(onPrepare(createAcceptor(RING), SELF, prepare(1), false).acceptor.fenced, null);
  // A later ballot without a fence does not end the fence, because the join may still be chosen.
  assertEquals(onPrepare(fence(false).acceptor, SELF, prepare(2), false).acceptor.fenced, ballot(1));
});

Deno.test("ring vote: a leave begins and ends only if a majority of the remaining members is alive", () => {
  const leave = { kind: "leave", ids: [id(3)] } as const;
  const leaving = begun(RING, leave);
  const isAlive = (node: string) => node !== id(2);
  assert(keepsMajority(RING, leaving, () => true));
  assert(!keepsMajority(RING, leaving, isAlive));
  assert(!keepsMajority(leaving, following(RING, leave), isAlive));
  assert(keepsMajority(leaving, unchanged(leaving), isAlive), "it is still leaving");
  assert(keepsMajority(RING, begun(RING, { kind: "join", member: member(4) }), isAlive));
  assert(keepsMajority(RING, unchanged(RING), isAlive));
});

Deno.test("FAULTS 56: votes on invalid rings and on rings of other clusters are refused", () => {
  const state = createAcceptor({ ...RING, epoch: 5 });
  const damaged = encodeRing(unchanged(state.ring));
  damaged[20]! ^= 1;
  const unsound = encodeRing({ ...unchanged(state.ring), n: 1 });
  // Another cluster may be at any epoch. It is never answered with this cluster's ring.
  const foreignRings = [1, 5, 6].map((epoch) => encodeRing({ ...RING, epoch, clusterId: id(7) }));
  for (const ring of [damaged, unsound, new Uint8Array(), ...foreignRings]) {
    const prepared = onPrepare(state, SELF, { ballot: ballot(1), ring, fence: true }, false);
    const accepted = onAccept(state, SELF, { ballot: ballot(1), ring });
    assertEquals([prepared.reply.kind, accepted.reply.kind], ["refused", "refused"]);
    assertEquals([prepared.acceptor, accepted.acceptor], [state, state]);
  }
  const rival = { ...state.ring, members: RING.members.map((member) => ({ ...member, zone: "other" })) };
  assertEquals(
    onPrepare(state, SELF, prepare(1, rival), false).reply.kind,
    "refused",
    "two rings have the same epoch",
  );
});

Deno.test("FAULTS 41: a stored vote that was cut short is refused, and damaged bytes cause no crash", async () => {
  const acceptor: Acceptor = {
    ring: RING,
    promised: ballot(2),
    accepted: { ballot: ballot(1), ring: unchanged(RING) },
    fenced: ballot(2),
  };
  const bytes = encodeAcceptor(acceptor);
  assertEquals(decodeAcceptor(bytes), { ok: true, acceptor });
  for (let cut = 0; cut < bytes.length; cut++) assert(!decodeAcceptor(bytes.subarray(0, cut)).ok);
  await fc.assert(fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, mask) => {
    const flipped = bytes.slice();
    flipped[at]! ^= mask;
    decodeAcceptor(flipped);
  }));
});
