/** The machine's clock. */

import { clearTimeout as clearRealTimeout, setImmediate, setTimeout as setRealTimeout } from "node:timers";
import type { Clock, Timer } from "../environment.ts";
import { afterPoll, TaskScheduler } from "./task_scheduler.ts";

/** The longest delay of a system timer. A timer with a longer delay would fire at once. */
const LONGEST_MS = 2 ** 31 - 1;

/** Shared by all clocks of the process, because they run on the same event loop. */
const scheduler = new TaskScheduler(() => performance.now());

export class RealClock implements Clock {
  /** See {@link Clock.afterPoll}. */
  readonly afterPoll: (task: () => void) => void = afterPoll;

  /** Returns the milliseconds since the start of the process. */
  now(): number {
    return performance.now();
  }

  wall(): number {
    return Date.now();
  }

  /**
   * See {@link Clock.after}. Without a delay, `task` runs in a later turn of the event loop (`task_scheduler.ts`),
   * because a timer would take a millisecond. A delay of more than 24 days needs several timers, one after the other.
   */
  after(delayMs: number, task: () => void): Timer {
    if (delayMs <= 0) {
      let isCancelled = false;
      scheduler.add(() => {
        if (!isCancelled) task();
      });
      return {
        cancel: () => {
          isCancelled = true;
        },
      };
    }
    const due = performance.now() + delayMs;
    const fire = () => {
      const left = due - performance.now();
      if (left > LONGEST_MS) id = setTimeout(fire, LONGEST_MS);
      else if (left > 1) id = setTimeout(fire, left);
      else task();
    };
    let id = delayMs > LONGEST_MS ? setTimeout(fire, LONGEST_MS) : setTimeout(task, delayMs);
    return { cancel: () => clearTimeout(id) };
  }
}

/** Resolves in the next turn of the event loop, after all pending microtasks and those that they start. */
export function macrotask(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}

/**
 * Whether a short timer fires within `timeoutMs` of real time. False if a test has replaced the global timers with fake
 * ones that do not advance.
 */
export async function areTimersRunning(timeoutMs: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const probe = setTimeout(() => resolve(true), 1);
  const timeout = setRealTimeout(() => resolve(false), timeoutMs);
  const hasFired = await promise;
  clearTimeout(probe);
  clearRealTimeout(timeout);
  return hasFired;
}
