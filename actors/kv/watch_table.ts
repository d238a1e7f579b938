import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";

const NOBODY: readonly never[] = [];

/**
 * The watchers that are waiting for the next write to a key. An entry is removed by that write, or when its lease
 * expires, so a watcher that disappears needs no explicit cleanup. All times are milliseconds on the monotonic clock.
 */
export class WatchTable<W> {
  /** The number of entries, at most `LIMITS.watchEntries`. */
  size = 0;
  /** For each key: its watchers, and the ends of their leases. */
  readonly #keys = new Map<string, Map<W, number>>();

  /** Adds an entry, or renews its lease. A full table ignores a new entry. */
  add(key: Uint8Array, watcher: W, now: number): void {
    const name = decodeLatin1(key);
    const leases = this.#keys.get(name);
    if (!leases?.has(watcher)) {
      if (this.size >= LIMITS.watchEntries) return;
      this.size++;
    }
    // V8 stores a small integer in place, whereas each fraction would be an object that lives until the next renewal.
    const endsAt = Math.ceil(now) + LIMITS.watchLeaseMs;
    if (leases === undefined) this.#keys.set(name, new Map([[watcher, endsAt]]));
    else leases.set(watcher, endsAt);
  }

  /** Removes the entries of a key, and returns their watchers. */
  take(key: Uint8Array): Iterable<W> {
    const name = decodeLatin1(key);
    const leases = this.#keys.get(name);
    if (leases === undefined) return NOBODY;
    this.#keys.delete(name);
    this.size -= leases.size;
    return leases.keys();
  }

  /** Removes the entries whose lease has ended. */
  sweep(now: number): void {
    for (const [name, leases] of this.#keys) {
      for (const [watcher, endsAt] of leases) if (endsAt <= now && leases.delete(watcher)) this.size--;
      if (leases.size === 0) this.#keys.delete(name);
    }
  }
}
