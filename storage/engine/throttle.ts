/**
 * The throttle slows writes down when compaction falls behind. All of its rules are here.
 *
 * It would be simpler to accept all writes until the backlog is full, and then none until it is shorter. But then no
 * write would be answered for up to a minute (Luo and Carey, "On Performance Stability in LSM-based Storage Systems",
 * VLDB 2019, section 5). So an engine reports early how far behind it is: this is its *pressure*.
 *
 *  1. **A write is delayed.** The delay grows with the pressure, but stays under two seconds. So clients that wait for
 *     their answers write more slowly, and the pressure levels off where the engine keeps up with them. The write waits
 *     outside the engine: it is refused, its sender retries it, and a *ticket* records when its key was first refused.
 *     A write that has reached its quorum on other replicas is not retried, which relieves a replica that is slower
 *     than others. Each ticket admits one write, so a client that keeps overwriting one key is slowed down like any
 *     other client.
 *  2. **The hard limit** bounds the memory and the files: writes are refused until the backlog shrinks. That takes long
 *     only if compaction fails, or if clients keep more bytes in flight than the store can process in two seconds.
 *  3. **Light writes go first.** The *weight* of a write is its size compared with the recent writes, so a bulk load
 *     has the full weight, whatever the size of its values. A lighter write waits proportionally less. It is even
 *     admitted at the hard limit, as long as the engine can absorb it without growing its backlog.
 *  4. **An urgent write does not wait**, except at the hard limit. Concurrent writes to the same key queue behind each
 *     other before they reach the engine, so their waits would add up beyond their deadlines. Only the sender knows how
 *     long a call has already waited, so the sender marks a write as urgent (`actors/coordinator/common/resend.ts`).
 *     At the hard limit, it counts as lighter than it is, so that it goes before the fresh writes of the same load.
 *
 * Only `lsm` has room left at its hard limit, in its memtable. At their hard limit, the other engines refuse even
 * light and urgent writes.
 *
 * @module
 */

import type { Clock } from "../env/environment.ts";
import { BoundedMap } from "../util/bounded_map.ts";
import { LIMITS } from "../util/limits.ts";
import { murmur3 } from "../util/murmur3.ts";
import { type Change, EngineError } from "./engine.ts";

/** Delays shorter than this are skipped, because no sender retries a refused write sooner. */
const MIN_WAIT_MS = 100;
/**
 * The longest delay of a write while the backlog is below its hard limit. A write may be delayed twice: at the replica
 * that creates its version, and again at the other replicas.
 */
const MAX_WAIT_MS = 1_750;
/**
 * At the hard limit, a write must leave room for lighter ones. An urgent write leaves only this share of that room.
 * Otherwise it would compete with fresh writes for each flush, and could keep losing until its sender gives up.
 */
const URGENT_RESERVE_SHARE = 1 / 2;
/** A change takes about this much memory besides its key and its record. */
const CHANGE_BYTES = 64;
/** A store counts as throttled for this long after a refusal. */
const SHOWN_MS = 5_000;

/** The state of an engine's compaction backlog, as the throttle sees it. */
export interface ThrottledBacklog {
  /**
   * The window of recent writes, in bytes. The throttle compares a write's size with the mean size in this window, and
   * delays smaller writes less.
   */
  readonly recentBytes: number;
  /**
   * How far compaction is behind; 0 if it keeps up. Writes of a bulk load start to be delayed at about 0.5, and get the
   * maximum delay at 1 or more.
   */
  pressure(): number;
  /** If the backlog is at its hard limit: the bytes that the engine can still take. Otherwise Infinity. */
  roomBytes(): number;
}

/**
 * Scales `backlog` linearly, so that the harmless size `free` maps to 0 and `limit` maps to 1. The result is not
 * clamped.
 */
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
  /** A moving estimate of how many writes made up the last `recentBytes` bytes written. */
  #recentWrites = 0;
  /** When the writes of a key were first and last refused, by the hash of the key. */
  readonly #tickets = new BoundedMap<number, { firstAt: number; lastAt: number }>(LIMITS.requestsInFlight);
  #refusedAt = -Infinity;

  constructor(readonly clock: Pick<Clock, "now">, readonly backlog: ThrottledBacklog) {}

  /** Whether writes were held back in the last few seconds. */
  get isActive(): boolean {
    return this.clock.now() < this.#refusedAt + SHOWN_MS;
  }

  /** @throws {EngineError} `overloaded` if the sender must retry the write later */
  admit(changes: readonly Change[]): void {
    const first = changes[0];
    if (first === undefined) return;
    const { backlog, backlog: { recentBytes } } = this;
    const sizeBytes = sizeOfChanges(changes);
    const share = Math.min(1, sizeBytes / recentBytes);
    const recentWrites = (1 - share) * this.#recentWrites + 1;
    const weight = first.isThrottleExempt ? 0 : Math.min(1, share * recentWrites);
    const reservedBytes = weight * recentBytes * (first.isUrgent ? URGENT_RESERVE_SHARE : 1);
    const fits = sizeBytes + reservedBytes < backlog.roomBytes();
    const waitMs = fits ? MAX_WAIT_MS * Math.min(1, weight * backlog.pressure() ** 4) : Infinity;
    if (waitMs >= MIN_WAIT_MS) this.#refuseFor(fits && first.isUrgent ? 0 : waitMs, first);
    this.#recentWrites = recentWrites;
  }

  /**
   * Refuses the write by throwing, until `waitMs` has passed since its key was first refused. Admitting a write resets
   * the key's waiting time.
   */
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
