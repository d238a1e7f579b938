/**
 * The messages of the coordinator: requests from the listener and from other coordinators, and answers from replicas.
 */

import type { Traced } from "../runtime/tracing.ts";
import type { VersionAnswer } from "./store_protocol.ts";
import type { ReplicaWrite } from "./key_requests.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Shown } from "../dynamo/object/conflicts.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { HintFate } from "./handoff_protocol.ts";
import { isContentType } from "../dynamo/object/object.ts";
import {
  array,
  checked,
  constant,
  flag,
  hex,
  instant,
  type LaidOut,
  noneAs,
  nullable,
  option,
  optional,
  published,
  rest,
  sentence,
  sized,
  struct,
  text,
  u16,
  u32,
  u64,
  u8,
  word,
} from "../../storage/util/binary.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type Failure, FAILURE_CODES } from "../dynamo/quorum/failure.ts";
import type { ReplyAddress } from "./directory.ts";
import type { StepResult } from "../dynamo/atomic/leader.ts";
import type { MajorityReading } from "../dynamo/atomic/reading.ts";
import type { Term } from "../dynamo/object/winner.ts";

/** A read that met its quorum. If `values` is empty, the key does not exist. */
export interface GetSuccess extends Shown {
  /** Distinguishes a success from a failure. */
  readonly ok: true;
  /** The client sends this with its next write, which then replaces `values`. Empty if the key was never written. */
  readonly context: Uint8Array;
}

/** A write that met its quorum. */
export interface PutSuccess {
  /** Distinguishes a success from a failure. */
  readonly ok: true;
  /**
   * The client sends this context with its next write of the key. The next write then replaces the version just written
   * and all versions that the client had read earlier. Siblings that the client has not read stay.
   */
  readonly context: Uint8Array;
  /**
   * True if the write succeeded without a quorum of the key's owners (Dynamo, section 4.6). Reads may then miss it
   * until the owners are back. And a value that it should have replaced may remain as a sibling.
   */
  readonly sloppy?: boolean;
}

export type GetOutcome = GetSuccess | Failure;
/** The outcome of a write or delete. */
export type PutOutcome = PutSuccess | Failure;

/** The sender of a request, which gets the outcome. */
export interface Origin {
  /** The actor that sent the request, for example the listener of this node or the coordinator of another node. */
  readonly origin: ReplyAddress;
  /** A number that the sender chooses. It is sent back with the outcome, so that the sender can find its request. */
  readonly correlationId: number;
}

/** The fields that the coordinator gets with every request, in addition to the request's body. */
interface Received extends Origin, Traced {
  /** Whether to wait until the deadline for nodes that do not answer. By default, the wait ends after a second. */
  readonly patient?: boolean;
  /** The time at which the sender stops waiting, on the local monotonic clock. */
  readonly deadline: number;
  /** `host:port` of the client. Only set for a traced request of the native protocol. */
  readonly client?: string | undefined;
}

export type GetRequest = Received & LaidOut<typeof getBody>;

/** The outcome of a linearizable read whose value is not final yet. The sender must ask the leader. */
export const NOT_FINAL: Failure = definitely("unavailable", "the value of the key is not final yet");

export type PutBody = LaidOut<typeof putBody>;
export type PutRequest = Received & PutBody;
/** The fields that reads and writes have in common. */
export type ClientRequest = Received & Pick<PutBody, "key" | "sloppy">;

/** Whether stand-ins may count in place of replicas that are away. If absent, the node's configuration decides. */
const sloppy = option(16, 8);

export const getBody = struct({
  flags: u8,
  sloppy,
  /**
   * Whether to read a majority of the owners, and to answer only with a value that is final
   * (`actors/dynamo/atomic/reading.ts`). Otherwise the coordinator's outcome is {@link NOT_FINAL}.
   */
  isLinearizable: option(1),
  /** Whether the sender wants a notice of the next write of the key (`net/client/watch.ts`). */
  isWatched: option(2),
  /** How many replicas must answer; 0 means the configured R. */
  r: u8,
  key: rest,
});

/** A media type: one byte for the length, then the text. An empty text means that there is no media type. */
const contentType = checked(
  text(u8),
  (type) => type === "" || isContentType(type),
  "a content type that is not valid",
);

/** A time to live, in milliseconds. */
export const timeToLive = checked(
  u64,
  (ms) => ms >= 1 && ms <= LIMITS.ttlMs,
  `a time to live that is not 1 to ${LIMITS.ttlMs} ms`,
);

export const putBody = struct({
  flags: u32,
  sloppy,
  /** Whether another coordinator forwarded the write to this node. If so, this node does not forward it again. */
  forwarded: flag(4),
  /** Whether the receiver must create the new version as a stand-in, although it does not own the key. */
  asStandIn: option(32),
  /**
   * Whether the write replaces every write that was acknowledged before it. To do this, the coordinator asks R replicas
   * for their version vectors, and uses the merged vector as the context. The merged vector is sure to cover all
   * acknowledged writes only if R + W > N and quorums are strict. A sloppy write goes on even if fewer than R answer.
   */
  replace: option(256),
  /** Whether the write imports a sibling. `LIMITS.importedSiblings` and `LIMITS.importedObjectBytes` then apply. */
  isImport: option(65536),
  /** How many replicas must acknowledge the write; 0 means the configured W. */
  w: u8,
  /** The id of the write. All attempts of a write have the same id. It must not begin with `STORE_PREFIX`. */
  requestId: hex(16),
  /**
   * The number of this attempt (`actors/dynamo/quorum/attempts.ts`). Absent or 0 unless an earlier attempt may have
   * created a version.
   */
  attempt: optional(512, u32),
  /**
   * The end of this attempt's lease, on the local monotonic clock (`actors/dynamo/quorum/attempts.ts`). If absent, the
   * lease ends at the deadline. A write that replaces only its context ignores the lease of a client.
   */
  createBy: optional(8192, instant),
  /** The CRC-32C of `value`; 0 for a delete. */
  crc32c: u32,
  /** The value expires after this many milliseconds. If absent, the value expires at `expiresMs`, or never. */
  ttlMs: optional(64, timeToLive),
  /** When the value expires, in milliseconds since the Unix epoch. If this and `ttlMs` are absent, it never expires. */
  expiresMs: optional(128, u64),
  /** The media type of the value, as the client gave it. */
  contentType: optional(2048, contentType),
  /**
   * Set if `context` comes from a read of the replicas, and the write is to replace all values of the key. It is the
   * latest creation time that the read has found, or 0. The coordinator sets it for `replace`.
   */
  afterMs: optional(32768, u64),
  key: sized(u16),
  /** The context that the client sent; null if it sent none. */
  context: nullable(2, "follows", sized(u32)),
  /** The value; null to delete the key. */
  value: nullable(1, "null", rest),
});

export const getSuccess = published<GetSuccess>()(struct({
  ok: constant(true),
  flags: u8,
  isDeleted: option(1),
  needsNoMerge: option(4),
  winner: optional(2, u32),
  context: sized(u32),
  values: array(
    u32,
    struct({
      crc32c: u32,
      writtenMs: u64,
      expiresMs: noneAs(u64, undefined, Number.MAX_SAFE_INTEGER),
      contentType: noneAs(contentType, undefined, ""),
      value: sized(u32),
    }),
  ),
}));

export const putSuccess = published<PutSuccess>()(
  struct({ ok: constant(true), flags: u8, sloppy: option(1), context: rest }),
);

export const failure = published<Failure>()(struct({
  ok: constant(false),
  code: word(FAILURE_CODES),
  flags: u8,
  definite: flag(1),
  isLate: option(4),
  answered: optional(2, u8),
  needed: optional(2, u8),
  message: sentence,
}));

export type OriginProtocol = {
  answer: [{ correlationId: number; outcome: GetOutcome | PutOutcome }, void];
};

/** The messages that every actor accepts that listens for clients on a network port. */
export type PortProtocol = OriginProtocol & {
  /** The node is stopping: accept no more requests. Replies with the number of requests that are still unanswered. */
  drain: [Record<never, never>, { waiting: number }];
  /** The coordinator has crashed, and has lost its requests. The receiver must answer them with a failure. */
  abandoned: [Record<never, never>, void];
};

/** A step of the leader that needs a majority of the key's owners. */
export interface LeaderRequest extends Traced {
  readonly key: Uint8Array;
  readonly term: Term;
  /** When the leader stops waiting, on the local monotonic clock. */
  readonly deadline: number;
  /** Whether to wait until the deadline for nodes that do not answer. */
  readonly patient: boolean;
}

export type CoordinatorProtocol = OriginProtocol & {
  /** Read a key. The coordinator sends the outcome with the message `answer`. */
  get: [GetRequest, void];
  /** Write or delete a key. The coordinator sends the outcome with the message `answer`. */
  put: [PutRequest, void];
  /** A replica's answer to `replica_store.read`. */
  replicaRead: [{ correlationId: number; replica: NodeId; answer: ReadAnswer }, void];
  /**
   * A replica has made some writes durable. `correlationIds` are the numbers that the coordinator gave these writes.
   */
  stored: [{ correlationIds: readonly number[]; replica: NodeId }, void];
  /** A replica's answer to `replica_store.write`. A success usually arrives as the message `stored` instead. */
  replicaWrote: [{ correlationId: number; replica: NodeId; answer: WriteAnswer }, void];
  /** This node's replica store or hint store has created a version, or refused to. Never sent to a peer. */
  created: [{ correlationId: number; answer: VersionAnswer }, void];
  /** The ring has changed. Never sent to a peer. */
  ring: [{ ring: Ring }, void];
  /**
   * The connection to a member broke. Messages may be lost. If `node` is this node, its replica store has restarted and
   * has lost data. Never sent to a peer.
   */
  peerLost: [{ node: NodeId }, void];
  /** Much data is flowing to or from a member, and its answers have to wait behind it. Never sent to a peer. */
  peerBusy: [{ node: NodeId }, void];
  /** The gossiper's view of a member has changed. A member that is down also counts as lost. Never sent to a peer. */
  liveness: [{ node: NodeId; liveness: Liveness }, void];
  /** See `LeaderHost.read`. Never sent to a peer. */
  readAsLeader: [LeaderRequest, StepResult<MajorityReading>];
  /** See `LeaderHost.write`. Never sent to a peer. */
  writeAsLeader: [LeaderRequest & Pick<ReplicaWrite, "object" | "gcRound">, StepResult<object>];
  /** Find out whether a node answers. This takes about a second at most. Never sent to a peer. */
  reaches: [{ node: NodeId }, boolean];
  /** Send a hint to its recipients, and return the result. Never sent to a peer. */
  deliver: [Delivery, HintFate];
  /** Check the deadlines of all requests. Sent by the coordinator's own timer. */
  sweep: [Record<never, never>, void];
  describe: [Record<never, never>, CoordinatorStatus];
};

/** The coordinator's part of the node's status report. All counters are 0 when the actor starts. */
export interface CoordinatorStatus {
  /** Requests under way. */
  readonly inFlight: number;
  /** Reads that succeeded. */
  readonly gets: number;
  /** Writes acknowledged. */
  readonly puts: number;
  /** Failed requests by failure code. */
  readonly failures: Readonly<Record<string, number>>;
  /** Writes that were forwarded to other coordinators. */
  readonly forwarded: number;
  /** How often a write was retried at another node, because the previous node did not create a version in time. */
  readonly failovers: number;
  /** How many stale replicas got the merged object after a read. */
  readonly readRepairs: number;
  /** How many read repairs were skipped, because background work had reached its rate limit or was paused. */
  readonly repairsLeft: number;
  /** Objects that were sent to stand-ins, to be kept as hints. */
  readonly hinted: number;
  /** Writes that reached W only because stand-ins were counted. */
  readonly sloppyPuts: number;
}

/** A hint to deliver. The recipients were chosen from the ring with this `epoch`. */
export interface Delivery extends Omit<ReplicaWrite, "from" | "correlationId"> {
  readonly recipients: readonly NodeId[];
  /** The node for which the recipients keep the object as a hint. Null if they are replicas and merge the object. */
  readonly keepFor: NodeId | null;
  /** The time after which the delivery has failed, on the local monotonic clock. */
  readonly deadline: number;
}

export interface GetRequestOptions
  extends Pick<GetRequest, "sloppy" | "patient" | "trace" | "isLinearizable"> {
  /** How many replicas must answer. Default: the node's R. */
  readonly r?: number;
  /** How long to wait for the answer. Default 5 seconds, at most a minute. */
  readonly timeoutMs?: number;
}

/** The fields of a write that a caller can choose. */
type Chosen =
  | "w"
  | "replace"
  | "ttlMs"
  | "expiresMs"
  | "contentType";

export interface PutRequestOptions
  extends Omit<GetRequestOptions, "r" | "isLinearizable">, Partial<Pick<PutRequest, Chosen>> {
  /** The causal context from an earlier read or write. This write replaces the versions that the context covers. */
  readonly context?: Uint8Array;
}

/** Make the failure of a call that certainly changed nothing. */
export function definitely<C extends string>(
  code: C,
  message: string,
): Omit<Failure, "code"> & { readonly code: C } {
  return { ok: false, code, message, definite: true };
}
