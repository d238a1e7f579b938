/**
 * Divides long jobs into slices, so that a node serves its other clients in between.
 *
 * If each job paused by itself, fifty jobs would still run fifty slices in one turn of the event loop. So the jobs
 * share one slice per turn, and a job that has used it up goes to the end of the queue. Work is counted rather than
 * timed, so that simulations stay deterministic.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { Queue } from "./queue.ts";

export class Slices {
  /** The work done so far in the current slice. */
  #work = 0;
  readonly #waiting = new Queue<() => void>(Infinity);
  #hasTimer = false;

  /** @param maxWork a slice ends when it has done this much work, in the unit that the jobs count */
  constructor(readonly clock: Pick<Clock, "after">, readonly maxWork: number) {}

  /**
   * Calls `visit` for each item, pausing whenever the slice is used up. `visit` returns the amount of work that it did.
   * Returns undefined instead of a promise if all items were visited without a pause.
   */
  each<T>(items: Iterable<T>, visit: (item: T) => number): Promise<void> | undefined {
    const iterator = items[Symbol.iterator]();
    let next = iterator.next();
    const advance = () => {
      for (; !next.done && this.#work < this.maxWork; next = iterator.next()) this.#work += visit(next.value);
      return next.done;
    };
    if (advance()) return undefined;
    return new Promise((resolve, reject) => {
      const resume = () => {
        try {
          if (advance()) resolve();
          else this.#waiting.force(resume);
        } catch (error) {
          reject(error);
        }
      };
      this.#waiting.force(resume);
      this.#schedule();
    });
  }

  /** Waits until a slice has room, and charges it in advance for `work` that the caller is about to do. */
  take(work: number): Promise<void> | undefined {
    return this.each([work], () => work);
  }

  #schedule(): void {
    if (this.#hasTimer || this.#waiting.length === 0) return;
    this.#hasTimer = true;
    this.clock.after(0, () => {
      this.#hasTimer = false;
      this.#work = 0;
      while (this.#work < this.maxWork && this.#waiting.length > 0) this.#waiting.take()!();
      this.#schedule();
    });
  }
}
