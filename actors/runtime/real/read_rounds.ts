/**
 * Lets many busy connections read in turn.
 *
 * In one turn of its event loop, Deno completes at most 128 reads and writes, and it prefers the sockets that became
 * ready last. With a thousand busy clients, it serves the same ones again and again, and the others wait for seconds.
 * So after such a full turn, the connections that have read wait with their next read. When a turn is not full, all
 * ready sockets were served, and the next round begins.
 *
 * If the last turn of a round happens to be full, only a timer can tell that the round is over. That wastes much of
 * the time of a short round. So after such a round, connections do not wait for a while.
 */

import type { Clock, Timer } from "../environment.ts";

/** A turn with this many reads and writes counts as full. It is less than 128, because other sockets count, too. */
export const FULL_TURN = 96;
/** A round ends if nothing is read or written for this long after a full turn. */
const QUIET_MS = 1;
/** If a round with fewer reads than this ends in this way, no connection waits during the next `REST_MS`. */
export const SHORT_ROUND = 512;
const REST_MS = 20;

export class ReadRounds {
  /** How many open connections take part. */
  connections = 0;
  /** The reads and writes that have completed in this turn of the event loop. */
  #completed = 0;
  /** The connections that wait for the end of the present round. */
  #waiting: (() => void)[] = [];
  #quiet: Timer | null = null;
  #restsUntil = -Infinity;

  constructor(readonly clock: Pick<Clock, "after" | "now">) {}

  /** Call this when a connection has handled a read. If it returns a promise, the next read must wait for it. */
  onRead(): Promise<void> | null {
    if (!this.#isOn()) return null;
    this.#count();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Call this with each write, because writes fill turns, too. */
  onWrite(written: Promise<unknown>): void {
    if (this.#isOn()) written.then(this.#count, this.#count);
  }

  #isOn(): boolean {
    return this.connections >= FULL_TURN && this.clock.now() >= this.#restsUntil;
  }

  readonly #count = (): void => {
    if (this.#completed++ > 0) return;
    this.#quiet?.cancel();
    this.clock.after(0, this.#onTurnEnd);
  };

  readonly #onTurnEnd = (): void => {
    if (this.#completed >= FULL_TURN) this.#quiet = this.clock.after(QUIET_MS, this.#onQuiet);
    else this.#endRound();
    this.#completed = 0;
  };

  readonly #onQuiet = (): void => {
    if (this.#waiting.length < SHORT_ROUND) this.#restsUntil = this.clock.now() + REST_MS;
    this.#endRound();
  };

  #endRound(): void {
    this.#quiet = null;
    for (const resume of this.#waiting.splice(0)) resume();
  }
}
