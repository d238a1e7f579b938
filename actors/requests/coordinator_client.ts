/**
 * Sends requests to the coordinator of this node, and returns their outcomes as promises. Any actor can use it.
 * Requests from clients take a faster path without promises.
 */

import type {
  CoordinatorProtocol,
  GetOutcome,
  GetRequest,
  OriginProtocol,
  PutOutcome,
  PutRequest,
} from "../coordinator/protocol.ts";
import type { RequestId } from "../objects/ids.ts";
import type { ActorContext } from "../runtime/actor.ts";
import { toHex } from "../runtime/bytes.ts";
import { crc32c } from "../runtime/crc32c.ts";
import { LIMITS } from "../runtime/limits.ts";
import type { Ref } from "../runtime/protocol.ts";
import { Tickets } from "./tickets.ts";

export interface GetTerms extends Pick<GetRequest, "sloppy" | "patient"> {
  /** How many replicas must answer. Default: the node's R. */
  readonly r?: number;
  /** How long to wait for the answer. Default 5 seconds, at most a minute. */
  readonly timeoutMs?: number;
}

/** The fields of a write that a caller can choose. */
type Chosen = "w" | "replace" | "ttlMs" | "expiresMs" | "contentType" | "ageMs" | "adds";

export interface PutTerms extends Omit<GetTerms, "r">, Partial<Pick<PutRequest, Chosen>> {
  /** The context from an earlier answer. The write replaces the versions that this answer contained. */
  readonly context?: Uint8Array;
}

/** The parts of an actor's context that {@link CoordinatorClient} uses. */
export type ClientContext = Pick<ActorContext<OriginProtocol>, "self" | "environment" | "tracer" | "ref">;

/** Sends requests for an actor, which must pass its `answer` messages to this object and regularly call `sweep`. */
export class CoordinatorClient {
  readonly #coordinator: Ref<CoordinatorProtocol>;
  readonly #tickets: Tickets;
  readonly #idPrefix: string;
  #ids = 0;

  /** @param isPatient whether all requests wait until their deadline for nodes that do not answer */
  constructor(readonly context: ClientContext, readonly isPatient = false) {
    const { random } = context.environment;
    this.#coordinator = context.ref<CoordinatorProtocol>("coordinator");
    this.#tickets = new Tickets(random);
    this.#idPrefix = toHex(random.bytes(10));
  }

  /** Read a key. Never rejects. */
  get(key: Uint8Array, { r = 0, sloppy, timeoutMs, patient }: GetTerms = {}): Promise<GetOutcome> {
    return new Promise((resolve) => {
      const sent = this.#open(timeoutMs, false, resolve);
      const read = { key, r, ...sent, patient: patient ?? this.isPatient };
      const result = this.#coordinator.tell("get", sloppy === undefined ? read : { ...read, sloppy });
      if (result !== "sent") this.#tickets.refuse(sent.ticket, result);
    });
  }

  /** Returns a new request id. Writes with the same id take effect only once. */
  requestId(): RequestId {
    return this.#idPrefix + (++this.#ids).toString(16).padStart(12, "0");
  }

  /** Write a key, or delete it if `value` is null. Never rejects. */
  put(
    key: Uint8Array,
    value: Uint8Array | null,
    terms: Omit<PutTerms, "context"> & {
      readonly context?: Uint8Array | null;
      readonly requestId?: RequestId;
    },
  ): Promise<PutOutcome> {
    return new Promise((resolve) => {
      const { origin, ticket, deadline, trace } = this.#open(terms.timeoutMs, true, resolve);
      const write = {
        ...terms,
        key,
        value,
        crc32c: value === null ? 0 : crc32c(value),
        context: terms.context ?? null,
        w: terms.w ?? 0,
        requestId: terms.requestId ?? this.requestId(),
        patient: terms.patient ?? this.isPatient,
        forwarded: false,
        origin,
        ticket,
        deadline,
      };
      const result = this.#coordinator.tell("put", trace === undefined ? write : { ...write, trace });
      if (result !== "sent") this.#tickets.refuse(ticket, result);
    });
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

  /** Give a new request its number (ticket). Returns the fields that every request to the coordinator has. */
  #open(
    timeoutMs: number = LIMITS.defaultDeadlineMs,
    isWrite: boolean,
    resolve: (outcome: never) => void,
  ): Pick<GetRequest, "origin" | "ticket" | "deadline" | "trace"> {
    const { environment: { clock }, self, tracer } = this.context;
    const deadline = clock.now() + Math.min(timeoutMs, LIMITS.deadlineMs);
    const waiter = { answer: (_: unknown, outcome: GetOutcome | PutOutcome) => resolve(outcome as never) };
    const ticket = this.#tickets.open({ waiter, number: 0, deadline, sizeBytes: 0, isWrite });
    const trace = tracer.begin();
    const sent = { origin: self.address, ticket, deadline };
    return trace === undefined ? sent : { ...sent, trace };
  }
}
