import type { NodeId } from "../dynamo/object/ids.ts";
import {
  acceptReply,
  acceptRequest,
  prepareReply,
  prepareRequest,
  ringSchema,
} from "../dynamo/ring/paxos.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { flag, integer, type ProtocolOf, record } from "../../storage/util/schema.ts";
import type { Refusal } from "../dynamo/ring/refusal.ts";

export interface CurrentRing {
  readonly ring: Ring;
  /**
   * Whether this node blocks client writes until the members have agreed on the next ring: see
   * `actors/dynamo/ring/paxos.ts`.
   */
  readonly writesBlocked: boolean;
}

const digest = { epoch: integer(1), checksum: integer(0, 0xffff_ffff) };

export const RING_MANAGER_MESSAGES = {
  /** Adopt a ring, if it is a valid, newer ring of the same cluster. */
  learn: { body: record({ ring: ringSchema }) },
  prepare: { body: prepareRequest, reply: prepareReply },
  accept: { body: acceptRequest, reply: acceptReply },
  /** Return the epoch and the checksum of this member's ring, and whether the member may vote on the next ring. */
  voter: { body: record({}), reply: record({ ...digest, votes: flag }) },
  /** Let a member that was restored from a backup vote on ring changes again, if it has this ring (epoch, checksum). */
  restoreVote: { body: record(digest), reply: record({ ok: flag }) },
};

export type RingManagerProtocol = ProtocolOf<typeof RING_MANAGER_MESSAGES> & {
  current: [Record<never, never>, CurrentRing];
  /** Send this node's ring to a member that seems to have an older one. Never sent to a peer. */
  sendRing: [{ node: NodeId }, void];
  /** Replace this node's ring by the ring of the cluster that it joins. Never sent to a peer. */
  install: [{ ring: Uint8Array }, { readonly ok: true } | Refusal];
  /** Repeat to the replica store whether it must block client writes during a ring change. Never sent to a peer. */
  refence: [Record<never, never>, void];
  /** Check whether a vote on the next ring has blocked client writes for too long. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};

export type RebalancerProtocol = {
  /** Propose the next step of a membership change. Sent by the rebalancer's own timer. */
  drive: [Record<never, never>, void];
};
