/**
 * Gives each new version a unique id, called a dot: a writer id, and a counter that increases over all keys.
 *
 * The store takes a new writer id at every start, because it may have forgotten dots that it has issued. It may have
 * sent them without storing them before a crash, or it may have been restored from a backup. Under the old id, two
 * different values could get the same dot, and a new version could seem to replace a forgotten one (Riak's issue
 * kv679). The cost is a longer version vector: each key that the store writes after a start gets one more entry.
 */

import type { Random } from "../../../storage/env/environment.ts";
import { counterOf, type Dot, type VersionVector } from "./version_vector.ts";
import { STORE_PREFIX, type WriterId } from "./ids.ts";

/** Returns a new random writer id: the id under which a store creates versions. */
export function newWriterId(random: Random): WriterId {
  return STORE_PREFIX + random.bytes(15).toHex();
}

/** Issues a unique id for each new version that a store creates. The id is a dot: a pair (writer id, counter). */
export class Dots {
  writerId: WriterId;
  /** How many versions the store has created under this writer id. */
  issued = 0;

  constructor(readonly newWriterId: () => WriterId) {
    this.writerId = newWriterId();
  }

  /** Returns the id for the next version. Repeated calls return the same id until the caller increments `issued`. */
  next(): Dot {
    return { writerId: this.writerId, counter: this.issued + 1 };
  }

  /** Whether a version vector has a higher counter for this store's writer id than the store has ever issued. */
  isAhead(vector: VersionVector): boolean {
    return counterOf(vector, this.writerId) > this.issued;
  }

  renew(): void {
    this.writerId = this.newWriterId();
    this.issued = 0;
  }
}
