/** Waiting on the clock of an environment. */

import type { Clock } from "./environment.ts";

/** Resolves after a delay. Long work calls this with 0 ms from time to time, so that other tasks can run. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve));
}

/** Resolves when the monotonic clock has reached `atMs`, even if a timer fires a little early. */
export async function sleepUntil(clock: Clock, atMs: number): Promise<void> {
  while (clock.now() < atMs) await sleep(clock, Math.ceil(atMs - clock.now()));
}
