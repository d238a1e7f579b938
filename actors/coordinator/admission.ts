/**
 * Lets large writes take turns, whether they are plain or atomic.
 *
 * The problem: twenty clients each send 8 MiB, or each append one byte to a value of that size. If the coordinator
 * began all these writes at once, their copies would overflow the queues to the replicas, and the backlog of its own
 * journal. Most writes would fail after their work was half done, and their retries would add to the load.
 *
 * The idea: only a few large writes are in flight. The others wait in the order of their arrival, and have changed
 * nothing yet. So a refusal is definite. Small writes never wait.
 *
 * A write that goes to another node may wait again there. If it kept its own node from creating versions meanwhile, two
 * nodes could wait for each other. So creating and forwarding each have a lane.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { definitely } from "../messages/coordinator_protocol.ts";
import { type Operations, type Steps, until } from "./operation.ts";

/** A value of this size or more makes a write large. */
const LARGE_BYTES = 64 * 1024;

/** The failure of a write that has not got its turn in time. */
export const NO_TURN = definitely("overloaded", "this node has too many large writes; try again");

export function isLarge(sizeBytes: number): boolean {
  return sizeBytes >= LARGE_BYTES;
}

export class WriteAdmission {
  readonly creating: AdmissionLane;
  readonly forwarding: AdmissionLane;

  constructor(operations: Pick<Operations, "recheck">) {
    this.creating = new AdmissionLane(operations);
    this.forwarding = new AdmissionLane(operations);
  }
}

export class AdmissionLane {
  /** A set keeps the order in which its entries were added. */
  readonly #waiting = new Set<{ readonly sizeBytes: number }>();
  #bytesInFlight = 0;

  constructor(readonly operations: Pick<Operations, "recheck">) {}

  /** Waits for a turn, at most until `deadline`. If it returns true, the caller must `leave` later. */
  *enter(sizeBytes: number, deadline: number): Steps<boolean> {
    const waiter = { sizeBytes };
    this.#waiting.add(waiter);
    this.#admit();
    yield* until(() => !this.#waiting.has(waiter), deadline);
    if (!this.#waiting.delete(waiter)) return true;
    this.#admit();
    return false;
  }

  leave(sizeBytes: number): void {
    this.#bytesInFlight -= sizeBytes;
    this.#admit();
  }

  /** Runs `steps` when it is their turn. */
  inTurn<T>(sizeBytes: number, deadline: number, steps: Steps<T>): Steps<T | typeof NO_TURN> {
    return isLarge(sizeBytes) ? this.#inTurn(sizeBytes, deadline, steps) : steps;
  }

  /** Runs `steps` without waiting. Their bytes count, so later writes wait for them. */
  *atOnce<T>(sizeBytes: number, steps: Steps<T>): Steps<T> {
    this.#bytesInFlight += sizeBytes;
    const result = yield* steps;
    this.leave(sizeBytes);
    return result;
  }

  *#inTurn<T>(sizeBytes: number, deadline: number, steps: Steps<T>): Steps<T | typeof NO_TURN> {
    if (!(yield* this.enter(sizeBytes, deadline))) return NO_TURN;
    const result = yield* steps;
    this.leave(sizeBytes);
    return result;
  }

  #admit(): void {
    const { size } = this.#waiting;
    for (const waiter of this.#waiting) {
      if (this.#bytesInFlight > 0 && this.#bytesInFlight + waiter.sizeBytes > LIMITS.largeWriteBytes) break;
      this.#waiting.delete(waiter);
      this.#bytesInFlight += waiter.sizeBytes;
    }
    if (this.#waiting.size < size) this.operations.recheck();
  }
}
