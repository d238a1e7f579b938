/**
 * Gives the disk space of deleted, overwritten and expired values back, without waiting for further writes.
 *
 * An engine cleans up by itself only after many bytes were written. But deletes are small, and a full disk takes no
 * other writes. So a timer asks the engine to free space (`Engine.reclaim`). Normally only files with much dead data
 * are worth rewriting. While the node refuses writes for lack of space, nearly any dead data is.
 *
 * While a store is being written, its ordinary flushes and compactions free recent dead data. A pass would repeat
 * their work and slow clients down. So it leaves small amounts alone until the store is quiet or the disk is tight.
 *
 * A join takes only a small share of each member's data in a large cluster, but the operator is waiting for that space.
 * So a thorough pass follows at once when a membership change has taken partitions from this node.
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
/** The dead data that a store may keep while it is being written. Levels 0 and 1 of `lsm` hold about `maxBytes`. */
const TOLERATED = { maxBytes: 256 << 20, roomShare: 1 / 16 };

interface Mode extends ReclaimOptions {
  /** Returns how long to cool down after a pass that took `tookMs`. This time includes pauses of background work. */
  cooldownMs(tookMs: number): number;
}

const MAX_COOLDOWN_MS = 300_000;

const USUAL: Mode = {
  deadShare: 1 / 8,
  deadBytes: 1 << 20,
  searchBytes: 256 << 20,
  cooldownMs: (tookMs) => Math.min(Math.max(30_000, 9 * tookMs), MAX_COOLDOWN_MS),
};
/** While partitions move, a pass would take their budget, and rewrite files that soon lose more partitions. */
const MOVING: Mode = { ...USUAL, cooldownMs: () => MAX_COOLDOWN_MS };
/** For a disk with less room for values than the reserve has. */
const NEARLY_FULL: Mode = { ...USUAL, isTight: true, cooldownMs: (tookMs) => Math.min(tookMs, 10_000) };
/** For the pass after a membership change. It does not wait for the rest that the last pass has earned. */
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
      // Until a flush ends, both its table and the log take space.
      return reserve.measureRoom() < reserve.wantedBytes ? 0 : cooldownMs;
    },
    beginSlice: () => budget.beginSlice(),
  };
}

/** Returns the background budget of expiry and collection. It sets no limit while writes wait for disk space. */
export function deletionBudget(budget: Budget, reserve: Reserve, clock: Clock): Throttle {
  return {
    get chunkBytes() {
      return budget.chunkBytes;
    },
    spend(sizeBytes) {
      if (reserve.needsSpace) return Promise.resolve();
      const { promise, resolve } = Promise.withResolvers<void>();
      // The disk may become full while the job waits.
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
  /** The size of the store's files, and since when they have had it. */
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

  /** Returns for how long the polls have seen no change in the size of the store's files. */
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
