/** An iterator of `abstract-level` over an engine. */

import { AbstractIterator } from "abstract-level";
import { compareBytes } from "../../storage/util/bytes.ts";
import type { EngineLevel } from "./engine_level.ts";
import { isInRange, type KeyBounds, rangeEntries, type ReadView } from "./read_view.ts";

/** The range and the direction of an iterator. */
export interface IteratorOptions extends KeyBounds {
  /** Whether to go from the last key to the first. */
  readonly reverse: boolean;
}

type Item = [key: Uint8Array, value: Uint8Array];

/** An iterator over entries. If only keys or only values are wanted, `abstract-level` picks them. */
export class EngineIterator extends AbstractIterator<EngineLevel, Uint8Array, Uint8Array> {
  readonly #view: ReadView;
  readonly #isOwn: boolean;
  readonly #options: IteratorOptions;
  /** The entries in the order of the iterator. They are read when the first one is needed. */
  #items: Item[] | null = null;
  #at = 0;

  /** @param view to read from; it is released at the end if `isOwn` */
  constructor(db: EngineLevel, options: IteratorOptions, view: ReadView, isOwn: boolean) {
    super(db, options as never); // `abstract-level` has a type of its own for these options
    this.#view = view;
    this.#isOwn = isOwn;
    this.#options = options;
  }

  #all(): Item[] {
    if (this.#items) return this.#items;
    const items = rangeEntries(this.#view, this.#options);
    return this.#items = this.#options.reverse ? items.reverse() : items;
  }

  /** The next entries. The pairs are new, because `abstract-level` decodes them in place. */
  #take(count: number): Item[] {
    const items = this.#all().slice(this.#at, this.#at + count);
    this.#at += items.length;
    return items.map(([key, value]) => [key, value]);
  }

  /** See `abstract-level`. */
  async _next(): Promise<Item | undefined> {
    return await this.#take(1)[0];
  }

  /** See `abstract-level`. */
  async _nextv(size: number): Promise<Item[]> {
    return await this.#take(size);
  }

  /** See `abstract-level`. */
  async _all(): Promise<Item[]> {
    return await this.#take(this.limit - this.count);
  }

  /** See `abstract-level`. */
  _seek(target: Uint8Array): void {
    const isThere = ([key]: Item) => (this.#options.reverse ? -1 : 1) * compareBytes(key, target) >= 0;
    const at = isInRange(target, this.#options) ? this.#all().findIndex(isThere) : -1;
    this.#at = at < 0 ? this.#all().length : at;
  }

  /** See `abstract-level`. */
  async _close(): Promise<void> {
    if (this.#isOwn) await this.#view.release();
  }
}
