/**
 * The mechanism by which the coordinator waits for other actors.
 *
 * A call is a procedure that reads from top to bottom: see `put.ts`. Each time that it needs other actors, it yields an
 * operation. An operation is a small state machine (Dynamo, section 5): it sends messages, collects their replies, and
 * ends with a result. The procedure then resumes with this result. All operations wait in one table, which delivers
 * their replies, and notifies them of lost peers, timer ticks and their deadline.
 *
 * Procedures are generators, and not async functions. So they run only while the actor handles a message, they die with
 * it, and they need neither a promise nor a timer.
 */

import type { Timer } from "../../../storage/env/environment.ts";
import { assert } from "../../../storage/util/assert.ts";
import { NumberMap } from "../../../storage/util/number_map.ts";
import type { PhaseResult, Procedure } from "../../dynamo/atomic/leader.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { ReadAnswer, WriteAnswer } from "../../dynamo/quorum/answers.ts";
import type { KeyOutcome } from "../../messages/coordinator_protocol.ts";
import type { VersionAnswer } from "../../messages/store_protocol.ts";
import { TICK_MS } from "../../calls/timeouts.ts";
import type { Messenger } from "./messenger.ts";

export type { Procedure };

/** A reply that is routed to an operation by its correlation id. */
export type OperationReply =
  | { readonly kind: "read"; readonly answer: ReadAnswer }
  | { readonly kind: "write"; readonly answer: WriteAnswer }
  | { readonly kind: "created"; readonly answer: VersionAnswer }
  | { readonly kind: "phase"; readonly answer: PhaseResult<object> }
  | { readonly kind: "outcome"; readonly answer: KeyOutcome };

/** What the methods of an {@link Operation} return while it is still waiting for its result. */
export const PENDING = undefined;

/**
 * A state machine that a procedure waits for. Each method returns the result `T` if the operation has completed, and
 * otherwise {@link PENDING}. Once it has returned a result, an operation is not called again.
 */
export interface Operation<T> {
  /** When {@link Operation.expire} is called, on the monotonic clock. */
  readonly deadline: number;
  /**
   * The epoch of the ring that the operation uses. If it is set, the operation restarts when a store reports a newer
   * ring.
   */
  readonly epoch?: number;
  /**
   * Sends the requests. Each start or restart gets a new correlation id, so that replies to earlier starts are ignored.
   */
  start(correlationId: number): T | undefined;
  onReply?(from: NodeId, reply: OperationReply): T | undefined;
  /**
   * Called when messages to or from `node` may have been lost. If `node` is this node, its store may have lost data.
   */
  onPeerLost?(node: NodeId): T | undefined;
  onTick?(nowMs: number): T | undefined;
  expire(): T;
}

/** Waits for the result of an operation. */
export function* perform<T>(operation: Operation<T>): Procedure<T> {
  return (yield operation) as T;
}

/**
 * Waits until `isMet` returns true, and returns false if the deadline comes first. The condition is checked at each
 * tick, and by {@link Operations.recheck}.
 */
export function until(isMet: () => boolean, deadline: number): Procedure<boolean> {
  return perform(new Condition(isMet, deadline));
}

/** Waits until the monotonic clock shows `atMs`. */
export function pauseUntil(atMs: number): Procedure<unknown> {
  return until(() => false, atMs);
}

class Condition implements Operation<boolean> {
  constructor(readonly isMet: () => boolean, readonly deadline: number) {}

  start(): true | undefined {
    return this.onTick();
  }

  onTick(): true | undefined {
    return this.isMet() || undefined;
  }

  expire(): boolean {
    return false;
  }
}

/** A procedure, and the operation for which it waits. */
class Task {
  operation!: Operation<unknown>;
  correlationId = 0;
  /** Whether a store has a newer ring than the operation. The operation waits until that ring arrives here. */
  isOutdated = false;
  result: unknown;

  constructor(readonly procedure: Procedure<unknown>, readonly done: ((result: never) => void) | undefined) {}
}

/** The table of the operations in flight. */
export class Operations {
  readonly #waiting = new NumberMap<Task>();
  readonly #conditions = new Set<Task>();
  /** The procedures that are ready to resume. They run sequentially, so that none is resumed from inside another. */
  readonly #ready: Task[] = [];
  #isRunning = false;
  #tickTimer: Timer | null = null;
  #lastId: number;

  constructor(readonly messenger: Messenger) {
    // Start at a random value, so that a late reply from before a restart matches no new operation.
    this.#lastId = messenger.context.environment.random.integer(2 ** 20) * 2 ** 32;
  }

  /** Runs a procedure, and calls `done` once with what it returns. */
  run<T>(procedure: Procedure<T>, done?: (result: T) => void): void {
    this.#resume(new Task(procedure, done));
  }

  /**
   * Lets `operation` receive the late replies to an operation that has just completed, by reusing its correlation id.
   */
  inherit(correlationId: number, operation: Operation<unknown>): void {
    const task = new Task(perform(operation), undefined);
    task.operation = task.procedure.next().value as Operation<unknown>;
    task.correlationId = correlationId;
    this.#waiting.set(correlationId, task);
    this.#settle(task, operation.start(correlationId));
  }

  /**
   * Selects the operations in flight that match `isChosen`, and returns a function that reports whether all of them
   * have completed.
   */
  watch(isChosen: (operation: Operation<unknown>) => boolean): () => boolean {
    const ids = this.#waiting.keys().filter((id) => isChosen(this.#waiting.get(id)!.operation));
    return () => ids.every((id) => this.#waiting.get(id) === undefined);
  }

  /** Expires the matching operations before their deadline. Used when their replies will never come. */
  expire(isChosen: (operation: Operation<unknown>) => boolean): void {
    for (const task of this.#waiting.values()) {
      if (isChosen(task.operation)) this.#settle(task, task.operation.expire());
    }
  }

  /** Waits until the function that `onWaiting` gets is called, and returns false if the deadline comes first. */
  waitForWake(onWaiting: (wake: () => void) => void, deadline: number): Procedure<boolean> {
    const start = (correlationId: number) => {
      onWaiting(() => {
        if (this.#waiting.get(correlationId) !== undefined) this.end(correlationId, true);
      });
      return PENDING;
    };
    return perform({ deadline, start, expire: () => false });
  }

  /** Completes a waiting operation with the given result. */
  end(correlationId: number, result: unknown): void {
    this.#settle(this.#waiting.get(correlationId)!, result);
  }

  onReply(correlationId: number, from: NodeId, reply: OperationReply): void {
    const task = this.#waiting.get(correlationId);
    if (task === undefined) return;
    const { answer } = reply;
    if (!answer.ok && answer.code === "wrong-epoch" && task.operation.epoch !== undefined) {
      const { epoch } = task.operation;
      const theirs = reply.kind === "created" ? Infinity : answer.epoch ?? epoch;
      // The replica has an older ring, so send it the new one. The operation retries that replica later.
      if (theirs < epoch) return this.messenger.sendRing(from);
      if (theirs > epoch) {
        task.isOutdated = true;
        return this.#restartIfPossible(task);
      }
    }
    // An operation with an outdated ring still accepts successes, which may complete its quorum. It ignores failures,
    // which mean nothing under an old ring.
    if (answer.ok || !task.isOutdated) this.#settle(task, task.operation.onReply?.(from, reply));
  }

  onPeerLost(node: NodeId): void {
    for (const task of this.#waiting.values()) {
      if (task.isOutdated && node !== this.messenger.self) continue;
      this.#settle(task, task.operation.onPeerLost?.(node));
    }
    this.recheck();
  }

  /** Called when the messenger has a new ring. */
  onRing(): void {
    for (const task of this.#waiting.values()) if (task.isOutdated) this.#restartIfPossible(task);
  }

  onTick(): void {
    const now = this.messenger.now();
    this.#tickTimer?.cancel();
    this.#tickTimer = null;
    for (const task of this.#waiting.values()) {
      const { operation } = task;
      const result = task.isOutdated ? undefined : operation.onTick?.(now);
      this.#settle(task, result === undefined && now >= operation.deadline ? operation.expire() : result);
    }
    this.#planTick();
  }

  /** Checks the conditions of {@link until} now, and not only at the next tick. */
  recheck(): void {
    for (const task of this.#conditions) this.#settle(task, (task.operation as Condition).onTick());
  }

  #restartIfPossible(task: Task): void {
    if (this.messenger.ring.epoch <= task.operation.epoch!) return;
    this.#waiting.delete(task.correlationId);
    this.#start(task);
  }

  #start(task: Task): void {
    task.isOutdated = false;
    task.correlationId = ++this.#lastId;
    this.#waiting.set(task.correlationId, task);
    if (task.operation instanceof Condition) this.#conditions.add(task);
    this.#settle(task, task.operation.start(task.correlationId));
  }

  #settle(task: Task, result: unknown): void {
    if (result === undefined) return;
    assert(this.#waiting.delete(task.correlationId) === task, "an operation ends once");
    if (task.operation instanceof Condition) this.#conditions.delete(task);
    task.result = result;
    this.#resume(task);
  }

  #resume(first: Task): void {
    if (this.#isRunning) {
      this.#ready.push(first);
      return;
    }
    this.#isRunning = true;
    for (let task: Task | undefined = first; task !== undefined; task = this.#ready.shift()) {
      const next = task.procedure.next(task.result);
      if (next.done) task.done?.(next.value as never);
      else {
        task.operation = next.value as Operation<unknown>;
        this.#start(task);
      }
    }
    this.#isRunning = false;
    this.#planTick();
  }

  #planTick(): void {
    if (this.#tickTimer !== null || this.#waiting.size === 0) return;
    this.#tickTimer = this.messenger.context.after(TICK_MS, "tick", {});
  }
}
