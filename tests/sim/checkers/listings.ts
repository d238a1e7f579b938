/**
 * Checks the results of `list` calls (listings). A listing is not a snapshot: it reads each key of its range once, at
 * some time during the call. It is therefore treated as one plain `get` of every key in the range that it covered, and
 * a key without an entry counts as read and found absent. The ordinary read checkers then report keys that are missing,
 * and values that were deleted, expired or overwritten. A listing never reads from fallback nodes, so it is never
 * sloppy. It may miss a write only if that write was sloppy, or if W + R does not exceed N.
 *
 * A call with a cursor covers the range after the last entry of the previous call. A key that exists the whole time
 * must therefore appear exactly once in a chain of calls. The keys in histories are ASCII, so comparing them as strings
 * gives the same order as comparing their bytes.
 */

import type { Evidence, Violation } from "./evidence.ts";
import { type ClientOperation, describe, type ListQuery } from "./history.ts";

/**
 * Checks that a `list` call returns only keys in its range, in order, each once and with a value, and no more than its
 * limit. The simulated clients send only valid queries and cursors, so no call may be refused as a bad request.
 */
export function listingsKeepToTheirQueries({ operations }: Pick<Evidence, "operations">): Violation[] {
  return operations.flatMap((listing) => {
    const { query, entries = [], error } = listing;
    if (query === undefined) return [];
    const keys = entries.map(({ key }) => key);
    const findings = {
      "a valid listing is refused": error?.startsWith("bad-request"),
      "a listing is not in order": keys.some((key, at) => at > 0 && isBefore(query, key, keys[at - 1]!)),
      "a key is listed twice": new Set(keys).size < keys.length,
      "a listing leaves its range": keys.some((key) => !isInRange(listing, key)),
      "a listing exceeds its limit": keys.length > (query.limit ?? Infinity),
      "a listed key has no value": entries.some(({ values }) => values.length === 0),
    };
    return Object.entries(findings).filter(([, isFound]) => isFound)
      .map(([checker]) => ({ checker, key: listing.key, detail: describe(listing) }));
  });
}

/**
 * Replaces each successful `list` call with one `get` per key that it covered, all with the id of the `list` call.
 * Unsuccessful `list` calls are dropped.
 */
export function withListingsAsReads(operations: readonly ClientOperation[]): ClientOperation[] {
  const used = new Set(operations.filter(({ kind }) => kind !== "list").map(({ key }) => key));
  return operations.flatMap((operation) => {
    if (operation.kind !== "list") return [operation];
    const { entries = [], outcome } = operation;
    if (outcome !== "ok") return [];
    const absent = [...used.difference(new Set(entries.map(({ key }) => key)))]
      .filter((key) => hasPassed(operation, key)).map((key) => ({
        key,
        values: [],
        startMs: readFromMs(operation, key),
      }));
    return [...entries, ...absent].map((entry): ClientOperation => ({ ...operation, kind: "get", ...entry }));
  });
}

/**
 * Returns the earliest time at which a listing may have found `key` absent. If the listing continues from a cursor and
 * has no entry before `key`, the previous call may already have scanned past the key, so its start time applies.
 */
function readFromMs({ query, entries = [], earlier, startMs }: ClientOperation, key: string): number {
  const followsEntry = entries.some((entry) => isBefore(query!, entry.key, key));
  return earlier === undefined || followsEntry ? startMs : earlier.startMs;
}

/**
 * Whether a listing scanned past `key`. It covers its whole range, unless it reached its limit and returned a cursor.
 */
function hasPassed(listing: ClientOperation, key: string): boolean {
  const { query, entries = [], cursor } = listing;
  if (!isInRange(listing, key)) return false;
  const isComplete = cursor === undefined || entries.length < (query!.limit ?? Infinity);
  return isComplete || entries.some((entry) => isBefore(query!, key, entry.key));
}

function isInRange({ query, earlier }: ClientOperation, key: string): boolean {
  const { prefix, from = prefix, to } = query!;
  if (earlier !== undefined && !isBefore(query!, earlier.lastKey, key)) return false;
  return key.startsWith(prefix) && key >= from && (to === undefined || key < to);
}

function isBefore({ reverse }: ListQuery, key: string, other: string): boolean {
  return reverse ? key > other : key < other;
}
