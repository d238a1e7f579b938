/** The types for writing an actor: {@link ActorSpec} describes it, and {@link ActorContext} connects it to its node. */

import type { Environment, Log, Timer } from "../../storage/env/environment.ts";
import type {
  Accepting,
  Address,
  Body,
  Directory,
  Handlers,
  Kind,
  Name,
  Protocol,
  Ref,
  RefMaker,
  Serving,
} from "./messages.ts";
import type { Tracer } from "./tracing.ts";

/**
 * Describes how to create an actor. The supervisor calls `start` again for each restart. The state of the actor lives
 * in the closure of `start`, so a restarted actor has only the state that it reads from disk.
 */
export interface ActorSpec<P extends Protocol, D extends Directory = Directory> {
  /** The actor's name, for which the directory `D` must list the protocol `P`. No other actor may have this name. */
  readonly name: Serving<D, P>;
  /** How many messages may wait in the mailbox. Default `LIMITS.mailbox`. */
  readonly mailboxCapacity?: number;
  /** Whether queued messages survive a crash, to be handled by the restarted actor. Default false. */
  readonly keepsMailbox?: boolean;
  /**
   * Whether the actor handles further messages while an async handler is still running. Set this for a stateless actor
   * that waits for other actors. If a handler of a reentrant actor rejects with an `AskError`, the actor does not
   * crash: only the sender of the message gets an error, which is `timeout` if the other actor was busy. Default false.
   */
  readonly reentrant?: boolean;
  /**
   * Create an instance of the actor and return its handlers. While the returned promise is pending, messages wait in
   * the mailbox, and the supervisor does not start the next actor. If `start` throws or rejects, the start has failed.
   */
  start(context: ActorContext<P, D>): Handlers<P> | Promise<Handlers<P>>;
}

/** An {@link ActorSpec} for any actor of the directory `D`. */
export interface AnyActorSpec<D extends Directory = Directory>
  extends Omit<ActorSpec<Protocol>, "name" | "start"> {
  /** See {@link ActorSpec.name}. */
  readonly name: Name<D>;
  /** See {@link ActorSpec.start}. */
  start(context: never): object;
}

/**
 * Gives one instance of an actor access to everything outside it. When the instance stops or crashes, its timers are
 * cancelled, and its pending `ask` calls reject with `aborted`. It can still send messages until its `onStop` tasks are
 * done. Messages that it sends after that are dropped, so a late callback cannot affect the restarted actor.
 */
export interface ActorContext<P extends Protocol, D extends Directory = Directory> {
  /** A ref to this actor. */
  readonly self: Ref<P> & { readonly address: Address<Accepting<D, P>> };
  /** The clock, random numbers, the disk and the network. */
  readonly environment: Environment;
  /** The node's log. Every line also has the actor's name. */
  readonly log: Log;
  /** Records the spans of traced requests. */
  readonly tracer: Tracer;
  /** Shares the time of the event loop among clients. */
  readonly scheduler: ClientScheduler;
  /** Return a ref with which this actor sends messages to `to`: an address, or the name of an actor of this node. */
  readonly ref: RefMaker<D>;
  /** Send this actor a message after `delayMs`, even if its mailbox is full. Cancelling the timer prevents it. */
  after<K extends Kind<P>>(delayMs: number, kind: K, body: Body<P, K>): Timer;
  /**
   * Send a message to an actor of this node, even if its mailbox is full. Use it only for rare messages, such as a
   * new version of the ring. Never use it for messages whose number grows with the load.
   */
  announce<N extends Name<D>, K extends Kind<D[N]>>(actor: N, kind: K, body: Body<D[N], K>): void;
  /**
   * Run `task` when this instance stops or crashes, before the actor is restarted. The task that was registered
   * last runs first, and each task is awaited before the next one runs. Errors are logged. Tasks may still send
   * messages to other actors. If all tasks have already run, `task` runs at once.
   */
  onStop(task: (hasCrashed: boolean) => void | Promise<void>): void;
  /**
   * Defer the message that is being handled: its handler's result is not sent as the reply, and the actor continues
   * with other messages. Call the returned function to resume the message with `handler`, ahead of those in the
   * mailbox. `isAwaited` is false if the sender has stopped waiting. If the actor crashes, a deferred message fails
   * like those in the mailbox. Not for reentrant actors.
   */
  setAside(): (handler: (isAwaited: boolean) => unknown) => void;
  /** Crash the actor from a callback outside a handler. Ignored if this instance has already stopped or crashed. */
  crash(error: unknown): void;
}

/** Shares the event loop's time fairly among clients. A client is identified by a number, such as its connection's. */
export interface ClientScheduler {
  /**
   * Runs a short task outside a handler: at once if this turn of the event loop has time left, and otherwise later.
   * Clients with waiting tasks take turns.
   */
  inSlice<T>(client: number, task: () => T): T | Promise<Awaited<T>>;
  /**
   * Calls `onGranted`, possibly at once, when the client may run one long task. The caller must call the permit's
   * `end`.
   */
  askForPermit(client: number, onGranted: () => void): LongWorkPermit;
}

/** The right to run one long task, or a place in the queue for it. */
export interface LongWorkPermit {
  /** Releases the permit, or leaves the queue if it was not granted yet. Further calls do nothing. */
  end(): void;
}
