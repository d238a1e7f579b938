import { Queue } from "./queue.ts";

/** Limits how many tasks are in flight. Further tasks wait, and begin in the order of their arrival. */
export class Semaphore {
  #inFlight = 0;
  readonly #waiting = new Queue<{ readonly weight: number; begin(): void }>(Infinity);

  constructor(readonly maxInFlight: number) {}

  get waiting(): number {
    return this.#waiting.length;
  }

  /** Runs `task` once there is room for it. It counts as `weight` tasks; if that exceeds the limit, it runs alone. */
  async run<T>(task: () => T | Promise<T>, weight = 1): Promise<T> {
    if (this.waiting > 0 || !this.#take(weight)) {
      await new Promise<void>((begin) => this.#waiting.force({ weight, begin }));
    }
    try {
      return await task();
    } finally {
      this.#inFlight -= weight;
      while (this.waiting > 0 && this.#take(this.#waiting.peek()!.weight)) this.#waiting.take()!.begin();
    }
  }

  #take(weight: number): boolean {
    if (this.#inFlight > 0 && this.#inFlight + weight > this.maxInFlight) return false;
    this.#inFlight += weight;
    return true;
  }
}
