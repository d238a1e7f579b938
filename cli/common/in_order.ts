/** Runs the requests of an export or an import concurrently, and keeps their order. */

/** How many requests run at once. */
export const MAX_AT_ONCE = 32;
/**
 * For the `MAX_AT_ONCE` limit, a line counts as one extra request per this many characters, so that few large requests
 * run at once.
 */
const CHARACTERS_PER_REQUEST = 256 * 1024;

/**
 * Run `task` for every item, at most `limit` at a time. The results come in the order of the items. If a task fails,
 * its error is thrown in place of its result, after all running tasks have ended.
 *
 * @param weightOf how many of the `limit` slots an item takes. An item heavier than `limit` runs alone.
 */
export async function* inOrder<T, R>(
  items: Iterable<T> | AsyncIterable<T>,
  limit: number,
  task: (item: T) => Promise<R>,
  weightOf: (item: T) => number = () => 1,
): AsyncGenerator<R, void> {
  const running: { readonly result: Promise<R>; readonly weight: number }[] = [];
  const taken = () => running.reduce((sum, { weight }) => sum + weight, 0);
  try {
    for await (const item of items) {
      const weight = Math.min(limit, weightOf(item));
      while (taken() + weight > limit) yield await running.shift()!.result;
      const result = task(item);
      result.catch(() => {}); // the error is thrown when this result is awaited below
      running.push({ result, weight });
      if (taken() >= limit) yield await running.shift()!.result;
    }
    while (running.length > 0) yield await running.shift()!.result;
  } finally {
    await Promise.allSettled(running.map(({ result }) => result));
  }
}

/** Returns how many of the `MAX_AT_ONCE` concurrent request slots a key takes up, based on its size. */
export function requestsFor({ length }: { readonly length: number }): number {
  return Math.min(MAX_AT_ONCE, 1 + Math.floor(length / CHARACTERS_PER_REQUEST));
}
