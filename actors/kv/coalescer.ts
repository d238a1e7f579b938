/**
 * Requests of many clients for the same key at the same time.
 *
 * The problem: a value has expired from a cache, and fifty clients write a new one at the same time. No write knows of
 * the others, so all fifty values stay as siblings, and every further write must carry them all. With values of 20 KB,
 * this stopped a cluster. Fifty reads of a large value at the same time are as bad.
 *
 * The idea: a node sends such requests one after the other. While one is under way, the others wait. Of those that
 * wait, only the latest is sent, and its outcome answers them all. This is correct for reads: the latest read is sent
 * after all waiting reads have arrived, so it sees every write that was acknowledged before any of them arrived. Writes
 * only take turns, because each of their clients needs a context of its own.
 */

import { KeyQueue, type Turn } from "../../storage/util/key_queue.ts";

/** Gets the outcome of a request. */
export type Done<T> = (outcome: T) => void;

/** A request that is under way or waits. */
interface Queued<T> {
  send: (done: Done<T>) => void;
  /** Whether a later request for the same key may replace this queued request. Both callers then share one outcome. */
  mayBeJoined: boolean;
  readonly callers: Done<T>[];
}

/**
 * Coalesces requests for the same key. Only one request per key runs at a time. If several requests are queued, only
 * the latest is sent, and all their callers get its outcome.
 *
 * @example
 * ```ts
 * import { Coalescer } from "./coalescer.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const reads = new Coalescer<string>();
 * const read = (found: string) =>
 *   new Promise((answer) => reads.run(Uint8Array.of(1), (done) => queueMicrotask(() => done(found)), true, answer));
 * assertEquals(await Promise.all([read("a"), read("b"), read("c")]), ["a", "c", "c"]);
 * ```
 */
export class Coalescer<T> {
  // The next request begins in a microtask: a direct call would recurse deeply if many requests fail at once.
  readonly #queue = new KeyQueue<Queued<T>>((turn) => queueMicrotask(() => this.#begin(turn)));

  /**
   * Calls `send` after the earlier requests for the key have ended, and passes the outcome to `done`. If `mayBeJoined`,
   * a later request may take the place of this one while it waits. Then `done` gets the outcome of the later request.
   */
  run(key: Uint8Array, send: (done: Done<T>) => void, mayBeJoined: boolean, done: Done<T>): void {
    const turn = this.#queue.join(key, "write", { send, mayBeJoined, callers: [done] });
    const last = turn.before?.value;
    if (last === undefined) this.#begin(turn);
    else if (last.mayBeJoined) {
      this.#queue.leave(turn);
      last.send = send;
      last.mayBeJoined = mayBeJoined;
      last.callers.push(done);
    }
  }

  #begin(turn: Turn<Queued<T>>): void {
    const request = turn.value;
    request.mayBeJoined = false;
    request.send((outcome) => {
      this.#queue.leave(turn);
      for (const done of request.callers) done(outcome);
    });
  }
}
