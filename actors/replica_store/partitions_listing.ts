/**
 * Builds one page of a listing from several partitions: the reply to `listPartitions`.
 *
 * For `keys`, the page has one partition after the other, and ends when it is full. For a `list` without a hash tag,
 * the page is *merged*: it has the first keys of all partitions together, so every partition must be searched.
 *
 * A classic merge would keep a cursor open in each partition. But there may be 16,384, and cursors do not survive the
 * writes that run between two slices. So the listing visits each partition once, and keeps only the first keys that it
 * has seen so far. As soon as these fill a page, the last of them ends the range for the remaining partitions. Keys are
 * spread by hash, so a page of L keys from P partitions scans about L × ln P records, and holds at most two pages.
 *
 * Most of those records do not end up in the page. So the search reads only their heads, and the large values of the
 * remaining keys are read at the end. If these fill the page early, the following pages continue with the rest of the
 * keys (`recent_searches.ts`).
 */

import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { LONG_RUN } from "../../storage/keys/dead_ranges.ts";
import { filledUp } from "../../storage/keys/neighbours.ts";
import { compareBytes, equalBytes } from "../../storage/util/bytes.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { LIST_PAGE_BYTES, STORE_PAGE_BYTES } from "../messages/listing_protocol.ts";
import type { PartitionsPage, PartitionsRequest, StoreListing } from "../messages/tree_protocol.ts";
import type { Listings, PartitionPage, PartitionQuery } from "./listings.ts";
import type { Partitions } from "./partitions.ts";
import { isBeyond, type RecentSearch, type SearchedKey, type SearchedRange } from "./recent_searches.ts";

/** A slice ends after this much work, which takes a few milliseconds. Scanning a record is one unit of work. */
export const SLICE_WORK = 512;
/** The work of finding the start of the range in one partition. */
export const SEEK_WORK = 4;
/** The work of finding that a partition has not changed since a recent search. */
const CHECK_WORK = 0.25;
/** A slice also ends after this time, because the work does not show how large the records are that an engine reads. */
export const SLICE_MS = 10;
/** A page that is not merged ends once it has scanned this many records, which are then mostly tombstones. */
const CHAINED_RECORDS = 4_096;
/**
 * Once a merged page has scanned this many records, it skips only a few tombstones in each further partition. So it
 * ends at an earlier key, instead of scanning a thousand tombstones in each of thousands of partitions.
 */
const MERGED_RECORDS = 65_536;
/** If a partition must wait for the disk, the first blocks of this many further partitions are read along with it. */
const PREFETCHED_PARTITIONS = 31;

type Part = PartitionsPage["parts"][number];
type FoundRecord = StoreListing["keys"][number] & SearchedKey;

export class PartitionsListing {
  readonly #query: Omit<PartitionQuery, "partition">;
  readonly #confirms: ReadonlySet<number>;
  readonly #refused: number[] = [];
  /** How many of the request's partitions have been visited. */
  #visited = 0;
  #scannedRecords = 0;
  /** The work of the current slice. It continues after a wait for the disk, which also bounds the prefetched data. */
  #sliceWork = 0;
  /** If the page is not merged: its parts so far, and the number and the size of their keys. */
  readonly #chain = { parts: [] as Part[], keys: 0, sizeBytes: 0 };
  /** If the page is merged: the first keys of the visited partitions, in order. */
  #first: FoundRecord[] = [];
  /** If the page is merged: `#first` has all keys of the visited partitions up to this one. Null: all of the range. */
  #next: Cut = null;
  /** If the page is merged: the root that each partition had when it was visited, if the store knew it. */
  readonly #roots = new Map<number, Uint8Array>();
  readonly #range: SearchedRange;
  /** A recent search of the range. Its keys stand in for those of the partitions in `#unchanged`. */
  readonly #recent: RecentSearch | undefined;
  readonly #unchanged = new Set<number>();

  constructor(
    readonly listings: Listings,
    readonly copies: Pick<Partitions, "mayList">,
    readonly clock: Pick<Clock, "now">,
    readonly request: PartitionsRequest,
  ) {
    const { epoch, limit, shows, withDeleted, reverse = false, maxBytes = Infinity } = request;
    const after = request.fillsAfter ? request.after && filledUp(request.after) : request.after;
    const upTo = request.fillsUpTo ? request.upTo && filledUp(request.upTo) : request.upTo;
    this.#query = { epoch, after, upTo, limit, shows, withDeleted, reverse, maxBytes };
    this.#confirms = new Set(request.confirms);
    this.#range = { after, upTo, reverse, withDeleted };
    this.#recent = request.isMerged ? listings.recentSearches.take(this.#range, limit) : undefined;
    this.#next = this.#recent?.next ?? null;
  }

  /** An estimate of the work of the next slice. */
  get nextWork(): number {
    const { partitions, limit } = this.request;
    if (this.#visited > 0) return SLICE_WORK;
    const work = this.#recent === undefined
      ? SEEK_WORK * partitions.length + limit
      : CHECK_WORK * partitions.length;
    return Math.min(SLICE_WORK, work);
  }

  /**
   * Visits the next partitions. Returns the page, or null if it needs another slice.
   *
   * @throws `NOT_PREFETCHED` if it must wait for the disk. The next call continues with the same partition.
   */
  runSlice(): PartitionsPage | null {
    const { partitions, isMerged } = this.request;
    const endsAt = this.clock.now() + SLICE_MS;
    while (this.#visited < partitions.length) {
      const isLate = this.#sliceWork > 0 && this.clock.now() >= endsAt;
      if (isLate || this.#sliceWork >= SLICE_WORK) {
        this.#sliceWork = 0;
        return null;
      }
      const partition = partitions[this.#visited]!;
      if (isMerged && this.#isUnchanged(partition)) {
        this.#unchanged.add(partition);
        this.#visited++;
        this.#sliceWork += CHECK_WORK;
        continue;
      }
      const scannedBefore = this.listings.scannedRecords;
      const page = this.#visit(partition);
      const scanned = this.listings.scannedRecords - scannedBefore;
      this.#visited++;
      this.#scannedRecords += scanned;
      this.#sliceWork += SEEK_WORK + scanned;
      if (page?.neededBytes !== undefined) return { parts: [], refused: [], neededBytes: page.neededBytes };
      if (!page?.ok) this.#refuse(partition);
      else if (isMerged) this.#mergePartition(partition, page);
      else if (this.#append(partition, page) === "full") break;
    }
    if (isMerged) return this.#mergedPage();
    const end = partitions[this.#visited];
    return { parts: this.#chain.parts, refused: this.#refused, ...end !== undefined && { end } };
  }

  /** Notes the root of a partition, and returns whether the recent search still holds for it. */
  #isUnchanged(partition: number): boolean {
    const { records, trees } = this.listings;
    const root = trees.root(partition);
    if (root === null) {
      this.#roots.delete(partition);
      return false;
    }
    this.#roots.set(partition, root);
    const searchedRoot = this.#recent?.roots.get(partition);
    if (searchedRoot === undefined || !equalBytes(searchedRoot, root)) return false;
    return !records.isClosed && this.copies.mayList({ partition, epoch: this.request.epoch });
  }

  #refuse(partition: number): void {
    this.#refused.push(partition);
    this.#roots.delete(partition);
  }

  /** Lists one partition. Returns null if this store's copy does not count. */
  #visit(partition: number): PartitionPage | null {
    // Check in the same turn as the scan, because a copy can lose data, or become complete, between any two turns.
    if (!this.copies.mayList({ partition, epoch: this.request.epoch })) return null;
    try {
      return this.listings.list(this.#queryOf(partition));
    } catch (error) {
      if (error === NOT_PREFETCHED) this.#prefetchAhead();
      throw error;
    }
  }

  #queryOf(partition: number): PartitionQuery {
    const query = { ...this.#query, partition };
    if (this.#confirms.has(partition)) query.shows = "hashes";
    if (!this.request.isMerged) return { ...query, limit: query.limit - this.#chain.keys };
    if (query.shows === "objects") query.shows = "small";
    query.upTo = this.#next ?? query.upTo;
    query.maxBytes = Infinity;
    return this.#scannedRecords < MERGED_RECORDS ? query : { ...query, maxTombstones: LONG_RUN };
  }

  /** Adds the first blocks of the next partitions to the pending prefetch, so that the disk reads them in parallel. */
  #prefetchAhead(): void {
    const prefetch = this.listings.records.prefetch!;
    const { continueScan } = prefetch;
    const from = this.#visited + 1;
    for (const partition of this.request.partitions.slice(from, from + PREFETCHED_PARTITIONS)) {
      try {
        this.listings.list({ ...this.#queryOf(partition), limit: 1, shows: "hashes", maxTombstones: 1 });
      } catch (error) {
        if (error !== NOT_PREFETCHED) throw error;
      }
    }
    prefetch.continueScan = continueScan;
  }

  /** Appends a partition to a page that is not merged. */
  #append(partition: number, { keys, next, hasSkipped, root }: StoreListing): "full" | "go-on" {
    const chain = this.#chain;
    if (keys.length > 0 || hasSkipped) chain.parts.push({ partition, keys, next, hasSkipped, root });
    chain.keys += keys.length;
    for (const { key, object } of keys) chain.sizeBytes += key.length + (object?.length ?? 0);
    const isFull = chain.keys === this.request.limit || chain.sizeBytes >= STORE_PAGE_BYTES;
    return isFull || next !== null || this.#scannedRecords >= CHAINED_RECORDS ? "full" : "go-on";
  }

  /** Merges a partition into the first keys. The partition was searched only up to `#next`, so its end is not later. */
  #mergePartition(partition: number, { keys, next, recordBytes }: PartitionPage): void {
    this.#merge(keys.map((found, at) => ({ ...found, partition, sizeBytes: recordBytes![at]! })), next);
  }

  /** Merges the recent search's keys of the unchanged partitions. They are then part of `#first` like any others. */
  #mergeUnchanged(): void {
    const { after, reverse } = this.#range;
    const isWanted = ({ partition, key }: SearchedKey) =>
      this.#unchanged.has(partition) && isBeyond(key, after, reverse) &&
      (this.#next === null || !isBeyond(key, this.#next, reverse));
    this.#merge(this.#recent?.keys.filter(isWanted) ?? [], null);
    this.#unchanged.clear();
  }

  /** @param next the key up to which `keys` are complete; null if they are complete up to `#next` */
  #merge(keys: readonly FoundRecord[], next: Cut): void {
    if (keys.length === 0 && next === null) return;
    const { limit, reverse } = this.request;
    const direction = reverse ? -1 : 1;
    const kept = this.#first.filter(({ key }) => next === null || direction * compareBytes(key, next) <= 0);
    const all = kept.concat(keys);
    all.sort((a, b) => direction * compareBytes(a.key, b.key));
    this.#first = all.slice(0, limit);
    this.#next = all.length > limit ? all[limit - 1]!.key : next ?? this.#next;
  }

  /**
   * Adds the objects that the search has not read. The page ends at the first key whose object cannot be sent. Hashes
   * end where their objects would fill a client's page, because the key lister has no use for later ones.
   */
  #mergedPage(): PartitionsPage {
    this.#mergeUnchanged();
    const { shows, maxBytes = Infinity } = this.request;
    const parts = new Map<number, Part & { readonly keys: Part["keys"][number][] }>();
    let next = this.#next;
    let sizeBytes = 0;
    let coveredBytes = 0;
    for (
      const [at, { partition, key, hash, object: small, sizeBytes: recordBytes }] of this.#first.entries()
    ) {
      const isShown = shows !== "hashes" && !this.#confirms.has(partition);
      const roomBytes = maxBytes - sizeBytes - key.length;
      const object = isShown ? small ?? this.#readObject(at, roomBytes) : null;
      const isSent = object !== null && object.length <= roomBytes;
      const part = parts.get(partition) ?? { partition, keys: [], next: null, hasSkipped: false, root: null };
      parts.set(partition, part);
      part.keys.push(isSent ? { key, hash, object } : { key, hash });
      sizeBytes += key.length + (isSent ? object.length : 0);
      coveredBytes += recordBytes;
      if ((isShown && !isSent) || sizeBytes >= STORE_PAGE_BYTES || coveredBytes >= LIST_PAGE_BYTES) {
        next = key;
        break;
      }
    }
    // Even a page that has room for all keys may be cut short by the page of another owner.
    this.listings.recentSearches.keep({
      ...this.#range,
      keys: this.#first,
      next: this.#next,
      roots: this.#roots,
    });
    return { parts: [...parts.values()], refused: this.#refused, ...next && { next } };
  }

  /**
   * Reads the object of `#first[at]`. Returns null if it is too large or damaged, or has changed since the search. The
   * key lister then asks for this key again.
   */
  #readObject(at: number, maxBytes: number): EncodedObject | null {
    const { records } = this.listings;
    const found = this.#first[at]!;
    const { partition, key, hash } = found;
    if (records.prefetch !== undefined) records.wantRead(records.prefetch, partition, key, maxBytes);
    if (records.prefetch?.wantedBytes) throw NOT_PREFETCHED;
    const object = records.read(partition, key, false, maxBytes);
    if (!(object instanceof Uint8Array) || records.decode(object) === null) return null;
    if (!equalBytes(encodeHash(objectHash(key, object)), hash)) return null;
    // Keep the object, because a later one may have to wait for the disk, and the page is then built again.
    this.#first[at] = { ...found, object };
    return object;
  }
}
