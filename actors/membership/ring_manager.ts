/**
 * The ring manager keeps this node's ring on disk, and also its Paxos vote on the next ring
 * (`actors/dynamo/ring/paxos.ts`). It publishes each new ring to the other actors of this node. New rings are
 * proposed by `actors/admin/agreement.ts` and `rebalancer.ts`.
 */

import { EngineError } from "../../storage/engine/engine.ts";
import { periodic } from "../runtime/periodic.ts";
import type { Handlers } from "../runtime/messages.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import {
  type Acceptor,
  type AcceptReply,
  type AcceptRequest,
  assertVoteKept,
  createAcceptor,
  learnRing,
  onAccept,
  onPrepare,
  type PrepareReply,
  type PrepareRequest,
} from "../dynamo/ring/paxos.ts";
import { encodeAcceptor } from "../dynamo/ring/paxos_codec.ts";
import type { CurrentRing, RingManagerProtocol } from "../messages/ring_protocol.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";
import { isLeaving } from "../dynamo/ring/moves.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { decodeRing, encodeRing, ringDigest } from "../dynamo/ring/ring_codec.ts";
import type { TrustRef } from "../dynamo/recovery/trust.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";
import { publish } from "../messages/subscribers.ts";
import { ifExpected } from "../../storage/util/expected.ts";

export interface RingManagerOptions {
  readonly node: NodeId;
  load(): Acceptor;
  /** Says whether this member may vote on the next ring. It may not if its disk could have lost an earlier vote. */
  readonly trust: TrustRef;
  /** Saves the ring and this node's vote on the next ring. Resolves when both are durable. */
  save(vote: Uint8Array): Promise<void>;
  /**
   * Called when the ring or this node's vote on the next ring has changed. Other actors are notified only after the
   * returned promise resolves.
   */
  readonly onCurrent: (current: CurrentRing) => Promise<void>;
  readonly onRemoved: (wasLeaving: boolean) => void;
}

/**
 * If a proposed ring change blocks client writes for this long, the node starts a vote of its own to end the
 * undecided one (`inquire` in `actors/admin/agreement.ts`).
 */
const FENCE_LEASE_MS = 10_000;
const TICK_MS = 1_000;

const noVote = (message: string) => ({ kind: "refused", message }) as const;
const ABSTAINS = noVote("its journal was damaged or is an older copy, and may have lost an earlier vote");
const FORGETFUL = noVote("it cannot save a vote on its disk now");
const UNFENCED = noVote("its store did not report whether it holds data");

export function ringManager(options: RingManagerOptions): NodeActor<RingManagerProtocol> {
  return { name: "ring_manager", start: (context) => new RingManager(options, context).start() };
}

const UNABLE: Refusal = { ok: false, code: "unavailable", message: "this node cannot save a new ring now" };

class RingManager {
  #vote: Acceptor;
  /**
   * When a proposed ring change began to block client writes, or when this node last tried to end that vote.
   */
  #fencedAt: number;
  /**
   * Whether this node failed to save the ring of a cluster that it was joining. If the ring reached the disk anyway, a
   * restart completes the join. Only an empty node may join, so the node refuses client writes until it has saved its
   * old ring again.
   */
  #isInDoubt = false;

  constructor(readonly options: RingManagerOptions, readonly context: NodeContext<RingManagerProtocol>) {
    this.#vote = options.load();
    this.#fencedAt = context.environment.clock.now();
  }

  async start(): Promise<Handlers<RingManagerProtocol>> {
    await this.options.onCurrent(this.#current());
    // This actor may be restarting after a crash. So tell the replica store again whether to block client writes, and
    // send the current ring to the other actors again.
    this.#setFence();
    publish(this.context, "ring", { ring: this.#vote.ring });
    return {
      current: () => this.#current(),
      sendRing: ({ node }) => {
        const ring = encodeRing(this.#vote.ring);
        this.context.ref({ node, actor: "ring_manager" }).tell("learn", { ring });
      },
      learn: (body) => this.#onLearn(body.ring),
      prepare: (request) => this.#onPrepare(request),
      accept: (request) => this.#onAccept(request),
      voter: () => ({ ...ringDigest(this.#vote.ring), votes: this.options.trust.now.mayVote }),
      restoreVote: (digest) => this.#onRestoreVote(digest),
      install: (body) => this.#onInstall(body.ring),
      refence: () => this.#setFence(),
      tick: periodic(this.context, "tick", () => this.#onTick(), () => TICK_MS),
    };
  }

  #current(): CurrentRing {
    return { ring: this.#vote.ring, writesBlocked: this.#vote.fenced !== null };
  }

  async #onLearn(bytes: Uint8Array): Promise<void> {
    const decoded = decodeRing(bytes);
    if (!decoded.ok) {
      return this.context.log.warn("ignoring a ring received from a peer", { why: decoded.message });
    }
    await this.#remember(learnRing(this.#vote, decoded.ring));
  }

  async #onPrepare(request: PrepareRequest): Promise<PrepareReply> {
    if (!this.options.trust.now.mayVote) return ABSTAINS;
    // The node may lose its right to vote while it waits below for the write fence or the disk. Checking again would
    // not make that safer: this actor handles no other message in the meantime, so `#vote` cannot change, and the Paxos
    // promise is equivalent to one that was sent at once and then delayed in the network. No check can retract such a
    // promise.
    const holdsData = request.fence ? await this.#raiseFence() : false;
    if (holdsData === null) return UNFENCED;
    const { acceptor, reply } = onPrepare(this.#vote, this.options.node, request, holdsData);
    const isRemembered = await this.#remember(acceptor);
    this.#setFence();
    return isRemembered ? reply : FORGETFUL;
  }

  async #onAccept(request: AcceptRequest): Promise<AcceptReply> {
    if (!this.options.trust.now.mayVote) return ABSTAINS;
    const { acceptor, reply } = onAccept(this.#vote, this.options.node, request);
    return await this.#remember(acceptor) ? reply : FORGETFUL;
  }

  async #onRestoreVote(digest: { epoch: number; checksum: number }): Promise<{ ok: boolean }> {
    const own = ringDigest(this.#vote.ring);
    if (digest.epoch !== own.epoch || digest.checksum !== own.checksum) return { ok: false };
    try {
      await this.options.trust.note({ kind: "voteRestored" });
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      return { ok: false };
    }
    this.context.log.warn("this node votes again, because an operator has restored its vote");
    return { ok: this.options.trust.now.mayVote };
  }

  async #onInstall(bytes: Uint8Array): Promise<{ ok: true } | Refusal> {
    const decoded = decodeRing(bytes);
    if (!decoded.ok) return { ok: false, code: "bad-ring", message: decoded.message };
    const { ring } = decoded;
    const own = this.#vote.ring;
    if (!ring.members.some(({ id }) => id === this.options.node)) {
      return { ok: false, code: "bad-ring", message: "this node is not a member in the new ring" };
    }
    if (ring.clusterId === own.clusterId) {
      return await this.#remember(learnRing(this.#vote, ring)) ? { ok: true } : UNABLE;
    }
    if (own.members.length > 1) {
      const message = `this node is one of ${own.members.length} members of ${own.cluster} already`;
      return { ok: false, code: "already-joined", message };
    }
    const holdsData = await this.#raiseFence();
    const isRemembered = holdsData === false && await this.#remember(createAcceptor(ring));
    this.#isInDoubt = holdsData === false && !isRemembered;
    this.#setFence();
    if (isRemembered) return { ok: true };
    if (holdsData !== true) return UNABLE;
    return { ok: false, code: "has-data", message: "this node has received writes since it asked to join" };
  }

  /** Saves a new ring or a vote on the next ring, and uses it once it is durable. Returns false if saving fails. */
  async #remember(vote: Acceptor): Promise<boolean> {
    if (vote === this.#vote) return true;
    const before = this.#vote;
    assertVoteKept(before, vote);
    if (!await this.#save(vote)) return false;
    this.#vote = vote;
    await this.options.onCurrent(this.#current());
    if (before.fenced !== vote.fenced) {
      this.#fencedAt = this.context.environment.clock.now();
      this.#setFence();
    }
    if (before.ring !== vote.ring) this.#announce(vote.ring, isLeaving(before.ring, this.options.node));
    return true;
  }

  async #save(vote: Acceptor): Promise<boolean> {
    try {
      await this.options.save(encodeAcceptor(vote));
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      this.context.log.error("the ring or a membership vote cannot be saved to disk", { why: error.message });
      return false;
    }
    return true;
  }

  #announce(ring: Ring, wasLeaving: boolean): void {
    const { cluster, epoch, members } = ring;
    this.context.log.info("the ring changed", { cluster, epoch, members: members.length });
    publish(this.context, "ring", { ring });
    if (ring.removed.includes(this.options.node)) this.options.onRemoved(wasLeaving);
  }

  /** Asks the replica store to block client writes if it is empty. Returns whether it has data; null if no reply. */
  async #raiseFence(): Promise<boolean | null> {
    const store = this.context.ref("replica_store");
    const asked = store.ask("fence", { raised: true, ifEmpty: true }, { timeoutMs: 2_000 });
    const reply = await asked.catch(ifExpected(null));
    return reply === null ? null : reply.holdsData;
  }

  /** Tells the replica store whether to refuse client writes because a ring change is still undecided. */
  #setFence(): void {
    const raised = this.#vote.fenced !== null || this.#isInDoubt;
    const fence = { raised, ifEmpty: false };
    this.context.announce("replica_store", "fence", fence);
  }

  async #onTick(): Promise<void> {
    if (this.#isInDoubt && await this.#save(this.#vote)) {
      this.#isInDoubt = false;
      this.#setFence();
    }
    const now = this.context.environment.clock.now();
    if (this.#vote.fenced === null || now - this.#fencedAt < FENCE_LEASE_MS) return;
    this.#fencedAt = now;
    this.context.log.warn("a membership vote has blocked writes for too long; asking for its outcome");
    this.context.ref("operator").tell("inquire", {});
  }
}
