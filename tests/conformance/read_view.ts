/** Reads a database as it was at one moment. */

import { compareBytes, concatBytes } from "../../storage/util/bytes.ts";
import type { Engine, Entry, ScanOptions, ScanPage } from "../../storage/engine/engine.ts";

/** The partition that holds the database. */
export const PARTITION = 7;
/** Entries of a page. There are few, so that most scans need several pages. */
const PAGE_ENTRIES = 3;

/** The contents of an engine at one moment. */
export interface ReadView {
  /** See `Engine.get`. */
  get(partition: number, key: Uint8Array): Uint8Array | null;
  /** See `Engine.scan`. */
  scan(options: ScanOptions): ScanPage;
  /** Release the view. */
  release(): void;
}

/** A key as the engine stores it. It is one byte longer, because an engine takes no empty keys. */
export function stored(key: Uint8Array): Uint8Array {
  return concatBytes(Uint8Array.of(1), key);
}

/** The present contents of an engine: its own snapshot, or a copy of everything. */
export function viewOf(engine: Engine & { snapshot?: () => ReadView }): ReadView {
  if (engine.snapshot) return engine.snapshot();
  const all = entriesOf(engine, {});
  return {
    get: (_, key) => all.find((entry) => compareBytes(entry.key, key) === 0)?.record ?? null,
    scan: ({ after, limit }) => {
      const ahead = after ? all.filter(({ key }) => compareBytes(key, after) > 0) : all;
      return { entries: ahead.slice(0, limit), done: ahead.length <= limit };
    },
    release: () => {},
  };
}

/**
 * Bounds of keys, as `abstract-level` has them. If both `gt` and `gte` are given, `gte` counts. If both `lt` and
 * `lte` are given, `lte` counts.
 */
export interface KeyBounds {
  /** Greater than. */
  readonly gt?: Uint8Array;
  /** Not less than. */
  readonly gte?: Uint8Array;
  /** Less than. */
  readonly lt?: Uint8Array;
  /** Not greater than. */
  readonly lte?: Uint8Array;
}

/** Whether a key of the user is in the range. */
export function isInRange(key: Uint8Array, range: KeyBounds): boolean {
  return !isBefore(key, range) && !isBehind(key, range);
}

function isBefore(key: Uint8Array, { gt, gte }: KeyBounds): boolean {
  if (gte) return compareBytes(key, gte) < 0;
  return gt !== undefined && compareBytes(key, gt) <= 0;
}

function isBehind(key: Uint8Array, { lt, lte }: KeyBounds): boolean {
  if (lte) return compareBytes(key, lte) > 0;
  return lt !== undefined && compareBytes(key, lt) >= 0;
}

/** The entries in the range, in order, with the keys of the user. */
export function rangeEntries(
  from: Pick<Engine, "get" | "scan">,
  range: KeyBounds,
): [Uint8Array, Uint8Array][] {
  return entriesOf(from, range).map(({ key, record }) => [key.slice(1), record.slice()]);
}

function entriesOf(from: Pick<Engine, "get" | "scan">, range: KeyBounds): Entry[] {
  const entries: Entry[] = [];
  const low = range.gte ?? range.gt;
  let after = low && stored(low);
  const first = after && range.gte ? now(from.get(PARTITION, after)) : null;
  if (first && !isBehind(low!, range)) entries.push({ key: after!, record: first });
  for (;;) {
    const options = { partition: PARTITION, limit: PAGE_ENTRIES, limitBytes: Infinity };
    const page = now(from.scan({ ...options, ...(after && { after }) }));
    for (const entry of page.entries) {
      if (isBehind(entry.key.subarray(1), range)) return entries;
      entries.push(entry);
    }
    if (page.done) return entries;
    after = page.entries.at(-1)!.key;
  }
}

/** The result of a call that need not wait for a disk. No engine here has to wait. */
export function now<T>(given: T | Promise<T>): T {
  if (given instanceof Promise) throw new Error("this engine has to be waited for: no implicit snapshots");
  return given;
}
