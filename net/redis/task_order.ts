import { murmur3 } from "../../storage/util/murmur3.ts";
import { NumberMap } from "../../storage/util/number_map.ts";

/**
 * Runs tasks with the same key one after the other, and tasks with different keys side by side. Keys are compared by
 * their hashes. If two keys have the same hash, their tasks run one after the other, too. That does no harm.
 */
export class TaskOrder {
  /** Maps the hash of each key that is in use to the last task that uses the key. */
  readonly #inUse = new NumberMap<Promise<unknown>>();
  /** The last task that was run with `keys` null. Such a task conflicts with every other task. */
  #whole: Promise<unknown> | null = null;

  /** Run a task after all earlier tasks that use the same keys. If `keys` is null, the task uses all keys. */
  run<T>(keys: readonly Uint8Array[] | null, task: () => T | Promise<T>): T | Promise<T> {
    const hashes = keys === null ? [] : keys.map((key) => murmur3(key) | 0);
    const earlier = this.#earlier(keys === null ? this.#inUse.keys() : hashes);
    const done = earlier.length === 0 ? task() : Promise.allSettled(earlier).then(task);
    if (!(done instanceof Promise)) return done;
    for (const hash of hashes) this.#inUse.set(hash, done);
    if (keys === null) this.#whole = done;
    const forget = () => {
      for (const hash of hashes) if (this.#inUse.get(hash) === done) this.#inUse.delete(hash);
      if (this.#whole === done) this.#whole = null;
    };
    done.then(forget, forget);
    return done;
  }

  #earlier(hashes: readonly number[]): Promise<unknown>[] {
    const earlier: Promise<unknown>[] = this.#whole === null ? [] : [this.#whole];
    if (this.#inUse.size === 0) return earlier;
    for (const hash of hashes) {
      const last = this.#inUse.get(hash);
      if (last !== undefined) earlier.push(last);
    }
    return earlier;
  }
}
