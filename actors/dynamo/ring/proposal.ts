/**
 * The proposer's side of a vote: one ballot, from its first request to its outcome. `paxos.ts` explains the algorithm.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { NodeId } from "../object/ids.ts";
import {
  type AcceptReply,
  type AcceptRequest,
  type Ballot,
  compareBallots,
  hasMajority,
  keepsMajority,
  type NoVote,
  type PrepareReply,
  type PrepareRequest,
  unchanged,
} from "./paxos.ts";
import type { Ring } from "./ring.ts";
import { decodeRing, encodeRing, sameRing } from "./ring_codec.ts";

export interface ProposalInput {
  /** The proposer's current ring. Its members vote. */
  readonly ring: Ring;
  /** The proposed next ring. Pass `unchanged(ring)` to only finish a vote that another proposer has abandoned. */
  readonly next: Ring;
  /** Whether the vote blocks client writes. If so, `next` is proposed only if every member reports that it is empty. */
  readonly fence: boolean;
  /** The Paxos ballot of this proposal. It is higher than every other ballot that the proposer knows. */
  readonly ballot: Ballot;
}

export type ProposalOutcome =
  | { readonly kind: "committed" }
  /** The members have chosen another ring. The caller must plan its membership change again, from that ring. */
  | { readonly kind: "superseded" }
  /**
   * A member has promised a higher ballot. Try again after a random delay. The proposed ring may still be
   * chosen.
   */
  | { readonly kind: "outbid"; readonly promised: Ballot }
  | { readonly kind: "holds-data"; readonly member: NodeId }
  /** Too few members agreed in phase 1, so the proposer did not ask them to accept its ring in phase 2. */
  | { readonly kind: "unreachable"; readonly missing: readonly NodeId[] }
  /** No majority confirmed the ring in phase 2. The outcome is unknown: the ring may be chosen, now or later. */
  | { readonly kind: "in-doubt"; readonly missing: readonly NodeId[] };

/** The proposer's next action after a reply. */
export type ProposalAction =
  | { readonly kind: "wait" }
  | { readonly kind: "accept"; readonly request: AcceptRequest }
  /** The ballot is over. `learn` is the ring that was chosen, to be sent to all members; null if none is known. */
  | { readonly kind: "done"; readonly outcome: ProposalOutcome; readonly learn: Ring | null };

const WAIT: ProposalAction = { kind: "wait" };

/** The proposer's state in one ballot. Replies can arrive in any order, and more than once. */
export class Proposal {
  /** The Paxos prepare request (phase 1). It is sent to every member, including the proposer. */
  readonly request: PrepareRequest;
  readonly #members: ReadonlySet<NodeId>;
  /** The members that have promised this ballot in phase 1, and whether each of them holds data. */
  readonly #promises = new Map<NodeId, boolean>();
  readonly #accepted = new Set<NodeId>();
  /** The members that answered the prepare request, but refused to vote. */
  readonly #abstained = new Set<NodeId>();
  /** The highest-ballot ring that a member reports as accepted. Paxos requires proposing it instead of our own ring. */
  #pending: { readonly ballot: Ballot; readonly ring: Ring } | null = null;
  #value: Ring | null = null;
  /** Why the membership change was abandoned. The caller is told after client writes have been unblocked. */
  #verdict: ProposalOutcome | null = null;
  #isOver = false;

  constructor(readonly input: ProposalInput) {
    assert(input.next.epoch === input.ring.epoch + 1, "a proposed ring does not have the next epoch");
    this.#members = new Set(input.ring.members.map(({ id }) => id));
    this.request = { ballot: input.ballot, ring: encodeRing(input.ring), fence: input.fence };
  }

  /** The members that have not yet agreed in the current phase of the vote. */
  get missing(): NodeId[] {
    const answered = this.#value === null ? this.#promises : this.#accepted;
    return [...this.#members].filter((id) => !answered.has(id));
  }

  get isAccepting(): boolean {
    return this.#value !== null;
  }

  get #isPromised(): boolean {
    return hasMajority(this.input.ring, (id) => this.#promises.has(id));
  }

  onPrepareReply(from: NodeId, reply: PrepareReply): ProposalAction {
    if (this.#isOver || this.#value !== null || !this.#members.has(from)) return WAIT;
    if (reply.kind === "refused") {
      this.#abstained.add(from);
      return this.#afterPromise();
    }
    if (reply.kind !== "promise") return this.#onNoVote(reply);
    if (compareBallots(reply.ballot, this.input.ballot) !== 0) return WAIT;
    if (reply.accepted !== null && compareBallots(reply.accepted.ballot, this.#pending?.ballot ?? null) > 0) {
      const decoded = decodeRing(reply.accepted.ring);
      // Ignore this Paxos promise, because the accepted ring that it reports cannot be decoded.
      if (!decoded.ok) return WAIT;
      this.#pending = { ballot: reply.accepted.ballot, ring: decoded.ring };
    }
    this.#promises.set(from, reply.holdsData);
    return this.#afterPromise();
  }

  onAcceptReply(from: NodeId, reply: AcceptReply): ProposalAction {
    if (this.#isOver || this.#value === null || !this.#members.has(from)) return WAIT;
    if (reply.kind !== "accepted") return this.#onNoVote(reply);
    if (compareBallots(reply.ballot, this.input.ballot) !== 0) return WAIT;
    this.#accepted.add(from);
    if (!hasMajority(this.input.ring, (id) => this.#accepted.has(id))) return WAIT;
    return this.#onChosen(this.#value);
  }

  giveUp(): ProposalAction {
    if (this.#isOver) return WAIT;
    const missing = this.missing;
    if (this.#value === null) return this.#abandon({ kind: "unreachable", missing });
    return this.#end(this.#verdict ?? { kind: "in-doubt", missing }, null);
  }

  #afterPromise(): ProposalAction {
    const { next, fence } = this.input;
    if (!this.#isPromised) return WAIT;
    if (this.#pending !== null) return this.#propose(this.#pending.ring);
    if (!fence) return this.#leavesMajority() ? this.#propose(next) : WAIT;
    for (const [member, holdsData] of this.#promises) {
      if (holdsData) return this.#abandon({ kind: "holds-data", member });
    }
    return this.#promises.size === this.#members.size ? this.#propose(next) : WAIT;
  }

  /**
   * Whether a majority of the voters of the proposed ring is alive. Later votes need such a majority. Members
   * count as alive if they have promised this ballot or are new in the proposed ring. During a membership change,
   * members that refused to vote count too.
   */
  #leavesMajority(): boolean {
    const { ring, next } = this.input;
    return keepsMajority(
      ring,
      next,
      (id) => this.#promises.has(id) || (ring.change !== null && this.#abstained.has(id)),
    );
  }

  /** Abandons the membership change. If the vote has blocked client writes, proposes a no-op ring to unblock them. */
  #abandon(outcome: ProposalOutcome): ProposalAction {
    const { ring, fence } = this.input;
    const allHoldData = this.missing.length === 0 && [...this.#promises.values()].every(Boolean);
    if (!fence || allHoldData || !this.#isPromised) return this.#end(outcome, null);
    this.#verdict = outcome;
    return this.#propose(unchanged(ring));
  }

  #propose(ring: Ring): ProposalAction {
    assert(this.#value === null, "one ballot proposes two rings");
    assert(
      this.#isPromised,
      "a ring is proposed without a majority of promises",
    );
    assert(
      this.#pending === null || this.#pending.ring === ring,
      "a ballot ignores a ring that may be chosen",
    );
    this.#value = ring;
    return { kind: "accept", request: { ballot: this.input.ballot, ring: encodeRing(ring) } };
  }

  #onNoVote(reply: NoVote): ProposalAction {
    if (reply.kind === "outbid") return this.#end(this.#verdict ?? reply, null);
    if (reply.kind === "refused") return WAIT;
    const decoded = decodeRing(reply.ring);
    if (!decoded.ok || decoded.ring.epoch <= this.input.ring.epoch) return WAIT;
    return this.#onChosen(decoded.ring);
  }

  #onChosen(ring: Ring): ProposalAction {
    const kind = sameRing(this.input.next, ring) ? "committed" : "superseded";
    return this.#end(this.#verdict ?? { kind }, ring);
  }

  #end(outcome: ProposalOutcome, learn: Ring | null): ProposalAction {
    this.#isOver = true;
    return { kind: "done", outcome, learn };
  }
}
