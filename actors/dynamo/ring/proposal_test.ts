import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { type Ballot, type NoVote, type PrepareReply, unchanged } from "./paxos.ts";
import { Proposal, type ProposalAction, type ProposalInput } from "./proposal.ts";
import type { Ring } from "./ring.ts";
import { encodeRing } from "./ring_codec.ts";
import { begun, following, id, member, ringOf } from "./testing/rings.ts";

const ballot = (round: number): Ballot => ({ round, proposal: "0".repeat(32) });
const BALLOT = ballot(5);
const RING = ringOf(3);
const JOIN = following(RING, { kind: "join", member: member(4) });
const ACCEPTED = { kind: "accepted", ballot: BALLOT } as const;

function proposalOf(input: Partial<ProposalInput> = {}): Proposal {
  return new Proposal({ ring: RING, next: JOIN, fence: false, ballot: BALLOT, ...input });
}

function promise(more: Partial<PrepareReply & { kind: "promise" }> = {}): PrepareReply {
  return { kind: "promise", ballot: BALLOT, accepted: null, holdsData: false, ...more };
}

/** Lets these members promise, one after the other. Returns the action that follows the last promise. */
function promises(proposal: Proposal, ...members: number[]): ProposalAction {
  return members.map((i) => proposal.onPrepareReply(id(i), promise())).at(-1)!;
}

/** Returns the ring that the members are asked to accept. */
function asked(action: ProposalAction): Uint8Array {
  assert(action.kind === "accept", action.kind);
  assertEquals(action.request.ballot, BALLOT);
  return action.request.ring;
}

/** Returns the outcome of a completed ballot, and the chosen ring that the members must learn. */
function ended(action: ProposalAction) {
  assert(action.kind === "done", action.kind);
  return { outcome: action.outcome, learn: action.learn };
}

Deno.test("ring proposal: it is sent after a majority of promises, and chosen after a majority of votes", () => {
  const proposal = proposalOf();
  assertEquals([promises(proposal, 1, 1).kind, proposal.isAccepting], ["wait", false]);
  assertEquals(proposal.missing, [2, 3].map(id));
  assertEquals(asked(promises(proposal, 2)), encodeRing(JOIN));
  assertEquals([proposal.isAccepting, proposal.missing], [true, [1, 2, 3].map(id)]);
  assertEquals(promises(proposal, 3).kind, "wait", "a late promise");
  assertEquals(proposal.onAcceptReply(id(3), ACCEPTED).kind, "wait");
  assertEquals(proposal.onAcceptReply(id(3), ACCEPTED).kind, "wait", "counted once");
  assertEquals(ended(proposal.onAcceptReply(id(1), ACCEPTED)), {
    outcome: { kind: "committed" },
    learn: JOIN,
  });
  const late = [proposal.onAcceptReply(id(2), ACCEPTED), promises(proposal, 3), proposal.giveUp()];
  assertEquals(late.map(({ kind }) => kind), ["wait", "wait", "wait"]);
});

Deno.test("ring proposal: an answer counts only if it comes from a member and belongs to this ballot and phase", () => {
  const proposal = proposalOf();
  proposal.onAcceptReply(id(3), ACCEPTED);
  proposal.onPrepareReply(id(9), promise());
  proposal.onPrepareReply(id(3), promise({ ballot: ballot(4) }));
  assertEquals(promises(proposal, 1).kind, "wait");
  assertEquals(promises(proposal, 2).kind, "accept");
  proposal.onAcceptReply(id(9), ACCEPTED);
  proposal.onAcceptReply(id(2), { ...ACCEPTED, ballot: ballot(4) });
  assertEquals(proposal.onAcceptReply(id(1), ACCEPTED).kind, "wait");
  assertEquals(proposal.onAcceptReply(id(2), ACCEPTED).kind, "done");
});

Deno.test("ring proposal: it fails if too few members answer, and names the missing ones", () => {
  const proposal = proposalOf();
  promises(proposal, 2);
  const unreachable = { kind: "unreachable", missing: [1, 3].map(id) } as const;
  assertEquals(ended(proposal.giveUp()), { outcome: unreachable, learn: null });
  const accepting = proposalOf();
  promises(accepting, 1, 2);
  accepting.onAcceptReply(id(3), ACCEPTED);
  const inDoubt = { kind: "in-doubt", missing: [1, 2].map(id) } as const;
  assertEquals(ended(accepting.giveUp()), { outcome: inDoubt, learn: null });
});

Deno.test("ring proposal: it must propose the ring that members have accepted in the highest ballot", () => {
  const ring = ringOf(5);
  const [first, second] = [4, 5].map((i) => following(ring, { kind: "leave", ids: [id(i)] })) as [Ring, Ring];
  const accepted = (round: number, ring: Ring) =>
    promise({ accepted: { ballot: ballot(round), ring: encodeRing(ring) } });
  const older = accepted(1, first);
  const newer = accepted(2, second);
  for (const replies of [[older, newer, promise()], [newer, older, promise()], [promise(), newer, older]]) {
    const proposal = proposalOf({ ring, next: unchanged(ring) });
    const actions = replies.map((reply, i) => proposal.onPrepareReply(id(1 + i), reply));
    assertEquals(asked(actions.at(-1)!), encodeRing(second));
    for (const i of [1, 2]) proposal.onAcceptReply(id(i), ACCEPTED);
    const end = ended(proposal.onAcceptReply(id(3), ACCEPTED));
    assertEquals(end, { outcome: { kind: "superseded" }, learn: second });
  }
  // A promise does not count if its accepted ring is unreadable, because that ring may have been chosen.
  const proposal = proposalOf({ ring, next: unchanged(ring) });
  promises(proposal, 1, 2);
  const damaged = { ballot: ballot(1), ring: new Uint8Array(9) };
  assertEquals(proposal.onPrepareReply(id(3), promise({ accepted: damaged })).kind, "wait");
  assertEquals(asked(promises(proposal, 4)), encodeRing(unchanged(ring)));
});

Deno.test("ring proposal: a higher ballot or a newer ring ends it in either phase, but one refusal does not", () => {
  const newer = (ring: Ring): NoVote => ({ kind: "newer-ring", ring: encodeRing(ring) });
  const outbid: NoVote = { kind: "outbid", promised: ballot(7) };
  const other = unchanged(RING);
  for (const phase of [1, 2]) {
    const answer = (reply: NoVote) => {
      const proposal = proposalOf();
      if (phase === 1) return proposal.onPrepareReply(id(3), reply);
      promises(proposal, 1, 2);
      return proposal.onAcceptReply(id(3), reply);
    };
    assertEquals(ended(answer(outbid)), { outcome: outbid, learn: null });
    assertEquals(ended(answer(newer(JOIN))), { outcome: { kind: "committed" }, learn: JOIN });
    assertEquals(ended(answer(newer(other))), { outcome: { kind: "superseded" }, learn: other });
    const without: NoVote[] = [
      { kind: "refused", message: "no vote" },
      { kind: "newer-ring", ring: new Uint8Array(9) },
      newer(RING),
    ];
    assertEquals(without.map((reply) => answer(reply).kind), ["wait", "wait", "wait"]);
  }
});

Deno.test("ring proposal: for a member to leave, a majority of the remaining members must give a Paxos promise (simulator seed 986000228)", () => {
  const leave = { kind: "leave", ids: [id(3)] } as const;
  for (const next of [begun(RING, leave), following(RING, leave)]) {
    const proposal = proposalOf({ next });
    assertEquals(promises(proposal, 1, 3).kind, "wait", "a majority of all, but only one of two that stay");
    assertEquals(promises(proposal, 2).kind, "accept");
  }
  // In the vote that removes the leaving member, a remaining member counts if it answers, even without its vote.
  const leaving = begun(RING, leave);
  const proposal = proposalOf({
    ring: leaving,
    next: { ...following(RING, leave), epoch: leaving.epoch + 1 },
  });
  assertEquals(promises(proposal, 1, 3).kind, "wait");
  assertEquals(proposal.onPrepareReply(id(2), { kind: "refused", message: "no vote" }).kind, "accept");
});

Deno.test("ring proposal: a replacement needs no promise from the new node, and a forced removal needs none from the removed member", () => {
  const next = begun(RING, { kind: "replace", id: id(3), member: member(4) });
  assertEquals(promises(proposalOf({ next }), 1, 3).kind, "accept");
  const gone = begun(RING, { kind: "force-remove", ids: [id(3)] });
  assertEquals(promises(proposalOf({ next: gone }), 1, 2).kind, "accept");
});

Deno.test("ring proposal: a join that blocks client writes needs a Paxos promise from every member", () => {
  const proposal = proposalOf({ fence: true });
  assertEquals(proposal.request, { ballot: BALLOT, ring: encodeRing(RING), fence: true });
  assertEquals(promises(proposal, 1, 2).kind, "wait");
  assertEquals(asked(promises(proposal, 3)), encodeRing(JOIN));
});

Deno.test("ring proposal: if a join fails while client writes are blocked, the old ring is proposed again to unblock them", () => {
  // One of two members holds data. The order of their answers does not matter.
  const two = ringOf(2);
  for (const first of [true, false]) {
    const proposal = proposalOf({ ring: two, fence: true });
    proposal.onPrepareReply(id(1), promise({ holdsData: first }));
    const action = proposal.onPrepareReply(id(2), promise({ holdsData: !first }));
    assertEquals(asked(action), encodeRing(unchanged(two)));
    proposal.onAcceptReply(id(1), ACCEPTED);
    const outcome = { kind: "holds-data", member: id(first ? 1 : 2) } as const;
    assertEquals(ended(proposal.onAcceptReply(id(2), ACCEPTED)), { outcome, learn: unchanged(two) });
  }
  // One of three members does not answer.
  const proposal = proposalOf({ fence: true });
  promises(proposal, 1, 2);
  assertEquals(asked(proposal.giveUp()), encodeRing(unchanged(RING)));
  proposal.onAcceptReply(id(1), ACCEPTED);
  const unreachable = { kind: "unreachable", missing: [id(3)] } as const;
  assertEquals(ended(proposal.onAcceptReply(id(2), ACCEPTED)), {
    outcome: unreachable,
    learn: unchanged(RING),
  });
});

Deno.test("ring proposal: a join that needs an empty cluster fails in the prepare phase if the only member has data, or if no majority answers", () => {
  const alone = ringOf(1);
  const proposal = proposalOf({ ring: alone, fence: true });
  const holdsData = { kind: "holds-data", member: id(1) } as const;
  const action = proposal.onPrepareReply(id(1), promise({ holdsData: true }));
  assertEquals(ended(action), { outcome: holdsData, learn: null });
  const minority = proposalOf({ fence: true });
  promises(minority, 1);
  const unreachable = { kind: "unreachable", missing: [2, 3].map(id) } as const;
  assertEquals(ended(minority.giveUp()), { outcome: unreachable, learn: null });
});
