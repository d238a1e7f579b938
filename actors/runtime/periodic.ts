/** Functions that wait, cache a result for a while, or make an actor repeat its work. */

import type { ActorContext } from "./actor.ts";
import type { Clock } from "./environment.ts";
import type { Body, Kind, Protocol } from "./protocol.ts";

/** Resolves after a delay. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve));
}

/** Returns a function that calls `get`, and then returns the same result again until it is older than `freshMs`. */
export function cached<T>(clock: Clock, freshMs: number, get: () => Promise<T>): () => Promise<T> {
  let last: { readonly atMs: number; readonly result: Promise<T> } | null = null;
  return () => {
    if (last === null || clock.now() - last.atMs > freshMs) last = { atMs: clock.now(), result: get() };
    return last.result;
  };
}

/**
 * Makes an actor do `work` again and again. Each message of the kind `kind` starts the work, and this function returns
 * the handler of these messages. A timer sends the first message after `firstMs`, and another one `pauseMs()` after the
 * work has ended, even if it failed. Other actors may send these messages too. If a message arrives during the work,
 * the work is repeated without a pause.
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
