/**
 * A tally counts the keys of one partition, by Redis database.
 *
 * The problem: monitoring tools poll these counts, and only a scan can find them. A count that is merely cached would
 * be outdated by the next write, so a busy store would scan all of its keys for each poll.
 *
 * The idea: scan each key once, and let every later write adjust the tally. The scan runs in small steps, with writes
 * in between, so the tally knows its *gaps*: the key ranges that it has not scanned yet. A write into a gap is not
 * counted, because the scan will find its result.
 *
 * The first steps leave one gap for each large database, and skip ahead to the next database. That is enough to know
 * which databases have keys, and the hash tree estimates the size of a gap. Only an exact count closes the gaps.
 */

import { filledUp } from "../../storage/keys/neighbours.ts";
import { compareBytes } from "../../storage/util/bytes.ts";
import { type Cut, isWithin } from "../dynamo/merkle/digest.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { LOCKS_DATABASE, readStoredKey, storedKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";
import { readExistsUntilMs } from "../dynamo/object/upkeep.ts";

/** The keys after the key `after`, up to and including the key `upTo`. Null: no limit on this side. */
export interface StoredRange {
  readonly after: Cut;
  readonly upTo: Cut;
}

/** A range whose client keys all belong to one database. */
export interface DatabaseRange extends StoredRange {
  readonly database: number;
}

/** A range that a tally has not scanned yet. */
export interface Gap extends StoredRange {
  /** The range of the only database that may have keys in the gap; null if several may. */
  readonly within: DatabaseRange | null;
  /** About how many keys the gap has; null if that has not been estimated. */
  estimatedKeys: number | null;
}

/** The keys of one database, outside the gaps. */
export interface DatabaseTally {
  /** The keys whose winning version is a value, even if it has expired. */
  keys: number;
  /** Those of `keys` that have an expiry time. */
  expiring: number;
  /** The keys that a store cannot judge alone (see `readExistsUntilMs`). They are not among `keys`. */
  unclear: number;
}

/** The ranges of all databases, in key order. Database 0 has two, because the reserved keys lie among its keys. */
const DATABASE_RANGES: readonly DatabaseRange[] = listDatabaseRanges();

function listDatabaseRanges(): DatabaseRange[] {
  const ranges: DatabaseRange[] = [{ database: 0, after: null, upTo: termKeyOf(0) }];
  for (let database = 1; database <= LOCKS_DATABASE; database++) {
    const upTo = filledUp(storedKeyOf(new Uint8Array(0), database)).slice();
    ranges.push({ database, after: ranges.at(-1)!.upTo, upTo });
  }
  return [...ranges, { database: 0, after: ranges.at(-1)!.upTo, upTo: null }];
}

/** Returns the database of a stored key; null for a term or a ledger. */
export function databaseOf(stored: Uint8Array): number | null {
  const read = readStoredKey(stored);
  return read && (read.database ?? 0);
}

export class Tally {
  readonly databases = new Map<number, DatabaseTally>();
  /** In key order. */
  readonly gaps: Gap[] = [{ after: null, upTo: null, within: null, estimatedKeys: null }];
  /** No counted key expires before this time. */
  firstExpiryMs = Infinity;

  /** Adjusts the tally for a write. Null stands for no record. */
  onWrite(key: Uint8Array, before: EncodedObject | null, after: EncodedObject | null): void {
    const beforeMs = before === null ? 0 : readExistsUntilMs(before);
    const afterMs = after === null ? 0 : readExistsUntilMs(after);
    if (beforeMs === afterMs) return;
    const gap = this.gaps.find((gap) => contains(gap, key));
    if (gap === undefined) {
      this.#add(key, beforeMs, -1);
      this.#add(key, afterMs, 1);
    } else if (gap.estimatedKeys !== null) {
      gap.estimatedKeys += Number(afterMs !== 0) - Number(beforeMs !== 0);
    }
  }

  /**
   * Counts the first keys of a gap.
   *
   * @param next the key up to which the gap was scanned; null if it was scanned to its end
   */
  onScanned(
    gap: Gap,
    found: readonly { key: Uint8Array; object?: EncodedObject | undefined }[],
    next: Cut,
  ): void {
    for (const { key, object } of found) this.#add(key, readExistsUntilMs(object!), 1);
    this.gaps.splice(this.gaps.indexOf(gap), 1, ...next === null ? [] : restOf(gap, next.slice()));
  }

  /** Returns a gap that must be scanned before the count of a database is exact. */
  findGapOf(database: number): Gap | undefined {
    return this.gaps.find(({ within }) => within === null || within.database === database);
  }

  /** Returns a gap that may hide a database in which no key has been found so far. */
  findUnknownGap(): Gap | undefined {
    return this.gaps.find(({ within }) => within === null || this.countFound(within.database) === 0);
  }

  /** Returns the number of keys outside the gaps that may exist in a database. */
  countFound(database: number): number {
    const counts = this.databases.get(database);
    return counts === undefined ? 0 : counts.keys + counts.unclear;
  }

  #add(key: Uint8Array, untilMs: number | null, count: 1 | -1): void {
    const database = databaseOf(key);
    if (untilMs === 0 || database === null) return;
    const counts = this.databases.getOrInsertComputed(database, () => ({ keys: 0, expiring: 0, unclear: 0 }));
    if (untilMs === null) {
      counts.unclear += count;
      return;
    }
    counts.keys += count;
    if (untilMs === Infinity) return;
    counts.expiring += count;
    if (count > 0) this.firstExpiryMs = Math.min(this.firstExpiryMs, untilMs);
  }
}

function contains({ after, upTo }: StoredRange, key: Uint8Array): boolean {
  return (after === null || compareBytes(key, after) > 0) && isWithin(key, upTo);
}

/** Returns the gaps that remain after a scan up to `next`: the rest of that key's database, and all later databases. */
function restOf(gap: Gap, next: Uint8Array): Gap[] {
  const within = gap.within ?? DATABASE_RANGES.find((range) => contains(range, next))!;
  const rest = { after: next, upTo: within.upTo, within, estimatedKeys: null };
  if (gap.within !== null || within.upTo === null) return [rest];
  return [rest, { after: within.upTo, upTo: null, within: null, estimatedKeys: null }];
}
