/**
 * A history records the requests of all clients and the responses that they received. The checkers examine histories
 * rather than the internals of the nodes, because denamo's guarantees are about what clients observe.
 */

import { STEPS, type StepVerb } from "./redis_model.ts";

/** How a call ended, as its client saw it. */
export type CallOutcome =
  /** The call succeeded. */
  | "ok"
  /** The call certainly changed nothing (`definite: true`). */
  | "failed"
  /** The call is in doubt: it may have taken effect, may take effect later, or may never take effect. */
  | "unknown"
  /** The call has not ended. */
  | "open";

/**
 * The names of the calls on keys that must be linearizable: Redis commands in capitals (SETNX is `SET … NX`, and SETXX
 * is `SET … XX`), and native client methods. `set` and `delete` are plain writes, which only `overwritten` keys get.
 */
export const ATOMIC_VERBS = [
  ...["GET", "SET", "DEL", "SETNX", "SETXX", "GETSET", "APPEND", "INCR", "PEXPIRE", "PERSIST"] as const,
  ...["get", "compareAndSet", "increment", "set", "delete"] as const,
  ...Object.keys(STEPS) as StepVerb[],
] as const;

/** One of {@link ATOMIC_VERBS}. */
export type AtomicVerb = (typeof ATOMIC_VERBS)[number];

/**
 * The reply that is recorded when a compare-and-set or a WATCH transaction has written its value. A refused
 * compare-and-set replies with the key's current value instead.
 */
export const WRITTEN = "written";

/**
 * The forms in which a Redis client sends a transaction: as one command such as MSET, as a MULTI, as a MULTI after
 * WATCH, as a script that declares its keys, or as a script that does not.
 */
export const REDIS_FORMS = ["command", "MULTI", "WATCH", "script", "undeclared"] as const;

/** One of {@link REDIS_FORMS}. */
export type RedisForm = (typeof REDIS_FORMS)[number];

/** What a Redis client knows about a command that it sent but that got no response. */
export interface Unanswered {
  /** The index of the node to which the command was sent. */
  readonly node: number;
  /** How long the client waited for a response after it had sent the command. */
  readonly waitedMs: number;
  /** How the wait ended: the client gave up on a silent node, the node closed the connection, or it was reset. */
  readonly end: "silent" | "closed" | "reset";
  /**
   * Whether an earlier command had succeeded on this connection. If so, the node was in contact with a majority of the
   * cluster at some time after the connection was opened.
   */
  readonly hasServed: boolean;
  /**
   * For a command in a pipeline: how many turns may pass until its own has ended. Each turn has a deadline of its own.
   * Default: 1.
   */
  readonly turns?: number;
}

/** The options of `list`. `from` is inclusive and `to` is exclusive, in both directions. */
export interface ListQuery {
  readonly prefix: string;
  readonly from?: string;
  readonly to?: string;
  readonly reverse?: boolean;
  readonly limit?: number;
}

/** One entry in the result of a `list` call: a key and its values. */
export type ListedEntry = Pick<ClientOperation, "key" | "values" | "losers">;

/** One call of one client. Times are in milliseconds on the simulator's true clock, which no fault affects. */
export interface ClientOperation {
  /** The index of the call in the history. */
  readonly id: number;
  /** The name of the client. */
  readonly client: string;
  /**
   * The kind of call. `list` lists the keys that have a tag, and `expire` changes a value's time to live; neither
   * counts as a read or a write of a single key. `atomic` is any call on a key that must be linearizable, and `values`
   * then holds its reply.
   */
  readonly kind: "get" | "put" | "del" | "list" | "expire" | "atomic";
  /**
   * The name of the atomic call; absent for a plain call. On a `shared` key, which gets both atomic and plain writes,
   * `kind` names the plain call that has the same effect.
   */
  readonly verb?: AtomicVerb;
  /**
   * For a compare-and-set: the key must hold one of these values for the write to happen (null means that the key is
   * absent). For WATCH: the replies to the reads that the client made between WATCH and MULTI.
   */
  expected?: readonly (string | null)[];
  /**
   * Set if the call is what a transaction does to one of its keys: the id of the call for its first key (see
   * `../transaction_caller.ts`).
   */
  readonly transaction?: number;
  /** Whether the call's transaction was refused because of the check of this key. */
  hasFailedCheck?: boolean;
  /** Whether this key was watched, and EXEC has answered nil. That does not say which watched key has changed. */
  hasBrokenWatch?: boolean;
  /** Set if the call's transaction went through the Redis port: the form in which it was sent. */
  readonly via?: RedisForm;
  /**
   * Set if the call's transaction was sent in a pipeline with others: the id of the pipeline's first call. The ids of
   * its calls rise in the order in which they were sent.
   */
  readonly pipeline?: number;
  /** The key, or the tag of a listing. */
  readonly key: string;
  /** The value that the call writes, or null if it writes none. No two puts of a history write the same value. */
  readonly value: string | null;
  /** Whether the call increments a counter by `value` or appends `value`, instead of replacing the key's value. */
  readonly adds?: boolean;
  /** The id of the earlier read whose causal context was sent with this write; null if no context was sent. */
  readonly context: number | null;
  /**
   * For `set`, and for `delete` without a context: how many replicas the coordinator read before writing. The write
   * replaces every version that those replicas hold. For all other calls this is 0.
   */
  readonly asked: number;
  /**
   * Whether the call allowed a sloppy quorum, which counts fallback nodes. If absent, the cluster's default applies.
   */
  readonly sloppy?: boolean;
  /**
   * Whether the call's result had `sloppy: true`. Absent if the client never saw a result, as for the read inside an
   * `update` that failed.
   */
  saidSloppy?: boolean | undefined;
  /**
   * The time to live of the value, in milliseconds. "kept": the value expires when the values that it replaces
   * would have expired. Absent: it never expires.
   */
  readonly ttlMs?: number | "kept";
  /** Whether this read went through the Redis port, which returns a single value and never shows siblings. */
  readonly showsOne?: boolean;
  /** Whether the write's context is corrupted or belongs to another key. The cluster must refuse such a write. */
  readonly hasBadContext?: boolean;
  /** R or W: how many replicas had to answer or acknowledge. */
  readonly quorum: number;
  readonly timeoutMs: number;
  readonly startMs: number;
  /** When the call ended, or Infinity while it is still in flight. */
  endMs: number;
  outcome: CallOutcome;
  /** The values that a read returned. For a listing: the keys of its entries. */
  values: readonly string[];
  /**
   * For a native read of a counter or an `overwritten` key: the siblings that lost to the winning value. Redis clients
   * do not see these siblings. They are among `values` only for a counter.
   */
  losers?: readonly string[];
  /** For a `list` call: the options that the client passed. */
  readonly query?: ListQuery;
  /** For a `list` call that continues from a cursor: the last key and the start time of the previous call. */
  readonly earlier?: { readonly lastKey: string; readonly startMs: number };
  /** For a successful `list` call: the entries that it returned. */
  entries?: readonly ListedEntry[];
  /** For a `list` call: the cursor that it returned, from which a later call can continue. */
  cursor?: string | undefined;
  /** The human-readable error message, or null if there was no error. */
  error: string | null;
  /** Whether this is one of the final calls, which go to all replicas after every fault has healed. */
  readonly isFinal: boolean;
  /**
   * Whether the write was retried and created two versions (see `resent.ts`). A read may then have seen only one of the
   * two.
   */
  isTwice?: boolean;
  /** Whether a plain write was retried or got its time from a slow clock during this call (see `disturbances.ts`). */
  isDisturbed?: boolean;
  /**
   * For a write with W = 1: the time from which it must survive data loss, because it is durable on disks that no fault
   * will damage (see `copies.ts`). If absent, that time never comes.
   */
  safeMs?: number;
  /** Present only if the call is a Redis command that was sent but got no response. */
  unanswered?: Unanswered;
  /**
   * For a Redis command that got no response: the latest time at which it may still take effect, even overwriting later
   * writes (see `unanswered.ts`).
   */
  lateUntilMs?: number;
  /**
   * Set if the call was not in the plan: the client either resent an unanswered command ("sent again"), or tried to
   * undo a write whose outcome was unknown ("taken back").
   */
  reaction?: "sent again" | "taken back";
}

/** The properties of a call that are known when it begins. */
export type Call =
  & Pick<ClientOperation, "client" | "kind" | "key" | "quorum" | "timeoutMs">
  & Partial<
    Pick<
      ClientOperation,
      | "value"
      | "adds"
      | "context"
      | "asked"
      | "sloppy"
      | "ttlMs"
      | "hasBadContext"
      | "showsOne"
      | "isFinal"
      | "startMs"
      | "verb"
      | "expected"
      | "transaction"
      | "via"
      | "pipeline"
      | "query"
      | "earlier"
    >
  >;

/** Records operations as they begin and end. */
export class History {
  /** All operations, in the order in which they began. */
  readonly operations: ClientOperation[] = [];
  readonly #now: () => number;
  readonly #onSuccess: (operation: ClientOperation) => void;

  /**
   * @param now returns the simulator's true time
   * @param onSuccess called with each operation at the moment when it succeeds
   */
  constructor(now: () => number, onSuccess: (operation: ClientOperation) => void = () => {}) {
    this.#now = now;
    this.#onSuccess = onSuccess;
  }

  /** Record the start of a call. */
  begin(call: Call): ClientOperation {
    const operation: ClientOperation = {
      value: null,
      context: null,
      asked: 0,
      isFinal: false,
      startMs: this.#now(),
      ...call,
      id: this.operations.length,
      endMs: Infinity,
      outcome: "open",
      values: [],
      error: null,
    };
    this.operations.push(operation);
    return operation;
  }

  /** Record that a call succeeded. */
  succeed(operation: ClientOperation, values: readonly string[] = []): void {
    operation.endMs = this.#now();
    operation.outcome = "ok";
    operation.values = values;
    this.#onSuccess(operation);
  }

  /** Record that a call failed. */
  fail(
    operation: ClientOperation,
    error: { readonly definite: boolean; readonly message: string; readonly unanswered?: Unanswered },
  ): void {
    operation.endMs = this.#now();
    operation.outcome = error.definite ? "failed" : "unknown";
    operation.error = error.message;
    if (error.unanswered) operation.unanswered = error.unanswered;
  }
}

/**
 * Returns the time from which this write can no longer undo newer writes. By guarantee 5, every write that begins at
 * this time or later is safe from it, even if its own outcome is unknown.
 */
export function harmlessFromMs({ endMs, lateUntilMs = endMs }: ClientOperation): number {
  return Math.max(endMs, lateUntilMs);
}

/** Describes an operation in one human-readable line. */
export function describe(operation: ClientOperation): string {
  const { id, client, kind, verb, key, value, adds, startMs, endMs, outcome, values, error } = operation;
  const what = `${verb ?? kind} ${key}${value === null ? "" : ` ${adds ? "+=" : "="} ${brief(value)}`}`;
  const isRead = kind === "get" || kind === "list" || kind === "atomic";
  const result = isRead && outcome === "ok" ? `[${values.map(brief).join(", ")}]` : error ?? outcome;
  return `#${id} ${startMs.toFixed(1)}..${endMs.toFixed(1)} ${client}: ${what}${
    termsOf(operation)
  } -> ${result}`;
}

/** Formats the options of a call in parentheses, or returns an empty string if it has none. */
function termsOf(operation: ClientOperation): string {
  const { context, asked, sloppy, saidSloppy, ttlMs, hasBadContext, query, earlier } = operation;
  const terms = [
    ...(operation.transaction === undefined ? [] : [`in transaction ${operation.transaction}`]),
    ...(operation.via === undefined ? [] : [`via ${operation.via}`]),
    ...(operation.pipeline === undefined ? [] : [`in pipeline ${operation.pipeline}`]),
    ...(query === undefined ? [] : [`listing ${JSON.stringify({ ...query, after: earlier?.lastKey })}`]),
    ...(asked > 0 ? ["replacing all"] : context === null ? [] : [`having read #${context}`]),
    ...(hasBadContext ? ["with a bad context"] : []),
    ...(sloppy === undefined ? [] : [sloppy ? "sloppy" : "strict"]),
    ...(saidSloppy ? ["answered as sloppy"] : []),
    ...(ttlMs === undefined ? [] : [ttlMs === "kept" ? "keeping its time to live" : `for ${ttlMs} ms`]),
  ];
  return terms.length === 0 ? "" : ` (${terms.join(", ")})`;
}

const BRIEF_LENGTH = 24;

/**
 * Abbreviates a long value for display, keeping the part that identifies it: the end of a value that was built by
 * appends, and the beginning of any other.
 */
export function brief(value: string): string {
  if (value.length > BRIEF_LENGTH && value.includes("+v")) {
    return `…${value.slice(-BRIEF_LENGTH)} (${value.length})`;
  }
  return value.length <= BRIEF_LENGTH ? value : `${value.slice(0, 8)}… (${value.length} characters)`;
}
