/**
 * Paces compaction against writes, so that the compaction debt stays bounded under any steady load.
 *
 * Compaction could simply share the node's budget for background work. But that budget shrinks when clients are busy,
 * which is when the debt grows fastest. Compaction could also run at full speed once the debt is large. But it gets
 * only one time slice in each turn of the event loop, and the writes of one turn can cause more work than that.
 *
 * So writes pay for compaction. While the debt is small, compaction uses only the budget. Above that, each written byte
 * owes some bytes of compaction, and owes more the larger the debt is. Owed work needs no budget, and takes several
 * slices in a turn. So the debt levels off where the two rates are equal, and the work is spread evenly over the writes
 * (Sears and Ramakrishnan, "bLSM: A General Purpose Log Structured Merge Tree", SIGMOD 2012, section 4).
 *
 * If the disk is too slow for that, writes have to wait: see `throttle.ts`.
 *
 * Flushes and estimates of dead data observe only the budget's cooldown between time slices. They use none of its bytes
 * and continue while background work is paused, because a store that cannot flush will soon refuse writes.
 *
 * @module
 */

import type { Clock } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";
import { backlogShare, sizeOfChanges } from "./throttle.ts";
import type { Change, Pace } from "./engine.ts";

/**
 * Above this fullness, each write obliges compaction to do some work outside the background budget. Fullness is the
 * size of a level or log divided by the size at which its compaction is due.
 */
const OWING_FULLNESS = 1.25;
/**
 * At this fullness or above, writes are charged the maximum compaction work, and compaction ignores the background
 * budget.
 */
const URGENT_FULLNESS = 2;
/**
 * The maximum number of compaction slices per event loop turn while compaction is catching up with writes. This limits
 * how long requests wait for compaction.
 */
const SLICES_PER_TURN = 8;
/** When the background budget is exhausted, compaction waits at most this long before it retries. */
const PACE_MS = 10;

/** The compaction that a {@link Pacer} paces. */
export interface PacedWork {
  /**
   * The maximum bytes of compaction work charged per written byte. It must exceed the engine's usual write
   * amplification.
   */
  readonly maxPerByte: number;
  /** The size of the fullest level or of the log, divided by the size at which its compaction is due. */
  fullness(): number;
  /** Whether the work must continue regardless of the budget, because a caller is waiting for it to finish or stop. */
  isAwaited(): boolean;
}

export class Pacer {
  /** The bytes of work that writes have caused, and that compaction has not done yet. */
  owedBytes = 0;
  readonly #clock: Clock;
  readonly #pace: Pace | undefined;
  readonly #work: PacedWork;
  /** The number of compaction slices run since the last yield to the event loop. */
  #slices = 0;
  /** Wakes compaction if it is currently waiting for the background budget. */
  #wake = () => {};

  constructor({ clock, pace }: { readonly clock: Clock; readonly pace?: Pace }, work: PacedWork) {
    this.#clock = clock;
    this.#pace = pace;
    this.#work = work;
  }

  /** Charge a write for its share of the running compaction. */
  charge(changes: readonly Change[]): void {
    const share = backlogShare(this.#work.fullness(), OWING_FULLNESS, URGENT_FULLNESS);
    if (share <= 0) return;
    const perByte = Math.min(1, share) * this.#work.maxPerByte;
    this.owedBytes += perByte * sizeOfChanges(changes, 0);
  }

  /**
   * Compaction calls this after each slice, in which it processed `workBytes` and wrote `spentBytes`. Resolves when the
   * next slice may begin. To let other work run first, this calls `pause`, and rejects if `pause` rejects.
   */
  async endSlice(workBytes: number, spentBytes: number, pause: () => Promise<void>): Promise<void> {
    // `owedBytes` may go negative, as a credit for later writes. Work done under the background budget earns no credit.
    if (this.owedBytes > 0) this.owedBytes -= workBytes;
    if (this.owedBytes > 0 && ++this.#slices < SLICES_PER_TURN) return;
    this.#slices = 0;
    await pause();
    while (!this.#mayWork(spentBytes)) {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      const timer = this.#clock.after(PACE_MS, resolve);
      await promise;
      timer.cancel();
    }
  }

  #mayWork(spentBytes: number): boolean {
    const work = this.#work;
    return this.#pace === undefined || this.owedBytes > 0 || work.isAwaited() ||
      this.#pace.trySpend(spentBytes, () => this.#wake()) || work.fullness() >= URGENT_FULLNESS;
  }

  /** Whether compaction is so far behind that each write is charged a share of the compaction work. */
  get isBehind(): boolean {
    return this.#work.fullness() > OWING_FULLNESS;
  }

  /**
   * Delays the next slice of work that is exempt from the byte budget, such as a flush, until the budget's cooldown has
   * passed, or until soon after the work becomes urgent. It waits for one cooldown only, so that other jobs cannot
   * starve this work.
   */
  async coolDown(isUrgent: () => boolean): Promise<void> {
    if (isUrgent()) return;
    for (let leftMs = this.#pace?.cooldownMs?.() ?? 0; leftMs > 0; leftMs -= PACE_MS) {
      await sleep(this.#clock, Math.min(PACE_MS, Math.ceil(leftMs)));
      if (isUrgent()) return;
    }
    this.#pace?.beginSlice?.();
  }
}
