import type { Procedure } from "../atomic/leader.ts";
import type { TransactionHost } from "./transaction.ts";

/**
 * How many keys of one transaction are in flight at most. This limits the load that it puts on the nodes at one time.
 * Further keys start together once half of these have ended, so that they share packets and syncs.
 */
const KEYS_IN_FLIGHT = 256;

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
  let [started, ended] = [0, 0];
  const inFlight = new Set<Item>();
  let wake = () => {};
  function* run(at: number): Procedure<void> {
    if (stop !== null) return;
    inFlight.add(items[at]!);
    const result = yield* task(items[at]!, at);
    inFlight.delete(items[at]!);
    stop ??= result;
    ended++;
    if (stop !== null || ended === items.length) wake();
    else if (started - ended <= KEYS_IN_FLIGHT / 2) startWave();
  }
  function startWave(): void {
    while (started < Math.min(items.length, ended + KEYS_IN_FLIGHT)) host.spawn(run(started++));
  }
  startWave();
  while (stop === null && ended < items.length) {
    const isWoken = yield* host.wait((resume) => wake = resume, limit?.at ?? Infinity);
    if (!isWoken && ended < items.length) stop ??= limit!.onReached([...inFlight]);
  }
  return stop;
}
