/**
 * Notices that the process has stalled: it was stopped or swapped out, or one task has kept it busy for seconds.
 *
 * The problem: the client of a stalled node gives up, sends its write to another node, and then writes a newer value.
 * The first write still waits in a socket. If the node runs it after waking, it undoes the newer one. Native requests
 * say when they were sent (`net/wire/frames/sent_at.ts`), but those of Redis and HTTP do not.
 *
 * The naive attempt is to skip the input of closed connections. But the end of a connection comes after its input, and
 * a proxy may keep the connection open.
 *
 * The idea: a long gap between two readings of the clock shows a stall. All connections from before the gap are stale,
 * even idle ones: a machine that hangs may lose packets, which TCP sends again later. So are the connections that the
 * node accepts while it wakes, until its listener has been quiet for a moment. Each question reads the clock itself,
 * because after a stall the input may come before any timer.
 */

import type { Clock } from "../../storage/env/environment.ts";

/** A longer gap between two readings of the clock is a stall. */
const MAX_GAP_MS = 2_000;
/** Waking is counted in timers of this length. So a slow machine gets as many turns to read as a fast one. */
const INTERVAL_MS = 10;
/** Waking ends after this many timers in a row without stale input. */
const QUIET_INTERVALS = 3;
/** Waking ends after this many timers at the latest, because new input may never pause. */
const MAX_INTERVALS = 100;

/** All times are those of the monotonic clock. The owner must call {@link Stalls.tick} several times a second. */
export class Stalls {
  #tickedAt: number;
  /** When the last stall ended. */
  #wokeAt = -Infinity;
  #isWaking = false;
  #quietIntervals = 0;

  /** @param onStall gets the length of each stall */
  constructor(
    readonly clock: Pick<Clock, "now" | "after" | "afterPoll">,
    readonly onStall: (stallMs: number) => void = () => {},
  ) {
    this.#tickedAt = clock.now();
  }

  /** Notes that the process runs, and returns the time. */
  tick(): number {
    const now = this.clock.now();
    const gapMs = now - this.#tickedAt;
    this.#tickedAt = now;
    if (gapMs <= MAX_GAP_MS) return now;
    this.#wokeAt = now;
    this.#isWaking = true;
    this.#quietIntervals = 0;
    // Sockets that the event loop has not looked at yet only seem quiet.
    if (this.clock.afterPoll) this.clock.afterPoll(() => this.#awaitQuiet(now, 1));
    else this.#awaitQuiet(now, 1);
    this.onStall(Math.round(gapMs));
    return now;
  }

  /** Whether the process has stalled since {@link tick} returned `at`. */
  hasStalledSince(at: number): boolean {
    this.tick();
    return at < this.#wokeAt;
  }

  /** Whether a connection that was accepted just now may have waited through a stall. A yes prolongs the waking. */
  isWaking(): boolean {
    this.tick();
    if (!this.#isWaking) return false;
    this.#quietIntervals = 0;
    return true;
  }

  #awaitQuiet(wokeAt: number, interval: number): void {
    this.clock.after(INTERVAL_MS, () => {
      if (this.hasStalledSince(wokeAt)) return; // the later stall has its own timers
      if (++this.#quietIntervals < QUIET_INTERVALS && interval < MAX_INTERVALS) {
        this.#awaitQuiet(wokeAt, interval + 1);
      } else this.#isWaking = false;
    });
  }
}
