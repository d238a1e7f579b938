/**
 * The throttle slows writes down when compaction falls behind. All of its rules are here.
 *
 * It would be simpler to accept all writes until the backlog is full, and then none until it is shorter. But then no
 * write would be answered for up to a minute (Luo and Carey, "On Performance Stability in LSM-based Storage Systems",
 * VLDB 2019, section 5). So an engine says early how far it is behind: this is its *pressure*.
 *
 *  1. **A write waits**, longer the higher the pressure is, and under two seconds. So clients that wait for their
 *     answers write more slowly, and the pressure levels off where the engine keeps up with them. The write waits
 *     outside the engine: it is refused, its sender repeats it, and a *ticket* says since when its key has waited. A
 *     write that has found its quorum elsewhere does not return, which relieves a replica that is slower than others.
 *     Each ticket admits one write, so a client that keeps overwriting one key is slowed down like any other client.
 *  2. **The hard limit** bounds the memory and the files: writes are refused until the backlog shrinks. That takes long
 *     only if compaction fails, or if clients keep more bytes in flight than the store can digest in two seconds.
 *  3. **Light writes go first.** The *weight* of a write is its size compared with the recent writes, so a bulk load
 *     has the full weight, whatever the size of its values. A lighter write waits less in proportion. It also passes
 *     the hard limit while the engine has room that adds nothing to its backlog.
 *  4. **An urgent write does not wait**, except at the hard limit. The writes of a shared key queue behind each other
 *     before they reach the engine, so their waits would add up beyond their deadlines. Only the sender knows how long
 *     a call has already waited, so the sender marks a write as urgent (`actors/coordinator/common/resend.ts`).
 *
 * @module
 */

import type { Clock } from "../env/environment.ts";
import { BoundedMap } from "../util/bounded_map.ts";
import { LIMITS } from "../util/limits.ts";
import { murmur3 } from "../util/murmur3.ts";
import { type Change, EngineError } from "./engine.ts";

/** No sender repeats a write sooner, so a shorter wait is skipped. */
const MIN_WAIT_MS = 100;
/** The longest wait below the hard limit. A write may wait at its creator, and again at the other replicas. */
const MAX_WAIT_MS = 1_750;
/** A change takes about this much memory besides its key and its record. */
const CHANGE_BYTES = 64;
/** A store counts as throttled for this long after a refusal. */
const SHOWN_MS = 5_000;

/** What an engine tells its throttle. */
export interface ThrottledBacklog {
  /** A weight compares a write with the latest writes of about this many bytes. */
  readonly recentBytes: number;
  /** How far the engine is behind, from 0. A bulk load begins to wait at about 0.5, and waits longest from 1 on. */
  pressure(): number;
  /** If the backlog is at its hard limit: the bytes that the engine can still take. Otherwise Infinity. */
  roomBytes(): number;
}

/** Where a backlog stands between the size that is `free` (0) and its `limit` (1). May be below 0 or above 1. */
export function backlogShare(backlog: number, free: number, limit: number): number {
  return (backlog - free) / (limit - free);
}

/** The bytes of the keys and records, with `overheadBytes` for each change. */
export function sizeOfChanges(changes: readonly Change[], overheadBytes = CHANGE_BYTES): number {
  let sizeBytes = 0;
  for (const { key, record } of changes) sizeBytes += key.length + (record?.length ?? 0) + overheadBytes;
  return sizeBytes;
}

export class WriteThrottle {
  /** The number of writes in the latest `recentBytes`, as a moving average. */
  #recentWrites = 0;
  /** When the writes of a key were first and last refused, by the hash of the key. */
  readonly #tickets = new BoundedMap<number, { firstAt: number; lastAt: number }>(LIMITS.requestsInFlight);
  #refusedAt = -Infinity;

  constructor(readonly clock: Pick<Clock, "now">, readonly backlog: ThrottledBacklog) {}

  /** Whether writes were held back in the last few seconds. */
  get isActive(): boolean {
    return this.clock.now() < this.#refusedAt + SHOWN_MS;
  }

  /** @throws {EngineError} `overloaded` if the write must come again later */
  admit(changes: readonly Change[]): void {
    const first = changes[0];
    if (first === undefined) return;
    const { backlog, backlog: { recentBytes } } = this;
    const sizeBytes = sizeOfChanges(changes);
    const share = Math.min(1, sizeBytes / recentBytes);
    const recentWrites = (1 - share) * this.#recentWrites + 1;
    const weight = first.isWeightless ? 0 : Math.min(1, share * recentWrites);
    const fits = sizeBytes + weight * recentBytes < backlog.roomBytes();
    const waitMs = fits ? MAX_WAIT_MS * Math.min(1, weight * backlog.pressure() ** 4) : Infinity;
    if (waitMs >= MIN_WAIT_MS) this.#refuseFor(fits && first.isUrgent ? 0 : waitMs, first);
    this.#recentWrites = recentWrites;
  }

  /** Throws unless the writes of this key have been refused for `waitMs`. A write that passes uses up the ticket. */
  #refuseFor(waitMs: number, { partition, key }: Change): void {
    const now = this.clock.now();
    const hash = murmur3(key, partition);
    const ticket = this.#tickets.get(hash);
    const isValid = ticket !== undefined && now - ticket.lastAt <= LIMITS.writeTicketMs;
    const firstAt = isValid ? ticket.firstAt : now;
    if (now - firstAt >= waitMs) return this.#tickets.delete(hash);
    this.#tickets.set(hash, { firstAt, lastAt: now });
    this.#refusedAt = now;
    throw new EngineError("overloaded", "compaction is too far behind the writes; try again later");
  }
}
