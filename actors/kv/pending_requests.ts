/**
 * Tracks the requests of an actor that have no answer yet. `PendingRequests` numbers the requests to the coordinator,
 * and the coordinator's answer contains the same number. `Questions` cancels the requests to other members.
 */

import type { GetOutcome, PutOutcome } from "../messages/coordinator_protocol.ts";
import type { FailureCode } from "../dynamo/quorum/failure.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Random } from "../../storage/env/environment.ts";
import { PORT_GRACE_MS } from "../messages/timeouts.ts";
import { NumberMap } from "../../storage/util/number_map.ts";
import type { TellResult } from "../runtime/messages.ts";

/** A request that was passed to the coordinator. */
export interface PendingRequest<T = GetOutcome | PutOutcome> {
  /** The time at which the request fails, on the local monotonic clock. */
  readonly deadline: number;
  /** Whether the request is a write. A write that is reported as failed may still have taken effect. */
  readonly isWrite: boolean;
  /** The trace context that came with the request, if any. */
  readonly trace?: Uint8Array | undefined;
  /** `host:port` of the client. It is read only if the request is traced. */
  readonly client?: string | undefined;
  /** Gets the outcome, exactly once. */
  answer(outcome: T): void;
}

export class PendingRequests {
  readonly #open = new NumberMap<PendingRequest>();
  #last: number;

  /** Request numbers begin at a random value, so that a late answer from before a restart matches no new request. */
  constructor(random: Pick<Random, "integer">) {
    this.#last = random.integer(2 ** 31) * 2 ** 20;
  }

  /** Add a request. Returns its number, which the coordinator's answer will contain. */
  open(pending: PendingRequest): number {
    this.#open.set(++this.#last, pending);
    return this.#last;
  }

  /** Pass the outcome of a request to its pending. */
  answer(number: number, outcome: GetOutcome | PutOutcome): void {
    this.#open.delete(number)?.answer(outcome);
  }

  /** Fail a request that the coordinator did not accept. The request has certainly changed nothing. */
  refuse(number: number, result: TellResult): void {
    const [code, message] = result === "overloaded"
      ? ["overloaded", "this node has too many requests; try again"] as const
      : ["unavailable", "the coordinator of this node is restarting; try again"] as const;
    this.answer(number, { ok: false, code, message, definite: true });
  }

  /** Fail all requests, because the coordinator has crashed and lost them. */
  abandon(): void {
    this.#failUntil(Infinity, "unavailable", "the coordinator of this node crashed during the request");
  }

  /** Fail all requests whose deadline has passed. */
  sweep(now: number): void {
    this.#failUntil(now - PORT_GRACE_MS, "timeout", "no answer before the deadline");
  }

  /** Fail the requests whose deadline is `latest` or earlier. */
  #failUntil(latest: number, code: FailureCode, message: string): void {
    for (const number of this.#open.keys()) {
      const pending = this.#open.get(number);
      if (pending === undefined || pending.deadline > latest) continue;
      this.answer(number, { ok: false, code, message, definite: !pending.isWrite });
    }
  }
}

/** Cancels the pending requests to a member when the connection to it breaks, because their answers may never come. */
export class Questions {
  readonly #cancels = new Map<NodeId, AbortController>();

  /** Returns the signal that cancels a request to this member. */
  signalOf(node: NodeId): AbortSignal {
    const cancel = this.#cancels.get(node) ?? new AbortController();
    this.#cancels.set(node, cancel);
    return cancel.signal;
  }

  onPeerLost(node: NodeId): void {
    this.#cancels.get(node)?.abort();
    this.#cancels.delete(node);
  }
}
