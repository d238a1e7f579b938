/** Sends requests to the coordinator of this node, and returns their outcomes. Any actor can use it. */

import type {
  CoordinatorProtocol,
  GetOutcome,
  GetRequest,
  GetRequestOptions,
  OriginProtocol,
  PutBody,
  PutOutcome,
  PutRequestOptions,
} from "../messages/coordinator_protocol.ts";
import { newRequestPrefix, REQUEST_PREFIX_BYTES, type RequestId } from "../dynamo/object/ids.ts";
import type { AtomicChange } from "../dynamo/atomic/change.ts";
import { ID_BYTES } from "../dynamo/object/layout.ts";
import { putU16, putU32, toHex } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Ref } from "../runtime/messages.ts";
import { type PendingRequest, PendingRequests } from "./pending_requests.ts";
import type { NodeContext } from "../messages/directory.ts";

/** The options of a read. Only `Kv.watch` sets `isWatched`. */
export type SubmitGetOptions = GetRequestOptions & Pick<GetRequest, "isWatched">;

/** The options of a write. Only the native client chooses the fields of `PutBody`, because it retries its writes. */
export interface SubmitPutOptions
  extends
    Omit<PutRequestOptions, "context">,
    Partial<Pick<PutBody, "context" | "requestId" | "crc32c" | "attempt" | "createBy">> {}

/** How all requests of one {@link CoordinatorClient} are made. */
export interface PortOptions {
  /** Whether requests wait for unresponsive nodes until the deadline, and not just a second. */
  readonly isPatient?: boolean;
  /** Whether only owners count for a quorum, and no stand-ins. */
  readonly isStrict?: boolean;
  /**
   * Whether the clients manage their writes, as the native client does: every write brings its request id, and the
   * client orders its writes of a key. The node then makes no request ids, and queues no writes.
   */
  readonly clientsManageWrites?: boolean;
}

/** The parts of an actor's context that {@link CoordinatorClient} uses. */
export type ClientContext = Pick<NodeContext<OriginProtocol>, "self" | "environment" | "tracer" | "ref">;

/** Sends requests to the coordinator. Its actor must pass on `answer` messages, and call `sweep` to detect timeouts. */
export class CoordinatorClient {
  readonly #coordinator: Ref<CoordinatorProtocol>;
  readonly #pending: PendingRequests;
  /** The most recent request id: a random prefix, followed by a counter. */
  readonly #id = new Uint8Array(ID_BYTES);
  #ids = 0;

  constructor(readonly context: ClientContext, readonly manner: PortOptions = {}) {
    const { random } = context.environment;
    this.#coordinator = context.ref("coordinator");
    this.#pending = new PendingRequests(random);
    if (!manner.clientsManageWrites) this.#id.set(newRequestPrefix(random));
  }

  /** Read a key. The pending has the deadline, and gets the outcome. */
  submitGet(key: Uint8Array, options: SubmitGetOptions, pending: PendingRequest<GetOutcome>): void {
    const { isPatient = false, isStrict } = this.manner;
    const trace = pending.trace ?? options.trace ?? this.context.tracer.begin();
    const number = this.#pending.open(pending);
    const result = this.#coordinator.tell("get", {
      key,
      r: options.r ?? 0,
      isLinearizable: options.isLinearizable,
      isWatched: options.isWatched,
      sloppy: isStrict ? false : options.sloppy,
      patient: options.patient ?? isPatient,
      origin: this.context.self.address,
      correlationId: number,
      deadline: pending.deadline,
      trace,
      client: trace && pending.client,
    });
    if (result !== "sent") this.#pending.refuse(number, result);
  }

  /** Write a key, or delete it if `value` is null. `context` has no seal, and takes the place of `options.context`. */
  submitPut(
    key: Uint8Array,
    value: Uint8Array | null,
    context: Uint8Array | null,
    options: SubmitPutOptions,
    pending: PendingRequest,
  ): void {
    const { isPatient = false, isStrict = false } = this.manner;
    const trace = pending.trace ?? options.trace ?? this.context.tracer.begin();
    const number = this.#pending.open(pending);
    // The fields are listed one by one, because `...options` takes several times as long.
    const result = this.#coordinator.tell("put", {
      key,
      value,
      crc32c: options.crc32c ?? (value === null ? 0 : crc32c(value)),
      context,
      w: options.w ?? 0,
      sloppy: isStrict ? false : options.sloppy,
      patient: options.patient ?? isPatient,
      kind: options.kind ?? "put",
      ttlMs: options.ttlMs,
      expiresMs: options.expiresMs,
      contentType: options.contentType,
      requestId: options.requestId ?? this.requestId(),
      attempt: options.attempt,
      createBy: options.createBy,
      forwarded: false, // only coordinators forward writes, whatever a client has sent
      origin: this.context.self.address,
      correlationId: number,
      deadline: pending.deadline,
      trace,
      client: trace && pending.client,
    });
    if (result !== "sent") this.#pending.refuse(number, result);
  }

  submitChange(key: Uint8Array, change: AtomicChange, createBy: number, pending: PendingRequest): void {
    const trace = pending.trace ?? this.context.tracer.begin();
    const correlationId = this.#pending.open(pending);
    const result = this.#coordinator.tell("change", {
      key,
      change,
      createBy,
      correlationId,
      trace,
      patient: this.manner.isPatient ?? false,
      origin: this.context.self.address,
      deadline: pending.deadline,
      client: trace && pending.client,
    });
    if (result !== "sent") this.#pending.refuse(correlationId, result);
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

  answer(
    { correlationId, outcome }: { readonly correlationId: number; readonly outcome: GetOutcome | PutOutcome },
  ): void {
    this.#pending.answer(correlationId, outcome);
  }

  abandon(): void {
    this.#pending.abandon();
  }

  sweep(): void {
    this.#pending.sweep(this.context.environment.clock.now());
  }
}
