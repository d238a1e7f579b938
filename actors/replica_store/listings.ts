/**
 * Lists the keys of a range in one partition. `partitions_listing.ts` combines such pages for the key lister.
 *
 * A listing reads only the heads (the first bytes) of records, unless it returns their values. It usually leaves out
 * deleted keys, and remembers long runs of them. So a later listing jumps over these tombstones.
 */

import { type Entry, HEAD_BYTES, type ScanPage } from "../../storage/engine/engine.ts";
import { DeadRanges, LONG_RUN } from "../../storage/keys/dead_ranges.ts";
import { filledUp } from "../../storage/keys/neighbours.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { isDeleted } from "../dynamo/object/pruning.ts";
import { isLoneTombstone, readEncodedSize } from "../dynamo/object/outline.ts";
import { SLICE_KEYS, STORE_PAGE_BYTES } from "../messages/listing_protocol.ts";
import { NO_LISTING, type StoreListing, type StoreListRequest } from "../messages/tree_protocol.ts";
import { needsWhole, readHead, readWhole, scanHeads, type Scanned } from "./heads.ts";
import { RecentSearches } from "./recent_searches.ts";
import type { Records } from "./records.ts";
import type { Trees } from "./trees.ts";

/** By default, a page of a listing ends once it has skipped this many tombstones. */
const PAGE_TOMBSTONES = 1_024;
const FIRST_KEY = Uint8Array.of(0);

/** Asks for a page of one partition. */
export interface PartitionQuery extends Omit<StoreListRequest, "shows"> {
  /** With `small`, a key comes with its object only if the head of its record is the whole record. */
  readonly shows: StoreListRequest["shows"] | "small";
  /** The page ends once it has skipped this many tombstones. */
  readonly maxTombstones?: number;
}

/** A page of one partition. */
export interface PartitionPage extends StoreListing {
  /** The size of the whole record of each key. */
  readonly recordBytes?: readonly number[];
}

export class Listings {
  /** Key ranges known to hold only deleted keys. Every write of a live object must call `revive` for its key. */
  readonly deleted = new DeadRanges();
  readonly recentSearches = new RecentSearches();
  /** How many records all listings have scanned so far, including tombstones. */
  scannedRecords = 0;

  constructor(readonly records: Records, readonly trees: Pick<Trees, "root" | "markDirty">) {}

  /** Returns a page, or a refusal if a record of the range is damaged or cannot be read. */
  list(request: PartitionQuery): PartitionPage {
    const { records } = this;
    if (records.isClosed) return NO_LISTING;
    try {
      return new PageBuilder(this, request).build();
    } catch (error) {
      if (!records.isClosed) records.unreadable("keys cannot be listed now", error);
      return NO_LISTING;
    }
  }
}

/** The reason why a page of a listing ends. */
type PageEnd =
  /** The range has no more keys. */
  | { readonly kind: "end-of-range" }
  /** The page has reached its limit of keys, bytes or skipped tombstones. */
  | { readonly kind: "full" }
  /** The next record, of `sizeBytes`, does not fit into the request's `maxBytes`. */
  | { readonly kind: "no-memory"; readonly sizeBytes: number }
  /** The record of `key` is damaged or cannot be read. */
  | { readonly kind: "damaged"; readonly key: Uint8Array };

/** Builds a page, the answer to one request, from one or more scans of the engine. */
class PageBuilder {
  readonly #keys: StoreListing["keys"][number][] = [];
  readonly #recordBytes: number[] = [];
  readonly #upTo: Cut;
  readonly #maxBytes: number;
  readonly #headsOnly: boolean;
  readonly #run: TombstoneRun;
  /** The last key that was listed, skipped or jumped over. The next scan, or the next page, begins after it. */
  #cursor: Cut;
  /** The bytes of the live keys and their records. */
  #readBytes = 0;
  #skippedTombstones = 0;

  constructor(readonly listings: Listings, readonly request: PartitionQuery) {
    const { partition, after, upTo, fillsAfter, fillsUpTo, shows, withDeleted, maxBytes = Infinity } =
      request;
    this.#cursor = fillsAfter && after !== null ? filledUp(after) : after;
    this.#upTo = fillsUpTo && upTo !== null ? filledUp(upTo) : upTo;
    this.#maxBytes = maxBytes;
    this.#headsOnly = shows !== "objects";
    this.#run = new TombstoneRun(listings.deleted, partition);
    if (this.#cursor !== null && !withDeleted) this.#run.resumeAt(this.#cursor);
  }

  build(): PartitionPage {
    // Keep the first scan short: it may only find the start of a known run of tombstones, which is then skipped.
    let maxEntries = LONG_RUN;
    while (true) {
      const outcome = this.#addScan(maxEntries);
      if (outcome !== "go-on") return this.#answer(outcome);
      this.#cursor = this.#run.jumpToKnownEnd(this.request.reverse) ?? this.#cursor;
      maxEntries = Math.min(4 * maxEntries, SLICE_KEYS);
    }
  }

  get #isFull(): boolean {
    return this.#keys.length === this.request.limit || this.#readBytes >= STORE_PAGE_BYTES;
  }

  /**
   * Whether the page may be returned early because its records are large. Not if `maxBytes` is low: the requester must
   * then retry with a higher limit, because short pages cost the client extra round trips.
   */
  get #mayEndShort(): boolean {
    return this.#keys.length > 0 && this.#maxBytes >= STORE_PAGE_BYTES;
  }

  /** Runs one engine scan from the cursor, and adds its entries to the page. */
  #addScan(maxEntries: number): PageEnd | "go-on" {
    const missingKeys = this.request.limit - this.#keys.length;
    const scanLimit = Math.min(maxEntries, missingKeys + this.#skippedTombstones);
    const { entries, done, unreadBytes } = this.#scan(scanLimit);
    if (unreadBytes !== undefined) return { kind: "no-memory", sizeBytes: unreadBytes };
    this.listings.scannedRecords += entries.length;
    this.#prefetchWholeRecords(entries);
    for (const entry of entries) {
      const outcome = this.#addEntry(entry);
      if (outcome !== "go-on") return outcome;
    }
    this.#run.rememberIfLong();
    if (done) return { kind: "end-of-range" };
    const { maxTombstones = PAGE_TOMBSTONES } = this.request;
    if (this.#isFull || this.#skippedTombstones >= maxTombstones) return { kind: "full" };
    // The scan stopped at its byte limit, so the page already has enough data to be returned.
    if (entries.length < scanLimit && this.#mayEndShort) return { kind: "full" };
    return "go-on";
  }

  /** Lists a key or skips its tombstone, and moves the cursor to it. If the page ends instead, the cursor stays. */
  #addEntry(entry: Entry): PageEnd | "go-on" {
    if (this.#isFull) return { kind: "full" };
    const { key } = entry;
    const found = this.#decode(entry);
    if (found === "damaged") return { kind: "damaged", key };
    if (found === "deleted") {
      this.#skippedTombstones++;
      this.#run.extendTo(key);
    } else {
      this.#run.end();
      const sizeBytes = key.length + found.read.length;
      this.#readBytes += sizeBytes;
      if (this.#readBytes > this.#maxBytes) return { kind: "no-memory", sizeBytes };
      const hash = encodeHash(objectHash(key, found.read));
      this.#keys.push(this.#showsObject(entry) ? { key, hash, object: found.encoded } : { key, hash });
      this.#recordBytes.push(readEncodedSize(found.read));
    }
    this.#cursor = key;
    return "go-on";
  }

  #showsObject({ record }: Entry): boolean {
    const { shows } = this.request;
    return shows === "small" ? record.length < HEAD_BYTES : shows !== "hashes";
  }

  #answer(end: PageEnd): PartitionPage {
    switch (end.kind) {
      case "end-of-range":
        return this.#page(null);
      case "full":
        return this.#page(this.#cursor);
      case "no-memory": {
        // The cursor may be the padded end of a run of tombstones, which is too long to be a client's cursor.
        if (this.#mayEndShort) return this.#page(this.#keys.at(-1)!.key);
        // Tell the requester how much memory to retry with: enough for a whole page, or for the first record if that is
        // larger.
        const neededBytes = this.#keys.length > 0
          ? STORE_PAGE_BYTES
          : Math.max(STORE_PAGE_BYTES, end.sizeBytes);
        return { ...NO_LISTING, neededBytes };
      }
      case "damaged":
        this.listings.trees.markDirty(this.request.partition, end.key);
        return NO_LISTING;
    }
  }

  #page(next: Cut): PartitionPage {
    const hasSkipped = this.#skippedTombstones > 0;
    // Include the hash tree's root. If the replicas' roots are equal, the key lister knows that they skipped the same
    // tombstones.
    const root = hasSkipped ? this.listings.trees.root(this.request.partition) : null;
    return { ok: true, keys: this.#keys, next, hasSkipped, root, recordBytes: this.#recordBytes };
  }

  /** Throws if the engine finds damage. */
  #scan(limit: number): ScanPage {
    const { records, trees } = this.listings;
    const { partition, reverse = false } = this.request;
    return scanHeads(records, partition, this.#cursor, this.#upTo, {
      reverse,
      headsOnly: this.#headsOnly,
      limit,
      limitBytes: Math.min(STORE_PAGE_BYTES, this.#maxBytes),
      maxFirstBytes: this.#maxBytes,
      onDamaged: (error) => {
        trees.markDirty(partition, this.#cursor ?? FIRST_KEY);
        throw error;
      },
    });
  }

  /** Prefetches in one batch all records whose heads lack some metadata, so that they are not read one by one. */
  #prefetchWholeRecords(entries: readonly Entry[]): void {
    const { records } = this.listings;
    if (!this.#headsOnly || !records.prefetch?.hasBegun) return;
    const keys = entries.filter(needsWhole).map(({ key }) => key);
    records.require(this.request.partition, keys, STORE_PAGE_BYTES - this.#readBytes);
  }

  /** Returns `deleted` only if the request leaves out deleted keys. */
  #decode(entry: Entry): Scanned | "deleted" | "damaged" {
    const { records } = this.listings;
    const { partition, withDeleted } = this.request;
    if (!withDeleted && isLoneTombstone(entry.record)) return "deleted";
    const found = this.#headsOnly ? readHead(records, partition, entry) : readWhole(records, entry.record);
    if (found === null) return "damaged";
    return !withDeleted && isDeleted(found.object) ? "deleted" : found;
  }
}

/** Tracks the consecutive tombstones that a listing has skipped since its last live key. */
class TombstoneRun {
  /**
   * The extent of the run; null if it is empty. A run that touches a known range of deleted keys gets an infinite
   * length, so that it is always remembered.
   */
  #span: { readonly first: Uint8Array; last: Uint8Array; length: number } | null = null;

  constructor(readonly known: DeadRanges, readonly partition: number) {}

  /**
   * If the previous page ended at `key` inside a known range of deleted keys, starts this run there, to extend that
   * range.
   */
  resumeAt(key: Uint8Array): void {
    if (this.known.findEnd(this.partition, key) === null) return;
    this.#span = { first: key, last: key, length: Infinity };
  }

  extendTo(key: Uint8Array): void {
    this.#span ??= { first: key, last: key, length: 0 };
    this.#span.last = key;
    this.#span.length++;
  }

  /**
   * If the run has reached a known range of deleted keys, extends the run to the end of that range and returns the end.
   * Otherwise returns null.
   */
  jumpToKnownEnd(reverse = false): Uint8Array | null {
    if (this.#span === null) return null;
    const end = this.known.findEnd(this.partition, this.#span.last, reverse);
    if (end === null) return null;
    this.#span.last = end;
    this.#span.length = Infinity;
    return end;
  }

  rememberIfLong(): void {
    const span = this.#span;
    if (span !== null && span.length >= LONG_RUN) this.known.add(this.partition, span.first, span.last);
  }

  /** Ends the run, because the listing has reached a live key. */
  end(): void {
    this.rememberIfLong();
    this.#span = null;
  }
}
