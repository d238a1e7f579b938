/**
 * Checks the requests of clients at the Redis port and the HTTP port, sends them to the coordinator, and returns their
 * outcomes. The native port has faster code of its own (`net/native/client_session.ts`).
 *
 * A client's key can have items, such as the fields of a hash. Each item is stored under a key of its own. So
 * {@link Kv.get} and the methods for writes take a stored key: `storedKeyOf(key)` stands for the client's key
 * itself, and `itemKeyOf(key, ITEM_TYPES.hash, field)` for one of its items. {@link Kv.items} takes the client's
 * key, and lists its items.
 */

import { mayDo, type Role, type User } from "../messages/users.ts";
import {
  definitely,
  type GetOutcome,
  type GetRequestOptions,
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
import type { AtomicChange, Expiry } from "../messages/change.ts";
import type { AtomicOutcome, LeadProtocol } from "../messages/lead_protocol.ts";
import { Coalescer, type Done } from "./coalescer.ts";
import type {
  FirstItem,
  FirstItemRequest,
  ItemsRequest,
  KeyListerProtocol,
  Listed,
  ListedItems,
  ListRequest,
} from "../messages/listing_protocol.ts";
import { narrowed } from "./rights.ts";
import { clientKeyOf, storedKeyOf } from "../dynamo/object/stored_key.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { AskError, type AskKind, type Body, type Ref } from "../runtime/messages.ts";
import type { OpenSpan, Traced } from "../runtime/tracing.ts";
import type { RequestMetrics } from "./request_metrics.ts";
import { validateKey, validateValue } from "./validate.ts";
import type { ContextSeal } from "./context_seal.ts";

export type { PutRequestOptions };

/** Returns a failure if the key is invalid or forbidden to the user; else null. `user` is null if logins are off. */
export function checkAccess(user: User | null, role: Role, key: Uint8Array): Failure | null {
  const failure = validateKey(key);
  if (failure !== null || user === null || mayDo(user, role, clientKeyOf(key))) return failure;
  return definitely("forbidden", `user ${user.name} may not ${role} this key`);
}

export function sealedItems(listed: ListedItems | Failure, seal: ContextSeal): ListedItems | Failure {
  return listed.ok ? { ...listed, items: listed.items.map((item) => seal.sealed(item)) } : listed;
}

/** Send a read-modify-write to the actor `lead`, which runs one such change per key at a time. Never rejects. */
export async function askLead(
  lead: Ref<LeadProtocol>,
  change: LeadProtocol["change"][0],
  span: OpenSpan | undefined,
): Promise<AtomicOutcome> {
  try {
    // Wait longer than the change's own timeout, because the reply may arrive a little after that timeout.
    return await lead.ask("change", span ? { ...change, trace: span.trace } : change, {
      timeoutMs: 2 * change.timeoutMs,
    });
  } catch (error) {
    if (!(error instanceof AskError)) throw error;
    const { definite } = error;
    const code = definite ? "unavailable" : "timeout";
    return { ok: false, code, message: "this node could not make the change", definite };
  }
}

const NO_OPTIONS: GetRequestOptions = {};
const TOO_MANY_WRITES = definitely("overloaded", "too many writes of this key at the same time; try again");
export const STOPPING: Failure = definitely("stopping", "this node is stopping");
export const BAD_CONTEXT: Failure = definitely(
  "bad-context",
  "the context is damaged, or does not come from this cluster",
);

/** Makes requests for clients. The promises never reject: they resolve to a result or a `Failure`. */
export class Kv {
  /** The node is stopping, and new requests are refused. */
  isDraining = false;
  /** Sends requests to the coordinator. The port's actor must pass it all `answer` messages, and call `sweep` on it. */
  readonly coordinator: CoordinatorClient;
  readonly #lister: Ref<KeyListerProtocol>;
  readonly #lead: Ref<LeadProtocol>;
  readonly #reads = new Coalescer<GetOutcome>();
  readonly #writes = new Coalescer<PutOutcome>();

  constructor(
    readonly context: ClientContext,
    /** Protects the contexts in answers against forgery, and checks the contexts that clients send back. */
    readonly seal: ContextSeal,
    readonly metrics: RequestMetrics,
    readonly manner: PortOptions = {},
  ) {
    this.coordinator = new CoordinatorClient(context, manner);
    this.#lister = context.ref("key_lister");
    this.#lead = context.ref("lead");
  }

  /** Read a key, and pass the outcome to `done`. Concurrent reads without options (`options`) may share one result. */
  submitGet(
    user: User | null,
    key: Uint8Array,
    options: GetRequestOptions | undefined,
    done: Done<GetOutcome>,
  ): void {
    const answer = this.#counting(false, done);
    const refusal = this.#refusalOf(user, "read", key);
    if (refusal !== null) answer(refusal);
    else if (options !== undefined) this.coordinator.submitGet(key, options, answer);
    else this.#reads.run(key, (done) => this.coordinator.submitGet(key, NO_OPTIONS, done), true, answer);
  }

  /** Read a key. The causal context in the answer is signed, so that the client cannot forge it. */
  async get(user: User | null, key: Uint8Array, options?: GetRequestOptions): Promise<GetOutcome> {
    const outcome = await new Promise<GetOutcome>((done) => this.submitGet(user, key, options, done));
    return outcome.ok ? this.seal.sealed(outcome) : outcome;
  }

  /** Write a key. If `value` is null, the key is deleted. */
  async put(
    user: User | null,
    key: Uint8Array,
    value: Uint8Array | null,
    options: PutRequestOptions = {},
  ): Promise<PutOutcome> {
    const context = options.context && this.seal.open(options.context);
    const refusal = this.#refusalOf(user, "write", key) ?? validateValue(value) ??
      (context === null ? BAD_CONTEXT : null);
    const outcome = await new Promise<PutOutcome>((done) => {
      const answer = this.#counting(true, done);
      if (refusal !== null) answer(refusal);
      else if (options.replace) this.#replace(key, value, { ...options, context: null }, false, answer);
      else this.coordinator.submitPut(key, value, { ...options, context: context ?? null }, answer);
    });
    return outcome.ok ? this.seal.sealed(outcome) : outcome;
  }

  /** Replace all values of a key with `value`. If several such writes to the key are queued, only the last is sent. */
  replace(
    user: User | null,
    key: Uint8Array,
    value: Uint8Array,
    expiry: Expiry,
    done: Done<PutOutcome>,
  ): void {
    const answer = this.#counting(true, done);
    const refusal = this.#refusalOf(user, "write", key) ?? validateValue(value);
    if (refusal !== null) answer(refusal);
    else this.#replace(key, value, { replace: true, expiresMs: expiry.expiresMs }, true, answer);
  }

  #replace(
    key: Uint8Array,
    value: Uint8Array | null,
    options: SubmitPutOptions,
    mayBeJoined: boolean,
    answer: Done<PutOutcome>,
  ): void {
    const deadline = this.coordinator.deadlineOf(options);
    const send = (done: Done<PutOutcome>) => {
      if (this.context.environment.clock.now() >= deadline) done(TOO_MANY_WRITES);
      else this.coordinator.submitPut(key, value, options, done, deadline);
    };
    this.#writes.run(key, send, mayBeJoined, answer);
  }

  /** Returns a function that counts an outcome for the metrics, and passes it to `done`. */
  #counting<T extends GetOutcome | PutOutcome>(isWrite: boolean, done: Done<T>): Done<T> {
    return (outcome) => {
      this.metrics.count(isWrite, outcome);
      done(outcome);
    };
  }

  /**
   * Run a read-modify-write on a key, such as an increment or a conditional write; see `actors/coordinator/lead.ts`.
   */
  async change(user: User | null, key: Uint8Array, change: AtomicChange): Promise<AtomicOutcome> {
    const timeoutMs = LIMITS.defaultDeadlineMs;
    const { tracer, self } = this.context;
    const { span } = tracer.follow<Traced>(change.kind, { trace: tracer.begin() });
    span?.set({ origin: self.address.actor });
    const outcome = this.#refusalOf(user, "write", key) ??
      ("value" in change ? validateValue(change.value) : null) ??
      await askLead(this.#lead, { key, change, patient: this.manner.isPatient ?? false, timeoutMs }, span);
    span?.end(outcome.ok ? null : `${outcome.code}: ${outcome.message}`);
    this.metrics.count(true, outcome);
    return outcome;
  }

  /** List keys. A user gets only keys that this user may read. */
  async list(user: User | null, request: ListRequest): Promise<Listed | Failure> {
    if (this.isDraining) return STOPPING;
    const own = narrowed(user, request);
    return "ok" in own ? own : await this.#askLister("list", own);
  }

  async items(user: User | null, request: ItemsRequest): Promise<ListedItems | Failure> {
    const refusal = this.#refusalOf(user, "read", storedKeyOf(request.key));
    return refusal ?? sealedItems(await this.#askLister("items", request), this.seal);
  }

  async firstItem(user: User | null, request: FirstItemRequest): Promise<FirstItem | Failure> {
    const refusal = this.#refusalOf(user, "read", storedKeyOf(request.key));
    return refusal ?? await this.#askLister("firstItem", request);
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
