/**
 * The list of objects that are identical on all owners, and can therefore be collected in one round of tombstone
 * collection (`tombstone_collector.ts`).
 *
 * A round may list millions of keys of up to 1 KiB each. So the list keeps only the hash of each object, which also
 * covers its key, and the range of the store's index in which it was found. To collect, the node reads that range
 * again. A tombstone that was written meanwhile may lie in the range, too, but its hash is not listed.
 *
 * A key that is written during the round gets a new hash, and may leave the range. Its metadata must still be pruned,
 * or the version vector of a busy key would grow without bound. So the list uses its remaining memory to keep the full
 * keys that have a long version vector, with many obsolete entries. If memory runs out, the keys with the shortest
 * vectors are evicted, so a vector that keeps growing is eventually pruned.
 */

import { BinaryHeap } from "@std/data-structures/binary-heap";
import { HASH_BYTES } from "../dynamo/object/hash.ts";
import type { IndexRange, RemovableKey, RemovablePage } from "../messages/removal_protocol.ts";

/** The estimated memory overhead of one slice or one kept key, excluding the contents of its arrays. */
const OBJECT_BYTES = 512;
/** The memory of one decoded entry of a version vector. */
const ENTRY_BYTES = 96;
/** The fraction of the list's memory that is reserved for keys with long version vectors. Hashes may fill the rest. */
const HISTORIES_SHARE = 1 / 16;

/** The objects from one page of the store's index that are identical on all owners. */
export interface AgreedSlice extends IndexRange {
  readonly hashes: BigUint64Array;
  /**
   * The keys of this slice that have a long version vector. They are kept in full, so they can be pruned even if they
   * change.
   */
  readonly longKeys: RemovableKey[];
}

type KeptKey = { readonly slice: AgreedSlice; readonly key: RemovableKey; readonly entries: number };

export class AgreedList {
  /** The number of listed objects. */
  count = 0;
  readonly #slices: AgreedSlice[] = [];
  readonly #shortestFirst = new BinaryHeap<KeptKey>((a: KeptKey, b: KeptKey) => a.entries - b.entries);
  #slicesBytes = 0;
  #historiesBytes = 0;

  constructor(readonly maxBytes: number) {}

  get sizeBytes(): number {
    return this.#slicesBytes + this.#historiesBytes;
  }

  /**
   * Whether the hashes have used up their share of the memory, so listing must stop. Pages in flight may still be
   * added.
   */
  get isFull(): boolean {
    return this.#slicesBytes >= (1 - HISTORIES_SHARE) * this.maxBytes;
  }

  add({ partition, after, upTo }: IndexRange, agreed: readonly RemovableKey[]): void {
    if (agreed.length === 0) return;
    const hashes = BigUint64Array.from(agreed, ({ hash }) => asNumber(hash));
    const slice: AgreedSlice = { partition, after, upTo, hashes, longKeys: [] };
    this.#slices.push(slice);
    this.count += hashes.length;
    this.#slicesBytes += OBJECT_BYTES + hashes.byteLength + (upTo?.length ?? 0);
    for (const { key, hash, history } of agreed) {
      if (history === undefined) continue;
      // The key is copied, because it is a view of a larger buffer.
      const kept = { slice, key: { key: key.slice(), hash, history }, entries: history.vector.length };
      slice.longKeys.push(kept.key);
      this.#shortestFirst.push(kept);
      this.#historiesBytes += sizeOf(kept);
    }
    while (this.sizeBytes > this.maxBytes && this.#historiesBytes > 0) {
      const kept: KeptKey = this.#shortestFirst.pop()!;
      kept.slice.longKeys.splice(kept.slice.longKeys.indexOf(kept.key), 1);
      this.#historiesBytes -= sizeOf(kept);
    }
  }

  /** Returns the leading slices that hold the first `count` listed objects. */
  first(count: number): AgreedSlice[] {
    return this.#slices.filter(({ hashes }) => {
      count -= hashes.length;
      return count >= 0;
    });
  }
}

/** Returns the keys of an index page whose objects are unchanged since listing: their hashes are in the slice. */
export function selectListed(slice: AgreedSlice, { keys, hashes }: RemovablePage): RemovableKey[] {
  const listed = new Set(slice.hashes);
  return keys.flatMap((key, at) => {
    const hash = hashes[at];
    return hash && listed.has(asNumber(hash)) ? [{ key, hash }] : [];
  });
}

const scratch = new BigUint64Array(1);
const scratchBytes = new Uint8Array(scratch.buffer, 0, HASH_BYTES);

function asNumber(hash: Uint8Array): bigint {
  scratchBytes.set(hash);
  return scratch[0]!;
}

function sizeOf({ key, entries }: KeptKey): number {
  return OBJECT_BYTES + key.key.length + ENTRY_BYTES * entries;
}
