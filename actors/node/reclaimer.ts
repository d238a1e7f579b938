/**
 * Reclaims the disk space of deleted, overwritten and expired values, without waiting for further writes.
 *
 * An engine cleans up by itself only after many bytes have been written. But deletes are small, and a full disk accepts
 * no other writes. A timer therefore asks the engine to free space (`Engine.reclaim`). Normally only files with a lot
 * of dead data are worth rewriting. While the node refuses writes for lack of space, almost any amount is worth it.
 *
 * While a store is receiving writes, its ordinary flushes and compactions free recent dead data. A reclaim pass would
 * repeat their work and slow clients down, so it ignores small amounts until the store is idle or disk space is low.
 *
 * In a large cluster, a join takes only a small share of each member's data, but the operator is waiting for that
 * space. A thorough pass therefore runs as soon as a membership change has moved partitions away from this node.
 */

import type { Engine, Pace, ReclaimOptions } from "../../storage/engine/engine.ts";
import type { Budget, Throttle } from "../runtime/budget.ts";
import { withJitter } from "../runtime/periodic.ts";
import type { Clock, Environment, Timer } from "../../storage/env/environment.ts";
import type { Reserve } from "../../storage/env/reserve.ts";
import type { EngineOwner } from "../replica_store/options.ts";
import { FailureStreak } from "../../storage/util/failure_streak.ts";
import { throwIfBug } from "../../storage/util/expected.ts";

/** How often the reclaimer checks whether it has work. */
const POLL_MS = 1_000;
/** A store is quiet when the size of its files has not changed for this long. */
const QUIET_MS = 10_000;
/**
 * How much dead data a store may keep while it is receiving writes: the smaller of `maxBytes` and `roomShare` of the
 * free space. Levels 0 and 1 of `lsm` hold about `maxBytes`.
 */
const TOLERATED = { maxBytes: 256 << 20, roomShare: 1 / 16 };

interface Mode extends ReclaimOptions {
  /**
   * Returns how long to wait after a pass before the next one. `tookMs` is the duration of the pass,
   * including any time during which background work was paused.
   */
  cooldownMs(tookMs: number): number;
}

const MAX_COOLDOWN_MS = 300_000;

const USUAL: Mode = {
  deadShare: 1 / 8,
  deadBytes: 1 << 20,
  searchBytes: 256 << 20,
  cooldownMs: (tookMs) => Math.min(Math.max(30_000, 9 * tookMs), MAX_COOLDOWN_MS),
};
/**
 * Passes are rare while partitions are moving. A pass would compete with the moves for the background budget, and would
 * rewrite files from which more partitions are about to be dropped.
 */
const MOVING: Mode = { ...USUAL, cooldownMs: () => MAX_COOLDOWN_MS };
/** The mode for a nearly full disk, where the space left for values is smaller than the disk reserve. */
const NEARLY_FULL: Mode = { ...USUAL, isTight: true, cooldownMs: (tookMs) => Math.min(tookMs, 10_000) };
/** The mode for the thorough pass after a membership change. It skips the cooldown that follows the previous pass. */
const HANDED_OFF: Mode = { deadShare: 1 / 64, deadBytes: 64 * 1024, cooldownMs: () => 0 };
const FULL: Mode = { ...NEARLY_FULL, deadShare: 1 / 256, deadBytes: 4096, searchBytes: Infinity };

/** Returns a store's share of the budget for background work. It sets no limit while writes wait for disk space. */
export function storePace(budget: Budget, reserve: Reserve): Pace {
  const asker = budget.asker();
  return {
    trySpend: (sizeBytes, onGranted) => asker.trySpend(sizeBytes, onGranted) || reserve.needsSpace,
    cooldownMs() {
      const { cooldownMs } = budget;
      if (cooldownMs === 0 || reserve.needsSpace) return 0;
      // Skip the cooldown if the disk is nearly full: until a flush ends, both its SSTable and the log take up space.
      return reserve.measureRoom() < reserve.wantedBytes ? 0 : cooldownMs;
    },
    beginSlice: () => budget.beginSlice(),
  };
}

/**
 * Returns the background budget for expiry and tombstone collection. It sets no limit while writes wait for disk space.
 */
export function deletionBudget(budget: Budget, reserve: Reserve, clock: Clock): Throttle {
  return {
    get chunkBytes() {
      return budget.chunkBytes;
    },
    spend(sizeBytes) {
      if (reserve.needsSpace) return Promise.resolve();
      const { promise, resolve } = Promise.withResolvers<void>();
      // Keep polling, because the disk may fill up while the job is waiting, which lifts the limit.
      const poll = () => {
        if (reserve.needsSpace) resolve();
        else timer = clock.after(POLL_MS, poll);
      };
      let timer: Timer = clock.after(POLL_MS, poll);
      void budget.spend(sizeBytes).then(resolve);
      return promise.then(() => timer.cancel());
    },
  };
}

/** Frees the dead space of one store, until the store's actor stops or crashes. */
export class Reclaimer {
  #timer: Timer | null = null;
  #isStopped = false;
  /** When the last pass ended, how long it took, and the random factor of its cooldown. */
  #last: { readonly endMs: number; readonly tookMs: number; readonly jitter: number };
  /** The total size of the store's files, and when that size last changed. */
  #size = { diskBytes: 0, sinceMs: -Infinity };
  #hasHandedOff = false;

  constructor(
    readonly environment: Pick<Environment, "clock" | "log" | "random">,
    readonly engine: Engine,
    readonly reserve: Reserve,
    readonly owner: EngineOwner,
    readonly isRingChanging: () => boolean = () => false,
    readonly failures = new FailureStreak("freeing disk space"),
  ) {
    this.#last = { endMs: environment.clock.now(), tookMs: 0, jitter: withJitter(1, environment.random) };
    this.#wait();
    owner.onStop(() => this.#stop());
  }

  /** Starts a thorough pass soon, because the store has dropped the partitions that it has handed off. */
  onHandedOff(): void {
    this.#hasHandedOff = true;
  }

  #stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #wait(): void {
    if (this.#isStopped) return;
    this.#timer = this.environment.clock.after(
      POLL_MS,
      () => void this.#tick().then(() => this.#wait(), this.owner.crash),
    );
  }

  #chooseMode(): Mode {
    const { reserve } = this;
    if (reserve.needsSpace) return FULL;
    if (this.#hasHandedOff) return HANDED_OFF;
    const roomBytes = reserve.measureRoom();
    if (roomBytes < reserve.wantedBytes) return NEARLY_FULL;
    const mode = this.isRingChanging() ? MOVING : USUAL;
    if (this.#measureQuietMs() >= QUIET_MS) return mode;
    return { ...mode, toleratedBytes: Math.min(TOLERATED.maxBytes, TOLERATED.roomShare * roomBytes) };
  }

  /** Returns how long the total size of the store's files has been unchanged, as observed by polling. */
  #measureQuietMs(): number {
    const nowMs = this.environment.clock.now();
    const { diskBytes } = this.engine.stats();
    if (diskBytes !== this.#size.diskBytes) this.#size = { diskBytes, sinceMs: nowMs };
    return nowMs - this.#size.sinceMs;
  }

  async #tick(): Promise<void> {
    const { engine, environment: { clock, log, random } } = this;
    const mode = this.#chooseMode();
    const startMs = clock.now();
    const { endMs, tookMs, jitter } = this.#last;
    if (startMs < endMs + jitter * mode.cooldownMs(tookMs)) return;
    this.#hasHandedOff = false;
    try {
      await engine.reclaim(mode);
      this.failures.clear();
    } catch (error) {
      throwIfBug(error);
      if (this.#isStopped || engine.stats().refusing === "closed") return this.#stop();
      if (this.failures.last === null) {
        log.warn("freeing disk space failed; will retry later", { reason: String(error) });
      }
      this.failures.add(error);
    }
    this.#last = { endMs: clock.now(), tookMs: clock.now() - startMs, jitter: withJitter(1, random) };
  }
}
