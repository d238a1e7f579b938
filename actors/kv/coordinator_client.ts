/** Sends requests to the coordinator of this node, and returns their outcomes. Any actor can use it. */

import type {
  CoordinatorProtocol,
  GetOutcome,
  GetRequestOptions,
  OriginProtocol,
  PutOutcome,
  PutRequestOptions,
} from "../messages/coordinator_protocol.ts";
import { newRequestPrefix, REQUEST_PREFIX_BYTES, type RequestId } from "../dynamo/object/ids.ts";
import { ID_BYTES } from "../dynamo/object/layout.ts";
import { putU16, putU32, toHex } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Ref } from "../runtime/messages.ts";
import type { Done } from "./coalescer.ts";
import { PendingRequests } from "./pending_requests.ts";
import type { NodeContext } from "../messages/directory.ts";

export interface SubmitPutOptions extends Omit<PutRequestOptions, "context"> {
  readonly context?: Uint8Array | null;
  readonly requestId?: RequestId;
}

/** How all requests of one {@link CoordinatorClient} are made. */
export interface PortOptions {
  /** Whether requests wait for unresponsive nodes until the deadline, and not just a second. */
  readonly isPatient?: boolean;
  /** Whether only owners count for a quorum, and a write fails instead of being re-sent when it is in doubt. */
  readonly isStrict?: boolean;
}

/** The parts of an actor's context that {@link CoordinatorClient} uses. */
export type ClientContext = Pick<NodeContext<OriginProtocol>, "self" | "environment" | "tracer" | "ref">;

/** Sends requests to the coordinator. Its actor must pass on `answer` messages, and call `sweep` to detect timeouts. */
export class CoordinatorClient {
  readonly #coordinator: Ref<CoordinatorProtocol>;
  readonly #tickets: PendingRequests;
  /** The most recent request id: a random prefix, followed by a counter. */
  readonly #id = new Uint8Array(ID_BYTES);
  #ids = 0;

  constructor(readonly context: ClientContext, readonly manner: PortOptions = {}) {
    const { random } = context.environment;
    this.#coordinator = context.ref("coordinator");
    this.#tickets = new PendingRequests(random);
    this.#id.set(newRequestPrefix(random));
  }

  /** Read a key. Never rejects. */
  get(key: Uint8Array, options: GetRequestOptions = {}): Promise<GetOutcome> {
    return new Promise((done) => this.submitGet(key, options, done));
  }

  /** Write a key, or delete it if `value` is null. Never rejects. */
  put(key: Uint8Array, value: Uint8Array | null, options: SubmitPutOptions): Promise<PutOutcome> {
    return new Promise((done) => this.submitPut(key, value, options, done));
  }

  /** Like `get`, but faster, because it needs no promise. */
  submitGet(key: Uint8Array, options: GetRequestOptions, done: Done<GetOutcome>): void {
    const { isPatient = false, isStrict } = this.manner;
    const { r = 0, patient = isPatient } = options;
    const sloppy = isStrict ? false : options.sloppy;
    const { self: { address: origin }, tracer } = this.context;
    const deadline = this.deadlineOf(options);
    const ticket = this.#open(deadline, false, done);
    const read = {
      key,
      r,
      sloppy,
      patient,
      origin,
      ticket,
      deadline,
      trace: options.trace ?? tracer.begin(),
    };
    const result = this.#coordinator.tell("get", read);
    if (result !== "sent") this.#tickets.refuse(ticket, result);
  }

  /** Like `put`, but faster, because it needs no promise. */
  submitPut(
    key: Uint8Array,
    value: Uint8Array | null,
    options: SubmitPutOptions,
    done: Done<PutOutcome>,
    deadline: number = this.deadlineOf(options),
  ): void {
    const { isPatient = false, isStrict = false } = this.manner;
    const ticket = this.#open(deadline, true, done);
    // The fields are listed one by one, because `...options` takes several times as long.
    const result = this.#coordinator.tell("put", {
      key,
      value,
      crc32c: value === null ? 0 : crc32c(value),
      context: options.context ?? null,
      w: options.w ?? 0,
      sloppy: isStrict ? false : options.sloppy,
      isOnce: isStrict,
      patient: options.patient ?? isPatient,
      replace: options.replace,
      ttlMs: options.ttlMs,
      expiresMs: options.expiresMs,
      contentType: options.contentType,
      writtenAtMs: options.writtenAtMs,
      adds: options.adds,
      afterMs: options.afterMs,
      readMs: options.readMs,
      requestId: options.requestId ?? this.requestId(),
      forwarded: false,
      origin: this.context.self.address,
      ticket,
      deadline,
      trace: options.trace ?? this.context.tracer.begin(),
    });
    if (result !== "sent") this.#tickets.refuse(ticket, result);
  }

  /** The deadline of a request that begins now, on the local monotonic clock. */
  deadlineOf({ timeoutMs = LIMITS.defaultDeadlineMs }: Pick<GetRequestOptions, "timeoutMs">): number {
    return this.context.environment.clock.now() + Math.min(timeoutMs, LIMITS.deadlineMs);
  }

  /** Returns a new request id. */
  requestId(): RequestId {
    putU32(this.#id, putU16(this.#id, REQUEST_PREFIX_BYTES, ++this.#ids / 2 ** 32), this.#ids);
    return toHex(this.#id);
  }

  answer({ ticket, outcome }: { readonly ticket: number; readonly outcome: GetOutcome | PutOutcome }): void {
    this.#tickets.answer(ticket, outcome);
  }

  abandon(): void {
    this.#tickets.abandon();
  }

  sweep(): void {
    this.#tickets.sweep(this.context.environment.clock.now());
  }

  /** Registers a new request, and returns the number (ticket) by which the coordinator's answer will refer to it. */
  #open(deadline: number, isWrite: boolean, done: Done<never>): number {
    const waiter = { answer: (_: unknown, outcome: GetOutcome | PutOutcome) => done(outcome as never) };
    return this.#tickets.open({ waiter, number: 0, deadline, sizeBytes: 0, isWrite });
  }
}
