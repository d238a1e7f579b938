/**
 * Counts client data separately from the internal records, which store the terms of leaders and the ledgers of
 * transactions (`actors/dynamo/object/stored_key.ts`). An engine counts them like any other record. But even a read or
 * a failed compare-and-set can write one, and that must not make an empty node look as if it held data.
 *
 * An internal record that cannot be read counts as data. So an error here can at worst refuse a join, and never loses a
 * write.
 */

import { type Engine, EngineError, type EngineStats, type ScanOptions } from "../../storage/engine/engine.ts";
import { withPrefetch } from "../../storage/engine/prefetch.ts";
import { isInternalKey, isTermKey, ledgerKeyOf, termKeyOf } from "../dynamo/object/stored_key.ts";

export function internalKeysOf(partition: number): readonly Uint8Array[] {
  return [termKeyOf(partition), ledgerKeyOf(partition)];
}

/** The sizes of a store's internal records, with their keys, by partition. */
export class InternalRecords {
  readonly #terms = new Map<number, number>();
  readonly #ledgers = new Map<number, number>();

  /** Notes what the store holds under an internal key. */
  note(partition: number, key: Uint8Array, record: Uint8Array | null): void {
    const sizes = isTermKey(key) ? this.#terms : this.#ledgers;
    if (record === null) sizes.delete(partition);
    else sizes.set(partition, key.length + record.length);
  }

  get count(): number {
    return this.#terms.size + this.#ledgers.size;
  }

  get sizeBytes(): number {
    return [...this.#terms.values(), ...this.#ledgers.values()].reduce(
      (sum, sizeBytes) => sum + sizeBytes,
      0,
    );
  }

  countIn(partition: number): number {
    return Number(this.#terms.has(partition)) + Number(this.#ledgers.has(partition));
  }

  /** Lists a partition once for each of its internal records. */
  partitions(): number[] {
    return [...this.#terms.keys(), ...this.#ledgers.keys()];
  }
}

export function findInternalRecords(engine: Engine): InternalRecords {
  const found = new InternalRecords();
  if (engine.stats().refusing === "closed") return found;
  for (const partition of engine.partitions({ mayBeEmpty: true })) {
    for (const key of internalKeysOf(partition)) found.note(partition, key, tryToGet(engine, partition, key));
  }
  return found;
}

/**
 * Returns an engine's statistics, with the internal records subtracted from `keys` and `liveBytes`. The LSM engine
 * still counts overwritten ones until its next compaction, as it does all overwritten records.
 */
export function statsOfClientData(
  engine: Engine,
  internal: InternalRecords = findInternalRecords(engine),
): EngineStats {
  const stats = engine.stats();
  const [keys, liveBytes] = [stats.keys - internal.count, stats.liveBytes - internal.sizeBytes];
  return { ...stats, keys: Math.max(0, keys), liveBytes: Math.max(0, liveBytes) };
}

/** Whether an engine may hold any record besides internal ones. Nothing may write to the engine until this resolves. */
export async function holdsClientData(
  engine: Engine,
  scan = (page: ScanOptions) => withPrefetch((prefetch) => engine.scan({ ...page, prefetch })),
): Promise<boolean> {
  const partitions = engine.partitions({ mayBeEmpty: true });
  try {
    for (const partition of partitions) {
      // A partition's record count may include overwritten records, so only a scan shows whether it has client data.
      const page = { partition, limit: 3, limitBytes: Infinity, headsOnly: true };
      const { entries, done } = await scan(page);
      if (!done || !entries.every(({ key }) => isInternalKey(key))) return true;
    }
    return false;
  } catch (error) {
    if (error instanceof EngineError) return true;
    throw error;
  }
}

/** Returns the record of a key; null if there is none, or it cannot be read. */
function tryToGet(engine: Engine, partition: number, key: Uint8Array): Uint8Array | null {
  try {
    return engine.get(partition, key);
  } catch (error) {
    if (error instanceof EngineError) return null;
    throw error;
  }
}
