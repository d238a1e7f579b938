/**
 * Divides a node's memory for storage (`storage.memory`) among the memtables and block caches of its two stores.
 *
 * The hint store gets an eighth, and the store for the node's own data gets the rest. Each store needs memory for the
 * memtable that takes writes, for full memtables that wait to be flushed, and for its block cache. Only the `lsm`
 * engine has these: the other engines keep all keys in memory, however many there are.
 */

import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { DEFAULTS, type LsmSettings } from "../../storage/lsm/options.ts";
import type { NodeId } from "../dynamo/object/ids.ts";

const MIB = 1024 * 1024;
/** The largest default. The operating system caches files too, so a larger block cache saves little. */
const DEFAULT_MAX_BYTES = 512 * MIB;
/** The hint store usually has few hints, so its memtable and its block cache have at most this size each. */
const HINTS_MAX_BYTES = 4 * MIB;
/** Writes are refused when this many full memtables wait to be flushed. */
const WAITING_MEMTABLES = 4;

/** The options of an `lsm` engine that take memory. It needs at most their sum. */
export type StoreMemory = Pick<LsmSettings, "memtableBytes" | "waitingBytes" | "cacheBytes">;

/**
 * Returns the default of `storage.memory` in bytes: a quarter of the machine's memory, divided among the `nodes` that
 * run on it. The result is a whole number of MiB from 64 to 512. `machineBytes` is null if it is unknown.
 */
export function defaultMemoryBytes(machineBytes: number | null, nodes = 1): number {
  const shareBytes = (machineBytes === null ? DEFAULT_MAX_BYTES : machineBytes / 4) / nodes;
  return Math.max(LIMITS.minMemoryBytes, Math.min(DEFAULT_MAX_BYTES, Math.floor(shareBytes / MIB) * MIB));
}

/**
 * Returns the sizes for the store with the node's own data. Its memtable is up to a quarter smaller than it could be,
 * depending on the node's id. A flush slows a node down for a moment. Replicas get the same writes, so with equal sizes
 * they would all flush at the same time, and every quorum would be slow.
 */
export function dataMemory(memoryBytes: number, node: NodeId): StoreMemory {
  const shareBytes = memoryBytes - hintsShareBytes(memoryBytes);
  // The table of a larger memtable may not fit into the reserve of a full disk.
  const fullBytes = Math.min(DEFAULTS.memtableBytes, Math.floor(shareBytes / 8));
  return {
    memtableBytes: fullBytes - murmur3(encodeUtf8(node)) % Math.floor(fullBytes / 4),
    waitingBytes: WAITING_MEMTABLES * fullBytes,
    cacheBytes: shareBytes - (WAITING_MEMTABLES + 1) * fullBytes,
  };
}

/** Returns the sizes for the hint store. */
export function hintsMemory(memoryBytes: number): StoreMemory {
  const shareBytes = hintsShareBytes(memoryBytes);
  const smallBytes = Math.min(HINTS_MAX_BYTES, Math.floor(shareBytes / 8));
  return { memtableBytes: smallBytes, waitingBytes: shareBytes - 2 * smallBytes, cacheBytes: smallBytes };
}

function hintsShareBytes(memoryBytes: number): number {
  return Math.floor(memoryBytes / 8);
}
