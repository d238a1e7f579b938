/**
 * An object has a list of the client writes that newer writes have replaced. A late retry of a replaced write may reach
 * another coordinator. The list shows that the retry is not a new write (`object.ts`, "Retries").
 *
 * The list keeps the `LIMITS.replacedRequests` newest entries, ordered by creation time, then by id. The largest
 * elements of a union do not depend on the order in which the union was made. So lists can be merged like clocks: the
 * merge is commutative, associative and idempotent (Shapiro, Preguiça, Baquero, Zawirski 2011, "Conflict-Free
 * Replicated Data Types", section 2.3).
 *
 * A list has the same bytes in memory as on the disk, so it need not be converted for each request. An entry has 15
 * bytes: the time (7), and a hash of the request id (8). The entries are sorted by their bytes.
 *
 * The hash consists of two Murmur3 hashes. Two request ids of the same client differ only in their last four bytes, and
 * such ids always have different hashes. Two ids of different clients have the same hash once in 2^64 pairs. Then the
 * later write would be mistaken for a retry.
 */

import { LIMITS } from "../runtime/limits.ts";
import { murmur3 } from "../runtime/murmur3.ts";
import { equalBytes, putBytes, putU32, u32At } from "../runtime/bytes.ts";
import { Slab } from "../runtime/slab.ts";
import { ID_BYTES, putId } from "./layout.ts";
import type { RequestId } from "./ids.ts";
import type { Sibling } from "./object.ts";

/** The encoded list of replaced writes. Its bytes must not be changed. */
export type Replaced = Uint8Array;

/** A client write that a newer write has overwritten. */
export type ReplacedWrite = Pick<Sibling, "requestId" | "wallMs">;

/** Bytes of the creation time in an entry of the list. */
export const TIME_BYTES = 7;
const HASH_BYTES = 8;
export const ENTRY_BYTES: number = TIME_BYTES + HASH_BYTES;
const MOST_BYTES = LIMITS.replacedRequests * ENTRY_BYTES;
const slab = new Slab(16 * 1024, 2 * MOST_BYTES);

export const NONE: Replaced = new Uint8Array(0);

/**
 * Adds writes to a list of replaced writes. If the list becomes too long, the oldest entries are removed.
 *
 * @example
 * ```ts
 * import { NONE, withWrites } from "./replaced.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const list = withWrites(NONE, [{ requestId: "0f".repeat(16), wallMs: 1 }]);
 * assertEquals(list.toHex(), "00000000000001" + "a1e4115d68893e9b");
 * ```
 */
export function withWrites(list: Replaced, writes: readonly ReplacedWrite[]): Replaced {
  let all = list;
  for (const { requestId, wallMs } of writes) {
    const entry = slab.take(ENTRY_BYTES);
    putU32(entry, 0, wallMs / 0x100_0000);
    putU32(entry, TIME_BYTES - 4, wallMs);
    putBytes(entry, TIME_BYTES, hashOf(requestId));
    if (!holds(all, entry)) all = join(all, entry);
  }
  return all;
}

/** Merges two lists of replaced writes, keeping the newest entries that fit. Returns `a` if `b` adds nothing. */
export function join(a: Replaced, b: Replaced): Replaced {
  if (b.length === 0 || a === b) return a;
  if (a.length === 0) return b;
  if (compareEntries(a, a.length - ENTRY_BYTES, b, 0) < 0) { // all entries of b are newer
    const both = slab.take(a.length + b.length);
    putBytes(both, putBytes(both, 0, a), b);
    return both.length > MOST_BYTES ? both.subarray(both.length - MOST_BYTES) : both;
  }
  // Usually one list begins with all entries of the other list, and adds newer entries.
  if (isContinued(b, a)) return a;
  if (isContinued(a, b)) return b;
  const both = slab.take(a.length + b.length);
  let size = 0;
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const order = j === b.length ? -1 : i === a.length ? 1 : compareEntries(a, i, b, j);
    both.set(order <= 0 ? a.subarray(i, i + ENTRY_BYTES) : b.subarray(j, j + ENTRY_BYTES), size);
    size += ENTRY_BYTES;
    if (order <= 0) i += ENTRY_BYTES;
    if (order >= 0) j += ENTRY_BYTES;
  }
  const kept = both.subarray(Math.max(0, size - MOST_BYTES), size);
  return equalBytes(kept, a) ? a : kept;
}

/**
 * Whether `list` is a prefix of the list `by`. If `by` is at its maximum length, it may have dropped its oldest
 * entries, so the comparison skips the entries of `list` that are older than all of `by`.
 */
function isContinued(list: Replaced, by: Replaced): boolean {
  let from = 0;
  if (by.length === MOST_BYTES) {
    while (from < list.length && compareEntries(list, from, by, 0) < 0) from += ENTRY_BYTES;
  }
  const sizeBytes = list.length - from;
  return sizeBytes <= by.length && equalBytes(list.subarray(from), by.subarray(0, sizeBytes));
}

/** Whether the list has this entry. Searches from the end, because the entry is usually new. */
function holds(list: Replaced, entry: Replaced): boolean {
  for (let at = list.length - ENTRY_BYTES; at >= 0; at -= ENTRY_BYTES) {
    const order = compareEntries(list, at, entry, 0);
    if (order <= 0) return order === 0;
  }
  return false;
}

/** Returns the entries of `list` that are not in `gone`. Returns `list` itself if it loses none. */
export function without(list: Replaced, gone: Replaced): Replaced {
  const kept = slab.take(list.length);
  let size = 0;
  for (let at = 0; at < list.length; at += ENTRY_BYTES) {
    const entry = list.subarray(at, at + ENTRY_BYTES);
    if (!holds(gone, entry)) size = putBytes(kept, size, entry);
  }
  return size === list.length ? list : kept.subarray(0, size);
}

/** Whether the write with this id is in the list of replaced writes. */
export function has(list: Replaced, requestId: RequestId): boolean {
  if (list.length === 0) return false;
  const sought = hashOf(requestId);
  for (let at = TIME_BYTES; at < list.length; at += ENTRY_BYTES) {
    let same = 0;
    while (same < HASH_BYTES && list[at + same] === sought[same]) same++;
    if (same === HASH_BYTES) return true;
  }
  return false;
}

/** The creation time of the newest write in a list of replaced writes; 0 for an empty list. */
export function newestMs(list: Replaced): number {
  const at = list.length - ENTRY_BYTES;
  return at < 0 ? 0 : u32At(list, at) * 0x100_0000 + (u32At(list, at + TIME_BYTES - 4) & 0xff_ffff);
}

/** Checks the list in the bytes from `start` to `end` - 1. Returns what is wrong; null if the list is valid. */
export function faultOf(bytes: Uint8Array, start = 0, end: number = bytes.length): string | null {
  if (end - start > MOST_BYTES) return `over ${LIMITS.replacedRequests} replaced requests`;
  for (let at = start + ENTRY_BYTES; at < end; at += ENTRY_BYTES) {
    if (compareEntries(bytes, at - ENTRY_BYTES, bytes, at) >= 0) return "replaced requests out of order";
  }
  return null;
}

const ID = new Uint8Array(ID_BYTES);
const HASH = new Uint8Array(HASH_BYTES);

/** Returns the hash of a request id, in a buffer that the next call overwrites. */
function hashOf(requestId: RequestId): Uint8Array {
  putId(ID, 0, requestId);
  putU32(HASH, putU32(HASH, 0, murmur3(ID, 1)), murmur3(ID, 2));
  return HASH;
}

function compareEntries(a: Replaced, i: number, b: Replaced, j: number): number {
  for (let n = 0; n < ENTRY_BYTES; n++) {
    const difference = a[i + n]! - b[j + n]!;
    if (difference !== 0) return difference;
  }
  return 0;
}
