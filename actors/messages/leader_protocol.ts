/** The messages of the actor `leader`, which makes atomic changes (`actors/dynamo/atomic/leader.ts`). */

import { LIMITS } from "../../storage/util/limits.ts";
import {
  bytes,
  flag,
  hexId,
  type Infer,
  integer,
  list,
  nullable,
  oneOf,
  optional,
  outcome,
  record,
  type Schema,
  text,
} from "../../storage/util/schema.ts";
import { changeSchema } from "../dynamo/atomic/change.ts";
import type { AtomicOutcome } from "../dynamo/atomic/leader.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { FAILURE_CODES } from "../dynamo/quorum/failure.ts";
import type { Traced } from "../runtime/tracing.ts";

const keyChange = {
  key: bytes(LIMITS.storedKeyBytes, 1),
  change: changeSchema,
  timeoutMs: integer(0, LIMITS.deadlineMs),
  /** The end of the change's lease, on the local monotonic clock. `net/wire/control_codec.ts` converts it. */
  createBy: integer(0, 0xffff_ffff),
};

const routedChange = record({
  ...keyChange,
  /** The node that is to make the change. If it is not the receiver, the receiver passes the change on. */
  leader: hexId(16),
  /** Whether to wait until the deadline for replicas that do not answer. */
  patient: flag,
  /** Whether the leader may take a term although its disk is full or slow, because no other owner is able to lead. */
  mayUseReserve: flag,
  /** Lets the leader recognize a message that arrives twice, so that the change is made only once. */
  requestId: hexId(16),
});
export type RoutedChange = Infer<typeof routedChange> & Pick<Traced, "trace">;
export type KeyChange = Pick<RoutedChange, keyof typeof keyChange | "trace">;

const shownValue = record({
  value: bytes(LIMITS.valueBytes),
  crc32c: integer(0, 0xffff_ffff),
  writtenMs: integer(0),
  expiresMs: optional(integer(0)),
  contentType: optional(text(255, 1)),
});

/** The schema of an {@link AtomicOutcome}. */
export const atomicOutcome: Schema<AtomicOutcome> = outcome(
  record({
    isWritten: flag,
    answer: nullable(bytes(LIMITS.messageBytes)),
    writtenMs: optional(integer(0)),
    context: bytes(LIMITS.frameBytes),
    nowMs: nullable(integer(0)),
    values: list(shownValue, LIMITS.frameBytes),
    winner: optional(integer(0)),
    isDeleted: optional(flag),
    needsNoMerge: optional(flag),
  }),
  record({
    code: oneOf(...FAILURE_CODES),
    message: text(1024),
    definite: flag,
    isLate: optional(flag),
    answered: optional(integer(0)),
    needed: optional(integer(0)),
    declined: optional(oneOf("unable", "full")),
  }),
);

export const LEADER_MESSAGES = {
  /** Make a change at this node, or pass it on to the node `leader`, which the sender cannot reach. */
  apply: { body: routedChange, reply: atomicOutcome },
  /** Say whether this node can reach `node`. */
  reaches: { body: record({ node: hexId(16) }), reply: flag },
};

export type LeaderProtocol = {
  apply: [RoutedChange, AtomicOutcome];
  reaches: [{ node: NodeId }, boolean];
  /** Find the key's leader (the first owner that can be reached), and let it make the change. Never sent to a peer. */
  change: [KeyChange & { patient: boolean }, AtomicOutcome];
  /** The connection to a member broke, so the outcome of requests that were sent to it is unknown. */
  peerLost: [{ node: NodeId }, void];
  /** Check that the nodes which owe an answer are still there. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
