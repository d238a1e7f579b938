/**
 * Lets many busy connections read in turn.
 *
 * In one turn of its event loop, Deno completes at most 128 reads, and it prefers the sockets that became ready last.
 * With a thousand busy clients, it serves the same ones again and again, and the others wait for seconds. So after such
 * a full turn, the connections that have read wait with their next read. When a turn is not full, all ready sockets
 * were served, and the next round begins.
 */

import type { Clock, Timer } from "../environment.ts";

/** A turn with this many reads counts as full. It is less than 128, because other sockets and files count, too. */
export const FULL_TURN = 96;
/** A round also ends if no connection reads for this long after a full turn. */
const QUIET_MS = 2;

export class ReadRounds {
  /** How many open connections take part. */
  connections = 0;
  /** The reads that have completed in this turn of the event loop. */
  #reads = 0;
  /** Resolves when the present round ends; null if no connection waits for that. */
  #round: PromiseWithResolvers<void> | null = null;
  #quiet: Timer | null = null;

  constructor(readonly clock: Pick<Clock, "after">) {}

  /** Call this when a connection has handled a read. If it returns a promise, the next read must wait for it. */
  onRead(): Promise<void> | null {
    if (this.connections < FULL_TURN) return null;
    if (this.#reads++ === 0) {
      this.#quiet?.cancel();
      this.clock.after(0, this.#onTurnEnd);
    }
    return (this.#round ??= Promise.withResolvers()).promise;
  }

  readonly #onTurnEnd = (): void => {
    if (this.#reads >= FULL_TURN) this.#quiet = this.clock.after(QUIET_MS, this.#endRound);
    else this.#endRound();
    this.#reads = 0;
  };

  readonly #endRound = (): void => {
    this.#round!.resolve();
    this.#round = this.#quiet = null;
  };
}
