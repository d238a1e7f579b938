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
 * are combined only if they overwrite whatever the key has, like Redis's `SET`. If such writes were all sent in order,
 * only the value of the latest would remain anyway.
 */

import { equalBytes } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { NumberMap } from "../../storage/util/number_map.ts";

/** Gets the outcome of a request. */
export type Done<T> = (outcome: T) => void;

/** A request that is under way or waits. */
interface Turn<T> {
  readonly key: Uint8Array;
  send: (done: Done<T>) => void;
  /** Whether a later request for the same key may replace this queued request. Both callers then share one outcome. */
  mayBeJoined: boolean;
  readonly callers: Done<T>[];
  /** The next request for the same key. It is sent when this one has ended. */
  next: Turn<T> | null;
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
 * const writes = new Coalescer<string>();
 * const write = (value: string) =>
 *   new Promise((answer) => writes.run(Uint8Array.of(1), (done) => queueMicrotask(() => done(value)), true, answer));
 * assertEquals(await Promise.all([write("a"), write("b"), write("c")]), ["a", "c", "c"]);
 * ```
 */
export class Coalescer<T> {
  /** The latest request for each key, indexed by the key's hash. The value is a list because hashes can collide. */
  readonly #latest = new NumberMap<Turn<T>[]>();

  /**
   * Calls `send` after the earlier requests for the key have ended, and passes the outcome to `done`. If `mayBeJoined`,
   * a later request may take the place of this one while it waits. Then `done` gets the outcome of the later request.
   */
  run(key: Uint8Array, send: (done: Done<T>) => void, mayBeJoined: boolean, done: Done<T>): void {
    const hash = murmur3(key) | 0;
    const turns = this.#latest.get(hash);
    const last = turns?.find((turn) => equalBytes(turn.key, key));
    if (last?.mayBeJoined) {
      last.send = send;
      last.mayBeJoined = mayBeJoined;
      return void last.callers.push(done);
    }
    const turn: Turn<T> = { key, send, mayBeJoined, callers: [done], next: null };
    this.#latest.set(hash, turns === undefined ? [turn] : [...turns.filter((one) => one !== last), turn]);
    if (last === undefined) this.#begin(hash, turn);
    else last.next = turn;
  }

  #begin(hash: number, turn: Turn<T>): void {
    turn.mayBeJoined = false;
    turn.send((outcome) => {
      const { next, callers } = turn;
      // Start the next request in a microtask: a direct call would recurse deeply if many requests fail at once.
      if (next !== null) queueMicrotask(() => this.#begin(hash, next));
      else this.#forget(hash, turn);
      for (const done of callers) done(outcome);
    });
  }

  #forget(hash: number, turn: Turn<T>): void {
    const turns = this.#latest.delete(hash)!;
    if (turns.length > 1) this.#latest.set(hash, turns.filter((one) => one !== turn));
  }
}
