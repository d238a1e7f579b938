/**
 * The throttle slows writes down when flushes and compactions fall behind. All of its rules are here.
 *
 * It would be simpler to accept all writes until the backlog is full, and then none until it is shorter. But then no
 * write would be answered for up to a minute (Luo and Carey, "On Performance Stability in LSM-based Storage Systems",
 * VLDB 2019, section 5). So an engine says early how far it is behind: this is its *pressure*.
 *
 *  1. **A write waits**, longer the higher the pressure is, and at most two seconds. So clients that wait for their
 *     answers write more slowly, and the pressure levels off where the engine keeps up with them. The wait is in
 *     proportion to the write's *weight*, which is its size compared with the recent writes. So a bulk load takes the
 *     whole wait, whatever the size of its values, and smaller writes of other clients take little.
 *  2. **The end of the wait is a delay** of the answer, after the write is stored. This is all that a short wait needs.
 *     But the delay must stay below the timeouts between nodes. So **the rest is spent outside**: the write is refused,
 *     its coordinator repeats it, and a *ticket* remembers since when its key has waited. A write that has found its
 *     quorum elsewhere does not return, which relieves a replica that is slower than the others.
 *  3. **The hard limit** bounds the memory and the files. A backlog reaches it if the clients keep more bytes in flight
 *     than the store can digest in two seconds, or if compaction fails. Then writes are refused until it shrinks. Light
 *     writes still pass while the engine has room that adds nothing to its backlog.
 *
 * @module
 */

import type { Clock } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";
import { BoundedMap } from "../util/bounded_map.ts";
import { LIMITS } from "../util/limits.ts";
import { murmur3 } from "../util/murmur3.ts";
import { type Acknowledgement, type Change, EngineError } from "./engine.ts";

/** A write may wait at its creator and again at the other replicas, and must still meet the default deadline. */
const MAX_WAIT_MS = 2_000;
/** A change takes about this much memory besides its key and its record. */
const CHANGE_BYTES = 64;
/** A store counts as throttled for this long after a wait of at least `NOTICEABLE_MS`. */
const SHOWN_MS = 5_000;
const NOTICEABLE_MS = 10;

/** What an engine tells its throttle. */
export interface ThrottledBacklog {
  /** A weight compares a write with the latest writes of about this many bytes. */
  readonly recentBytes: number;
  /** How far the engine is behind. At 0 or less it keeps up, and at 1 a bulk load gets the longest wait. */
  pressure(): number;
  /** If the backlog is at its hard limit: the bytes that the engine can still take. Otherwise Infinity. */
  roomBytes(): number;
}

/** Where a backlog stands between the size that is `free` (0) and its `limit` (1). May be below 0 or above 1. */
export function backlogShare(backlog: number, free: number, limit: number): number {
  return (backlog - free) / (limit - free);
}

/** The bytes of the keys and records. */
export function sizeOfChanges(changes: readonly Change[]): number {
  let sizeBytes = 0;
  for (const { key, record } of changes) sizeBytes += key.length + (record?.length ?? 0);
  return sizeBytes;
}

/** The bytes that changes add to a backlog. */
export function costOfChanges(changes: readonly Change[]): number {
  return sizeOfChanges(changes) + CHANGE_BYTES * changes.length;
}

/** The wait in whole milliseconds. It rises late, because a fast disk clears a small backlog in a moment. */
export function waitOf(pressure: number, weight = 1): number {
  if (pressure <= 0) return 0;
  return Math.min(MAX_WAIT_MS, Math.round(MAX_WAIT_MS * weight * pressure ** 4));
}

/** When the writes of a key were first and last refused. */
interface WriteTicket {
  readonly firstAt: number;
  readonly lastAt: number;
}

export class WriteThrottle {
  /** The number of writes in the latest `recentBytes`, as a moving average. */
  #recentWrites = 0;
  /** By the hash of the key. */
  readonly #tickets = new BoundedMap<number, WriteTicket>(LIMITS.requestsInFlight);
  #heldAt = -Infinity;
  /** The latest delayed acknowledgement. Further writes with the same sync and the same delay share it. */
  #delayed: Acknowledgement | null = null;
  #delayMs = 0;

  constructor(readonly clock: Clock, readonly backlog: ThrottledBacklog) {}

  /** Whether writes were held back in the last few seconds. */
  get isActive(): boolean {
    return this.clock.now() < this.#heldAt + SHOWN_MS;
  }

  /**
   * Returns how long to delay the answer to a write, in milliseconds.
   *
   * @throws {EngineError} `overloaded` if the write must come again later
   */
  admit(changes: readonly Change[]): number {
    const first = changes[0];
    if (first === undefined) return 0;
    const { backlog, backlog: { recentBytes } } = this;
    const sizeBytes = costOfChanges(changes);
    const share = Math.min(1, sizeBytes / recentBytes);
    const recentWrites = (1 - share) * this.#recentWrites + 1;
    const weight = first.isWeightless ? 0 : Math.min(1, share * recentWrites);
    const fits = sizeBytes + weight * recentBytes < backlog.roomBytes();
    const waitMs = fits ? waitOf(backlog.pressure(), weight) : Infinity;
    const delayMs = Math.min(waitMs, LIMITS.writeDelayMs);
    if (waitMs >= NOTICEABLE_MS) this.#heldAt = this.clock.now();
    if (waitMs > delayMs) this.#refuseFor(waitMs - delayMs, first);
    this.#recentWrites = recentWrites;
    return delayMs;
  }

  /** Throws unless the writes of this key have been refused for `waitMs`. */
  #refuseFor(waitMs: number, { partition, key }: Change): void {
    const now = this.clock.now();
    const hash = murmur3(key, partition);
    const ticket = this.#tickets.get(hash);
    const isValid = ticket !== undefined && now - ticket.lastAt <= LIMITS.writeTicketMs;
    const firstAt = isValid ? ticket.firstAt : now;
    if (now - firstAt >= waitMs) return;
    this.#tickets.set(hash, { firstAt, lastAt: now });
    throw new EngineError("overloaded", "compaction is too far behind the writes; try again later");
  }

  /** Resolves when `durable` has resolved and the delay has passed. Other work always runs first. */
  delay(durable: Promise<void>, delayMs: number): Acknowledgement {
    if (this.#delayed?.undelayed === durable && this.#delayMs === delayMs) return this.#delayed;
    const later = Promise.all([durable, sleep(this.clock, delayMs)]).then(() => {});
    later.catch(() => {}); // callers may ignore a failure
    this.#delayed = Object.assign(later, { undelayed: durable });
    this.#delayMs = delayMs;
    return this.#delayed;
  }
}
