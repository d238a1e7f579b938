/**
 * Schedules the regular checks of watches (`watch.ts`). Waking a process costs more than checking a key, so watches
 * share timers: each belongs to a group, and the watches of a group are checked together.
 */

import type { Environment, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** A group's first pause is shortened at random by up to this fraction, so that groups are due at different times. */
const JITTER = 0.2;

export class WatchGroups<W> {
  /** The timer of each group. No group is empty. */
  readonly #timers = new Map<Set<W>, Timer>();

  /**
   * @param maxSize the most watches in one group, which bounds the work of one check
   * @param check called with the watches of each group, at least every `LIMITS.watchReadMs`
   */
  constructor(
    readonly environment: Pick<Environment, "clock" | "random">,
    readonly maxSize: number,
    readonly check: (watches: ReadonlySet<W>) => void,
  ) {}

  add(watch: W): void {
    const group = this.#timers.keys().find(({ size }) => size < this.maxSize);
    if (group !== undefined) group.add(watch);
    else this.#schedule(new Set([watch]), LIMITS.watchReadMs * (1 - JITTER * this.environment.random.next()));
  }

  /** Does nothing if the watch is in no group. */
  delete(watch: W): void {
    const group = this.#timers.keys().find((group) => group.has(watch));
    if (group === undefined) return;
    group.delete(watch);
    if (group.size > 0) return;
    this.#timers.get(group)!.cancel();
    this.#timers.delete(group);
  }

  #schedule(group: Set<W>, pauseMs: number): void {
    const timer = this.environment.clock.after(pauseMs, () => {
      this.#schedule(group, LIMITS.watchReadMs);
      this.check(group);
    });
    this.#timers.set(group, timer);
  }
}
