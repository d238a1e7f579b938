/**
 * Lets the transactions of a port take turns on the keys that they write. Of fifty that write the same keys at once,
 * only one could commit. The others would hold admission permits, abort each other, and have worked for nothing. With
 * turns, at most one per node competes. No promise depends on this.
 */

import type { Clock } from "../../../storage/env/environment.ts";
import { KeyQueue } from "../../../storage/util/key_queue.ts";
import { LIMITS } from "../../../storage/util/limits.ts";

/** A turn that is shorter than this counts as progress for those that wait. A longer one may have met a fault. */
const QUICK_MS = 1_000;

export class KeyTurns {
  readonly #queue = new KeyQueue<() => void>(({ value: onTurn }) => onTurn());
  /** When a quick turn last let a waiter have one of its keys. */
  #progressAt = -Infinity;
  #isLeavingQuickly = false;

  constructor(readonly clock: Pick<Clock, "now" | "after">) {}

  /**
   * Waits for the turn on all these keys, which must be distinct. Returns what ends the turn; null if no waiter has
   * made progress for as long as a call may take.
   */
  async take(keys: readonly Uint8Array[]): Promise<Disposable | null> {
    const { clock } = this;
    const { promise: hasTurn, resolve } = Promise.withResolvers<boolean>();
    const onTurn = (): void => {
      if (this.#isLeavingQuickly) this.#progressAt = clock.now();
      if (--waitingCount === 0) resolve(true);
    };
    const entries = keys.map((key) => this.#queue.join(key, "write", onTurn));
    let waitingCount = entries.filter(({ state }) => state === "waiting").length;
    const leave = (isQuick: boolean): void => {
      this.#isLeavingQuickly = isQuick;
      for (const entry of entries) this.#queue.leave(entry);
    };
    if (waitingCount > 0) {
      const check = (): void => {
        const leftMs = this.#progressAt + LIMITS.defaultDeadlineMs - clock.now();
        if (leftMs > 0) timer = clock.after(leftMs, check);
        else resolve(false);
      };
      let timer = clock.after(LIMITS.defaultDeadlineMs, check);
      const isGranted = await hasTurn;
      timer.cancel();
      if (!isGranted) {
        leave(false);
        return null;
      }
    }
    const begunAt = clock.now();
    return { [Symbol.dispose]: () => leave(clock.now() - begunAt < QUICK_MS) };
  }
}
