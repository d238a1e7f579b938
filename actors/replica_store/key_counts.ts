/**
 * Tells the data of clients from terms (`actors/dynamo/atomic/term.ts`). An engine counts a term like any other record.
 * But a read or a failed compare-and-set can leave a term behind, and that must not make an empty node look used.
 *
 * A term that cannot be read counts as data. So a mistake here can only refuse a join, and never loses a write.
 */

import { type Engine, EngineError, type EngineStats, type ScanOptions } from "../../storage/engine/engine.ts";
import { withPrefetch } from "../../storage/engine/prefetch.ts";
import { isTermKey, termKeyOf } from "../dynamo/object/stored_key.ts";

/** Maps each partition that has a term to the bytes of that term's key and record. */
export function findTerms(engine: Engine): Map<number, number> {
  const terms = new Map<number, number>();
  if (engine.stats().refusing === "closed") return terms;
  for (const partition of engine.partitions({ mayBeEmpty: true })) {
    const sizeBytes = termBytesOf(engine, partition);
    if (sizeBytes > 0) terms.set(partition, sizeBytes);
  }
  return terms;
}

/**
 * The statistics of an engine, without its terms in `keys` and `liveBytes`. Until its next compaction, the LSM engine
 * still counts replaced terms, as it counts all replaced records.
 */
export function statsWithoutTerms(
  engine: Engine,
  terms: ReadonlyMap<number, number> = findTerms(engine),
): EngineStats {
  const stats = engine.stats();
  const termBytes = terms.values().reduce((sum, sizeBytes) => sum + sizeBytes, 0);
  const [keys, liveBytes] = [stats.keys - terms.size, stats.liveBytes - termBytes];
  return { ...stats, keys: Math.max(0, keys), liveBytes: Math.max(0, liveBytes) };
}

/** Whether an engine may hold any record besides terms. Nothing may write to the engine until this resolves. */
export async function holdsClientData(
  engine: Engine,
  scan = (page: ScanOptions) => withPrefetch((prefetch) => engine.scan({ ...page, prefetch })),
): Promise<boolean> {
  const partitions = engine.partitions({ mayBeEmpty: true });
  try {
    for (const partition of partitions) {
      // The count of a partition may include replaced terms, so only a scan can tell.
      const page = { partition, limit: 2, limitBytes: Infinity, headsOnly: true };
      const { entries, done } = await scan(page);
      if (!done || !entries.every(({ key }) => isTermKey(key))) return true;
    }
    return false;
  } catch (error) {
    if (error instanceof EngineError) return true;
    throw error;
  }
}

/** Returns 0 if the partition has no term that can be read. */
function termBytesOf(engine: Engine, partition: number): number {
  const key = termKeyOf(partition);
  try {
    const record = engine.get(partition, key);
    return record === null ? 0 : key.length + record.length;
  } catch (error) {
    if (error instanceof EngineError) return 0;
    throw error;
  }
}
