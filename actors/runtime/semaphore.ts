import { Queue } from "./queue.ts";

/** Limits how many tasks are in flight. Further tasks wait, and begin in the order of their arrival. */
export class Semaphore {
  #inFlight = 0;
  readonly #waiting = new Queue<() => void>(Infinity);

  constructor(readonly maxInFlight: number) {}

  get waiting(): number {
    return this.#waiting.length;
  }

  async run<T>(task: () => T | Promise<T>): Promise<T> {
    if (this.#inFlight < this.maxInFlight) this.#inFlight++;
    else await new Promise<void>((resolve) => this.#waiting.force(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.take();
      if (next === undefined) this.#inFlight--;
      else next();
    }
  }
}
