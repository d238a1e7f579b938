/**
 * Runs tasks in later turns of the event loop, and makes sure that sockets are served in between.
 *
 * Long work, such as a flush or a compaction, runs in short slices, so that requests need not wait for it. The obvious
 * way to end a slice is `setImmediate`. But while Deno has anything else to do, it looks at its sockets only once in 61
 * turns (the `event_interval` of Tokio). So a request would wait for 60 slices each time that it needs a socket.
 * `setTimeout` does let Deno look at its sockets, but it wastes 2 ms for each slice.
 *
 * So slices follow each other for a few milliseconds: a burst. Then they are held back for 61 empty turns, which take
 * about 0.25 ms together.
 */

import { setImmediate } from "node:timers";

/** How long tasks may follow each other before sockets are served. */
export const POLL_EVERY_MS = 4;
/** Deno looks at its sockets at least once in this many turns. */
const TURNS_PER_POLL = 61;

/** Implements `Clock.afterPoll`. A busy event loop runs even timers with a delay without looking at its sockets. */
export function afterPoll(task: () => void): void {
  let turnsLeft = TURNS_PER_POLL;
  const onTurn = (): void => turnsLeft-- > 0 ? void setImmediate(onTurn) : task();
  setImmediate(onTurn);
}

export class TaskScheduler {
  /** When the present burst must end; null if no burst is under way. */
  #burstEndsAt: number | null = null;
  /** Whether a task was added since the last turn. */
  #isBusy = false;
  /** The tasks that wait for the end of the empty turns, oldest first. */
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
