/**
 * Finds the heaviest names of a stream in fixed memory: Space-Saving (Metwally, Agrawal and El Abbadi, 2005).
 *
 * If all counters are taken, a new name takes over the counter with the lowest weight, and inherits that
 * weight. So a name with more than 1/capacity of the total weight always has a counter. The inherited weight
 * only decides which name is evicted next. It is not reported, because rarely used keys would then appear
 * busy. A tally underestimates by at most 1/capacity of the total.
 */

export interface CallTally {
  calls: number;
  bytes: number;
  failed: number;
}

interface Counter extends CallTally {
  name: string;
  weight: number;
  /** The position in the heap. */
  at: number;
}

export function addTally(sum: CallTally, { calls, bytes, failed }: CallTally): void {
  sum.calls += calls;
  sum.bytes += bytes;
  sum.failed += failed;
}

export class SpaceSaving {
  readonly #byName = new Map<string, Counter>();
  /** A binary heap with the lightest counter first. Unused counters have no weight. */
  readonly #heap: Counter[];

  constructor(capacity: number) {
    this.#heap = Array.from(
      { length: capacity },
      (_, at) => ({ name: "", weight: 0, at, calls: 0, bytes: 0, failed: 0 }),
    );
  }

  /** The calls, bytes and failures counted for each name since it was assigned its counter. */
  get tallies(): ReadonlyMap<string, Readonly<CallTally>> {
    return this.#byName;
  }

  add(name: string, weight: number, tally: CallTally): void {
    let counter = this.#byName.get(name);
    if (counter === undefined) {
      if (weight === 0) return;
      counter = this.#heap[0]!;
      if (counter.weight > 0) this.#byName.delete(counter.name);
      counter.name = name;
      counter.calls = 0;
      counter.bytes = 0;
      counter.failed = 0;
      this.#byName.set(name, counter);
    }
    counter.weight += weight;
    addTally(counter, tally);
    this.#siftDown(counter);
  }

  #siftDown(counter: Counter): void {
    const heap = this.#heap;
    for (let at = 2 * counter.at + 1; at < heap.length; at = 2 * at + 1) {
      if (at + 1 < heap.length && heap[at + 1]!.weight < heap[at]!.weight) at++;
      const child = heap[at]!;
      if (child.weight >= counter.weight) return;
      child.at = counter.at;
      heap[child.at] = child;
      counter.at = at;
      heap[at] = counter;
    }
  }
}
