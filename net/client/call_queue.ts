/** The queue that orders a client's calls on each key. Every write passes it, so it can tell which keys they change. */

import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { type AccessKind, KeyQueue, type QueueEntry } from "../../storage/util/key_queue.ts";

export class CallQueue extends KeyQueue<() => void> {
  /** For each watched key, whether a write has joined its queue. */
  readonly #watched = new Map<string, boolean>();

  constructor() {
    super(({ value: begin }) => begin());
  }

  override join(key: Uint8Array, kind: AccessKind, begin: () => void): QueueEntry<() => void> {
    if (kind !== "read" && this.#watched.size > 0) {
      const name = decodeLatin1(key);
      if (this.#watched.has(name)) this.#watched.set(name, true);
    }
    return super.join(key, kind, begin);
  }

  /**
   * Watches keys that nobody else is watching. The returned function ends that, and returns the keys on which a write
   * has begun meanwhile.
   */
  watchWrites(keys: readonly Uint8Array[]): () => Uint8Array[] {
    for (const key of keys) this.#watched.set(decodeLatin1(key), false);
    return () => {
      const written = keys.filter((key) => this.#watched.get(decodeLatin1(key)));
      for (const key of keys) this.#watched.delete(decodeLatin1(key));
      return written;
    };
  }
}
