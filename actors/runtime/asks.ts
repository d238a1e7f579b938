/**
 * The asks of a node: the messages whose senders wait for a reply. They are kept in a table of limited size. Each
 * ask has a number, and its reply has the same number.
 *
 * Every ask ends exactly once: with a reply, a failure, its deadline, its abort signal, or the end of the actor
 * that asked. The numbers begin at a random value and wrap at 2^32. So if the process restarts, a late reply to an
 * old ask is hardly ever mistaken for the reply to a new ask.
 */

import type { Clock, Random, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type Address, AskError, type AskErrorCode, type AskOptions, type Envelope } from "./messages.ts";

/** A sender that waits for the reply to its message. The sender may be on this node or on another node. */
export interface Asker {
  /** Whether the sender still waits for the reply. */
  waiting(): boolean;
  /** Give the reply to the sender. Does nothing if the sender no longer waits. */
  answer(body: unknown): void;
  /** Tell the sender that there will be no reply. Does nothing if the sender no longer waits. */
  fail(code: AskErrorCode): void;
}

/** An ask (a request that expects a reply) sent by this node. It stays in the {@link Asks} table until it ends. */
export class PendingAsk implements Asker {
  /** When the ask times out, on the local monotonic clock. */
  readonly deadline: number;
  readonly #reply = Promise.withResolvers<unknown>();
  readonly #timer: Timer;
  readonly #signal: AbortSignal | undefined;

  /** @param owner the actor instance that waits for the reply; undefined if the sender is not an actor */
  constructor(
    readonly asks: Asks,
    readonly clock: Clock,
    readonly id: number,
    readonly to: Address,
    readonly kind: string,
    { timeoutMs, signal }: AskOptions,
    readonly owner: object | undefined,
  ) {
    this.deadline = clock.now() + timeoutMs;
    this.#timer = clock.after(timeoutMs, () => this.fail("timeout"));
    this.#signal = signal;
    signal?.addEventListener("abort", this.#onAbort);
  }

  get promise(): Promise<unknown> {
    return this.#reply.promise;
  }

  waiting(): boolean {
    return this.asks.find(this.id) === this && this.clock.now() < this.deadline;
  }

  answer(body: unknown): void {
    if (this.#end()) this.#reply.resolve(body);
  }

  fail(code: AskErrorCode): void {
    if (this.#end()) this.#reply.reject(new AskError(code, this.to, this.kind));
  }

  readonly #onAbort = (): void => this.fail("aborted");

  #end(): boolean {
    if (!this.asks.remove(this)) return false;
    this.#timer.cancel();
    this.#signal?.removeEventListener("abort", this.#onAbort);
    return true;
  }
}

/** A sender on another node that waits for the reply to its message. The reply is sent to that node in an envelope. */
export class RemoteAsker implements Asker {
  #ended = false;

  constructor(
    readonly question: Envelope,
    readonly clock: Clock,
    readonly send: (envelope: Envelope) => void,
  ) {}

  waiting(): boolean {
    const { deadline } = this.question;
    return !this.#ended && (deadline === undefined || this.clock.now() < deadline);
  }

  answer(body: unknown): void {
    this.#end({ body });
  }

  fail(code: AskErrorCode): void {
    this.#end({ body: undefined, failure: code });
  }

  #end(answer: Pick<Envelope, "body" | "failure">): void {
    if (!this.waiting()) return;
    this.#ended = true;
    const { from, to, ask } = this.question;
    if (ask !== undefined) this.send({ to: from, from: to, kind: "", ask, ...answer });
  }
}

/** The table of all asks of one node: the messages whose senders wait for a reply. */
export class Asks {
  readonly #pending = new Map<number, PendingAsk>();
  #lastId: number;

  /** Create an empty table for at most `limit` pending requests. `random` chooses the first request id. */
  constructor(readonly clock: Clock, random: Random, readonly limit: number = LIMITS.asks) {
    this.#lastId = random.integer(2 ** 32);
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Register a request that expects a reply. Returns undefined if the table is full. The timeout must be finite. */
  open(to: Address, kind: string, options: AskOptions, owner?: object): PendingAsk | undefined {
    if (!Number.isFinite(options.timeoutMs)) {
      throw new RangeError(`ask "${kind}": timeoutMs must be a finite number, not ${options.timeoutMs}`);
    }
    if (this.#pending.size >= this.limit) return undefined;
    do this.#lastId = (this.#lastId + 1) >>> 0; while (this.#pending.has(this.#lastId));
    const ask = new PendingAsk(this, this.clock, this.#lastId, to, kind, options, owner);
    this.#pending.set(ask.id, ask);
    return ask;
  }

  find(id: number): PendingAsk | undefined {
    return this.#pending.get(id);
  }

  /** Remove a pending request from the table. Returns false if it was already removed. */
  remove(ask: PendingAsk): boolean {
    return this.find(ask.id) === ask && this.#pending.delete(ask.id);
  }

  /** Pass a reply to its pending request. Returns false if there is no such request, or if the wrong actor replied. */
  settle(answer: Envelope): boolean {
    const ask = answer.ask === undefined ? undefined : this.find(answer.ask);
    if (ask?.to.node !== answer.from.node || ask.to.actor !== answer.from.actor) return false;
    if (answer.failure !== undefined) ask.fail(answer.failure);
    else ask.answer(answer.body);
    return true;
  }

  /** Fail all pending requests of the actor instance `owner` with `aborted`. Without `owner`, fail all requests. */
  abort(owner?: object): void {
    for (const ask of [...this.#pending.values()]) {
      if (owner === undefined || ask.owner === owner) ask.fail("aborted");
    }
  }
}
