/**
 * Counts client data separately from the records that store leader terms (`actors/dynamo/atomic/term.ts`). An engine
 * counts a term like any other record. But even a read or a failed compare-and-set can write a term, and that must not
 * make an empty node look as if it held data.
 *
 * A term that cannot be read counts as data. So an error here can at worst refuse a join, and never loses a write.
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
 * Returns an engine's statistics, with term records subtracted from `keys` and `liveBytes`. The LSM engine still counts
 * overwritten terms until its next compaction, as it does all overwritten records.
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
      // A partition's record count may include overwritten terms, so only a scan shows whether it has client data.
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

/** Returns the size of a partition's term record and its key; 0 if there is none, or it cannot be read. */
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
