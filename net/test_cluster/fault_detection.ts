import type { Clock, Timer } from "../../storage/env/environment.ts";

const POLL_MS = 20;
/** After this time, a test continues even if a node or a client has not noticed the fault. */
const MAX_WAIT_MS = 30_000;

/** Lets a test wait until its faults have been noticed. It only observes, so waiting does not change the cluster. */
export class FaultDetection {
  /** Maps the function that resolves each pending wait to the timer of its next check. */
  readonly #waits = new Map<() => void, Timer>();

  constructor(readonly isNoticed: () => boolean) {}

  /** Resolves when `isNoticed` returns true, after {@link MAX_WAIT_MS}, or at `endWaits`. Never rejects. */
  wait(clock: Clock): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const deadline = clock.now() + MAX_WAIT_MS;
    const check = () => {
      this.#waits.delete(resolve);
      const leftMs = deadline - clock.now();
      if (leftMs <= 0 || this.isNoticed()) resolve();
      else this.#waits.set(resolve, clock.after(Math.min(POLL_MS, leftMs), check));
    };
    check();
    return promise;
  }

  endWaits(): void {
    for (const [resolve, timer] of this.#waits) {
      timer.cancel();
      resolve();
    }
    this.#waits.clear();
  }
}
