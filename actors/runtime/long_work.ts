/**
 * Runs a node's long, uninterruptible computations (long steps) one at a time, with pauses between them.
 *
 * The problem: a script or a SORT runs without a pause, for up to a quarter of a second. If sixteen clients send one
 * each, the node is silent for four seconds, and its peers consider it down.
 *
 * The naive attempt is to serve the sockets once between two steps. But a small request needs several messages and a
 * sync, and would wait for another step at each of them.
 *
 * The idea: long steps wait in one queue, and after each of them the queue pauses for as long as the step has taken. So
 * they get at most half of the time, and small requests finish in the other half. After its step a client moves back in
 * the queue, and further after a longer step (Zhang, "VirtualClock", SIGCOMM 1990).
 *
 * Often nobody knows in advance whether a step is long. But aborting a step has no side effects. So such a step first
 * runs with a small work limit ({@link SHORT_STEP_WORK}). If it exceeds that limit, it waits for a permit from this
 * queue, and then runs again.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { BoundedMap } from "../../storage/util/bounded_map.ts";
import type { ClientScheduler, LongWorkPermit } from "./actor.ts";

/**
 * The base work limit for a step that has no permit; it fits into one scheduler slice. A step that exceeds its limit is
 * aborted, and rerun with a permit.
 */
export const SHORT_STEP_WORK = LIMITS.stepWork / 64;
/**
 * Caps the pause after a long step. A step that takes longer has been waiting for other nodes, without blocking the
 * event loop.
 */
const MAX_PERMIT_COOLDOWN_MS = 500;
/** After a long step, the client's next request queues behind other clients for this many times the step's duration. */
const PENALTY_FACTOR = 64;

/**
 * Waits until the client gets the permit for long work, and runs `task`. Releases the permit when `task` returns or
 * throws.
 */
export async function runLongWork<T>(
  scheduler: ClientScheduler,
  client: number,
  task: () => T,
): Promise<Awaited<T>> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const permit = scheduler.askForPermit(client, resolve);
  await promise;
  return await scheduler.inSlice(client, () => {
    try {
      return task();
    } finally {
      permit.end();
    }
  });
}

interface PermitRequest {
  readonly client: number;
  readonly askedAt: number;
  onGranted(): void;
}

export class LongWorkQueue {
  readonly #waiting = new Set<PermitRequest>();
  /** For each client, a penalty time: its requests are ordered as if they had arrived no earlier than this. */
  readonly #notBefore = new BoundedMap<number, number>(LIMITS.connections);
  #holder: PermitRequest | null = null;
  #takenAt = 0;
  #cooldown: Timer | null = null;

  constructor(readonly clock: Pick<Clock, "now" | "after">) {}

  get isTaken(): boolean {
    return this.#holder !== null;
  }

  /** Implements `ClientScheduler.askForPermit`. */
  ask(client: number, onGranted: () => void): LongWorkPermit {
    const request = { client, askedAt: this.clock.now(), onGranted };
    this.#waiting.add(request);
    if (this.#holder === null && this.#cooldown === null) this.#grant();
    return { end: () => this.#end(request) };
  }

  close(): void {
    this.#cooldown?.cancel();
    this.#holder = null;
  }

  #end(request: PermitRequest): void {
    this.#waiting.delete(request);
    if (request !== this.#holder) return;
    const now = this.clock.now();
    const tookMs = Math.min(MAX_PERMIT_COOLDOWN_MS, now - this.#takenAt);
    this.#notBefore.set(request.client, now + PENALTY_FACTOR * tookMs);
    this.#holder = null;
    this.#cooldown = this.clock.after(tookMs, () => this.#grant());
  }

  #grant(): void {
    this.#cooldown = null;
    if (this.#waiting.size === 0) return;
    const rank = ({ client, askedAt }: PermitRequest) =>
      Math.max(askedAt, this.#notBefore.get(client) ?? askedAt);
    const next = this.#waiting.values().reduce((first, request) =>
      rank(request) < rank(first) ? request : first
    );
    this.#waiting.delete(next);
    this.#holder = next;
    this.#takenAt = this.clock.now();
    next.onGranted();
  }
}
