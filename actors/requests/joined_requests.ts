/**
 * Requests of many clients for the same key at the same time.
 *
 * The problem: a value has expired from a cache, and fifty clients write a new one at the same time. No write knows of
 * the others, so all fifty values stay as siblings, and every further write must carry them all. With values of 20 KB,
 * this stopped a cluster. Fifty reads of a large value at the same time are as bad.
 *
 * The idea: a node sends such requests one after the other. While one is under way, the others wait. Of those that
 * wait, only the latest is sent, and its outcome answers them all. This is correct, because the latest request begins
 * after all of them have arrived: a read misses no write that was acknowledged before, and a write would replace the
 * earlier ones anyway.
 */

interface Made<T> {
  request: () => Promise<T>;
  /** Whether a later request may be sent instead of this one. */
  mayBeJoined: boolean;
  outcome: Promise<T>;
}

/**
 * Sends requests for the same key one after the other. If several wait, only the latest is sent, and answers them all.
 *
 * @example
 * ```ts
 * import { JoinedRequests } from "./joined_requests.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const written: string[] = [];
 * const writes = new JoinedRequests<void>();
 * const write = (value: string, mayBeJoined: boolean) =>
 *   writes.run("key", async () => void written.push(value), mayBeJoined);
 * await Promise.all([write("a", false), write("b", true), write("c", true)]);
 * assertEquals(written, ["a", "c"]);
 * ```
 */
export class JoinedRequests<T> {
  /** Maps each key with unfinished requests to the latest of them. */
  readonly #last = new Map<string, Made<T>>();

  /** Send a request after the earlier ones for its key. If `mayBeJoined`, a later request may be sent instead of it. */
  run(key: string, request: () => Promise<T>, mayBeJoined: boolean): Promise<T> {
    const last = this.#last.get(key);
    if (last?.mayBeJoined) {
      Object.assign(last, { request, mayBeJoined });
      return last.outcome;
    }
    const next: Made<T> = { request, mayBeJoined, outcome: undefined! };
    const begin = () => {
      next.mayBeJoined = false;
      return next.request();
    };
    next.outcome = last === undefined ? begin() : last.outcome.then(begin);
    this.#last.set(key, next);
    const forget = () => {
      if (this.#last.get(key) === next) this.#last.delete(key);
    };
    next.outcome.then(forget, forget);
    return next.outcome;
  }
}
