/**
 * The permanent part of an actor. A supervisor may restart an actor many times, and each start creates a new instance.
 * The cell stays the same, so refs stay valid, and messages wait while no instance is running.
 */

import type { AnyActorSpec } from "./actor.ts";
import type { Asker, Asks } from "./asks.ts";
import type { Environment, Log } from "../../storage/env/environment.ts";
import { type Handler, Instance, type ResumedMessage } from "./instance.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { DeadLetters } from "./dead_letters.ts";
import { Queue } from "./queue.ts";
import { type Address, AskError, type Envelope, type TellResult } from "./messages.ts";
import type { Runnable, Scheduler } from "./scheduler.ts";
import type { Tracer } from "./tracing.ts";
import { type Child, errorMessage } from "./supervisor.ts";

/** The log message for an actor that crashed. Tests of simulated clusters look for this text in the log. */
export const CRASHED = "actor crashed";

/** A message in a mailbox. */
export interface QueuedMessage {
  readonly kind: string;
  readonly body: unknown;
  /** The actor that sent the message. Undefined if the sender is not an actor. */
  readonly from: Address | undefined;
  /** The sender that waits for the reply. Null or absent if no reply is expected. */
  readonly asker?: Asker | null;
}

/** The parts of an actor system that its actors and refs use. */
export interface Host {
  readonly node: string;
  readonly environment: Environment;
  readonly tracer: Tracer;
  readonly asks: Asks;
  readonly deadLetters: DeadLetters;
  readonly scheduler: Scheduler;
  find(actor: string): Cell | undefined;
  /** Hand an envelope to the transport. If the transport does not accept it, count it as lost and return false. */
  send(envelope: Envelope): boolean;
}

/** Statistics of an actor since its node was started. */
export interface ActorStats {
  /** The name of the actor. */
  readonly name: string;
  /** How often the actor was restarted. */
  readonly restarts: number;
  /** Messages that wait in the mailbox now. */
  readonly mailboxDepth: number;
  /** Messages that the actor handled. */
  readonly handled: number;
  /** Messages that were refused because the mailbox was full. */
  readonly overloaded: number;
  /** Messages that were dropped because their senders no longer waited for the reply. */
  readonly expired: number;
}

/** Maps each message kind to its handler. Inherited methods are skipped, so a message cannot invoke `constructor`. */
function handlerTable(handlers: object): ReadonlyMap<string, Handler> {
  const table = new Map<string, Handler>();
  for (const [kind, handler] of Object.entries(handlers)) {
    if (typeof handler === "function") table.set(kind, handler.bind(handlers));
  }
  if (table.size === 0) throw new TypeError("the `start` of an actor must return its message handlers");
  return table;
}

/** The permanent part of one actor: its name, its mailbox, and a reference to the instance that runs now. */
export class Cell implements Child, Runnable {
  readonly name: string;
  readonly address: Address;
  readonly #host: Host;
  readonly #spec: AnyActorSpec;
  readonly #log: Log;
  readonly #mailbox: Queue<QueuedMessage>;
  #instance: Instance | undefined;
  #onCrash: (error: unknown) => void = () => {};
  /** Whether the scheduler has this actor in its queue, or is running it now. */
  #ready = false;
  /** Whether the actor was stopped and will not be started again. */
  #closed = false;
  #starts = 0;
  #handled = 0;
  #overloaded = 0;
  #expired = 0;

  constructor(host: Host, spec: AnyActorSpec) {
    this.name = spec.name;
    this.address = { node: host.node, actor: spec.name };
    this.#host = host;
    this.#spec = spec;
    this.#log = host.environment.log.with({ actor: spec.name });
    this.#mailbox = new Queue(spec.mailboxCapacity ?? LIMITS.mailbox);
  }

  stats(): ActorStats {
    return {
      name: this.name,
      restarts: Math.max(0, this.#starts - 1),
      mailboxDepth: this.#mailbox.length,
      handled: this.#handled,
      overloaded: this.#overloaded,
      expired: this.#expired,
    };
  }

  /** Put a message into the mailbox, unless it is full. */
  accept(message: QueuedMessage): TellResult {
    if (this.#closed) {
      this.#host.deadLetters.add(this.address, message.kind, "no-actor");
      return "dead";
    }
    if (!this.#mailbox.offer(message)) {
      this.#overloaded++;
      return "overloaded";
    }
    if (!this.#ready) this.#wake();
    return "sent";
  }

  /** Put a message into the mailbox, even if it is full. */
  force(message: QueuedMessage): void {
    if (this.#closed) return this.#host.deadLetters.add(this.address, message.kind, "no-actor");
    this.#mailbox.force(message);
    this.#wake();
  }

  /** Let an instance handle a message that it has set aside. Does nothing if the instance has ended. */
  resume(instance: Instance, message: ResumedMessage): void {
    if (!instance.alive) return;
    instance.resumed.force(message);
    this.#wake();
  }

  async start(onCrash: (error: unknown) => void): Promise<void> {
    const instance = new Instance(this, this.#host, this.#log);
    this.#instance = instance;
    this.#onCrash = onCrash;
    this.#starts++;
    try {
      const starting = (async () => await this.#spec.start(instance.context() as never))();
      const handlers = await Promise.race([instance.ended.promise, starting]);
      if (!instance.alive) await instance.ended.promise; // rejects, because the instance has ended
      instance.handlers = handlerTable(handlers);
    } catch (error) {
      this.#end(instance, error);
      throw error;
    }
    this.#wake();
  }

  /** Stop the actor, without waiting for a handler that still runs; see {@link Child.stop}. */
  async stop(forGood: boolean): Promise<void> {
    this.#closed ||= forGood;
    if (this.#instance === undefined) return this.#flush();
    this.#end(this.#instance, new Error(`actor ${this.name} was stopped`));
    if (forGood) this.#flush();
    await this.#instance.cleaned;
  }

  /** Crash the running instance of the actor. Does nothing if no instance is running. */
  crash(error: unknown): void {
    if (this.#instance !== undefined) this.fail(this.#instance, error);
  }

  /** Handle the crash of an instance. If the instance has already ended, the error is only logged. */
  fail(instance: Instance, error: unknown): void {
    if (!instance.alive) {
      this.#log.debug("an actor failed after it had ended", { error: errorMessage(error) });
      return;
    }
    instance.hasCrashed = true;
    this.#end(instance, error);
    if (instance.handlers === undefined) return; // start() reports the error
    this.#log.error(CRASHED, { error: errorMessage(error), stack: (error as Error)?.stack });
    this.#onCrash(error);
  }

  run(limit: number): void {
    let handled = 0;
    while (handled < limit && this.#canRun()) {
      const instance = this.#instance as Instance;
      if (instance.resumed.length > 0) this.#handleResumed(instance, instance.resumed.take()!);
      else if (this.#mailbox.length > 0) this.#handle(instance, this.#mailbox.take()!);
      else break;
      handled++;
      if (!this.#host.scheduler.onHandled()) break;
    }
    this.#handled += handled;
    this.#ready = false;
    this.#wake();
  }

  #canRun(): boolean {
    const instance = this.#instance;
    return instance !== undefined && instance.alive && !instance.waiting && instance.handlers !== undefined;
  }

  #wake(): void {
    if (this.#ready || !this.#canRun()) return;
    if (this.#mailbox.length === 0 && this.#instance!.resumed.length === 0) return;
    this.#ready = true;
    this.#host.scheduler.ready(this);
  }

  #handle(instance: Instance, message: QueuedMessage): void {
    const { kind, asker = null } = message;
    if (asker !== null && !asker.waiting()) {
      this.#expired++;
      return;
    }
    const handler = instance.handlers?.get(kind);
    if (handler === undefined) {
      this.#host.deadLetters.add(this.address, kind, "no-handler");
      asker?.fail("dead");
      return;
    }
    this.#call(instance, asker, handler, message.body, message.from);
  }

  #handleResumed(instance: Instance, { handler, asker }: ResumedMessage): void {
    if (asker !== null) instance.aside.delete(asker);
    const isAwaited = asker?.waiting() ?? true;
    if (!isAwaited) this.#expired++;
    this.#call(instance, isAwaited ? asker : null, handler as Handler, isAwaited);
  }

  #call(instance: Instance, asker: Asker | null, handler: Handler, body: unknown, from?: Address): void {
    if (asker !== null) instance.asker = asker;
    try {
      const reply = handler(body, from);
      if (reply instanceof Promise) this.#await(instance, reply);
      else if (asker !== null) this.#finish(instance, reply);
    } catch (error) {
      this.fail(instance, error);
    }
  }

  #await(instance: Instance, reply: Promise<unknown>): void {
    if (this.#spec.reentrant) return this.#awaitAside(instance, reply);
    instance.waiting = true;
    const done = (value: unknown) => {
      instance.waiting = false;
      this.#finish(instance, value);
      this.#wake();
    };
    reply.then(done, (error) => this.fail(instance, error));
  }

  /**
   * Wait for the promise of a reentrant actor's handler. In the meantime, the actor handles other messages. If the
   * promise rejects with an `AskError`, only the sender of this message gets an error, and the actor does not crash.
   */
  #awaitAside(instance: Instance, reply: Promise<unknown>): void {
    const asker = instance.asker;
    instance.asker = null;
    if (asker !== null) instance.aside.add(asker);
    const done = (value: unknown) => {
      if (asker !== null && instance.aside.delete(asker)) this.#answer(instance, asker, value);
    };
    const failed = (error: unknown) => {
      if (!(error instanceof AskError)) return this.fail(instance, error);
      // Report `overloaded` as `timeout`, because `overloaded` would tell the sender that this handler never ran.
      if (asker !== null && instance.aside.delete(asker)) asker.fail(error.isBusy ? "timeout" : "crashed");
    };
    reply.then(done, failed);
  }

  #finish(instance: Instance, reply: unknown): void {
    const { asker } = instance;
    instance.asker = null;
    this.#answer(instance, asker, reply);
  }

  /** Give a reply to the sender that waits for it. The actor crashes if the reply cannot be sent. */
  #answer(instance: Instance, asker: Asker | null, reply: unknown): void {
    try {
      asker?.answer(reply);
    } catch (error) {
      this.fail(instance, error);
    }
  }

  #end(instance: Instance, reason: unknown): void {
    if (!instance.alive) return;
    instance.end(reason);
    if (!this.#spec.keepsMailbox) this.#flush();
  }

  /** Empty the mailbox. Senders that wait for a reply get an error. Other messages are counted as dead letters. */
  #flush(): void {
    for (let message = this.#mailbox.take(); message !== undefined; message = this.#mailbox.take()) {
      if (message.asker) message.asker.fail(this.#closed ? "dead" : "crashed");
      else this.#host.deadLetters.add(this.address, message.kind, this.#closed ? "no-actor" : "crashed");
    }
  }
}
