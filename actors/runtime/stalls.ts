/**
 * Notices that the process has stalled: it was stopped or swapped out, or one task has kept it busy for seconds.
 *
 * The problem: the client of a stalled node times out, sends its write to another node, and then writes a newer value.
 * The first write still waits in a socket. If the node runs it after waking, it undoes the newer one. Native requests
 * say when they were sent (`net/wire/frames/sent_at.ts`), but those of Redis and HTTP do not.
 *
 * The naive attempt is to skip the input of closed connections. But the close is seen only after the input has been
 * read, and a proxy may keep the connection open.
 *
 * The idea: a long gap between two readings of the clock shows a stall. All connections from before the gap are stale,
 * even idle ones: a machine that hangs may lose packets, which TCP sends again later. Connections accepted just after
 * the stall are stale too, until the listener has been quiet for a moment (the waking period). Each check reads the
 * clock itself, because after a stall the input may be handled before any timer fires.
 */

import type { Clock } from "../../storage/env/environment.ts";

/** A gap longer than this between two clock readings counts as a stall of the process. */
const MAX_GAP_MS = 2_000;
/**
 * The waking period after a stall is measured in timer intervals of this length, rather than in elapsed time. So a slow
 * machine gets as many event loop turns to drain its sockets as a fast one.
 */
const INTERVAL_MS = 10;
/** The waking period after a stall ends after this many consecutive intervals without a new connection. */
const QUIET_INTERVALS = 3;
/** The waking period after a stall ends after this many intervals at the latest, in case connections keep arriving. */
const MAX_INTERVALS = 100;

/**
 * Detects stalls of the process by the monotonic clock. The owner must call {@link Stalls.tick} several times a second.
 */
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

  /** Records that the process is running, detects a stall since the previous call, and returns the current time. */
  tick(): number {
    const now = this.clock.now();
    const gapMs = now - this.#tickedAt;
    this.#tickedAt = now;
    if (gapMs <= MAX_GAP_MS) return now;
    this.#wokeAt = now;
    this.#isWaking = true;
    this.#quietIntervals = 0;
    // Start counting quiet intervals only after the event loop has polled the sockets. Until then they merely seem
    // quiet.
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

  /**
   * Whether a connection that was just accepted may have been queued during a stall. If so, the call also extends the
   * waking period, in which new connections count as stale.
   */
  isWaking(): boolean {
    this.tick();
    if (!this.#isWaking) return false;
    this.#quietIntervals = 0;
    return true;
  }

  #awaitQuiet(wokeAt: number, interval: number): void {
    this.clock.after(INTERVAL_MS, () => {
      if (this.hasStalledSince(wokeAt)) return; // a newer stall has started its own timers
      if (++this.#quietIntervals < QUIET_INTERVALS && interval < MAX_INTERVALS) {
        this.#awaitQuiet(wokeAt, interval + 1);
      } else this.#isWaking = false;
    });
  }
}
