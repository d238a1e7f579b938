/**
 * Lets large writes take turns at their coordinator.
 *
 * The problem: twenty clients each send 8 MiB. If the coordinator began all these writes at once, their copies would
 * overflow the queues to the replicas, and the backlog of its own journal. Most writes would fail after their work was
 * half done, and their retries would add to the load.
 *
 * The idea: only a few large writes are under way. The others wait in the order of their arrival, and have changed
 * nothing yet. Small writes never wait.
 */

import { LIMITS } from "../../storage/util/limits.ts";

/** A value of this size or more makes a write large. */
const LARGE_BYTES = 64 * 1024;

/** The large writes of one coordinator: those that are under way, and those that wait. */
export class LargeWrites<Write> {
  /** Maps each write to the size of its value. A map keeps the order in which its entries were added. */
  readonly #waiting = new Map<Write, number>();
  readonly #running = new Map<Write, number>();
  #runningBytes = 0;

  /**
   * Returns whether a write may begin now. If not, {@link LargeWrites.end} returns it later. A write that another node
   * has forwarded never waits, or two nodes could wait for each other.
   */
  admit(write: Write, sizeBytes: number, isForwarded: boolean): boolean {
    if (sizeBytes < LARGE_BYTES) return true;
    const mayBegin = isForwarded || this.#waiting.size === 0 && this.#fits(sizeBytes);
    if (mayBegin) this.#run(write, sizeBytes);
    else this.#waiting.set(write, sizeBytes);
    return mayBegin;
  }

  /** Forgets a write that has ended or has given up waiting. Returns the writes that may begin now. */
  end(write: Write): readonly Write[] {
    if (this.#running.size === 0) return NONE;
    this.#runningBytes -= this.#running.get(write) ?? 0;
    if (!this.#running.delete(write) && !this.#waiting.delete(write)) return NONE;
    const admitted: Write[] = [];
    for (const [next, sizeBytes] of this.#waiting) {
      if (!this.#fits(sizeBytes)) break;
      this.#waiting.delete(next);
      this.#run(next, sizeBytes);
      admitted.push(next);
    }
    return admitted;
  }

  #fits(sizeBytes: number): boolean {
    return this.#runningBytes + sizeBytes <= LIMITS.largeWriteBytes;
  }

  #run(write: Write, sizeBytes: number): void {
    this.#running.set(write, sizeBytes);
    this.#runningBytes += sizeBytes;
  }
}

const NONE: readonly never[] = [];
