/**
 * A queue for the actors' mailboxes, and for other work that waits in order.
 *
 * It is a ring buffer that doubles its size when needed. `Array.prototype.shift` moves every element of a large
 * array, and a linked list allocates memory for every item; a ring buffer does neither. Taking an item clears its
 * slot, so that the garbage collector can free the item.
 */

const SMALLEST = 16;

/** A first-in, first-out queue with a limit. */
export class Queue<T> {
  #slots: (T | undefined)[] = new Array(SMALLEST).fill(undefined);
  #mask = SMALLEST - 1;
  #head = 0;
  #length = 0;

  /** @param capacity how many items may wait; `Infinity` if something else limits the queue */
  constructor(readonly capacity: number) {
    if (!(capacity >= 1)) {
      throw new RangeError(`the capacity of a queue must be at least 1, not ${capacity}`);
    }
  }

  get length(): number {
    return this.#length;
  }

  /** Append an item. Returns false and changes nothing if the queue is full. */
  offer(item: T): boolean {
    if (this.#length >= this.capacity) return false;
    this.force(item);
    return true;
  }

  force(item: T): void {
    if (this.#length > this.#mask) this.#grow();
    this.#slots[(this.#head + this.#length) & this.#mask] = item;
    this.#length++;
  }

  /** Put an item before all others, even if the queue is full. */
  putBack(item: T): void {
    if (this.#length > this.#mask) this.#grow();
    this.#head = (this.#head - 1) & this.#mask;
    this.#slots[this.#head] = item;
    this.#length++;
  }

  /** Returns the oldest item, and leaves it in the queue. */
  peek(): T | undefined {
    return this.#slots[this.#head];
  }

  /** Remove and return the oldest item. Undefined if there is none. */
  take(): T | undefined {
    if (this.#length === 0) return undefined;
    const item = this.#slots[this.#head];
    this.#slots[this.#head] = undefined;
    this.#head = (this.#head + 1) & this.#mask;
    this.#length--;
    return item;
  }

  #grow(): void {
    const older = this.#slots.slice(this.#head);
    const newer = this.#slots.slice(0, this.#head);
    this.#slots = older.concat(newer, new Array(this.#slots.length).fill(undefined));
    this.#mask = this.#slots.length - 1;
    this.#head = 0;
  }
}
