/**
 * Reads the ranges of keys that Deno asks for. `get` and `getMany` are ranges of one key, and `list` asks for pages.
 *
 * Deno takes a short page as the end of a listing, so a page is filled from as many of the client's pages as it takes.
 * Each of those shows whole transactions, but a transaction may commit between two of them. Such a split page is
 * therefore listed again, and returned in either of two cases:
 *
 * - Nothing has changed behind the first of the client's pages, so all of them show the instant of the first.
 * - Both listings have the same keys, and their values were read at one instant between the two.
 */

import { compareBytes, concatBytes, decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type KvDatabase, REQUEST } from "./database.ts";
import type { KvEntry, KvRange } from "./messages.ts";

interface FilledPage {
  readonly entries: readonly KvEntry[];
  /** How many entries came from the first of the client's pages; null if that was the only one. */
  readonly splitAt: number | null;
}

/** Returns the entries of each range. The ranges of single keys are linearizable, and are read at one instant. */
export async function readRanges(
  database: KvDatabase,
  ranges: readonly KvRange[],
): Promise<(readonly KvEntry[])[]> {
  const deadline = database.chooseDeadline();
  if (!ranges.every(isOneKey)) {
    return await Promise.all(ranges.map((range) => readPage(database, range, deadline)));
  }
  const entries = await database.readEntries(ranges.map(({ start }) => start), deadline);
  return entries.map((entry) => entry === null ? [] : [entry]);
}

function isOneKey({ start, end }: KvRange): boolean {
  return equalBytes(end, concatBytes(start, Uint8Array.of(0)));
}

async function readPage(database: KvDatabase, range: KvRange, deadline: number): Promise<readonly KvEntry[]> {
  if (compareBytes(range.start, range.end) >= 0) return [];
  const list = () => database.persist(deadline, () => fillPage(database, range));
  let page = await list();
  for (let tries = 0; page.splitAt !== null; tries++) {
    if (tries > 1 && database.environment.clock.now() >= deadline) {
      throw new Error("the keys of this page keep changing; list them with a smaller batchSize");
    }
    const sizeBytes = page.entries.reduce((sum, { data }) => sum + data.length, 0);
    // The first try omits the expensive read, which is needed only while values change.
    const readsValues = tries > 0 && sizeBytes <= LIMITS.transactionBytes / 2;
    const atOnce = readsValues
      ? await database.readEntries(page.entries.map(({ key }) => key), deadline)
      : null;
    const again = await list();
    if (again.splitAt === null || hasUnchangedTail(page, again, range.limit)) return again.entries;
    if (atOnce?.every((entry) => entry !== null) && haveSameKeys(atOnce, again.entries)) return atOnce;
    page = again;
  }
  return page.entries;
}

async function fillPage(database: KvDatabase, { start, end, limit, reverse }: KvRange): Promise<FilledPage> {
  const { client, layout } = database;
  const results = client.list({ ...layout.toRange(start, end), ...REQUEST, reverse, limit });
  const entries: KvEntry[] = [];
  let firstCount = 0;
  let hasSkipped = false;
  for await (const result of results) {
    const key = layout.fromStored(result.keyBytes);
    const { value } = database.observe(key, result);
    if (value === null) hasSkipped = true;
    else entries.push({ key, ...value });
    if (results.pageCount === 1) firstCount = entries.length;
  }
  // A key whose delete has won against its siblings counts towards the client's limit, but is not shown.
  if (hasSkipped && results.cursor !== undefined) {
    const more = await fillPage(database, { start, end, limit: 2 * limit, reverse });
    return { entries: more.entries.slice(0, limit), splitAt: more.splitAt && Math.min(more.splitAt, limit) };
  }
  return { entries, splitAt: results.pageCount === 1 ? null : firstCount };
}

/** Whether the entries from the last one of the first page onwards were listed before, with no others among them. */
function hasUnchangedTail(earlier: FilledPage, { entries, splitAt }: FilledPage, limit: number): boolean {
  const identify = ({ key, stamp }: KvEntry) => decodeLatin1(stamp) + decodeLatin1(key);
  const before = earlier.entries.map(identify);
  const tail = entries.slice(Math.max(0, splitAt! - 1)).map(identify);
  const from = splitAt === 0 ? 0 : before.indexOf(tail[0]!);
  const endsAlike = entries.length === limit || from + tail.length === before.length;
  return from >= 0 && endsAlike && tail.every((entry, at) => entry === before[from + at]);
}

function haveSameKeys(some: readonly KvEntry[], others: readonly KvEntry[]): boolean {
  return some.length === others.length && some.every(({ key }, at) => equalBytes(key, others[at]!.key));
}
