/**
 * Lets many busy connections read in turn.
 *
 * In one turn of its event loop, Deno completes at most 128 reads and writes, and it prefers the sockets that became
 * ready last. With a thousand busy clients, it serves the same ones again and again, and the others wait for seconds.
 * So reads happen in rounds, and each connection reads only once per round. A round ends with the first turn that
 * stays clearly below Deno's limit, because all ready sockets have then been served.
 *
 * If a turn near the limit happens to serve the last ready socket, nothing shows that the round is over. A timer then
 * ends the round after 1 ms without reads or writes. If the round had few connections, this idle time is a large share
 * of it. So after such a round, connections read without rounds for a while.
 */

import type { Clock, Timer } from "../../storage/env/environment.ts";

/**
 * An event loop iteration counts as saturated at this many client reads and writes. Deno completes at most 128 per
 * iteration, and some of those belong to other sockets.
 */
export const FULL_TURN = 96;
/** If no socket was read or written for this long, all connections that were paused for fairness are resumed. */
const QUIET_MS = 1;
/**
 * If a round of fair reads ends by timeout with fewer waiting connections than this, taking turns wastes time. Fair
 * reading is then switched off for `COOLDOWN_MS`.
 */
export const SHORT_ROUND = 512;
const COOLDOWN_MS = 20;

export class FairReads {
  /** How many open connections take turns to read. */
  connections = 0;
  /** The reads and writes that have completed in this turn of the event loop. */
  #completed = 0;
  /** Callbacks that resume the paused connections. A connection pauses after each read, so that others can read. */
  #waiting: (() => void)[] = [];
  #quiet: Timer | null = null;
  #cooldownUntil = -Infinity;

  constructor(readonly clock: Pick<Clock, "after" | "now">) {}

  /** Call this when a connection has handled a read. If it returns a promise, the next read must wait for it. */
  onRead(): Promise<void> | null {
    if (!this.#isOn()) return null;
    this.#count();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Call this with each write, because writes also count towards Deno's limit of operations per event loop turn. */
  onWrite(written: Promise<unknown>): void {
    if (this.#isOn()) written.then(this.#count, this.#count);
  }

  #isOn(): boolean {
    return this.connections >= FULL_TURN && this.clock.now() >= this.#cooldownUntil;
  }

  readonly #count = (): void => {
    if (this.#completed++ > 0) return;
    this.#quiet?.cancel();
    this.clock.after(0, this.#onTurnEnd);
  };

  readonly #onTurnEnd = (): void => {
    if (this.#completed >= FULL_TURN) this.#quiet = this.clock.after(QUIET_MS, this.#onTimer);
    else this.#endRound();
    this.#completed = 0;
  };

  /**
   * When the idle timer fires, wait until the end of the event loop turn before ending the round of reads. Deno runs
   * timers before reads, and after a long turn this timer is due immediately, so only the end of the turn shows whether
   * the sockets are really idle. Otherwise every busy turn would end the round.
   */
  readonly #onTimer = (): void => {
    this.#quiet = this.clock.after(0, this.#onQuiet);
  };

  readonly #onQuiet = (): void => {
    if (this.#waiting.length < SHORT_ROUND) this.#cooldownUntil = this.clock.now() + COOLDOWN_MS;
    this.#endRound();
  };

  #endRound(): void {
    this.#quiet = null;
    for (const resume of this.#waiting.splice(0)) resume();
  }
}
