/**
 * Finds out when a frame was sent.
 *
 * # The problem
 *
 * Clocks differ, so a request on the wire does not contain a deadline, but the time that is left. The node adds this
 * time to its own clock and gets the deadline. But when does this time begin? A request can wait in a socket, behind a
 * temporary network partition, or in a process that is suspended. If that time started only when the node read the
 * request, the request could be executed long after its client gave up. A `set` that comes a minute late would then
 * replace everything that was written in that minute.
 *
 * # The naive attempt
 *
 * Send the time of day. That needs clocks that agree, and clocks jump.
 *
 * # The idea
 *
 * The node writes the time of its own monotonic clock into every frame that it sends. The side that has connected to
 * the node (a client or a peer) compares this time with its own monotonic clock, and so estimates the difference
 * between the two clocks. With this difference, it can write into each request what the node's clock shows when the
 * request is sent. This is the method of Cristian ("Probabilistic clock synchronization", 1989), but without extra
 * messages, because the node sends answers anyway.
 *
 * The frame that arrived fastest gives the best estimate. The estimate lags behind the node's clock by the travel time
 * of this frame. So a request usually seems a little older than it is. To make up for this, the node subtracts
 * {@link ALLOWANCE_MS} from the age of each request.
 *
 * The lease of a write (`actors/dynamo/quorum/attempts.ts`) gets no such allowance: it must never end later at the node
 * than at its sender. So it uses a second estimate, which can only underestimate the node's clock
 * ({@link SendTimes.earliestStamp}).
 */

/**
 * A margin that the node subtracts from each request's estimated age, because the estimate may be too high. As a
 * result, the node may execute a request up to this long after its deadline. Clients wait longer than this margin for
 * an answer.
 */
const ALLOWANCE_MS = 200;
/** The maximum drift between two monotonic clocks, as a fraction of the elapsed time. */
const DRIFT = 0.001;
/**
 * Leases use a lower bound on the other clock's offset. When a new measurement arrives, the old bound is lowered by
 * this fraction of its age. This is far more than {@link DRIFT}, because a time daemon may slow a clock down by several
 * percent.
 */
const DECAY = 0.25;
/** Timestamps in frame headers wrap around after this many milliseconds, which is about 50 days. */
const CLOCK_PERIOD_MS = 2 ** 32 - 1;

/** Converts the send times of frames at one side of a connection. `nowMs` is this side's own monotonic time. */
export interface SendTimes {
  /**
   * Returns the timestamp for the header of a frame that is sent now. Timestamps use the clock of the node that
   * accepted the connection. Returns 0 if the connecting side has no estimate of that clock yet.
   */
  stamp(nowMs: number): number;
  /**
   * Like `stamp`, but converts any local time, and never overestimates: the accepting node's clock reaches the returned
   * timestamp no later than the local time `atMs`.
   */
  earliestStamp(atMs: number): number;
  /**
   * Returns when the other side sent a frame. `stamp` is the time in its header, and `nowMs` is the time when this side
   * reads the frame. The result is never later than `nowMs`.
   */
  sentAt(stamp: number, nowMs: number): number;
}

/** The server's end of a connection. All frame timestamps use the server's clock. */
export class ListeningEnd implements SendTimes {
  stamp(nowMs: number): number {
    return toWire(nowMs);
  }

  earliestStamp(atMs: number): number {
    return toWire(atMs);
  }

  sentAt(stamp: number, nowMs: number): number {
    if (stamp === 0) return nowMs;
    return nowMs - Math.max(0, difference(nowMs, stamp - 1) - ALLOWANCE_MS);
  }
}

/** The client's end of a connection. It estimates the server's clock from the timestamps that it receives. */
export class DiallingEnd implements SendTimes {
  /** How far the other side's clock is ahead of this side's; null before anything was read. */
  #aheadMs: number | null = null;
  /** The other side's clock was at least this far ahead at `#heardAt`. */
  #minAheadMs: number | null = null;
  #heardAt = 0;

  stamp(nowMs: number): number {
    if (this.#aheadMs === null) return 0;
    return toWire(nowMs + this.#aheadMs + DRIFT * (nowMs - this.#heardAt));
  }

  earliestStamp(atMs: number): number {
    if (this.#minAheadMs === null) return 0;
    return toWire(atMs + this.#minAheadMs - driftMs(atMs - this.#heardAt));
  }

  sentAt(stamp: number, nowMs: number): number {
    if (stamp === 0) return nowMs;
    const found = difference(stamp - 1, nowMs);
    // Network delay can only make a measured clock offset too small. So keep the larger of the old and new offsets.
    const min = (this.#aheadMs ?? found) - DRIFT * (nowMs - this.#heardAt);
    this.#aheadMs = difference(found, min) > 0 ? found : min;
    // Subtract the decay outside `difference`, which would wrap it around if it exceeded the timestamp period.
    const gainMs = difference(this.#minAheadMs ?? found, found) - DECAY * (nowMs - this.#heardAt);
    this.#minAheadMs = found + Math.max(0, gainMs);
    this.#heardAt = nowMs;
    return nowMs;
  }
}

/** Returns how far two monotonic clocks may drift apart during `elapsedMs`. */
export function driftMs(elapsedMs: number): number {
  return DRIFT * elapsedMs;
}

/**
 * Converts a wrapping wire timestamp on this side's clock to the matching local time nearest to `nowMs`. The timestamp
 * 0 means unknown, and becomes -Infinity.
 */
export function fromWire(stamp: number, nowMs: number): number {
  return stamp === 0 ? -Infinity : nowMs - difference(nowMs, stamp - 1);
}

/** Converts a time to a timestamp for a frame header. Timestamps start at 1, because 0 means "unknown". */
function toWire(ms: number): number {
  const isFirstPeriod = ms >= 0 && ms < CLOCK_PERIOD_MS; // the usual case, in which no slow division is needed
  return 1 + Math.floor(isFirstPeriod ? ms : ((ms % CLOCK_PERIOD_MS) + CLOCK_PERIOD_MS) % CLOCK_PERIOD_MS);
}

/** Returns how much later `a` is than `b`. Both are times of a clock that wraps to 0 after {@link CLOCK_PERIOD_MS}. */
function difference(a: number, b: number): number {
  if (Math.abs(a - b) < CLOCK_PERIOD_MS / 2) return a - b;
  const ms = (((a - b) % CLOCK_PERIOD_MS) + CLOCK_PERIOD_MS) % CLOCK_PERIOD_MS;
  return ms > CLOCK_PERIOD_MS / 2 ? ms - CLOCK_PERIOD_MS : ms;
}
