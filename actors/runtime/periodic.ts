/** Functions that cache a result for a while, or make an actor repeat its work. */

import type { ActorContext } from "./actor.ts";
import type { Clock, Random } from "../../storage/env/environment.ts";
import type { Body, Kind, Protocol } from "./messages.ts";

/** Wraps `get` in a cache: the returned function reuses the last result until that result is older than `freshMs`. */
export function cached<T>(clock: Clock, freshMs: number, get: () => Promise<T>): () => Promise<T> {
  let last: { readonly atMs: number; readonly result: Promise<T> } | null = null;
  return () => {
    if (last === null || clock.now() - last.atMs > freshMs) last = { atMs: clock.now(), result: get() };
    return last.result;
  };
}

/**
 * Returns `meanMs` with up to 25% of random jitter, as the pause between runs of expensive periodic work. A quorum
 * hides one busy replica, but without jitter, nodes that started together would all be busy at once.
 */
export function withJitter(meanMs: number, random: Random): number {
  return meanMs * (0.75 + random.next() / 2);
}

/**
 * Makes an actor run `work` repeatedly: first after `firstMs`, then `pauseMs()` after each run ends, even a failed one.
 * A timer starts each run by sending the actor a message of the kind `kind`. Returns the handler for that message.
 * Other actors may send the message too, to start a run early. If it arrives during a run, the next run follows
 * without a pause.
 */
export function periodic<P extends Protocol, K extends Kind<P>>(
  context: Pick<ActorContext<P>, "after">,
  kind: K,
  work: () => void | Promise<void>,
  pauseMs: () => number,
  firstMs: number = pauseMs(),
): () => Promise<void> {
  const wakeAfter = (delayMs: number) => context.after(delayMs, kind, {} as Body<P, K>);
  let timer = wakeAfter(firstMs);
  let isBusy = false;
  let isWanted = false;
  return async () => {
    isWanted = true;
    if (isBusy) return;
    isBusy = true;
    timer.cancel();
    try {
      while (isWanted) {
        isWanted = false;
        await work();
      }
    } finally {
      isBusy = false;
      timer = wakeAfter(pauseMs());
    }
  };
}
