/**
 * The simulated clients, which compete for the same few keys. They read, delete, and write with or without the context
 * of an earlier read. Every put writes a unique value, so the checkers can trace each value to its write.
 */

import type { Client } from "../../net/client/client.ts";
import type { DeleteOptions, GetOptions, PutOptions } from "../../net/client/client_options.ts";
import { DenamoError } from "../../net/client/errors.ts";
import { GetResult, type Written } from "../../net/client/results.ts";
import { AtomicCaller } from "./atomic_caller.ts";
import type { ClientOperation, History } from "./checkers/history.ts";
import { amountOf, TAG, typeOf } from "./plans/key_types.ts";
import type { Plan, PlannedCall } from "./plans/plan.ts";
import { REDIS_TIMEOUT_MS, type RedisStrings } from "./redis_strings.ts";

/** The methods for reading and writing a key that the native client and the Redis client have in common. */
interface Store {
  get(key: string, options: GetOptions): Promise<{ readonly context: Uint8Array; texts(): string[] }>;
  set(key: string, value: string, options: Omit<PutOptions, "context">): Promise<Written | void>;
  put(key: string, value: string, options: PutOptions): Promise<Written | void>;
  delete(key: string, options: DeleteOptions): Promise<Written | void>;
}

/** The options of a call. */
interface Asked
  extends Pick<PlannedCall, "sloppy" | "ttlMs" | "isCrossed" | "badContext" | "query" | "continues"> {
  /** The timeout of the call, in milliseconds. */
  readonly timeoutMs: number;
  /** The call's read or write quorum (R or W); 0 for the cluster's default. */
  readonly quorum: number;
  /** Whether this is one of the final calls, which are made after all faults have healed. */
  readonly isFinal?: boolean;
  /** Aborts a write of the native client. */
  readonly signal?: AbortSignal;
}

/** Writes a value without a content type. Counters are stored that way, and a put may write a number to a counter. */
const UNTYPED = { contentType: null };

/** The context of a client that has read nothing. */
const NOTHING = new Uint8Array(0);

/** Makes the calls of one client, records them in the history, and remembers the contexts that its reads return. */
export class Caller {
  readonly #name: string;
  #client: Client;
  readonly #history: History;
  readonly #defaults: Plan["quorum"];
  readonly #strings: RedisStrings | null;
  /** Makes this client's atomic calls; null if the plan has no Redis clients, and therefore no atomic calls. */
  readonly atomic: AtomicCaller | null;
  /** The last read of each key, and the context that it returned. */
  readonly #read = new Map<string, { readonly id: number; readonly context: Uint8Array }>();

  /**
   * @param name the client's name in the history
   * @param client the native client
   * @param history records the calls
   * @param defaults the cluster's N, and its default R and W
   * @param strings the Redis client; null if the plan needs none
   */
  constructor(
    name: string,
    client: Client,
    history: History,
    defaults: Plan["quorum"],
    strings: RedisStrings | null = null,
  ) {
    this.#name = name;
    this.#client = client;
    this.#history = history;
    this.#defaults = defaults;
    this.#strings = strings;
    this.atomic = strings &&
      new AtomicCaller(name, client, strings, history, Math.min(defaults.r, defaults.w));
  }

  /** Closes the native client. */
  close(): Promise<void> {
    return this.#client.close();
  }

  /** Switches to another native client for all later calls. */
  use(client: Client): void {
    this.#client = client;
    if (this.atomic) this.atomic.client = client;
  }

  #storeOf(key: string): Store {
    return typeOf(key) === "string" ? this.#strings! : this.#client;
  }

  /** Returns the `sloppy` option to record for a call. Calls over the Redis port always use a strict quorum. */
  #sloppyAt(store: Store, asked: Asked): Pick<Asked, "sloppy"> {
    return store === this.#strings ? { sloppy: false } : sloppyOf(asked);
  }

  /** Reads a key, and remembers the returned context for later writes. */
  get(key: string, asked: Asked): Promise<ClientOperation> {
    const { timeoutMs, quorum, isFinal = false } = asked;
    const r = quorum || this.#defaults.r;
    const other = typeOf(key) === "string" ? this.#client : this.#strings!;
    const store = asked.isCrossed ? other : this.#storeOf(key);
    const terms = { timeoutMs, quorum: r, isFinal, ...this.#sloppyAt(store, asked) };
    const operation = this.#begin({
      kind: "get",
      key,
      ...terms,
      ...(store === this.#strings && { showsOne: true }),
    });
    return this.#settle(operation, async () => {
      const result = await store.get(key, { timeoutMs, ...(quorum > 0 && { r }), ...sloppyOf(asked) });
      operation.saidSloppy = result instanceof GetResult && result.sloppy;
      this.#read.set(key, { id: operation.id, context: result.context });
      if (result instanceof GetResult) Object.assign(operation, losersOf(key, result));
      return result.texts();
    });
  }

  /**
   * Writes a key, or deletes it if `value` is null. With `informed`, it sends the context of its last read of the key.
   */
  write(
    key: string,
    value: string | null,
    asked: Asked & { readonly informed: boolean },
  ): Promise<ClientOperation> {
    const { timeoutMs, quorum, informed, badContext, isFinal = false } = asked;
    const w = quorum || this.#defaults.w;
    const seen = informed && !badContext ? this.#read.get(key) : undefined;
    const sent = badContext ? this.#badContext(key, badContext) : seen?.context ?? null;
    const operation = this.#begin({
      ...{ kind: value === null ? "del" : "put", key, value, context: seen?.id ?? null },
      ...{ timeoutMs, quorum: w, isFinal, ...sloppyOf(asked), ...ttlOf(value, asked) },
      ...(badContext && { hasBadContext: true }),
    });
    const options = {
      timeoutMs,
      context: sent,
      ...(quorum > 0 && { w }),
      ...signalOf(asked),
      ...sloppyOf(asked),
    };
    return this.#settle(operation, async () => {
      const written = value === null
        ? await this.#storeOf(key).delete(key, { ...options, context: sent ?? NOTHING })
        : await this.#storeOf(key).put(key, value, { ...options, ...UNTYPED, ...ttlOf(value, asked) });
      operation.saidSloppy = written?.sloppy;
      return [];
    });
  }

  /**
   * Returns an invalid context for `key`: either the context of another key ("foreign"), or a corrupted one. Falls back
   * to a corrupted context if the client has no context of another key.
   */
  #badContext(key: string, wanted: "foreign" | "damaged"): Uint8Array {
    const isGiven = ([, { context }]: readonly [string, { readonly context: Uint8Array }]) =>
      context.length > 0;
    const given = [...this.#read].filter(isGiven);
    const [, foreign] = given.findLast(([other]) => other !== key) ?? [];
    if (wanted === "foreign" && foreign) return foreign.context;
    return damaged(this.#read.get(key)?.context ?? NOTHING, this.#history.operations.length);
  }

  /** Overwrites all current values of a key with `set`, or deletes the key if `value` is null. */
  replace(key: string, value: string | null, asked: Asked): Promise<ClientOperation> {
    const { timeoutMs, quorum } = asked;
    const { r, w } = this.#defaults;
    const operation = this.#begin({
      ...{ kind: value === null ? "del" : "put", key, value, asked: r },
      ...{
        timeoutMs,
        quorum: quorum || w,
        ...this.#sloppyAt(this.#storeOf(key), asked),
        ...ttlOf(value, asked),
      },
    });
    const options = { timeoutMs, ...(quorum > 0 && { w: quorum }), ...signalOf(asked), ...sloppyOf(asked) };
    return this.#settle(operation, async () => {
      const written = value === null
        ? await this.#storeOf(key).delete(key, options)
        : await this.#storeOf(key).set(key, value, { ...options, ...UNTYPED, ...ttlOf(value, asked) });
      operation.saidSloppy = written?.sloppy;
      return [];
    });
  }

  /**
   * Runs a read-modify-write with the client's `update`. The history records it as a read and a write, plus another
   * read and write each time that the client has to merge again.
   */
  async update(key: string, value: string, asked: Asked): Promise<ClientOperation> {
    const { timeoutMs, quorum } = asked;
    const { r, w } = this.#defaults;
    const reading = { kind: "get", key, timeoutMs, quorum: r, ...sloppyOf(asked) } as const;
    let merges = 0;
    let siblings: readonly string[] | null = null;
    const merge = (values: readonly string[]) => (siblings = values)[0]!;
    let operation = this.#begin(reading);
    const { startMs } = operation;
    return await this.#settle(operation, async () => {
      const { sloppy } = await this.#client.update<string>(key, (current) => {
        const texts = siblings ?? (current === undefined ? [] : [current]);
        siblings = null;
        if (operation.kind === "put") {
          this.#history.fail(operation, { definite: true, message: "merged again" });
          operation = this.#begin({ ...reading, startMs });
        }
        this.#history.succeed(operation, texts);
        const context = operation.id;
        const merged = merges++ === 0 ? value : `${value}.${merges}`;
        operation = this.#begin({
          ...{ kind: "put", key, value: merged, context, timeoutMs, quorum: quorum || w },
          ...{ startMs: operation.endMs, ttlMs: "kept", ...sloppyOf(asked), ...ttlOf(value, asked) },
        });
        return merged;
      }, {
        merge,
        timeoutMs,
        ...(quorum > 0 && { w: quorum }),
        ...signalOf(asked),
        ...sloppyOf(asked),
        ...ttlOf(value, asked),
      });
      operation.saidSloppy = this.#history.operations[operation.context!]!.saidSloppy = sloppy;
      return [];
    }, () => operation);
  }

  /** Adds a number to a counter. An increment needs a majority of the key's owners, regardless of W. */
  add(key: string, amount: string, asked: Asked): Promise<ClientOperation> {
    const { timeoutMs } = asked;
    const options = { timeoutMs, ...signalOf(asked) };
    const terms = { timeoutMs, quorum: (this.#defaults.n >> 1) + 1, sloppy: false };
    const operation = this.#begin({ kind: "put", key, value: amount, adds: true, ...terms });
    return this.#settle(operation, async () => {
      await this.#client.increment(key, Number(amount), options).catch((error: Error) => {
        // Ignore `inexact-sum`. It means that the increment succeeded, but that the sum is too large for a JavaScript
        // number, as most sums here are.
        if (!(error instanceof DenamoError && error.code === "inexact-sum")) throw error;
      });
      return [];
    });
  }

  /**
   * Returns the next power of ten that no write to a counter has used, so that a sum reveals which writes it contains.
   */
  nextAmount(): string {
    const isUsed = ({ key, value }: ClientOperation) => value !== null && typeOf(key) === "counter";
    return amountOf(this.#history.operations.filter(isUsed).length);
  }

  /** Lists keys, and remembers their contexts for later writes. A listing always uses a strict quorum. */
  list(asked: Omit<Asked, "quorum">): Promise<ClientOperation> {
    const { timeoutMs, isFinal = false } = asked;
    const earlier = asked.continues
      ? this.#history.operations.findLast(({ client, cursor }) =>
        client !== this.#name && cursor !== undefined
      )
      : undefined;
    const { query = { prefix: TAG } } = earlier ?? asked;
    const operation = this.#begin({
      ...{ kind: "list", key: TAG, query, timeoutMs, quorum: this.#defaults.r, isFinal, sloppy: false },
      ...(earlier && { earlier: { lastKey: earlier.values.at(-1)!, startMs: earlier.startMs } }),
    });
    return this.#settle(operation, async () => {
      const listing = this.#client.list({ ...query, cursor: earlier?.cursor, timeoutMs });
      const entries = await Array.fromAsync(listing);
      for (const entry of entries) {
        this.#read.set(entry.key, { id: operation.id, context: entry.context });
        this.atomic?.remember(entry.key, operation.id, entry);
      }
      operation.entries = entries.map((entry) => ({
        key: entry.key,
        values: entry.texts(),
        ...losersOf(entry.key, entry),
      }));
      operation.cursor = listing.cursor;
      return entries.map(({ key }) => key);
    });
  }

  /** Sets the time to live of a string or counter over the Redis port, or removes it if `ttlMs` is undefined. */
  expire(key: string, { ttlMs }: Pick<Asked, "ttlMs">): Promise<ClientOperation> {
    const terms = { timeoutMs: REDIS_TIMEOUT_MS, quorum: this.#defaults.r, sloppy: false };
    const operation = this.#begin({ kind: "expire", key, ...terms, ...(ttlMs !== undefined && { ttlMs }) });
    return this.#settle(operation, async () => {
      await this.#strings!.expire(key, ttlMs);
      return [];
    });
  }

  #begin(call: Omit<Parameters<History["begin"]>[0], "client">): ClientOperation {
    return this.#history.begin({ client: this.#name, ...call });
  }

  /**
   * Runs `call`, and records its outcome in the history. If the call consists of several operations, `last` returns the
   * current one, which receives the outcome.
   */
  async #settle(
    operation: ClientOperation,
    call: () => Promise<readonly string[]>,
    last: () => ClientOperation = () => operation,
  ): Promise<ClientOperation> {
    try {
      const values = await call();
      this.#history.succeed(last(), values);
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      this.#history.fail(last(), error);
    }
    return last();
  }
}

/**
 * For a counter, returns the siblings that lost conflict resolution, and that a Redis client therefore does not see.
 */
function losersOf(key: string, result: GetResult): Pick<ClientOperation, "losers"> {
  if (typeOf(key) !== "counter") return {};
  const { winner, isDeleted } = result.ranking;
  return { losers: result.texts().filter((_, at) => isDeleted || at !== winner) };
}

function sloppyOf({ sloppy }: Asked): Pick<Asked, "sloppy"> {
  return sloppy === undefined ? {} : { sloppy };
}

function signalOf({ signal }: Asked): Pick<Asked, "signal"> {
  return signal === undefined ? {} : { signal };
}

/**
 * Returns the call's `ttlMs` option, if it has one. Deletes get none, because they write no value that could expire.
 */
function ttlOf(value: string | null, { ttlMs }: Asked): Pick<Asked, "ttlMs"> {
  return ttlMs === undefined || value === null ? {} : { ttlMs };
}

/** The length of the garbage that a client sends as a corrupted context if it has no real context to corrupt. */
const GARBAGE_BYTES = 40;

/**
 * Returns a corrupted copy of a context. The number `draw` selects whether a bit is flipped, or a byte added or cut.
 */
function damaged(context: Uint8Array, draw: number): Uint8Array {
  if (context.length === 0) return new Uint8Array(GARBAGE_BYTES).fill(draw);
  if (draw % 3 === 0) return context.slice(0, -1);
  if (draw % 3 === 1) return Uint8Array.of(...context, 0);
  const copy = context.slice();
  copy[draw % copy.length]! ^= 1 << draw % 8;
  return copy;
}
