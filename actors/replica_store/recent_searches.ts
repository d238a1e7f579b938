/**
 * Remembers the keys that recent merged listings have found (`partitions_listing.ts`).
 *
 * A search of all partitions finds up to 250 keys, but a page ends after two or three large values. Without this
 * memory, each further page would repeat the whole search.
 *
 * A remembered key is as good as a new search for as long as its partition has not changed, which the root of the hash
 * tree shows. So a listing searches again only the partitions with another root, and it does not matter whether the
 * next page belongs to the same listing.
 */

import { compareBytes } from "../../storage/util/bytes.ts";
import { type Cut, isSameCut } from "../dynamo/merkle/digest.ts";
import { STORE_PAGE_BYTES } from "../messages/listing_protocol.ts";

/** The number of searches that a store remembers. A further search replaces the one that was used longest ago. */
const MAX_SEARCHES = 8;

/** The part of a request that decides which keys a search finds. */
export interface SearchedRange {
  readonly after: Cut;
  readonly upTo: Cut;
  readonly reverse: boolean;
  readonly withDeleted: boolean;
}

export interface SearchedKey {
  readonly partition: number;
  readonly key: Uint8Array;
  readonly hash: Uint8Array;
  /** The size of the key's record. */
  readonly sizeBytes: number;
}

export interface RecentSearch extends SearchedRange {
  /** In the order of the listing. */
  readonly keys: readonly SearchedKey[];
  /** `keys` has all keys up to this one. Null: all keys of the range. */
  readonly next: Cut;
  /** The root that each searched partition had at the time. */
  readonly roots: ReadonlyMap<number, Uint8Array>;
}

export class RecentSearches {
  readonly #searches = new Set<RecentSearch>();

  /** Removes and returns a search that has found enough for the first page of a range. */
  take(range: SearchedRange, limit: number): RecentSearch | undefined {
    const search = this.#searches.values().find((search) =>
      covers(search, range) && fillsPage(search, range, limit)
    );
    if (search !== undefined) this.#searches.delete(search);
    return search;
  }

  /** Keeps copies of the keys, because each may be a small view of a large buffer. */
  keep({ after, upTo, next, keys, reverse, withDeleted, roots }: RecentSearch): void {
    this.#searches.add({
      after: copyOf(after),
      upTo: copyOf(upTo),
      next: copyOf(next),
      keys: keys.map(({ partition, key, hash, sizeBytes }) => ({
        partition,
        key: key.slice(),
        hash,
        sizeBytes,
      })),
      reverse,
      withDeleted,
      roots,
    });
    if (this.#searches.size > MAX_SEARCHES) this.#searches.delete(this.#searches.values().next().value!);
  }
}

/** Whether `key` comes after the position `after` in the direction of a listing. */
export function isBeyond(key: Uint8Array, after: Cut, reverse: boolean): boolean {
  if (after === null) return true;
  return reverse ? compareBytes(key, after) < 0 : compareBytes(key, after) > 0;
}

function covers(search: RecentSearch, { after, upTo, reverse, withDeleted }: SearchedRange): boolean {
  if (search.reverse !== reverse || search.withDeleted !== withDeleted) return false;
  const beginsEarlier = search.after !== null && (after === null || isBeyond(search.after, after, reverse));
  const beginsInside = !beginsEarlier && (search.next === null || isBeyond(search.next, after, reverse));
  return beginsInside && isSameCut(search.upTo, upTo);
}

/** A page ends where the search that it uses has ended. So a search with few keys left would cost an extra page. */
function fillsPage({ keys, next }: RecentSearch, { after, reverse }: SearchedRange, limit: number): boolean {
  const left = keys.filter(({ key }) => isBeyond(key, after, reverse));
  const leftBytes = left.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  return next === null || left.length >= limit || leftBytes >= STORE_PAGE_BYTES;
}

function copyOf(cut: Cut): Cut {
  return cut && cut.slice();
}
