/**
 * A map for entries that live only for a moment, such as requests under way.
 *
 * A `Map` is a bad choice for these. After many deletions, V8 moves a `Map` to a new table. The old table keeps its
 * entries, and points to the new table. Once such a table has reached the old generation of the heap, the collector of
 * the young generation must keep all later tables, and every request that was in one of them. With a `Map`, a busy node
 * spent 40 % of its time on these collections. This map removes an entry in place, so nothing points to it any more.
 */

interface BucketEntry<V> {
  readonly key: number;
  value: V;
  /** The next entry in the same bucket. */
  next: BucketEntry<V> | null;
}

/**
 * Maps integers to values. The lowest bits of a key choose its bucket, so keys should be serial numbers or hashes.
 *
 * @example
 * ```ts
 * import { NumberMap } from "./number_map.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const requests = new NumberMap<string>();
 * requests.set(2 ** 40, "put");
 * requests.set(7, "get");
 * assertEquals(requests.keys(), [7, 2 ** 40]);
 * assertEquals([requests.delete(7), requests.get(7), requests.size], ["get", undefined, 1]);
 * ```
 */
export class NumberMap<V> {
  size = 0;
  /** The number of buckets is a power of two, and at least `size`. */
  #buckets: (BucketEntry<V> | null)[] = new Array(8).fill(null);

  get(key: number): V | undefined {
    return this.#find(key)?.value;
  }

  set(key: number, value: V): void {
    const entry = this.#find(key);
    if (entry !== null) {
      entry.value = value;
      return;
    }
    if (++this.size > this.#buckets.length) this.#grow();
    this.#link({ key, value, next: null });
  }

  /** Removes a key. Returns its value; undefined if the map did not have the key. */
  delete(key: number): V | undefined {
    const bucket = key & this.#buckets.length - 1;
    let before: BucketEntry<V> | null = null;
    for (let entry = this.#buckets[bucket] ?? null; entry !== null; before = entry, entry = entry.next) {
      if (entry.key !== key) continue;
      if (before === null) this.#buckets[bucket] = entry.next;
      else before.next = entry.next;
      this.size--;
      return entry.value;
    }
    return undefined;
  }

  /** The keys in ascending order. */
  keys(): number[] {
    return this.#entries().map(({ key }) => key).sort((a, b) => a - b);
  }

  /** The values in the order of their keys. Values that are deleted or added during the loop are left out. */
  *values(): Generator<V, void, void> {
    for (const key of this.keys()) {
      const entry = this.#find(key);
      if (entry !== null) yield entry.value;
    }
  }

  #find(key: number): BucketEntry<V> | null {
    let entry = this.#buckets[key & this.#buckets.length - 1] ?? null;
    while (entry !== null && entry.key !== key) entry = entry.next;
    return entry;
  }

  #link(entry: BucketEntry<V>): void {
    const bucket = entry.key & this.#buckets.length - 1;
    entry.next = this.#buckets[bucket] ?? null;
    this.#buckets[bucket] = entry;
  }

  #entries(): BucketEntry<V>[] {
    const entries: BucketEntry<V>[] = [];
    if (this.size === 0) return entries;
    for (const first of this.#buckets) for (let entry = first; entry; entry = entry.next) entries.push(entry);
    return entries;
  }

  #grow(): void {
    const entries = this.#entries();
    this.#buckets = new Array(2 * this.#buckets.length).fill(null);
    for (const entry of entries) this.#link(entry);
  }
}
