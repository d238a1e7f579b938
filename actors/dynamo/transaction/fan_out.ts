import { Waves } from "../../../storage/util/waves.ts";
import type { Procedure } from "../atomic/leader.ts";
import type { TransactionHost } from "./transaction.ts";

/**
 * Runs `task` for all items, many at a time. Returns null when all tasks have returned null. If one returns something
 * else, no further task starts, and that result is returned at once, while the tasks in flight run on. The same happens
 * with the result of `limit.onReached` at the time `limit.at`.
 */
export function* forEachKey<Item, Stop>(
  host: Pick<TransactionHost, "now" | "spawn" | "wait">,
  items: readonly Item[],
  task: (item: Item, at: number) => Procedure<Stop | null>,
  limit?: { readonly at: number; onReached(inFlight: readonly Item[]): Stop },
): Procedure<Stop | null> {
  let stop: Stop | null = null;
  let [started, ended] = [0, 0];
  const inFlight = new Set<Item>();
  const waves = new Waves();
  let wake = () => {};
  function* run(at: number): Procedure<void> {
    if (stop !== null) return;
    inFlight.add(items[at]!);
    const startedAt = host.now();
    const result = yield* task(items[at]!, at);
    waves.onEnd(host.now() - startedAt);
    inFlight.delete(items[at]!);
    stop ??= result;
    ended++;
    if (stop !== null || ended === items.length) wake();
    else startMore();
  }
  function startMore(): void {
    const maxKeys = waves.limitAt(started - ended);
    while (started < Math.min(items.length, ended + maxKeys)) host.spawn(run(started++));
  }
  startMore();
  while (stop === null && ended < items.length) {
    const isWoken = yield* host.wait((resume) => wake = resume, limit?.at ?? Infinity);
    if (!isWoken && ended < items.length) stop ??= limit!.onReached([...inFlight]);
  }
  return stop;
}
