/**
 * The entry point of all three ports: native, Redis and HTTP. A port parses its protocol, calls {@link Kv}, and formats
 * the outcome. Everything else happens here, once: Kv refuses requests while the node stops, validates them, checks the
 * user's rights, opens and seals contexts, begins traces, and counts the outcomes. Only Kv sends the requests of
 * clients to the coordinator, the leader and the key lister; `tests/tidy_test.ts` checks that no port does.
 *
 * A client's key can have items. Each item is stored under a key of its own. So {@link Kv.get} and the methods for
 * writes take a stored key: `storedKeyOf(key)` stands for the client's key itself, and `itemKeyOf(key, name)` for one
 * of its items. {@link Kv.items} takes the client's key, and lists its items.
 */

import { mayDo, type Role, type User } from "../messages/users.ts";
import {
  definitely,
  type GetOutcome,
  type GetRequestOptions,
  type OriginProtocol,
  type PutOutcome,
  type PutRequestOptions,
} from "../messages/coordinator_protocol.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import {
  type ClientContext,
  CoordinatorClient,
  type PortOptions,
  type SubmitPutOptions,
} from "./coordinator_client.ts";
import type { AtomicChange } from "../dynamo/atomic/change.ts";
import type { AtomicOutcome } from "../dynamo/atomic/leader.ts";
import { Coalescer, type Done } from "./coalescer.ts";
import type {
  ItemsRequest,
  KeyListerProtocol,
  Listed,
  ListedItems,
  ListRequest,
} from "../messages/listing_protocol.ts";
import { narrowed } from "./rights.ts";
import { clientKeyOf, storedKeyOf } from "../dynamo/object/stored_key.ts";
import { sleepUntil } from "../../storage/env/sleep.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { AskError, type AskKind, type Body, type Ref } from "../runtime/messages.ts";
import type { RequestMetrics } from "./request_metrics.ts";
import { validateChecksum, validateCollection, validateKey, validateValue } from "./validate.ts";
import { ContextSeal } from "./context_seal.ts";
import { WatchTable } from "./watch_table.ts";
import type { PendingRequest } from "./pending_requests.ts";
import type { NodeContext } from "../messages/directory.ts";

export type { PutRequestOptions };

/** Returns a failure if the key is invalid or forbidden to the user; else null. `user` is null if logins are off. */
export function checkAccess(user: User | null, role: Role, key: Uint8Array): Failure | null {
  const failure = validateKey(key);
  if (failure !== null || user === null || mayDo(user, role, clientKeyOf(key))) return failure;
  return definitely("forbidden", `user ${user.name} may not ${role} this key`);
}

/** The parts of its actor's context that {@link Kv} uses. */
export type KvContext = ClientContext & Pick<NodeContext, "crash">;

export interface KvOptions extends PortOptions {
  /** Returns the keys that seal contexts (`context_seal.ts`). Empty if the cluster has no secret. */
  readonly sealKeys: () => readonly Uint8Array[];
  readonly metrics: RequestMetrics;
}

/** Gets the outcome of one request. Its `deadline`, if it has one, takes the place of the option `timeoutMs`. */
export interface Requester<T> extends Partial<Pick<PendingRequest, "deadline" | "trace" | "client">> {
  /**
   * Set this if the client never sees the context of the outcome. The context then gets no seal, which saves a hash.
   */
  readonly ignoresContext?: boolean;
  /** Called exactly once. A refusal arrives before the method that took the request has returned. */
  answer(outcome: T): void;
}

/** Gets the notices that {@link Kv.watch} asks for. */
export interface NoticeReceiver {
  /** The key may have been written. */
  onNotice(key: Uint8Array): void;
}

/** The options of an atomic change. */
export type ChangeOptions = Omit<Requester<never>, "answer"> & Pick<GetRequestOptions, "timeoutMs">;

const NO_OPTIONS = {};
const LINEARIZABLE = { isLinearizable: true };
const WATCHED = { isLinearizable: true, isWatched: true };
const TOO_MANY_WRITES = definitely("overloaded", "too many writes of this key at the same time; try again");
const NO_QUORUM_OPTIONS = definitely("bad-request", "a linearizable read takes neither r nor sloppy");
const STOPPING = definitely("stopping", "this node is stopping");
const BAD_CONTEXT = definitely("bad-context", "the context is damaged, or does not come from this cluster");

/** A read or write under way. It counts its outcome, seals the context, and answers the requester. */
class KvRequest implements PendingRequest {
  constructor(
    readonly seal: ContextSeal,
    readonly metrics: RequestMetrics,
    readonly isWrite: boolean,
    readonly deadline: number,
    readonly requester: Requester<PutOutcome>,
  ) {}

  get trace(): Uint8Array | undefined {
    return this.requester.trace;
  }

  get client(): string | undefined {
    return this.requester.client;
  }

  answer(outcome: PutOutcome): void {
    const { requester } = this;
    this.metrics.count(this.isWrite, outcome);
    requester.answer(outcome.ok && !requester.ignoresContext ? this.seal.sealed(outcome) : outcome);
  }
}

/**
 * Makes requests for the clients of one port. `user` is null if logins are off. No method throws or rejects: an outcome
 * is a result or a `Failure`. The port's actor must call `onAnswer`, `abandon` and `sweep`.
 */
export class Kv {
  /** The node is stopping, and new requests are refused. */
  isDraining = false;
  readonly #coordinator: CoordinatorClient;
  readonly #lister: Ref<KeyListerProtocol>;
  readonly #seal: ContextSeal;
  readonly #reads = new Coalescer<GetOutcome>();
  readonly #watchedReads = new Coalescer<GetOutcome>();
  readonly #watchers = new WatchTable<NoticeReceiver>();
  readonly #writes = new Coalescer<PutOutcome>();

  constructor(readonly context: KvContext, readonly options: KvOptions) {
    this.#coordinator = new CoordinatorClient(context, options);
    this.#lister = context.ref("key_lister");
    this.#seal = new ContextSeal(options.sealKeys);
  }

  /**
   * Read a key. Concurrent reads of a key without `options` may share one outcome (`coalescer.ts`). At a strict port
   * such reads are linearizable.
   */
  get(
    user: User | null,
    key: Uint8Array,
    options: GetRequestOptions | undefined,
    reply: Requester<GetOutcome>,
  ): void {
    const request = this.#begin(false, options ?? NO_OPTIONS, reply);
    const refusal = this.#refusalOf(user, "read", key);
    if (refusal !== null) request.answer(refusal);
    else if (options === undefined) this.#queueGet(key, request);
    else if (!options.isLinearizable) this.#coordinator.submitGet(key, options, request);
    else if (options.r || options.sloppy) request.answer(NO_QUORUM_OPTIONS);
    else this.#coordinator.submitGet(key, options, request);
  }

  /**
   * Make a linearizable read for a watch (`net/client/watch.ts`). If the key is written within `LIMITS.watchLeaseMs`,
   * `watcher` usually gets one notice. All watchers of a key share their reads. The port's actor must call `onNotice`.
   */
  watch(user: User | null, key: Uint8Array, watcher: NoticeReceiver, reply: Requester<GetOutcome>): void {
    const request = this.#begin(false, NO_OPTIONS, reply);
    const refusal = this.#refusalOf(user, "read", key);
    if (refusal !== null) return request.answer(refusal);
    this.#watchers.add(key, watcher, this.context.environment.clock.now());
    const send = (answer: Done<GetOutcome>) =>
      this.#coordinator.submitGet(key, WATCHED, {
        deadline: this.#coordinator.deadlineOf(NO_OPTIONS),
        isWrite: false,
        answer,
      });
    this.#watchedReads.run(key, send, true, (outcome) => request.answer(outcome));
  }

  /** Handles a replica's message `notice`. */
  onNotice(key: Uint8Array): void {
    for (const watcher of this.#watchers.take(key)) watcher.onNotice(key);
  }

  /** Write a key, or delete it if `value` is null. */
  put(
    user: User | null,
    key: Uint8Array,
    value: Uint8Array | null,
    options: SubmitPutOptions,
    reply: Requester<PutOutcome>,
  ): void {
    const request = this.#begin(true, options, reply);
    const context = options.context ? this.#seal.open(options.context) : null;
    const refusal = this.#refusalOf(user, "write", key) ?? validateValue(value) ??
      validateChecksum(value, options.crc32c) ?? validateCollection(value, options.contentType) ??
      (options.context && context === null ? BAD_CONTEXT : null);
    if (refusal !== null) request.answer(refusal);
    else if (options.kind === "set" && !this.options.clientsManageWrites) {
      this.#queuePut(key, value, options, request);
    } else this.#coordinator.submitPut(key, value, context, options, request);
  }

  /** {@link Kv.get} with a promise. */
  getAsync(user: User | null, key: Uint8Array, options?: GetRequestOptions): Promise<GetOutcome> {
    return new Promise((answer) => this.get(user, key, options, { answer }));
  }

  /** {@link Kv.put} with a promise. */
  putAsync(
    user: User | null,
    key: Uint8Array,
    value: Uint8Array | null,
    options: PutRequestOptions = NO_OPTIONS,
  ): Promise<PutOutcome> {
    return new Promise((answer) => this.put(user, key, value, options, { answer }));
  }

  /**
   * Make an atomic change (`actors/dynamo/atomic/change.ts`). It needs a majority of the key's owners. If the outcome
   * is a failure that is not `definite`, the change has taken effect once or never.
   *
   * @param createBy the end of the lease that the client has given to the change, on the monotonic clock
   */
  async change(
    user: User | null,
    key: Uint8Array,
    change: AtomicChange,
    options: ChangeOptions = NO_OPTIONS,
    createBy = Infinity,
  ): Promise<AtomicOutcome> {
    const isWrite = change.kind === "commands" ? change.mayWrite : change.kind !== "read";
    const opened = this.#opened(change);
    const outcome = this.#refusalOf(user, isWrite ? "write" : "read", key) ??
      ("value" in change
        ? validateValue(change.value) ?? validateCollection(change.value, change.contentType)
        : null) ??
      (opened === null ? BAD_CONTEXT : await this.#askLeader(
        key,
        opened,
        options.deadline ?? this.#coordinator.deadlineOf(options),
        options,
        createBy,
      ));
    this.options.metrics.count(isWrite, outcome);
    return outcome.ok && !options.ignoresContext ? this.#seal.sealed(outcome) : outcome;
  }

  /** Returns the change with the seal of its context removed; null if the seal is wrong. */
  #opened(change: AtomicChange): AtomicChange | null {
    if (change.kind === "commands" && change.watched) {
      const context = this.#seal.open(change.watched.context);
      return context && { ...change, watched: { ...change.watched, context } };
    }
    if (change.kind !== "compareAndSet") return change;
    const context = this.#seal.open(change.context);
    return context && { ...change, context };
  }

  /** List keys. A user gets only keys that this user may read. At a strict port, the listing is strict. */
  async list(user: User | null, request: ListRequest): Promise<Listed | Failure> {
    if (this.isDraining) return STOPPING;
    const own = narrowed(user, request);
    return "ok" in own
      ? own
      : await this.#askLister("list", this.options.isStrict ? { ...own, isStrict: true } : own);
  }

  async items(user: User | null, request: ItemsRequest): Promise<ListedItems | Failure> {
    const listed = this.#refusalOf(user, "read", storedKeyOf(request.key)) ??
      await this.#askLister("items", request);
    return listed.ok ? { ...listed, items: listed.items.map((item) => this.#seal.sealed(item)) } : listed;
  }

  /** Handles the coordinator's message `answer`. */
  onAnswer(answer: OriginProtocol["answer"][0]): void {
    this.#coordinator.answer(answer);
  }

  /** Fail all reads and writes under way, because the coordinator has crashed or the port stops. */
  abandon(): void {
    this.#coordinator.abandon();
  }

  /** Fail the reads and writes whose deadline has passed, and forget the watchers whose lease has ended. */
  sweep(): void {
    this.#watchers.sweep(this.context.environment.clock.now());
    this.#coordinator.sweep();
  }

  #begin(isWrite: boolean, options: Pick<GetRequestOptions, "timeoutMs">, reply: Requester<PutOutcome>) {
    const deadline = reply.deadline ?? this.#coordinator.deadlineOf(options);
    return new KvRequest(this.#seal, this.options.metrics, isWrite, deadline, reply);
  }

  /** Send a read after the read of the key that is under way. Its time begins when it is sent. */
  #queueGet(key: Uint8Array, request: KvRequest): void {
    const send = (answer: Done<GetOutcome>) => {
      const deadline = this.#coordinator.deadlineOf(NO_OPTIONS);
      const pending = { deadline, isWrite: false, answer };
      if (this.options.isStrict) this.#coordinator.submitGet(key, LINEARIZABLE, pending);
      else this.#coordinator.submitGet(key, NO_OPTIONS, pending);
    };
    this.#reads.run(key, send, true, (outcome) => request.answer(outcome));
  }

  /** Send a write that replaces all values of a key, after the earlier such writes. */
  #queuePut(key: Uint8Array, value: Uint8Array | null, options: SubmitPutOptions, request: KvRequest): void {
    const { deadline } = request;
    const send = (answer: Done<PutOutcome>) => {
      if (this.context.environment.clock.now() >= deadline) answer(TOO_MANY_WRITES);
      else this.#coordinator.submitPut(key, value, null, options, { deadline, isWrite: true, answer });
    };
    this.#writes.run(key, send, false, (outcome) => request.answer(outcome));
  }

  /** Send an atomic change to the coordinator. */
  async #askLeader(
    key: Uint8Array,
    change: AtomicChange,
    deadline: number,
    from: Pick<PendingRequest, "trace" | "client"> = NO_OPTIONS,
    leaseEnd = Infinity,
  ): Promise<AtomicOutcome> {
    const createBy = Math.min(leaseEnd, deadline);
    const { trace, client } = from;
    const outcome = await new Promise<PutOutcome>((answer) =>
      this.#coordinator.submitChange(key, change, createBy, {
        deadline,
        trace,
        client,
        isWrite: change.kind !== "read",
        answer,
      })
    ) as AtomicOutcome;
    // The coordinator may have passed the change on before it crashed.
    if (!outcome.ok && !outcome.definite && outcome.code === "unavailable") {
      await sleepUntil(this.context.environment.clock, createBy);
      return { ...outcome, code: "timeout" };
    }
    return outcome;
  }

  /** Send a request to the actor `key_lister` of this node, and return its answer. Never rejects. */
  async #askLister<K extends AskKind<KeyListerProtocol>>(kind: K, request: Body<KeyListerProtocol, K>) {
    // Wait longer than `request.timeoutMs`, because the actor `key_lister` may answer a little later.
    const timeoutMs = request.timeoutMs + LIMITS.defaultDeadlineMs;
    try {
      return await this.#lister.ask(kind, request, { timeoutMs });
    } catch (error) {
      if (!(error instanceof AskError)) throw error;
      return definitely("unavailable", "this node cannot list keys now; try again");
    }
  }

  #refusalOf(user: User | null, role: Role, key: Uint8Array): Failure | null {
    return this.isDraining ? STOPPING : checkAccess(user, role, key);
  }
}
