import type { Procedure } from "../atomic/leader.ts";
import type { TransactionHost } from "./transaction.ts";

/**
 * How many keys of one transaction are in flight at most. A transaction holds a single admission permit, so this
 * limits the load that it puts on the nodes at one time.
 */
const KEYS_IN_FLIGHT = 128;

/**
 * Runs `task` for all items concurrently. Returns null when all tasks have returned null. If one returns something
 * else, no further task starts, and that result is returned at once, while the tasks in flight run on.
 */
export function* forEachKey<Item, Stop>(
  host: Pick<TransactionHost, "spawn" | "wait">,
  items: readonly Item[],
  task: (item: Item, at: number) => Procedure<Stop | null>,
): Procedure<Stop | null> {
  let stop: Stop | null = null;
  let next = 0;
  let left = items.length;
  let wake = () => {};
  function* work(): Procedure<void> {
    while (stop === null && next < items.length) {
      const at = next++;
      const result = yield* task(items[at]!, at);
      stop ??= result;
      left--;
    }
    if (stop !== null || left === 0) wake();
  }
  for (let workers = Math.min(KEYS_IN_FLIGHT, items.length); workers > 0; workers--) host.spawn(work());
  while (stop === null && left > 0) yield* host.wait((resume) => wake = resume, Infinity);
  return stop;
}
