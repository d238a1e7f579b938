/**
 * Sends the messages of one ballot and collects the replies. `actors/dynamo/ring/proposal.ts` decides what the replies
 * mean.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { AskKind, Body, Ref, Reply } from "../runtime/messages.ts";
import { type Ballot, ballotAbove } from "../dynamo/ring/paxos.ts";
import {
  Proposal,
  type ProposalAction,
  type ProposalInput,
  type ProposalOutcome,
} from "../dynamo/ring/proposal.ts";
import type { RingManagerProtocol } from "../messages/ring_protocol.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { encodeRing } from "../dynamo/ring/ring_codec.ts";
import type { NodeContext } from "../messages/directory.ts";
import { backoffMs } from "../../storage/util/backoff.ts";

export type VoteContext = Pick<NodeContext, "ref" | "environment">;

/** The timeout for each of the two Paxos phases of a vote on the next ring. */
export const PHASE_MS = 3_000;

/** The backoff before retrying a request to a member that has not replied. The delay doubles each time. */
const RETRY_BACKOFF = { minMs: 50, maxMs: Infinity };
/** In each Paxos phase, the proposer stops retrying an unreachable member after this time. */
const REACH_MS = 1_000;

/**
 * Runs one Paxos ballot on a proposed next ring. The new ballot is higher than `above`, the highest one seen. The
 * returned promise rejects only on a bug, such as a failed assertion, which then crashes the calling actor.
 */
export function propose(
  context: VoteContext,
  input: Omit<ProposalInput, "ballot">,
  above: Ballot | null,
): Promise<ProposalOutcome> {
  const proposal = new Proposal({ ...input, ballot: ballotAbove(context.environment.random, above) });
  const { promise, resolve, reject } = Promise.withResolvers<ProposalOutcome>();
  const managers = input.ring.members.map(({ id }) => ({
    id,
    manager: context.ref({ node: id, actor: "ring_manager" }),
  }));
  const askAll = <K extends "prepare" | "accept">(
    kind: K,
    request: Body<RingManagerProtocol, K>,
    onReply: (from: NodeId, reply: Reply<RingManagerProtocol, K>) => ProposalAction,
  ) =>
    Promise.all(
      managers.map(({ id, manager }) =>
        askMember(context, manager, kind, request).then((reply) => {
          if (reply) take(onReply(id, reply));
        })
      ),
    );
  const take = (action: ProposalAction): void => {
    if (action.kind === "done") {
      if (action.learn !== null) spread(context, input.ring, action.learn);
      resolve(action.outcome);
    } else if (action.kind === "accept") {
      askAll("accept", action.request, (...reply) => proposal.onAcceptReply(...reply))
        .then(() => take(proposal.giveUp())).catch(reject);
    }
  };
  // If every member has replied or timed out and phase 2 has still not begun, give up this ballot.
  askAll("prepare", proposal.request, (...reply) => proposal.onPrepareReply(...reply))
    .then(() => {
      if (!proposal.isAccepting) take(proposal.giveUp());
    })
    .catch(reject);
  return promise;
}

/** Repeats a request until the member replies, because messages may be lost. Null if no reply comes in time. */
function askMember<K extends AskKind<RingManagerProtocol>>(
  { environment: { clock } }: VoteContext,
  manager: Ref<RingManagerProtocol>,
  kind: K,
  request: Body<RingManagerProtocol, K>,
): Promise<Reply<RingManagerProtocol, K> | null> {
  const { promise, resolve } = Promise.withResolvers<Reply<RingManagerProtocol, K> | null>();
  const begunMs = clock.now();
  let isOver = false;
  let awaited = 0;
  const end = (reply: Reply<RingManagerProtocol, K> | null) => {
    isOver = true;
    resolve(reply);
  };
  const ask = (retries: number) => {
    if (isOver) return;
    const elapsedMs = clock.now() - begunMs;
    const isUnreachable = elapsedMs >= REACH_MS && awaited === 0;
    if (elapsedMs >= PHASE_MS || isUnreachable) return end(null);
    awaited++;
    manager.ask(kind, request, { timeoutMs: PHASE_MS - elapsedMs }).then(end, () => void awaited--);
    clock.after(backoffMs(RETRY_BACKOFF, retries), () => ask(retries + 1));
  };
  ask(0);
  return promise;
}

/** Sends a chosen ring to this node first, then to the members in the ring, and last to former members. */
function spread(context: VoteContext, before: Ring, ring: Ring): void {
  const bytes = encodeRing(ring);
  context.ref("ring_manager").tell("learn", { ring: bytes });
  const ids = new Set([...ring.members, ...before.members].map(({ id }) => id));
  for (const id of ids) {
    context.ref({ node: id, actor: "ring_manager" }).tell("learn", { ring: bytes });
  }
}
