import type { Procedure } from "../atomic/leader.ts";
import type { TransactionHost } from "./transaction.ts";

/**
 * How many keys of one transaction are in flight at most. This limits the load that it puts on the nodes at one time.
 */
const KEYS_IN_FLIGHT = 128;

/**
 * Runs `task` for all items concurrently. Returns null when all tasks have returned null. If one returns something
 * else, no further task starts, and that result is returned at once, while the tasks in flight run on. The same happens
 * with the result of `limit.onReached` at the time `limit.at`.
 */
export function* forEachKey<Item, Stop>(
  host: Pick<TransactionHost, "spawn" | "wait">,
  items: readonly Item[],
  task: (item: Item, at: number) => Procedure<Stop | null>,
  limit?: { readonly at: number; onReached(inFlight: readonly Item[]): Stop },
): Procedure<Stop | null> {
  let stop: Stop | null = null;
  let next = 0;
  let left = items.length;
  const inFlight = new Set<Item>();
  let wake = () => {};
  function* work(): Procedure<void> {
    while (stop === null && next < items.length) {
      const at = next++;
      inFlight.add(items[at]!);
      const result = yield* task(items[at]!, at);
      inFlight.delete(items[at]!);
      stop ??= result;
      left--;
    }
    if (stop !== null || left === 0) wake();
  }
  for (let workers = Math.min(KEYS_IN_FLIGHT, items.length); workers > 0; workers--) host.spawn(work());
  while (stop === null && left > 0) {
    const isWoken = yield* host.wait((resume) => wake = resume, limit?.at ?? Infinity);
    if (!isWoken && left > 0) stop ??= limit!.onReached([...inFlight]);
  }
  return stop;
}
