/**
 * A coordinator's requests to the replicas of a key, and their answers. `net/PROTOCOL.md`, "Replicas", explains the
 * layouts.
 *
 * These requests do not use the reply mechanism of the actor runtime. Instead, the store sends its answer to the
 * coordinator as a separate message (`actors/messages/coordinator_protocol.ts`). The receiver takes the sender's id
 * from the connection and not from the message, so that no node can pretend to be another one.
 */

import {
  hex,
  inHeader,
  type LaidOut,
  option,
  optional,
  rest,
  sized,
  struct,
  u16,
  u32,
  u64,
  u8,
} from "../../storage/util/binary.ts";
import type { Traced } from "../runtime/tracing.ts";
import { gcRound } from "../dynamo/quorum/answers.ts";

/** The correlation id of a write that needs no reply, such as a read repair. */
export const NO_REPLY = 0;

/**
 * The layout of both a probe and its answer. The answer echoes the send time, which is on the prober's monotonic clock.
 */
export const peerProbe = struct({
  sentAtUs: inHeader(({ number }) => number),
  from: inHeader(({ sender }) => sender),
});
export type PeerProbe = LaidOut<typeof peerProbe>;

const request = {
  /** The number by which the coordinator finds its request when the answer arrives, or {@link NO_REPLY}. */
  correlationId: inHeader(({ number }) => number),
  from: inHeader(({ sender }) => sender),
  partition: u16,
  /** The epoch of the ring in which the sender found the owners of the partition. */
  epoch: u64,
};

export const replicaRead = struct({
  ...request,
  /** When the coordinator stops waiting, on the local monotonic clock. After that time the replica does not answer. */
  deadline: inHeader(({ deadline }) => deadline),
  flags: u8,
  /** Whether the coordinator needs only the versions, so that the replica may leave out the values. */
  withoutValues: option(1),
  /** Whether the read is part of an atomic call. If so, the replica reports its term, and returns only synced data. */
  isAtomic: option(2),
  /** If the record is larger than this, the replica returns only its size. */
  maxBytes: optional(4, u32),
  key: rest,
});
export type ReplicaRead = LaidOut<typeof replicaRead> & Traced;

/** An object that the replica must merge into its stored object. */
export const replicaWrite = struct({
  ...request,
  gcRound,
  flags: u8,
  /** Whether the write comes from a leader. If so, the replica includes its term in the acknowledgement. */
  isAtomic: option(1),
  /** Whether the write should pass the replica's write throttle without waiting. */
  isUrgent: option(2),
  key: sized(u16),
  object: rest,
});
export type ReplicaWrite = LaidOut<typeof replicaWrite> & Traced;

/** An object that a hint store must keep for the replica `target`, which is down or not responding. */
export const keep = struct({ ...request, gcRound, target: hex(16), key: sized(u16), object: rest });
export type Keep = LaidOut<typeof keep> & Traced;

/** The fields that all requests to a replica have. */
export type ReplicaRequest = Omit<ReplicaWrite, "gcRound" | "object" | "isAtomic" | "isUrgent">;
