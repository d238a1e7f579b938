/** Finds a partition with far more keys than the others. The hash spreads keys evenly, unless they share a tag. */

import type { Engine, EngineStats } from "../../storage/engine/engine.ts";
import type { Ownership } from "../dynamo/ring/ownership.ts";
import type { ReplicaStoreStatus } from "../messages/store_protocol.ts";

/** An oversized partition has at least this many times the mean keys of the others. */
const MIN_FACTOR = 10;
/** A partition does no harm while it is below both of these sizes. */
const HARMLESS_KEYS = 10_000, HARMLESS_BYTES = 16 * 2 ** 20;
/** Fewer keys may meet in one partition by chance, or be the replaced records of one key. */
const MIN_KEYS = 100;

/** Returns the fullest partition if it is oversized. Engines count no bytes per partition, so these are estimated. */
export function findOversized(
  engine: Pick<Engine, "count">,
  stats: Pick<EngineStats, "keys" | "liveBytes">,
  ownership: Ownership,
): ReplicaStoreStatus["oversized"] {
  const isHarmless = (keys: number) =>
    keys < MIN_KEYS || (keys < HARMLESS_KEYS && stats.liveBytes * keys / stats.keys < HARMLESS_BYTES);
  // While partitions move, some are full and others still empty.
  if (isHarmless(stats.keys) || ownership.ring.change !== null) return undefined;
  const owned = [...ownership.ring.owners.keys()].filter((partition) => ownership.has(partition));
  if (owned.length < 2) return undefined;
  const counts = owned.map((partition) => engine.count(partition));
  const keys = Math.max(...counts);
  const meanKeys = Math.round((counts.reduce((sum, count) => sum + count) - keys) / (owned.length - 1));
  if (isHarmless(keys) || keys < MIN_FACTOR * meanKeys) return undefined;
  return { partition: owned[counts.indexOf(keys)]!, keys, meanKeys };
}
