/** A priority queue of names by time, in which the time of a name can change: a binary heap with an index. */

/** The memory that an entry takes besides its name: the entry, its string, and its places in the heap and the map. */
const ENTRY_BYTES = 128;

interface TimedName {
  readonly name: string;
  atMs: number;
  /** The index of this entry in the heap. */
  place: number;
}

export class TimeQueue {
  /** An estimate of the memory that the entries take. */
  sizeBytes = 0;
  /** No entry is later than its children, which have the places `2 * place + 1` and `2 * place + 2`. */
  readonly #heap: TimedName[] = [];
  readonly #byName = new Map<string, TimedName>();

  /** The earliest time; `Infinity` if the queue is empty. */
  get firstMs(): number {
    return this.#heap[0]?.atMs ?? Infinity;
  }

  /** The name with the earliest time. The queue must not be empty. */
  get firstName(): string {
    return this.#heap[0]!.name;
  }

  /** Adds a name, or changes its time. */
  set(name: string, atMs: number): void {
    let entry = this.#byName.get(name);
    if (entry === undefined) {
      this.#byName.set(name, entry = { name, atMs, place: this.#heap.length });
      this.#heap.push(entry);
      this.sizeBytes += ENTRY_BYTES + name.length;
    }
    entry.atMs = atMs;
    this.#settle(entry, entry.place);
  }

  delete(name: string): void {
    const entry = this.#byName.get(name);
    if (entry === undefined) return;
    this.#byName.delete(name);
    this.sizeBytes -= ENTRY_BYTES + name.length;
    const last = this.#heap.pop()!;
    if (last !== entry) this.#settle(last, entry.place);
  }

  /** Deletes the later half of the names, at least one. Returns their earliest time. The queue must not be empty. */
  dropLaterHalf(): number {
    // A sorted array is a heap, too.
    const heap = this.#heap.sort((a, b) => a.atMs - b.atMs);
    heap.forEach((entry, place) => entry.place = place);
    const later = heap.slice(heap.length >> 1);
    for (const { name } of later.toReversed()) this.delete(name);
    return later[0]!.atMs;
  }

  /** Puts an entry at `place`, and moves it up or down until the heap is in order. */
  #settle(entry: TimedName, place: number): void {
    const heap = this.#heap;
    while (place > 0 && heap[(place - 1) >> 1]!.atMs > entry.atMs) {
      place = this.#move((place - 1) >> 1, place);
    }
    for (let child = 2 * place + 1; child < heap.length; child = 2 * place + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.atMs < heap[child]!.atMs) child++;
      if (heap[child]!.atMs >= entry.atMs) break;
      place = this.#move(child, place);
    }
    heap[entry.place = place] = entry;
  }

  /** Moves an entry to the place `to`. Returns the place that it has left. */
  #move(from: number, to: number): number {
    (this.#heap[to] = this.#heap[from]!).place = to;
    return from;
  }
}
