/**
 * A history records what clients asked and what they were told, and nothing else. The checkers judge histories,
 * because denamo's promises are promises to clients.
 */

import { STEPS, type StepVerb } from "./redis_model.ts";

/** How a call ended, as its client saw it. */
export type CallOutcome =
  /** The call succeeded. */
  | "ok"
  /** The call certainly changed nothing (`definite: true`). */
  | "failed"
  /** The call may have happened, or may happen later, or may never happen. */
  | "unknown"
  /** The call has not ended. */
  | "open";

/** The atomic calls: commands of the Redis port in capitals (SETNX is `SET … NX`), and calls of the native client. */
export const ATOMIC_VERBS = [
  ...["GET", "SET", "DEL", "SETNX", "GETSET", "APPEND", "INCR", "PEXPIRE", "PERSIST"] as const,
  ...["get", "compareAndSet", "increment"] as const,
  ...Object.keys(STEPS) as StepVerb[],
] as const;

/** One of {@link ATOMIC_VERBS}. */
export type AtomicVerb = (typeof ATOMIC_VERBS)[number];

/** The reply of a compare-and-set or a WATCH that has written. Otherwise the former replies with the value. */
export const WRITTEN = "written";

/** What a Redis client knows about a command that got no answer. */
export interface Unanswered {
  /** The index of the node. */
  readonly node: number;
  /** The time from the sending to the end of the call. */
  readonly waitedMs: number;
  /** Whether the client gave up, the node closed the connection in an orderly way, or the connection broke. */
  readonly end: "silent" | "closed" | "reset";
  /** Whether a command had succeeded on this connection. If so, the node has had a majority since it was opened. */
  readonly hasServed: boolean;
}

/** The options of `list`. `from` is inclusive and `to` is exclusive, in both directions. */
export interface ListQuery {
  readonly prefix: string;
  readonly from?: string;
  readonly to?: string;
  readonly reverse?: boolean;
  readonly limit?: number;
}

/** One key of a listing. */
export type ListedEntry = Pick<ClientOperation, "key" | "values" | "losers">;

/** One call of one client. Times are true simulated milliseconds. */
export interface ClientOperation {
  /** The index of the call in the history. */
  readonly id: number;
  /** The name of the client. */
  readonly client: string;
  /**
   * The kind of call. `list` lists the keys of a tag, and `expire` changes when a value expires. Both are neither
   * reads nor writes of a single key. `atomic` is any call for a key that must be linearizable; `values` is its reply.
   */
  readonly kind: "get" | "put" | "del" | "list" | "expire" | "atomic";
  /** Which atomic call this is. On a `shared` key, its `kind` is that of the plain call with the same effect. */
  readonly verb?: AtomicVerb;
  /**
   * For a compare-and-set: the values with which it may write. Null stands for an absent key. For WATCH:
   * the replies to the reads between WATCH and MULTI.
   */
  expected?: readonly (string | null)[];
  /** The key, or the tag of a listing. */
  readonly key: string;
  /** The value that was put; null for other calls. All puts of a history have different values. */
  readonly value: string | null;
  /** Whether the value was added to a counter, or appended. */
  readonly adds?: boolean;
  /** The id of the read whose context was sent along; null if there was none. */
  readonly context: number | null;
  /**
   * How many replicas the coordinator asked before the write. The write then replaces everything that they know.
   * `set` does this, and `delete` without a context. 0 for every other call.
   */
  readonly asked: number;
  /** Whether fallbacks may count; absent: the cluster's default. */
  readonly sloppy?: boolean;
  /** Whether the result said `sloppy`. Absent if the caller got no result, as for the read of an update that failed. */
  saidSloppy?: boolean | undefined;
  /**
   * The time to live of the value, in milliseconds. "kept": the value expires when the values that it replaces
   * would have expired. Absent: it never expires.
   */
  readonly ttlMs?: number | "kept";
  /** Whether a read used the Redis port, which shows no siblings. */
  readonly showsOne?: boolean;
  /** Whether the context is damaged or belongs to another key. Such a write must be refused. */
  readonly hasBadContext?: boolean;
  /** R or W: how many replicas had to answer or acknowledge. */
  readonly quorum: number;
  /** The timeout of the call. */
  readonly timeoutMs: number;
  /** When the call began. */
  readonly startMs: number;
  /** When the call ended; Infinity while it has not. */
  endMs: number;
  /** How the call ended. */
  outcome: CallOutcome;
  /** The values that a read returned. For a listing: the keys of its entries. */
  values: readonly string[];
  /** For a native read of a counter: those of `values` that are not the winner, and that Redis does not show. */
  losers?: readonly string[];
  /** The options of a listing. */
  readonly query?: ListQuery;
  /** For a listing that was given a cursor: the last key and the start of the listing that it continues. */
  readonly earlier?: { readonly lastKey: string; readonly startMs: number };
  /** The entries of a listing that has succeeded. */
  entries?: readonly ListedEntry[];
  /** The cursor that a listing offered in the end. */
  cursor?: string | undefined;
  /** The error message, for people; null if there was none. */
  error: string | null;
  /** Whether the call asked all replicas after everything had healed. */
  readonly isFinal: boolean;
  /** Whether the write was re-sent, and took effect twice (`resent.ts`). A read may then have seen only one version. */
  isTwice?: boolean;
  /** From this time on, a write with W = 1 is durable on disks that lose no data (`copies.ts`). Default: never. */
  safeMs?: number;
  /** Present if a Redis command was sent and got no answer. */
  unanswered?: Unanswered;
  /** Until when such a command may still run, even over later writes (`unanswered.ts`). */
  lateUntilMs?: number;
  /** Why the client made this call, if it was not planned. */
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

  /** @param now returns the true time @param onSuccess called with every operation that succeeds, when it does */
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

/** Sentence 5: a write undoes no write that begins at this time or later. */
export function harmlessFromMs({ endMs, lateUntilMs = endMs }: ClientOperation): number {
  return Math.max(endMs, lateUntilMs);
}

/** Describe an operation on one line, for people. */
export function describe(operation: ClientOperation): string {
  const { id, client, kind, verb, key, value, adds, startMs, endMs, outcome, values, error } = operation;
  const what = `${verb ?? kind} ${key}${value === null ? "" : ` ${adds ? "+=" : "="} ${brief(value)}`}`;
  const isRead = kind === "get" || kind === "list" || kind === "atomic";
  const result = isRead && outcome === "ok" ? `[${values.map(brief).join(", ")}]` : error ?? outcome;
  return `#${id} ${startMs.toFixed(1)}..${endMs.toFixed(1)} ${client}: ${what}${
    termsOf(operation)
  } -> ${result}`;
}

/** The options of a call, in brackets. */
function termsOf(operation: ClientOperation): string {
  const { context, asked, sloppy, saidSloppy, ttlMs, hasBadContext, query, earlier } = operation;
  const terms = [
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

/** Shorten a large value. Large values differ in their first characters, and appended values in their last. */
export function brief(value: string): string {
  if (value.length > BRIEF_LENGTH && value.includes("+v")) {
    return `…${value.slice(-BRIEF_LENGTH)} (${value.length})`;
  }
  return value.length <= BRIEF_LENGTH ? value : `${value.slice(0, 8)}… (${value.length} characters)`;
}
