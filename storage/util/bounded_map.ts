/**
 * A map that remembers only its newest entries. It consists of two maps. When the newer map is full, it takes the
 * place of the older map, whose entries are dropped all at once. A single `Map` would have to delete its oldest
 * entry for each new entry, and that would take longer than everything else that the map does.
 */

/**
 * Remembers at least the last `count` entries, and at most twice as many.
 *
 * @example
 * ```ts
 * import { BoundedMap } from "./bounded_map.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const map = new BoundedMap<string, number>(2);
 * map.set("a", 1);
 * map.set("b", 2);
 * map.set("c", 3);
 * assertEquals(map.get("b"), 2);
 * map.set("d", 4);
 * assertEquals([map.get("a"), map.get("c")], [undefined, 3]);
 * ```
 */
export class BoundedMap<K, V> {
  #young = new Map<K, V>();
  #old = new Map<K, V>();

  constructor(readonly count: number) {}

  /** The value that was last set for `key`. Undefined if it is no longer remembered. */
  get(key: K): V | undefined {
    return this.#young.get(key) ?? this.#old.get(key);
  }

  set(key: K, value: V): void {
    this.#young.set(key, value);
    if (this.#young.size < this.count) return;
    this.#old = this.#young;
    this.#young = new Map();
  }

  delete(key: K): void {
    this.#young.delete(key);
    this.#old.delete(key);
  }
}
