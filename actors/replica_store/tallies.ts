/**
 * Answers `countKeys` and `estimateKeys` from the tallies of a store's partitions (`tally.ts`). A partition gets its
 * tally when it is first asked for, so a store whose keys nobody counts does no work for them.
 *
 * A tally includes the values that have expired but are not deleted yet. These are few, and the index of expiry times
 * finds them, so an exact count subtracts them.
 */

import { EngineError } from "../../storage/engine/engine.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { readExistsUntilMs } from "../dynamo/object/upkeep.ts";
import type {
  StoreCountRequest,
  StoreCounts,
  StoreEstimateRequest,
  StoreEstimates,
} from "../messages/count_protocol.ts";
import { SLICE_KEYS, STORE_PAGE_BYTES } from "../messages/listing_protocol.ts";
import type { Listings } from "./listings.ts";
import type { Partitions } from "./partitions.ts";
import { SEEK_WORK, SLICE_MS, SLICE_WORK } from "./partitions_listing.ts";
import type { Replacement } from "./records.ts";
import { databaseOf, type Gap, Tally } from "./tally.ts";
import type { TimeIndex } from "./time_index.ts";
import type { Trees } from "./trees.ts";

/** A request stops scanning after this much work, and reports its remaining partitions as unfinished. */
const REQUEST_WORK = 4 * SLICE_WORK;
/** An estimate scans this many keys of a database in each partition, and takes the rest from the hash tree. */
const SAMPLE_KEYS = 64;
/** If a partition has this many expired values that await deletion, it is listed instead of counted. */
const MAX_EXPIRED = 256;

/** Why a partition has no figures in a reply. */
type Omission = "refused" | "unfinished";

export class Tallies {
  readonly #tallies = new Map<number, Tally>();

  constructor(
    readonly listings: Listings,
    readonly trees: Pick<Trees, "root" | "estimateLive">,
    readonly expiring: Pick<TimeIndex, "readBetween">,
  ) {}

  /** Must be called for every change that the engine has accepted. */
  onWrite({ partition, key, before, record }: Replacement): void {
    if (before === undefined) this.forget(partition);
    else this.#tallies.get(partition)?.onWrite(key, before, record);
  }

  /** Must be called if a partition may have changed other than by a write. */
  forget(partition: number): void {
    this.#tallies.delete(partition);
  }

  of(partition: number): Tally {
    return this.#tallies.getOrInsertComputed(partition, () => new Tally());
  }
}

/**
 * The work on one request. Its methods may throw `NOT_PREFETCHED`, and are then called again: the tallies keep what has
 * been scanned, and this object keeps the work that has been spent.
 */
export class CountingRun {
  readonly #endsAt: number;
  #work = 0;

  constructor(
    readonly tallies: Tallies,
    readonly copies: Pick<Partitions, "mayList">,
    readonly clock: Pick<Clock, "now">,
  ) {
    this.#endsAt = clock.now() + SLICE_MS;
  }

  count({ epoch, partitions, database, atMs }: StoreCountRequest): StoreCounts {
    const omitted: Record<Omission, number[]> = { refused: [], unfinished: [] };
    const keys = partitions.map(() => 0);
    const roots = partitions.map((): Uint8Array | null => null);
    for (const [at, partition] of partitions.entries()) {
      const tally = this.#scan(epoch, partition, SLICE_KEYS, (tally) => tally.findGapOf(database));
      const count = typeof tally === "string" ? tally : this.#countExisting(partition, tally, database, atMs);
      if (typeof count === "string") omitted[count].push(partition);
      else if (count !== null) {
        keys[at] = count;
        roots[at] = this.tallies.trees.root(partition);
      }
    }
    return { ...omitted, keys, roots };
  }

  estimate({ epoch, partitions }: StoreEstimateRequest): StoreEstimates {
    const omitted: Record<Omission, number[]> = { refused: [], unfinished: [] };
    const databases = new Map<number, { database: number; keys: number[]; expiring: number[] }>();
    const zeros = () => partitions.map(() => 0);
    for (const [at, partition] of partitions.entries()) {
      const tally = this.#scan(epoch, partition, SAMPLE_KEYS, (tally) => tally.findUnknownGap());
      if (typeof tally === "string") {
        omitted[tally].push(partition);
        continue;
      }
      for (const [database, { expiring }] of tally.databases) {
        const found = tally.countFound(database);
        if (found === 0 || database >= LIMITS.databases) continue;
        const keys = found + this.#estimateGaps(partition, tally, database);
        const row = databases.getOrInsertComputed(
          database,
          () => ({ database, keys: zeros(), expiring: zeros() }),
        );
        row.keys[at] = keys;
        row.expiring[at] = Math.round(keys * expiring / found);
      }
    }
    return { ...omitted, databases: [...databases.values()] };
  }

  /** The first step of a request always runs, so that a slow disk cannot prevent all progress. */
  get #isSpent(): boolean {
    return this.#work >= REQUEST_WORK || (this.#work > 0 && this.clock.now() >= this.#endsAt);
  }

  /** Scans the gaps that `findGap` returns, `limit` keys at a time. Returns the tally when none is left. */
  #scan(
    epoch: number,
    partition: number,
    limit: number,
    findGap: (tally: Tally) => Gap | undefined,
  ): Tally | Omission {
    const { listings } = this.tallies;
    if (listings.records.isClosed || !this.copies.mayList({ partition, epoch })) return "refused";
    const tally = this.tallies.of(partition);
    for (let gap = findGap(tally); gap !== undefined; gap = findGap(tally)) {
      if (this.#isSpent) return "unfinished";
      const scannedBefore = listings.scannedRecords;
      const { after, upTo } = gap;
      const page = listings.list({
        epoch,
        partition,
        after,
        upTo,
        limit,
        shows: "outlines",
        withDeleted: false,
      });
      this.#work += SEEK_WORK + listings.scannedRecords - scannedBefore;
      if (!page.ok) return "refused";
      tally.onScanned(gap, page.keys, page.next);
    }
    return tally;
  }

  /** Returns the number of keys that exist at a time; null if only a listing can tell. */
  #countExisting(
    partition: number,
    tally: Tally,
    database: number,
    atMs: number | null,
  ): number | null | Omission {
    const { keys = 0, expiring = 0, unclear = 0 } = tally.databases.get(database) ?? {};
    if (unclear !== 0) return null;
    if (expiring === 0) return keys;
    // The index of expiry times is complete only when the hash tree is.
    if (atMs === null || this.tallies.trees.root(partition) === null) return null;
    if (atMs < tally.firstExpiryMs) return keys;
    if (this.#isSpent) return "unfinished";
    try {
      const expired = this.#countExpired(partition, tally, database, atMs);
      return expired === null ? null : keys - expired;
    } catch (error) {
      if (error instanceof EngineError) return null;
      throw error;
    }
  }

  /** Counts the values that have expired but are still stored. Returns null if they are too many or too large. */
  #countExpired(partition: number, tally: Tally, database: number, atMs: number): number | null {
    const { expiring, listings: { records } } = this.tallies;
    const { items, done } = expiring.readBetween(partition, tally.firstExpiryMs, atMs, MAX_EXPIRED);
    const due = items.filter(({ key }) => databaseOf(key) === database);
    records.require(partition, due.map(({ key }) => key), STORE_PAGE_BYTES);
    this.#work += SEEK_WORK + items.length;
    if (!done) return null;
    tally.firstExpiryMs = items[0]?.atMs ?? atMs + 1;
    let roomBytes = STORE_PAGE_BYTES;
    let expired = 0;
    for (const item of due) {
      // An item of the index is only a pointer, and the record decides.
      const record = records.read(partition, item.key, false, roomBytes);
      if (!(record instanceof Uint8Array) || readExistsUntilMs(record) !== item.atMs) return null;
      roomBytes -= record.length;
      expired++;
    }
    return expired;
  }

  #estimateGaps(partition: number, tally: Tally, database: number): number {
    let keys = 0;
    for (const gap of tally.gaps) {
      if (gap.within?.database !== database) continue;
      gap.estimatedKeys ??= this.tallies.trees.estimateLive(partition, gap.after, gap.upTo);
      keys += Math.max(0, gap.estimatedKeys ?? 0);
    }
    return keys;
  }
}
