/**
 * Decides which actor runs next. All actors that have messages are in one queue, and a microtask runs them one after
 * the other.
 *
 * A message may cause further messages: from the connection to the coordinator, to the replica store, and back. A
 * microtask handles all of them before the event loop looks at sockets again. So all output that one turn of the event
 * loop produces for a socket can be sent in a single write.
 *
 * But if actors kept sending messages, no socket would be served. So they work for at most `LIMITS.sliceMs` (one slice)
 * in each turn of the event loop. After half of that time the scheduler sets a timer of 0 ms, which shows when the next
 * turn begins. The clock of a simulation stands still while code runs, so `LIMITS.messagesPerTurn` ends a slice, too.
 *
 * The sockets have no such limit, and a flood of requests could take nearly all time from the calls already in
 * progress. So if the actors have had to wait for long, their next slice is longer.
 *
 * An actor handles at most `LIMITS.messagesPerSlice` messages, and then goes to the end of the queue. So no actor has
 * to wait for the backlog of another one. A client listener also works outside its handlers, and passes that work to
 * {@link ClientScheduler.inSlice}. Work that cannot fit into a slice waits in `long_work.ts`.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { ClientScheduler, LongWorkPermit } from "./actor.ts";
import { LongWorkQueue } from "./long_work.ts";
import { Queue } from "./queue.ts";

/** An actor that the scheduler can run. */
export interface Runnable {
  /** Handles up to `limit` messages, and calls {@link Scheduler.onHandled} after each. */
  run(limit: number): void;
}

/**
 * Reading the real clock costs as much as handling a small message. So while readings are less than
 * `QUICK_MS` apart, the scheduler handles this many messages between two readings.
 */
const MESSAGES_PER_READING = 8;
const QUICK_MS = 0.5;
/** When actors have been kept waiting, their next time slice is this many times the wait, up to `MAX_SLICE_MS`. */
const SLICE_PER_WAIT = 2;
const MAX_SLICE_MS = 100;

/** The run queue of one actor system. */
export class Scheduler implements ClientScheduler {
  readonly #clock: Clock;
  /** The actors that are ready to run. Each is in the queue at most once, so the queue cannot grow without limit. */
  readonly #queue = new Queue<Runnable>(Infinity);
  /** The queued tasks of each client. Clients are served round-robin, starting with the first in the map. */
  readonly #tasks = new Map<number, (() => void)[]>();
  readonly #longWork: LongWorkQueue;
  /** The messages and the time that this slice has used. */
  #handled = 0;
  #usedMs = 0;
  #sliceMs: number = LIMITS.sliceMs;
  /** The time at which the last slice ended with messages still queued; Infinity if none are waiting. */
  #waitingSince = Infinity;
  #drainDue = false;
  #turnMark: Timer | undefined;
  #isAtWork = false;
  /** The cached clock value, and the number of messages until the clock is read again. */
  #nowMs = 0;
  #untilReading = MESSAGES_PER_READING;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#longWork = new LongWorkQueue(clock);
  }

  /**
   * Put an actor into the run queue, so that it runs once. If this slice is over, the actor runs in a later turn of the
   * event loop. The caller must not add the actor again before it has run.
   */
  ready(runnable: Runnable): void {
    this.#queue.force(runnable);
    if (this.#drainDue) return;
    this.#drainDue = true;
    queueMicrotask(this.#drain);
  }

  /** Counts a message. Returns whether the slice has time for another one. */
  onHandled(): boolean {
    this.#handled++;
    if (--this.#untilReading <= 0 || this.#longWork.isTaken) this.#readClock();
    return this.#hasTime;
  }

  inSlice<T>(client: number, task: () => T): T | Promise<Awaited<T>> {
    if (this.#isAtWork) return task();
    if (!this.#hasTime || this.#tasks.size > 0) return this.#later(client, task);
    this.#begin();
    try {
      return task();
    } finally {
      this.#end();
    }
  }

  askForPermit(client: number, onGranted: () => void): LongWorkPermit {
    return this.#longWork.ask(client, onGranted);
  }

  /** The clock that actors use. While actors run, `now` returns the scheduler's last reading. */
  readonly clock: Clock = {
    now: () => this.#isAtWork ? this.#nowMs : this.#clock.now(),
    wall: () => this.#clock.wall(),
    after: (delayMs, task) => this.#clock.after(delayMs, task),
    afterPoll: (task) => this.#clock.afterPoll ? this.#clock.afterPoll(task) : task(),
  };

  /** Cancel the scheduler's timers. Called when the actor system has ended. */
  close(): void {
    this.#turnMark?.cancel();
    this.#longWork.close();
  }

  get #hasTime(): boolean {
    return this.#usedMs < this.#sliceMs && this.#handled < LIMITS.messagesPerTurn;
  }

  #later<T>(client: number, task: () => T): Promise<Awaited<T>> {
    return new Promise((resolve) => {
      if (this.#tasks.size === 0) this.ready(this.#clients);
      const tasks = this.#tasks.get(client) ?? [];
      tasks.push(() => resolve(Promise.try(task)));
      this.#tasks.set(client, tasks);
    });
  }

  /**
   * Runs one queued client task each time it reaches the front of the run queue. All clients share this one entry, so
   * an actor's message waits behind at most one client task.
   */
  readonly #clients: Runnable = {
    run: () => {
      const [client, tasks] = this.#tasks.entries().next().value!;
      this.#tasks.delete(client);
      if (tasks.length > 1) this.#tasks.set(client, tasks);
      tasks.shift()!();
      this.#readClock();
      if (this.#tasks.size > 0) this.ready(this.#clients);
    },
  };

  readonly #drain = (): void => {
    this.#begin();
    while (this.#hasTime && this.#queue.length > 0) this.#queue.take()!.run(LIMITS.messagesPerSlice);
    this.#drainDue = this.#queue.length > 0;
    this.#end();
    if (this.#drainDue) this.#waitingSince = this.#nowMs;
  };

  #begin(): void {
    this.#isAtWork = true;
    this.#nowMs = this.#clock.now();
  }

  #end(): void {
    this.#isAtWork = false;
    this.#readClock();
    if (this.#usedMs >= LIMITS.sliceMs / 2 || this.#handled >= LIMITS.messagesPerTurn / 10) {
      this.#turnMark ??= this.#clock.after(0, this.#nextTurn);
    }
  }

  #readClock(): void {
    const now = this.#clock.now();
    const tookMs = now - this.#nowMs;
    this.#nowMs = now;
    this.#usedMs += tookMs;
    this.#untilReading = tookMs < QUICK_MS && this.#hasTime ? MESSAGES_PER_READING : 1;
  }

  readonly #nextTurn = (): void => {
    // Deno may run up to three 0 ms timers before it polls its sockets. After a slice that has far overrun, that would
    // delay the sockets too long, so wait for a 1 ms timer and a poll (`storage/env/real/task_scheduler.ts`) instead.
    if (this.#usedMs > 3 * this.#sliceMs) {
      this.#usedMs = this.#sliceMs;
      this.#turnMark = this.#clock.after(1, () => this.clock.afterPoll!(this.#nextTurn));
      return;
    }
    this.#turnMark = undefined;
    const waitedMs = this.#clock.now() - this.#waitingSince;
    this.#sliceMs = Math.min(MAX_SLICE_MS, Math.max(LIMITS.sliceMs, SLICE_PER_WAIT * waitedMs));
    this.#waitingSince = Infinity;
    this.#handled = 0;
    this.#usedMs = 0;
    if (this.#drainDue) this.#drain();
  };
}
