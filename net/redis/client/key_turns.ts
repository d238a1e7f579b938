/**
 * Lets the computed transactions of a port (`../keys/computed_run.ts`) take turns on the keys that they write. Of fifty
 * that read the same keys at once, only one could commit, and the others would have worked for nothing. With turns, at
 * most one per node competes. No promise depends on this.
 */

import type { Clock } from "../../../storage/env/environment.ts";
import { KeyQueue } from "../../../storage/util/key_queue.ts";

export class KeyTurns {
  readonly #queue = new KeyQueue<() => void>(({ value: onTurn }) => onTurn());

  constructor(readonly clock: Pick<Clock, "after">) {}

  /**
   * Waits for the turn on all these keys, which must be distinct. Returns what ends the turn; null if it has not come
   * within `waitMs`.
   */
  async take(keys: readonly Uint8Array[], waitMs: number): Promise<Disposable | null> {
    const { promise: hasTurn, resolve } = Promise.withResolvers<boolean>();
    const onTurn = (): void => {
      if (--waitingCount === 0) resolve(true);
    };
    const entries = keys.map((key) => this.#queue.join(key, "write", onTurn));
    let waitingCount = entries.filter(({ state }) => state === "waiting").length;
    const leave = (): void => entries.forEach((entry) => this.#queue.leave(entry));
    if (waitingCount === 0) return { [Symbol.dispose]: leave };
    const timer = this.clock.after(waitMs, () => resolve(false));
    const isGranted = await hasTurn;
    timer.cancel();
    if (isGranted) return { [Symbol.dispose]: leave };
    leave();
    return null;
  }
}
