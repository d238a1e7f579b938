/**
 * The kinds of call that a port can make, and their outcomes.
 *
 * A call for one key takes its stored form (`storedKeyOf`). The two listings take the prefixes and keys of clients.
 */

import type { AtomicChange } from "../dynamo/atomic/change.ts";
import type { AtomicOutcome } from "../dynamo/atomic/leader.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import type { GetOutcome, PutBody, PutOutcome, WriteKind } from "../messages/coordinator_protocol.ts";
import {
  type KeysPage,
  type ListPage,
  type ListRequest,
  type NarrowedRequest,
  sizeOfEntry,
} from "../messages/listing_protocol.ts";
import type { MemoryReservation } from "../runtime/memory_budget.ts";

interface Timed {
  /** How long to wait for the outcome. Default 5 seconds, at most a minute. */
  readonly timeoutMs?: number;
  /** The trace context that came with the call. */
  readonly trace?: Uint8Array | undefined;
}

export interface KvGet extends Timed {
  readonly kind: "get" | "linearizable-get";
  readonly key: Uint8Array;
  /** How many replicas must answer. Default: the node's R. */
  readonly r?: number;
  /** Whether fallbacks may count. By default the node's configuration decides. */
  readonly sloppy?: boolean | undefined;
  /** Whether this is the read of an update, which may do without a quorum. */
  readonly isForUpdate?: boolean | undefined;
}

/** Gets the notices that a watch asks for. */
export interface NoticeReceiver {
  /** The key may have been written. */
  onNotice(key: Uint8Array): void;
}

/**
 * A linearizable read for a watch (`net/client/watch.ts`). If the key is written within `LIMITS.watchLeaseMs`,
 * `watcher` usually gets one notice.
 */
export interface KvWatch extends Timed {
  readonly kind: "watch";
  readonly key: Uint8Array;
  readonly watcher: NoticeReceiver;
}

/** The fields of a write that every client can choose. */
export type KvWriteOptions =
  & Timed
  & Partial<Pick<PutBody, "w" | "sloppy" | "ttlMs" | "expiresMs" | "contentType" | "context">>;

/** A plain write or delete. Only the native client chooses the further fields, because it retries its writes. */
export type KvWrite =
  & Pick<PutBody, "kind" | "key" | "value">
  & KvWriteOptions
  & Partial<Pick<PutBody, "requestId" | "crc32c" | "attempt" | "createBy">>;

/**
 * An atomic change (`actors/dynamo/atomic/change.ts`). It needs a majority of the key's owners. If the outcome is a
 * failure that is not `definite`, the change has taken effect once or never.
 */
export interface KvChange extends Timed {
  readonly kind: "change";
  readonly key: Uint8Array;
  readonly change: AtomicChange;
  /** The end of the lease that the client has given to the change, on the monotonic clock. Default: the deadline. */
  readonly createBy?: number | undefined;
}

export type KvList = { readonly kind: "list" } & Timed & Omit<ListRequest, "timeoutMs">;
/** A user gets only keys that this user may read. */
export type KvKeys = { readonly kind: "keys" } & Timed & NarrowedRequest;

export type KvRequest = KvGet | KvWatch | KvWrite | KvChange | KvList | KvKeys;

interface Outcomes extends Record<KvGet["kind"] | "watch", GetOutcome>, Record<WriteKind, PutOutcome> {
  change: AtomicOutcome;
  list: ListPage | Failure;
  keys: KeysPage | Failure;
}

export type KvOutcome<K extends KvRequest["kind"] = KvRequest["kind"]> = Outcomes[K];

/** The client behind a call, for the time in which the call waits for admission (`admission.ts`). */
export interface KvClient {
  /** Clients with the same name wait as one. An HTTP client opens a connection for each call in flight. */
  readonly queueName?: string;
  /** Whether its connection is stale (`staleness.ts`). Kv asks before it begins a write that has waited. */
  isStale?(writtenKey?: Uint8Array): boolean;
  /** Called when Kv refuses a write because the connection is stale. */
  onStale?(): void;
  /** Whether its user has been changed or removed since the login. Kv asks before it begins a call. */
  isRevoked?(): boolean;
  /** Makes the connection stale, which ends it. Only the policy `BACKPRESSURE` calls this. */
  dismiss?(): void;
}

/** Gets the outcome of one call. Its `deadline` and `trace` take the place of the request's `timeoutMs` and `trace`. */
export interface Requester<T> {
  /** The time at which the call fails, on the local monotonic clock. */
  readonly deadline?: number;
  readonly trace?: Uint8Array | undefined;
  /** Default: all such calls of the node wait as one client. */
  readonly from?: KvClient | undefined;
  /** `host:port` of the client. It is read only if the call is traced. */
  readonly client?: string;
  /** The commands that a read serves, each as its words. They give the span its name if the call is traced. */
  readonly calls?: readonly (readonly Uint8Array[])[] | undefined;
  /** Who gets the context of the outcome, if not the client. It then has no seal, and for `nobody` it may be empty. */
  readonly contextFor?: "port" | "nobody" | undefined;
  /**
   * Returns the hold that pays for the outcome. The bytes stay in it until the port gives them back. Leave this out
   * only if the values of the outcome are dropped at once.
   */
  readonly memory?: (() => MemoryReservation) | undefined;
  /** Called exactly once. A refusal arrives before `submit` has returned. */
  answer(outcome: T): void;
}

/** Whether a call may change a key. If it fails, it may still have taken effect. */
export function mayWrite(request: KvRequest): boolean {
  if (request.kind !== "change") {
    return request.kind === "put" || request.kind === "set" || request.kind === "import";
  }
  const { change } = request;
  return change.kind === "commands" ? change.mayWrite : change.kind !== "read";
}

/** The size of the values, replies or keys in an outcome. */
export function sizeOfOutcome(outcome: KvOutcome): number {
  if (!outcome.ok) return 0;
  if ("values" in outcome) {
    return sizeOfValues(outcome) + ("answer" in outcome ? outcome.answer?.length ?? 0 : 0);
  }
  if ("entries" in outcome) {
    return outcome.entries.reduce((sum, entry) => sum + sizeOfEntry(entry), 0);
  }
  return "keys" in outcome ? outcome.keys.reduce((sum, { key }) => sum + key.length, 0) : 0;
}

function sizeOfValues({ values }: { readonly values: readonly { readonly value: Uint8Array }[] }): number {
  let sizeBytes = 0;
  for (const { value } of values) sizeBytes += value.length;
  return sizeBytes;
}
