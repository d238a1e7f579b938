/**
 * Puts load on a cluster, and measures how long the requests take.
 *
 * Each stream sends one request after the other. Without a rate, it sends the next request as soon as the last one is
 * answered. This shows how much a cluster can do, but it hides how long users wait: while the cluster hangs, no request
 * is sent, and only one long latency is counted (G. Tene calls that "coordinated omission").
 *
 * With a rate, each request has a time at which it is due, whether the cluster is fast or slow. If all streams are busy
 * at that time, the request is late, and its latency counts from the time at which it was due.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { LatencyHistogram } from "./histogram.ts";

/** After a failure, a stream waits for this long, so that it does not flood an overloaded cluster with requests. */
const PAUSE_MS = 10;

/** Called when a request has ended. `failure` is its error code; null if it succeeded. */
export type OnEnded = (operation: string, failure: string | null) => void;

/** Sends a request, and calls `ended` once, when the request has ended. */
export type Send = (ended: OnEnded) => void;

/** The results of all requests of one kind: their latencies, and how often each error occurred. */
export interface Outcomes {
  readonly latencies: LatencyHistogram;
  readonly failures: Map<string, number>;
}

export class Streams {
  /** Maps each kind of request to the results since the last call of {@link Streams.take}. */
  outcomes = new Map<string, Outcomes>();
  readonly #beganAt: number;
  /** How many requests have been scheduled so far to meet the target rate. Stays 0 if there is no target rate. */
  #planned = 0;
  #sent = 0;
  #inFlight = 0;
  #isOver = false;
  readonly #idle = Promise.withResolvers<void>();

  /** Create streams that together send `perSecond` requests per second, or as many as possible if it is null. */
  constructor(readonly clock: Clock, readonly perSecond: number | null = null) {
    this.#beganAt = clock.now();
  }

  add(send: Send): void {
    let startedAt = 0;
    const begin = (at: number) => {
      startedAt = at;
      this.#sent++;
      this.#inFlight++;
      send(ended);
    };
    const next = () => {
      if (this.#isOver) return;
      if (this.perSecond === null) return begin(this.clock.now());
      const dueAt = this.#beganAt + this.#planned++ * 1000 / this.perSecond;
      const waitMs = dueAt - this.clock.now();
      if (waitMs <= 0) return begin(dueAt);
      // The request is not due yet. Its latency counts from when the timer fires, so that timer lag is not measured.
      this.clock.after(waitMs, () => {
        if (!this.#isOver) begin(this.clock.now());
      });
    };
    const ended: OnEnded = (operation, failure) => {
      this.#count(operation, failure, this.clock.now() - startedAt);
      if (--this.#inFlight === 0 && this.#isOver) this.#idle.resolve();
      if (failure === null) next();
      else this.clock.after(PAUSE_MS, next);
    };
    next();
  }

  #count(operation: string, failure: string | null, elapsedMs: number): void {
    let outcomes = this.outcomes.get(operation);
    if (outcomes === undefined) {
      outcomes = { latencies: new LatencyHistogram(), failures: new Map() };
      this.outcomes.set(operation, outcomes);
    }
    const { latencies, failures } = outcomes;
    if (failure === null) latencies.add(elapsedMs);
    else failures.set(failure, (failures.get(failure) ?? 0) + 1);
  }

  /** Returns the results so far, and begins to count again from zero. */
  take(): ReadonlyMap<string, Outcomes> {
    const outcomes = this.outcomes;
    this.outcomes = new Map();
    return outcomes;
  }

  /** How many requests are due, but could not be sent yet, because all streams are busy. */
  get overdue(): number {
    if (this.perSecond === null) return 0;
    const due = Math.ceil((this.clock.now() - this.#beganAt) * this.perSecond / 1000);
    return Math.max(0, due - this.#sent);
  }

  /** Send no more requests. Resolves when the last one has ended. */
  stop(): Promise<void> {
    this.#isOver = true;
    if (this.#inFlight === 0) this.#idle.resolve();
    return this.#idle.promise;
  }
}
