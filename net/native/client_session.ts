/** The connection of one client. Its requests become messages to the coordinator, and the answers are sent back. */

import type { Role, User } from "../../actors/messages/users.ts";
import {
  type CoordinatorProtocol,
  definitely,
  type GetOutcome,
  type PutBody,
  type PutOutcome,
} from "../../actors/messages/coordinator_protocol.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import type { ListedItems } from "../../actors/messages/listing_protocol.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Recent } from "../../storage/util/recent.ts";
import type { Ref } from "../../actors/runtime/messages.ts";
import type { Traced } from "../../actors/runtime/tracing.ts";
import type { Channel } from "../wire/channel.ts";
import { writeOutcome } from "../wire/wire_codec.ts";
import type { Connections } from "./connections.ts";
import { type Frame, WireError } from "../wire/frames/frame.ts";
import { ADMIN, ADMIN_REPLY, type AdminReply } from "../wire/messages/control.ts";
import { PING, PONG } from "../wire/messages/handshake_messages.ts";
import { askOperator } from "./operator_requests.ts";
import { askLead, BAD_CONTEXT, checkAccess, sealedItems, STOPPING } from "../../actors/kv/kv.ts";
import { validateValue } from "../../actors/kv/validate.ts";
import { readMessage } from "../wire/messages/message.ts";
import { GET, PUT } from "../wire/messages/key_messages.ts";
import type { Ticket } from "../../actors/kv/pending_requests.ts";
import { InFlight, Window } from "../wire/window.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";

/** While backpressure keeps the node from reading a client's requests, it sends a pong this often as a sign of life. */
const ALIVE_MS = 50;

export class ClientSession {
  /** The user who has logged in. Null if the client need not log in: such a client may do everything. */
  readonly user: User | null;
  readonly #coordinator: Ref<CoordinatorProtocol>;
  readonly #inFlight = new InFlight();
  readonly #window = new Window();
  /** Maps each recent write's request number to its timeout. A frame that repeats both values is a duplicate. */
  readonly #puts = new Recent<number, number>(LIMITS.requestsPerConnection);
  #wake: (() => void) | null = null;

  constructor(
    readonly channel: Channel,
    readonly context: Pick<NodeContext, "environment" | "log" | "tracer" | "ref" | "crash">,
    readonly owner: Connections,
  ) {
    this.#coordinator = context.ref("coordinator");
    this.user = channel.user as User | undefined ?? null;
  }

  get inFlight(): number {
    return this.#inFlight.count;
  }

  onFrame(frame: Frame): void {
    switch (frame.message) {
      case GET.number:
        return this.#onGet(frame);
      case PUT.number:
        return this.#onPut(frame);
      case ADMIN.number:
        return this.#onAdmin(frame);
      case PING.number:
        readMessage(PING, frame);
        return void this.channel.send(PONG, { number: frame.number }, null);
      default:
        throw new WireError("unexpected-message", `clients may not send message number ${frame.message}`);
    }
  }

  /** If the session can take no more requests now, returns a promise that resolves when it can. */
  pause(): Promise<void> | null {
    return this.#full() ? this.#untilRoom() : null;
  }

  /** Called when the channel closes. Wakes the session if it is paused by backpressure. */
  onClose(): void {
    this.#wake?.();
  }

  answer({ number, sizeBytes, isWrite }: Ticket, outcome: GetOutcome | PutOutcome): void {
    this.#inFlight.end(sizeBytes, bytesOf(outcome));
    this.#reply(number, isWrite, outcome);
    this.#wake?.();
  }

  #full(): boolean {
    return this.#inFlight.isFull(this.#window.size, this.channel.queuedBytes);
  }

  async #untilRoom(): Promise<void> {
    const timer = this.#sayAlive();
    while (this.#full() && this.channel.closed === null) {
      if (this.channel.queuedBytes >= LIMITS.clientOutputBytes) await this.channel.flushed();
      else await new Promise<void>((resolve) => this.#wake = resolve);
    }
    timer.cancel();
    this.#wake = null;
  }

  /** Send pongs regularly until the timer is cancelled. Needed during backpressure, when the session reads no pings. */
  #sayAlive(): Timer {
    const { clock } = this.context.environment;
    const say = () => {
      if (this.channel.queuedBytes === 0) this.channel.send(PONG, { number: 0 }, null);
      timer = clock.after(ALIVE_MS, say);
    };
    let timer = clock.after(ALIVE_MS, say);
    return { cancel: () => timer.cancel() };
  }

  #onGet(frame: Frame): void {
    const { number, deadline, trace = this.context.tracer.begin() } = frame;
    const { key, r, sloppy } = readMessage(GET, frame);
    const refusal = this.#refusalOf(key, "read");
    if (refusal) return this.#reply(number, false, refusal);
    const ticket = this.#open(number, deadline, key.length, false);
    const request = { key, r, sloppy, patient: false, origin: this.owner.address, ticket, deadline };
    const result = this.#coordinator.tell("get", this.#traced(request, trace));
    if (result !== "sent") this.owner.tickets.refuse(ticket, result);
  }

  #onPut(frame: Frame): void {
    const { number, remainingMs, deadline, trace = this.context.tracer.begin() } = frame;
    const body = readMessage(PUT, frame);
    const { key, value, context } = body;
    // The same frame has arrived before. Ignore it, because this write is already under way or answered.
    if (this.#puts.get(number) === remainingMs) return;
    this.#puts.set(number, remainingMs);
    const opened = context && this.owner.seal.open(context);
    const refusal = this.#refusalOf(key, "write") ?? checkValue(value, body.crc32c) ??
      (context && !opened ? BAD_CONTEXT : null);
    if (refusal) return this.#reply(number, true, refusal);
    if (body.adds) return this.#onIncrement(number, deadline, body, trace);
    const sizeBytes = key.length + (value?.length ?? 0) + (context?.length ?? 0);
    const ticket = this.#open(number, deadline, sizeBytes, true);
    const request = {
      ...body,
      context: opened,
      // Clients may not set `forwarded` and `asStandIn`: only coordinators forward writes.
      forwarded: false,
      asStandIn: false,
      origin: this.owner.address,
      ticket,
      deadline,
    };
    const result = this.#coordinator.tell("put", this.#traced(request, trace));
    if (result !== "sent") this.owner.tickets.refuse(ticket, result);
  }

  /** Send an increment to the actor `lead`, which routes all increments of a key to one node to run them in order. */
  #onIncrement(number: number, deadline: number, { key, value }: PutBody, trace: Traced["trace"]): void {
    const { clock } = this.context.environment;
    const timeoutMs = deadline - clock.now();
    const amount = decodeUtf8(value ?? new Uint8Array(0));
    const change = { kind: "increment", amount, isWhole: false } as const;
    this.#inFlight.begin(0);
    const lead = this.context.ref("lead");
    const { span } = this.context.tracer.follow<Traced>("increment", { trace });
    span?.set({ origin: this.owner.address.actor, client: this.channel.remote });
    void askLead(lead, { key, change, timeoutMs }, span).then((outcome) => {
      span?.end(outcome.ok ? null : `${outcome.code}: ${outcome.message}`);
      this.#inFlight.end(0);
      if (!outcome.ok) this.#reply(number, true, outcome);
      else {
        const { answer, context } = outcome;
        const sum = { value: answer!, crc32c: crc32c(answer!), writtenMs: Math.trunc(clock.wall()) };
        this.#reply(number, true, { ok: true, values: [sum], context });
      }
      this.#wake?.();
    }).catch(this.context.crash);
  }

  /** If a request is traced, adds the trace context and the client's address to it. */
  #traced<T>(request: T, trace: Traced["trace"]): T {
    return trace ? { ...request, trace, client: this.channel.remote } : request;
  }

  #open(number: number, deadline: number, sizeBytes: number, isWrite: boolean): number {
    this.#inFlight.begin(sizeBytes);
    return this.owner.tickets.open({ waiter: this, number, deadline, sizeBytes, isWrite });
  }

  #refusalOf(key: Uint8Array, role: Role): Failure | null {
    return this.owner.isDraining ? STOPPING : checkAccess(this.user, role, key);
  }

  #reply(number: number, isWrite: boolean, outcome: GetOutcome | PutOutcome): void {
    const { writer } = this.channel;
    this.owner.metrics.count(isWrite, outcome);
    if (this.channel.closed !== null) return;
    if (outcome.ok) outcome = this.owner.seal.sealed(outcome);
    const reads = outcome.ok && "values" in outcome;
    if (reads && this.channel.queuedBytes > LIMITS.clientOutputMaxBytes) {
      outcome = definitely("overloaded", "this client does not read its answers");
    }
    if (!writeOutcome(writer, { ticket: number, outcome })) {
      const message = `the values do not fit a message of ${LIMITS.messageBytes} bytes`;
      writeOutcome(writer, { ticket: number, outcome: definitely("too-large", message) });
    }
    this.#window.onAnswer(); // also after a refusal, which the client counts as an answer
    this.channel.flush();
  }

  #onAdmin(frame: Frame): void {
    const { number, deadline } = frame;
    const { kind, body } = readMessage(ADMIN, frame);
    const timeoutMs = deadline - this.context.environment.clock.now();
    this.#inFlight.begin(0);
    const sender = { remote: this.channel.host, user: this.user };
    const isCurrent = (user: User) => this.owner.isCurrent(user);
    void askOperator(this.context, { sender, isCurrent, kind, body, timeoutMs }).then((answer) => {
      this.#inFlight.end(0);
      const reply = kind === "items" && answer.ok
        ? { ...answer, reply: sealedItems(answer.reply as ListedItems | Failure, this.owner.seal) }
        : answer;
      // The request may have changed the membership. If so, send clients the new member list before the reply.
      this.owner.tellAbout();
      this.#sendAdminReply(number, kind, reply);
      this.#wake?.();
    }).catch(this.context.crash);
  }

  #sendAdminReply(number: number, kind: string, reply: AdminReply): void {
    const failed = (message: string): AdminReply => ({ ok: false, code: "crashed", message });
    try {
      if (this.channel.send(ADMIN_REPLY, { number }, reply) || this.channel.closed !== null) return;
      this.channel.send(ADMIN_REPLY, { number }, failed("the answer does not fit a message"));
    } catch (error) {
      // A bug in one answer must not crash the listener, which serves other clients too.
      this.context.log.error("an answer cannot be encoded", { kind, error });
      this.channel.send(ADMIN_REPLY, { number }, failed("the answer cannot be encoded"));
    }
  }
}

function checkValue(value: Uint8Array | null, checksum: number): Failure | null {
  const failure = validateValue(value);
  if (failure || (value ? crc32c(value) : 0) === checksum) return failure;
  return definitely("bad-request", "the value does not match its CRC-32C");
}

function bytesOf(outcome: GetOutcome | PutOutcome): number {
  if (!outcome.ok || !("values" in outcome)) return 0;
  let sizeBytes = 0;
  for (const { value } of outcome.values) sizeBytes += value.length;
  return sizeBytes;
}
