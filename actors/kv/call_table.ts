/** Tracks all calls of one port that are waiting for their outcomes. A single timer handles all their deadlines. */

import type { Timer } from "../../storage/env/environment.ts";
import type { QueueEntry } from "../../storage/util/key_queue.ts";
import { NumberMap } from "../../storage/util/number_map.ts";
import type { CallActor, KvProtocol } from "../messages/coordinator_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import { TICK_MS } from "../calls/timeouts.ts";
import type { OpenSpan } from "../runtime/tracing.ts";
import type { PermitWaiter } from "./admission.ts";
import type { KvOutcome, KvRequest, Requester } from "./kv_request.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { CallMemory } from "./call_memory.ts";

const MAX_WEIGHT = LIMITS.spareCalls * 3 / 4;

/** A call that has no outcome yet. All times are on the local monotonic clock. */
export class PendingCall implements PermitWaiter {
  client: unknown = null;
  permitRound = -1;
  admittedAt = 0;
  /** The id that matches an answer to this call. */
  correlationId = 0;
  /** The time at which the port stops waiting. */
  dueAt = Infinity;
  /** The actor to which the call was sent; null if it has not been sent. */
  actor: CallActor | null = null;
  /** The user's name, for the slow-request log and `denamo top`. */
  userName: string | undefined = undefined;
  /** The causal context of a plain write, after its seal (an HMAC) has been verified and removed. */
  context: Uint8Array | null = null;
  /**
   * The size limit for the call's result. A larger result needs a memory grant first (`actors/calls/large_calls.ts`).
   */
  maxBytes = 0;
  /** Null until the call needs memory for its outcome. */
  memory: CallMemory | null = null;
  /**
   * The call's place in the queue of its key, and (in `followers`) the reads that share its outcome
   * (`coalescer.ts`).
   */
  queueEntry: QueueEntry<PendingCall> | null = null;
  followers: PendingCall[] | null = null;

  constructor(
    public request: KvRequest,
    readonly reply: Requester<KvOutcome>,
    readonly startedAt: number,
    public deadline: number,
    readonly span: OpenSpan | undefined,
  ) {}

  /** A transaction counts for its keys, but leaves some permits of an idle node to other calls. */
  get weight(): number {
    return this.request.kind === "transaction" ? Math.min(this.request.parts.length, MAX_WEIGHT) : 1;
  }
}

export class CallTable {
  readonly #calls = new NumberMap<PendingCall>();
  #lastId: number;
  #timer: Timer | null = null;
  #timerAt = Infinity;

  /** The ids begin at a random value, so that a late answer from before a restart matches no new call. */
  constructor(readonly context: Pick<NodeContext<KvProtocol>, "environment" | "after">) {
    this.#lastId = context.environment.random.integer(2 ** 31) * 2 ** 20;
  }

  add(call: PendingCall): void {
    call.correlationId = ++this.#lastId;
    this.#calls.set(call.correlationId, call);
  }

  get size(): number {
    return this.#calls.size;
  }

  get(correlationId: number): PendingCall | undefined {
    return this.#calls.get(correlationId);
  }

  /** Removes the call. Returns false if it had already been removed. */
  remove(call: PendingCall): boolean {
    return this.#calls.delete(call.correlationId) !== undefined;
  }

  /** The calls in the order of their arrival. */
  all(): Iterable<PendingCall> {
    return this.#calls.values();
  }

  /** Makes sure that the port gets the message `overdue` at `dueAt`, or at most `TICK_MS` later. */
  waitUntil(call: PendingCall, dueAt: number): void {
    call.dueAt = dueAt;
    if (dueAt + TICK_MS >= this.#timerAt) return;
    const now = this.context.environment.clock.now();
    const delayMs = Math.max(TICK_MS, dueAt - now);
    this.#timer?.cancel();
    this.#timer = this.context.after(delayMs, "overdue", {});
    this.#timerAt = now + delayMs;
  }

  /** Returns the calls whose `dueAt` has passed, and re-arms the timer for the remaining calls. */
  overdue(): PendingCall[] {
    const now = this.context.environment.clock.now();
    const due = [];
    this.#timerAt = Infinity;
    for (const call of this.all()) {
      if (call.dueAt <= now) due.push(call);
      else this.waitUntil(call, call.dueAt);
    }
    return due;
  }
}
