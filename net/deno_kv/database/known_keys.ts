/**
 * Deno KV checks versionstamps, whereas denamo checks contexts. Remembering the context of each key that was recently
 * read or written saves the read before a commit. A stale entry is harmless: its check fails, and the key is read.
 */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { ENCODING, type StampedValue } from "./layout.ts";
import { NO_BYTES } from "./messages.ts";

/** What a key held when it was last read or written. The value and the context are null if the key was absent. */
export interface KnownKey {
  readonly value: StampedValue | null;
  readonly context: Uint8Array | null;
  /** How often this process has written the key since it last read it. */
  readonly writes: number;
}

export const ABSENT: KnownKey = { value: null, context: null, writes: 0 };

/** Limits the memory of one database's entries. At the limit, the older half is forgotten. */
const MAX_BYTES = 32 * 1024 * 1024;
/** An estimate of the memory that an entry needs besides its key and its context. */
const ENTRY_BYTES = 700;

export class KnownKeys {
  #newer = new Map<string, KnownKey>();
  #older = new Map<string, KnownKey>();
  #newerBytes = 0;

  /** The value has its data only if it is a `KvU64`, because a commit needs no other data. */
  recall(key: Uint8Array): KnownKey | undefined {
    const name = decodeLatin1(key);
    return this.#newer.get(name) ?? this.#older.get(name);
  }

  remember(key: Uint8Array, { value, context, writes }: KnownKey): void {
    this.#newerBytes += ENTRY_BYTES + key.length + (context?.length ?? 0);
    if (this.#newerBytes > MAX_BYTES / 2) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerBytes = 0;
    }
    // Copy the bytes, because a view would keep the whole value in memory.
    const data = value?.encoding === ENCODING.u64 ? value.data.slice() : NO_BYTES;
    const small = value && { stamp: value.stamp.slice(), encoding: value.encoding, data };
    this.#newer.set(decodeLatin1(key), { value: small, context, writes });
  }
}
