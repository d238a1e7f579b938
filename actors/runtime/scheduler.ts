/**
 * Decides which actor runs next. All actors that have messages are in one queue, and a microtask runs them one after
 * the other.
 *
 * A message may cause further messages: from the connection to the coordinator, to the replica store, and back. A
 * microtask handles all of them before the event loop looks at sockets again. So all output that one turn of the event
 * loop produces for a socket can be sent in a single write.
 *
 * But if actors kept sending messages, no socket would be served. So one turn of the event loop handles at most
 * `LIMITS.messagesPerTurn` messages. To notice when the next turn begins, the scheduler sets a timer of 0 ms.
 *
 * An actor handles at most `LIMITS.messagesPerSlice` messages, and then goes to the end of the queue. So no actor has
 * to wait for the backlog of another one. The clock that actors see is also updated only once for this many messages,
 * because reading the real clock costs as much as handling a small message.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Mailbox } from "./mailbox.ts";

/** An actor that the scheduler can run. */
export interface Runnable {
  /** Handle up to `limit` messages. Returns how many messages were handled. */
  run(limit: number): number;
}

/** After this many messages, the scheduler sets a 0 ms timer, which tells it when the event loop's next turn begins. */
const LONG_TURN = LIMITS.messagesPerTurn / 10;

/** The run queue of one actor system. */
export class Scheduler {
  readonly #clock: Clock;
  /** The actors that are ready to run. Each is in the queue at most once, so the queue cannot grow without limit. */
  readonly #queue = new Mailbox<Runnable>(Infinity);
  #handled = 0;
  #drainDue = false;
  #turnMark: Timer | undefined;
  #isAtWork = false;
  /** The cached time that `now` returns while actors run. Null until one of them reads the clock. */
  #nowMs: number | null = null;
  /** How many messages were handled since the cached clock reading (`#nowMs`) was last refreshed. */
  #handledSince = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Put an actor into the run queue, so that it runs once. If this turn of the event loop has already handled too many
   * messages, the actor runs in a later turn. The caller must not add the actor again before it has run.
   */
  ready(runnable: Runnable): void {
    this.#queue.force(runnable);
    if (this.#drainDue) return;
    this.#drainDue = true;
    queueMicrotask(this.#drain);
  }

  /** The clock that actors use. While actors run, `now` returns a cached time, refreshed once per message batch. */
  readonly clock: Clock = {
    now: () => this.#isAtWork ? this.#nowMs ??= this.#clock.now() : this.#clock.now(),
    wall: () => this.#clock.wall(),
    after: (delayMs, task) => this.#clock.after(delayMs, task),
  };

  /** Cancel the scheduler's timer. Called when the actor system has ended. */
  close(): void {
    this.#turnMark?.cancel();
  }

  readonly #drain = (): void => {
    this.#isAtWork = true;
    this.#nowMs = null;
    while (this.#handled < LIMITS.messagesPerTurn) {
      const next = this.#queue.take();
      if (next === undefined) {
        this.#drainDue = false;
        break;
      }
      const handled = next.run(LIMITS.messagesPerSlice);
      this.#handled += Math.max(1, handled);
      this.#handledSince += handled;
      if (this.#handledSince >= LIMITS.messagesPerSlice) {
        this.#handledSince = 0;
        this.#nowMs = null;
      }
      if (this.#handled >= LONG_TURN) this.#turnMark ??= this.#clock.after(0, this.#nextTurn);
    }
    this.#isAtWork = false;
  };

  readonly #nextTurn = (): void => {
    this.#turnMark = undefined;
    this.#handled = 0;
    if (this.#drainDue) this.#drain();
  };
}
