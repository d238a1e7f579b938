/**
 * Detects simulated code that waits for the real world, and runs the real-world work that is declared as
 * such.
 *
 * The problem: simulated time keeps advancing while code waits for a real timer, a file or `crypto.subtle`.
 * So the speed of the machine decides when that code resumes, and the seed no longer reproduces the run.
 *
 * The naive attempt: replace or wrap the global functions. But there are too many to list, `import()` is not a
 * function, and other tests in the same process need the real ones.
 *
 * The idea: the simulation runs in turns. A turn is one macrotask with all its microtasks, so all code that an event
 * wakes runs within the turn. Code that uses the simulation between two turns was woken by something else. Real-world
 * work that the program declares with `outside()` is harmless: simulated time is paused until the work completes, and
 * its caller resumes within a turn.
 *
 * A remaining limitation: code that is woken between turns, and only changes a variable, goes unnoticed.
 */

import { macrotask } from "../real/clock.ts";

const WOKEN = "the task has waited for something outside of the simulation, such as a real timer, a file, " +
  "fetch, import() or crypto.subtle, so the seed cannot repeat this run; " +
  "wait with cluster.sleep(ms), and wrap other work in cluster.outside(() => …)";
const USED = "the simulation was used while outside() had stopped its time; " +
  "the work in outside() must not sleep or use a client, and all other waits for the real world need outside(), too";
const NESTED = "outside() was called while the work of another outside() ran; " +
  "these calls do not nest, so do the inner work directly";

/** Runs a simulation in turns (one macrotask each), and runs declared real-world work between the turns. */
export class Outside {
  #isInTurn = false;
  #isSealed = false;
  /**
   * The error for the first illegal use of the simulation between turns during `sealed`. Its stack shows the offending
   * code.
   */
  #breach: Error | null = null;
  readonly #waiting: { readonly work: () => unknown; readonly resolve: (result: never) => void }[] = [];
  /** Stops waiting for the real-world work in flight; null if none is in flight. */
  #stopWaiting: (() => void) | null = null;
  readonly #endTurn = () => {
    this.#isInTurn = false;
  };

  /**
   * Runs all queued real-world work, and resolves in the following turn. Rejects if code has used the simulation
   * between turns during `sealed`.
   */
  async nextTurn(): Promise<void> {
    await this.#beginTurn();
    while (this.#breach === null && this.#waiting.length > 0) await this.#doWork();
    if (this.#breach !== null) throw this.#breach;
  }

  /** Runs `drive`, during which no code may use the simulation between turns. */
  async sealed<T>(drive: () => Promise<T>): Promise<T> {
    await this.#beginTurn();
    this.#isSealed = true;
    try {
      return await drive();
    } finally {
      this.#isSealed = false;
      this.#breach = null;
      this.#waiting.length = 0; // work is still queued only if the run has failed
    }
  }

  /** Runs `work` before the next event, and after all earlier work. */
  run<T>(work: () => T | PromiseLike<T>): Promise<T> {
    this.onUse(NESTED);
    return new Promise((resolve) => this.#waiting.push({ work, resolve }));
  }

  /**
   * Called when code schedules an event or reads a process's monotonic clock, to detect uses between turns. Clock reads
   * count because a client call that is merely queued schedules no event, but does read the clock for its deadline.
   * `duringWork` is the error message to use if real-world work is in flight.
   */
  onUse(duringWork = USED): void {
    if (this.#isInTurn || !this.#isSealed) return;
    this.#breach ??= new Error(this.#stopWaiting === null ? WOKEN : duringWork);
    this.#stopWaiting?.(); // the work may wait for an event, which would never come
  }

  /**
   * Called when code only reads the time (`Clock.peek`). Real-world work may do that, because simulated time is paused
   * while it runs.
   */
  onPeek(): void {
    if (this.#stopWaiting === null) this.onUse();
  }

  async #beginTurn(): Promise<void> {
    // The event loop runs nothing between these two macrotasks but the microtasks of the first.
    const begun = macrotask();
    void macrotask().then(this.#endTurn);
    await begun;
    this.#isInTurn = true;
  }

  async #doWork(): Promise<void> {
    const { work, resolve } = this.#waiting.shift()!;
    const result = macrotask().then(work);
    await new Promise<void>((stop) => {
      this.#stopWaiting = stop;
      result.then(() => stop(), () => stop());
    });
    this.#stopWaiting = null;
    await this.#beginTurn();
    if (this.#breach === null) resolve(result as never);
    await this.#beginTurn();
  }
}
