import * as fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { encodeMsgpack } from "../../storage/util/msgpack.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import {
  type Acceptor,
  type AcceptReply,
  type AcceptRequest,
  ballotAbove,
  createAcceptor,
  hasMajority,
  learnRing,
  onAccept,
  onPrepare,
  type PrepareReply,
  type PrepareRequest,
  unchanged,
  type Voted,
} from "../../actors/dynamo/ring/paxos.ts";
import { decodeAcceptor, encodeAcceptor } from "../../actors/dynamo/ring/paxos_codec.ts";
import { Proposal, type ProposalInput, type ProposalOutcome } from "../../actors/dynamo/ring/proposal.ts";
import type { Member, Ring } from "../../actors/dynamo/ring/ring.ts";
import { encodeRing, ringDigest, sameRing } from "../../actors/dynamo/ring/ring_codec.ts";
import { following, id, member, ringOf } from "../../actors/dynamo/ring/testing/rings.ts";
import { cancelChange, finalRing } from "../../actors/dynamo/ring/moves.ts";
import { plan } from "../../actors/dynamo/ring/plan.ts";
import { drawChange } from "../models/moves_model.ts";

/** The functions that a planted bug may replace. */
interface Core {
  onPrepare(
    acceptor: Acceptor,
    self: string,
    request: PrepareRequest,
    holdsData: boolean,
  ): Voted<PrepareReply>;
  onAccept(acceptor: Acceptor, self: string, request: AcceptRequest): Voted<AcceptReply>;
  propose(input: ProposalInput): Pick<Proposal, "request" | "onPrepareReply" | "onAcceptReply" | "giveUp">;
}

const CORE: Core = { onPrepare, onAccept, propose: (input) => new Proposal(input) };

interface Node {
  /** The member's vote, as it is stored on disk. */
  acceptor: Acceptor;
  /** Whether the node has taken a write. */
  holdsData: boolean;
  /** The ballot that the node is proposing. It is only in memory. */
  proposal: ReturnType<Core["propose"]> | null;
}

type Message =
  | { readonly kind: "prepare"; readonly request: PrepareRequest }
  | { readonly kind: "prepared"; readonly reply: PrepareReply }
  | { readonly kind: "accept"; readonly request: AcceptRequest }
  | { readonly kind: "accepted"; readonly reply: AcceptReply }
  | { readonly kind: "learn"; readonly ring: Ring };

/** A simulated cluster: its nodes, the messages under way, and a record of all votes, which reveals faults. */
class Cluster {
  readonly nodes = new Map<string, Node>();
  readonly bag: { from: string; to: string; message: Message }[] = [];
  readonly outcomes: ProposalOutcome["kind"][] = [];
  /** The members that accepted a ring in a ballot. They stay in this record even if they forget their vote. */
  readonly #votes = new Map<string, Set<string>>();
  /** The chosen ring of each epoch. */
  readonly chosen = new Map<number, Ring>();
  /** The checksums of the rings that were proposed as joins without data. */
  readonly #fencedJoins = new Set<number>();
  fault: string | null = null;

  constructor(readonly dice: SimulatedRandom, readonly core: Core, ring: Ring, spare: number) {
    this.chosen.set(1, ring);
    for (let i = 1; i <= ring.members.length + spare; i++) {
      this.nodes.set(id(i), { acceptor: createAcceptor(ring), holdsData: false, proposal: null });
    }
  }

  send(from: string, ring: Ring, message: Message): void {
    for (const { id: to } of ring.members) this.bag.push({ from, to, message });
  }

  /** Lets a node propose a random next ring, if the node is a member. */
  propose(self: string): void {
    const node = this.nodes.get(self)!;
    const { ring } = node.acceptor;
    if (!ring.members.some((member) => member.id === self)) return;
    const candidates = [...this.nodes.keys()].filter((id) => !ring.members.some((m) => m.id === id));
    const joining = candidates[this.dice.integer(candidates.length)];
    const isNew = joining !== undefined && !ring.removed.includes(joining);
    const newcomer = member(isNew ? Number(`0x${joining}`) : 1);
    const fence = isNew && ring.change === null && this.dice.integer(3) === 0;
    // Only joins without data have this weight, so no other proposal has the same ring.
    const next = fence
      ? following(ring, { kind: "join", member: { ...newcomer, weight: 2 } })
      : this.#drawRing(ring, newcomer);
    if (fence) this.#fencedJoins.add(ringDigest(next).checksum);
    const ballot = ballotAbove(this.dice, node.acceptor.promised);
    node.proposal = this.core.propose({ ring, next, fence, ballot });
    this.send(self, ring, { kind: "prepare", request: node.proposal.request });
  }

  /** Begins, extends, cancels or completes a change. Each of these can give votes to several members, or take them. */
  #drawRing(ring: Ring, newcomer: Member): Ring {
    const planned = plan(ring, drawChange(this.dice, ring, newcomer));
    if (planned.ok) return planned.begun;
    const cancelled = cancelChange(ring);
    return cancelled.ok && this.dice.integer(2) === 0 ? cancelled.next : unchanged(finalRing(ring));
  }

  deliver(from: string, to: string, message: Message): void {
    const node = this.nodes.get(to)!;
    if (message.kind === "prepare") {
      const { acceptor, reply } = this.core.onPrepare(node.acceptor, to, message.request, node.holdsData);
      node.acceptor = acceptor;
      this.bag.push({ from: to, to: from, message: { kind: "prepared", reply } });
    } else if (message.kind === "accept") {
      const { acceptor, reply } = this.core.onAccept(node.acceptor, to, message.request);
      node.acceptor = acceptor;
      if (reply.kind === "accepted") this.#onVote(to, message.request);
      this.bag.push({ from: to, to: from, message: { kind: "accepted", reply } });
    } else if (message.kind === "learn") {
      node.acceptor = learnRing(node.acceptor, message.ring);
    } else if (message.kind === "prepared") {
      this.follow(to, node.proposal?.onPrepareReply(from, message.reply));
    } else this.follow(to, node.proposal?.onAcceptReply(from, message.reply));
    this.check();
  }

  follow(self: string, action: ReturnType<Proposal["giveUp"]> | undefined): void {
    if (action === undefined || action.kind === "wait") return;
    const node = this.nodes.get(self)!;
    const { ring } = node.acceptor;
    if (action.kind === "accept") return this.send(self, ring, { kind: "accept", request: action.request });
    this.outcomes.push(action.outcome.kind);
    node.proposal = null;
    if (action.learn === null) return;
    if (!this.chosen.has(action.learn.epoch)) this.fault ??= "a ring is announced without a majority";
    this.claimChosen(action.learn);
    node.acceptor = learnRing(node.acceptor, action.learn);
    this.send(self, action.learn, { kind: "learn", ring: action.learn });
    this.send(self, ring, { kind: "learn", ring: action.learn });
  }

  #onVote(self: string, { ballot, ring }: AcceptRequest): void {
    const decoded = decodeAcceptorRing(ring);
    const name = `${decoded.epoch} ${ringDigest(decoded).checksum} ${ballot.round} ${ballot.proposal}`;
    const votes = this.#votes.get(name) ?? new Set();
    this.#votes.set(name, votes.add(self));
    const base = this.chosen.get(decoded.epoch - 1);
    if (base !== undefined && hasMajority(base, (id) => votes.has(id))) this.claimChosen(decoded);
  }

  claimChosen(ring: Ring): void {
    const known = this.chosen.get(ring.epoch);
    if (known === undefined) this.chosen.set(ring.epoch, ring);
    else if (!sameRing(known, ring)) this.fault ??= `two rings chosen for epoch ${ring.epoch}`;
  }

  check(): void {
    for (const [self, { acceptor, holdsData }] of this.nodes) {
      const { ring } = acceptor;
      const known = this.chosen.get(ring.epoch);
      if (known === undefined || !sameRing(known, ring)) {
        this.fault ??= `epoch ${ring.epoch} learned but not chosen`;
      }
      const next = this.chosen.get(ring.epoch + 1);
      const isOwner = ring.members.some((member) => member.id === self);
      const isJoin = next !== undefined && this.#fencedJoins.has(ringDigest(next).checksum);
      if (isJoin && holdsData && isOwner) this.fault ??= "data under a ring that is gone";
    }
  }

  step(): void {
    const { dice, bag } = this;
    const all = [...this.nodes.keys()];
    const self = all[dice.integer(all.length)]!;
    const node = this.nodes.get(self)!;
    const what = dice.integer(100);
    if (what < 6) this.propose(self);
    else if (what < 8) this.follow(self, node.proposal?.giveUp());
    else if (what < 10) {
      const decoded = decodeAcceptor(encodeAcceptor(node.acceptor));
      assert(decoded.ok);
      Object.assign(node, { acceptor: decoded.acceptor, proposal: null });
    } else if (what < 12 && dice.integer(8) === 0) {
      // A client writes to this member. A fenced member refuses the write.
      if (node.acceptor.fenced === null) node.holdsData = true;
    } else if (bag.length > 0) {
      const at = dice.integer(bag.length);
      const { from, to, message } = bag[at]!;
      if (dice.integer(10) > 0) [bag[at]] = [bag[bag.length - 1]!], bag.pop();
      if (dice.integer(10) > 0) this.deliver(from, to, message);
    }
  }

  /**
   * Ends all faults: every message arrives, and members propose until all have the newest ring. Returns false if
   * that does not happen.
   */
  settle(): boolean {
    for (let round = 0; round < 30; round++) {
      while (this.bag.length > 0) {
        const { from, to, message } = this.bag.shift()!;
        this.deliver(from, to, message);
      }
      const newest = Math.max(...this.chosen.keys());
      const ring = this.chosen.get(newest)!;
      const behind = ring.members.filter(({ id }) => this.nodes.get(id)!.acceptor.ring.epoch < newest);
      const fenced = ring.members.some(({ id }) => this.nodes.get(id)!.acceptor.fenced !== null);
      if (behind.length === 0 && !fenced) return true;
      for (const { id } of ring.members) {
        this.send(id, ring, { kind: "learn", ring: this.nodes.get(id)!.acceptor.ring });
      }
      const leader = ring.members[round % ring.members.length]!.id;
      const acceptor = this.nodes.get(leader)!.acceptor;
      if (!acceptor.ring.members.some(({ id }) => id === leader)) continue;
      const seen = [...this.nodes.values()].map((node) => node.acceptor.promised);
      const next = unchanged(acceptor.ring);
      const proposal = this.core.propose({
        ring: acceptor.ring,
        next,
        fence: false,
        ballot: ballotAbove(this.dice, ...seen),
      });
      this.nodes.get(leader)!.proposal = proposal;
      this.send(leader, acceptor.ring, { kind: "prepare", request: proposal.request });
    }
    return false;
  }
}

function decodeAcceptorRing(bytes: Uint8Array): Ring {
  const decoded = decodeAcceptor(
    encodeMsgpack({ ring: bytes, promised: null, accepted: null, fenced: null }),
  );
  assert(decoded.ok);
  return decoded.acceptor.ring;
}

/** Runs a random history until its end or the first fault. */
function history(seed: number, size: number, core: Core, steps = 500): Cluster {
  const cluster = new Cluster(new SimulatedRandom(`${seed}`), core, ringOf(size), 3);
  for (let i = 0; i < steps && cluster.fault === null; i++) cluster.step();
  return cluster;
}

Deno.test("vote on the ring: each epoch has at most one ring, despite restarts and lost, repeated or late messages", async () => {
  const outcomes = new Set<string>();
  let epochs = 0;
  await fc.assert(
    fc.property(fc.integer(), fc.integer({ min: 1, max: 5 }), (seed, size) => {
      const cluster = history(seed, size, CORE);
      assertEquals(cluster.fault, null);
      assert(cluster.settle(), "the vote does not end");
      assertEquals(cluster.fault, null);
      epochs += cluster.chosen.size - 1;
      for (const outcome of cluster.outcomes) outcomes.add(outcome);
    }),
    { numRuns: 300 },
  );
  const all = ["committed", "superseded", "outbid", "holds-data", "unreachable", "in-doubt"];
  assertEquals([...outcomes].sort(), all.sort(), "every outcome was seen");
  assert(epochs > 300, `only ${epochs} rings were chosen`);
});

/** A proposer that takes the voters from another ring than the one that it sends. */
function countingAs(ringOf: (input: ProposalInput) => Ring): Core {
  return {
    ...CORE,
    propose: (input) => {
      const proposal = new Proposal({ ...input, ring: ringOf(input) });
      return Object.assign(proposal, { request: { ...proposal.request, ring: encodeRing(input.ring) } });
    },
  };
}

const BUGS: Record<string, Core> = {
  "forgets its promise": {
    ...CORE,
    onPrepare: (acceptor, ...rest) => {
      const voted = onPrepare(acceptor, ...rest);
      return { ...voted, acceptor: { ...voted.acceptor, promised: acceptor.promised } };
    },
  },
  "forgets what it accepted": {
    ...CORE,
    onAccept: (acceptor, ...rest) => {
      const voted = onAccept(acceptor, ...rest);
      return { ...voted, acceptor: { ...voted.acceptor, accepted: null } };
    },
  },
  "ignores accepted rings": {
    ...CORE,
    propose: (input) => {
      const proposal = new Proposal(input);
      const blind = (reply: PrepareReply) => reply.kind === "promise" ? { ...reply, accepted: null } : reply;
      return {
        request: proposal.request,
        onPrepareReply: (from, reply) => proposal.onPrepareReply(from, blind(reply)),
        onAcceptReply: (from, reply) => proposal.onAcceptReply(from, reply),
        giveUp: () => proposal.giveUp(),
      };
    },
  },
  "takes one vote too few": countingAs(({ ring }) => ({ ...ring, members: ring.members.slice(0, -2) })),
  "counts the votes of staged members": countingAs(({ ring }) => (
    { ...ring, members: ring.members.map((member) => ({ ...member, isStaged: false })) }
  )),
  "counts the votes of members that are being removed": countingAs(({ ring }) => ({ ...ring, change: null })),
  "counts the voters of the proposed ring": countingAs(({ ring, next }) => ({ ...next, epoch: ring.epoch })),
  "accepts in an older epoch": {
    ...CORE,
    onAccept: (acceptor, self, request) => {
      const voted = onAccept(acceptor, self, request);
      if (voted.reply.kind !== "newer-ring") return voted;
      return { acceptor, reply: { kind: "accepted", ballot: request.ballot } };
    },
  },
  "reuses a ballot": {
    ...CORE,
    propose: (input) => new Proposal({ ...input, ballot: { ...input.ballot, proposal: "0".repeat(32) } }),
  },
  "takes writes although fenced": {
    ...CORE,
    onPrepare: (acceptor, ...rest) => {
      const voted = onPrepare(acceptor, ...rest);
      return { ...voted, acceptor: { ...voted.acceptor, fenced: null } };
    },
  },
  "joins without asking everyone": {
    ...CORE,
    propose: (input) => {
      const proposal = new Proposal({ ...input, fence: false });
      return Object.assign(proposal, { request: { ...proposal.request, fence: input.fence } });
    },
  },
};

Deno.test("vote on the ring: each bug planted in the voting protocol is found within 3,000 random runs", () => {
  for (const [name, core] of Object.entries(BUGS)) {
    let caught: string | null = null;
    for (let seed = 0; seed < 3000 && caught === null; seed++) {
      caught = history(seed, 3 + seed % 3, core).fault;
    }
    assert(caught !== null, name);
  }
});
