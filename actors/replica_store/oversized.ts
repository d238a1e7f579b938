/** Finds a partition with far more keys than the others. The hash spreads keys evenly, unless they share a tag. */

import type { Engine, EngineStats } from "../../storage/engine/engine.ts";
import type { Ownership } from "../dynamo/ring/ownership.ts";
import type { ReplicaStoreStatus } from "../messages/store_protocol.ts";

/** A partition is oversized only if it has at least this many times the mean key count of the other partitions. */
const MIN_FACTOR = 10;
/** A partition that is below both of these limits is never reported as oversized. */
const HARMLESS_KEYS = 10_000, HARMLESS_BYTES = 16 * 2 ** 20;
/**
 * A partition with fewer keys is never reported as oversized. Such a count may be due to chance, or to the overwritten
 * records of a single key.
 */
const MIN_KEYS = 100;

/**
 * Returns the partition with the most keys if it is oversized. Its size in bytes is estimated, because engines do not
 * track bytes per partition.
 */
export function findOversized(
  engine: Pick<Engine, "count">,
  stats: Pick<EngineStats, "keys" | "liveBytes">,
  ownership: Ownership,
): ReplicaStoreStatus["oversized"] {
  const isHarmless = (keys: number) =>
    keys < MIN_KEYS || (keys < HARMLESS_KEYS && stats.liveBytes * keys / stats.keys < HARMLESS_BYTES);
  // Skip the check during a membership change, when some partitions are full and others still empty.
  if (isHarmless(stats.keys) || ownership.ring.change !== null) return undefined;
  const owned = [...ownership.ring.owners.keys()].filter((partition) => ownership.has(partition));
  if (owned.length < 2) return undefined;
  const counts = owned.map((partition) => engine.count(partition));
  const keys = Math.max(...counts);
  const meanKeys = Math.round((counts.reduce((sum, count) => sum + count) - keys) / (owned.length - 1));
  if (isHarmless(keys) || keys < MIN_FACTOR * meanKeys) return undefined;
  return { partition: owned[counts.indexOf(keys)]!, keys, meanKeys };
}
