/**
 * Runs tasks in later turns of the event loop, and makes sure that sockets are served in between.
 *
 * Long work, such as a flush or a compaction, runs in short slices, so that requests need not wait for it. The obvious
 * way to end a slice is `setImmediate`. But while Deno has anything else to do, it polls its sockets only once in 61
 * turns (the `event_interval` of Tokio). So a request would wait for 60 slices each time that it needs a socket.
 * `setTimeout` does let Deno poll its sockets, but it wastes 2 ms for each slice.
 *
 * So slices run back to back for a few milliseconds (a burst). Then they are held back for 61 empty turns, which forces
 * a poll and takes about 0.25 ms.
 */

import { setImmediate } from "node:timers";

/** How long tasks may run back to back before they are paused to let Deno poll its sockets. */
export const POLL_EVERY_MS = 4;
/** Deno polls its sockets at least once in this many turns of the event loop. */
const TURNS_PER_POLL = 61;

/**
 * Implements `Clock.afterPoll` by waiting for enough turns of the event loop. A timer would not do: a busy event loop
 * can fire even a delayed timer without polling its sockets first.
 */
export function afterPoll(task: () => void): void {
  let turnsLeft = TURNS_PER_POLL;
  const onTurn = (): void => turnsLeft-- > 0 ? void setImmediate(onTurn) : task();
  setImmediate(onTurn);
}

export class TaskScheduler {
  /** When the current burst of back-to-back tasks must end; null if no burst is running. */
  #burstEndsAt: number | null = null;
  /** Whether a task was added since the last turn. */
  #isBusy = false;
  /** The tasks that are held back while the event loop spins idle to poll its sockets, oldest first. */
  readonly #held: (() => void)[] = [];
  #emptyTurnsLeft = 0;

  /** @param now returns the milliseconds of a monotonic clock */
  constructor(readonly now: () => number) {}

  /** Runs `task` in a later turn. Tasks run in the order in which they were added. */
  add(task: () => void): void {
    if (this.#emptyTurnsLeft > 0) {
      this.#held.push(task);
      return;
    }
    setImmediate(task);
    this.#isBusy = true;
    if (this.#burstEndsAt !== null) return;
    this.#burstEndsAt = this.now() + POLL_EVERY_MS;
    setImmediate(this.#onTurn);
  }

  readonly #onTurn = (): void => {
    if (!this.#isBusy) {
      this.#burstEndsAt = null;
      return;
    }
    this.#isBusy = false;
    if (this.now() < this.#burstEndsAt!) {
      setImmediate(this.#onTurn);
      return;
    }
    this.#burstEndsAt = null;
    this.#emptyTurnsLeft = TURNS_PER_POLL;
    setImmediate(this.#onEmptyTurn);
  };

  readonly #onEmptyTurn = (): void => {
    if (--this.#emptyTurnsLeft > 0) setImmediate(this.#onEmptyTurn);
    else for (const task of this.#held.splice(0)) this.add(task);
  };
}
