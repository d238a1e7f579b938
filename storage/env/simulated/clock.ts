/**
 * The clock of a simulated machine, with the errors of real clocks. Its monotonic time starts at a random value and may
 * run fast or slow. Its wall time may be wrong, and may jump.
 */

import type { Clock, Timer } from "../environment.ts";
import type { Events, Process } from "./events.ts";

/** Wall time when a simulation begins: 1 January 2026. */
export const EPOCH_MS = 1_767_225_600_000;

/** The clock of one simulated machine. It keeps running when a process on the machine exits. */
export class SimulatedClock {
  /** How far wall time is ahead of true time. If this changes, wall time jumps. */
  skewMs = 0;

  readonly #events: Events;
  #rate = 1;
  #since = 0;
  #elapsed = 0;

  /** Create a clock. It gets the simulation's true time from the event queue `events`. */
  constructor(events: Events) {
    this.#events = events;
    Object.seal(this);
  }

  /** The speed of the clock relative to true time: 1 is exact, and 1.01 is 1 % too fast. */
  get rate(): number {
    return this.#rate;
  }

  set rate(rate: number) {
    if (!(rate > 0)) throw new RangeError(`the speed of a clock must be above 0, not ${rate}`);
    if (rate === this.#rate) return; // recomputing the time for the same rate could add a rounding error
    this.#elapsed = this.#monotonic();
    this.#since = this.#events.now;
    this.#rate = rate;
  }

  /** Create the clock of a process. Its monotonic time is shifted by `originMs`, which differs for each process. */
  forProcess(process: Process, originMs: number): Clock {
    const read = () => originMs + this.#monotonic() + this.#events.aheadMs(process) * this.#rate;
    return {
      now: () => {
        this.#events.outside.onUse();
        return read();
      },
      peek: () => {
        this.#events.outside.onPeek();
        return read();
      },
      wall: () => EPOCH_MS + this.skewMs + this.#events.now,
      after: (delayMs: number, task: () => void): Timer =>
        this.#events.schedule(delayMs / this.#rate, process, "timer", task),
    };
  }

  #monotonic(): number {
    return this.#elapsed + (this.#events.now - this.#since) * this.#rate;
  }
}
