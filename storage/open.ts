/**
 * Opens a store with the engine of a given name.
 *
 * @module
 */

import { OverlayDisk } from "./env/overlay_disk.ts";
import { openBitcaskEngine } from "./bitcask/engine.ts";
import { watchSectors } from "./engine/bad_sectors.ts";
import type { Engine, ScanOptions, ScanPage } from "./engine/engine.ts";
import type { EngineName } from "./engine/engines.ts";
import { openLsmEngine } from "./lsm/engine.ts";
import { type MemoryEngineOptions, openMemoryEngine } from "./memory/engine.ts";

/** Options of {@link openEngine}. Only the memory engine uses `persist`. */
export type OpenEngineOptions = MemoryEngineOptions & {
  /**
   * The node's data directory. After a read error, its files are test-read to distinguish a bad sector from a failing
   * volume. Default: `directory`.
   */
  readonly root?: string;
};

const OPEN: Readonly<Record<EngineName, (options: OpenEngineOptions) => Promise<Engine>>> = {
  memory: openMemoryEngine,
  bitcask: openBitcaskEngine,
  lsm: openLsmEngine,
};

/** Options that keep an engine from cleaning, flushing and compacting its files. */
const IDLE: Readonly<Record<EngineName, Record<string, number>>> = {
  memory: { deadBytes: Infinity },
  bitcask: { deadBytes: Infinity },
  lsm: { memtableBytes: Infinity, level0Tables: Infinity, levelBytes: Infinity },
};

/**
 * Open a store. Opening and `compact` take 10 s longer if they hit a bad sector.
 *
 * @throws {EngineError} `locked`, `unknown-format`, `corrupt`, `full`, `io`
 * @example
 * ```ts
 * import { storeDirectory } from "./engine/engines.ts";
 * import { openEngine } from "./open.ts";
 * import { realEnvironment } from "../net/sockets/real_environment.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const directory = storeDirectory(await Deno.makeTempDir(), "memory");
 * const engine = await openEngine("memory", { ...realEnvironment({ node: "n1" }), directory, sync: "always" });
 * const key = Uint8Array.of(1);
 * await engine.write([{ partition: 7, key, record: Uint8Array.of(2, 3) }]);
 * assertEquals(engine.get(7, key), Uint8Array.of(2, 3));
 * await engine.close();
 * ```
 */
export async function openEngine(engine: EngineName, options: OpenEngineOptions): Promise<Engine> {
  const sectors = watchSectors(options, options.root ?? options.directory);
  const store = await sectors.retry(() => OPEN[engine]({ ...options, disk: sectors.disk }));
  const whyFailing = store.whyFailing.bind(store);
  store.whyFailing = () => whyFailing() ?? sectors.failures.lasting;
  const compact = store.compact.bind(store);
  store.compact = (onProgress) => sectors.retry(() => compact(onProgress));
  return store;
}

/** A store that was opened by {@link openForInspection}. */
export interface InspectedStore extends Engine {
  scanWithRetry(options: ScanOptions): Promise<ScanPage>;
}

/**
 * Open a store only to read it. Nothing on the disk changes: damage is repaired only in memory. Locks the store.
 * After a read error, its `verify` and `scanWithRetry` wait until the disk sector has recovered or has been
 * declared bad (`engine/bad_sectors.ts`). On a failing volume they reject with `io`.
 */
export async function openForInspection(
  engine: EngineName,
  options: OpenEngineOptions,
): Promise<InspectedStore> {
  const sectors = watchSectors(options, options.root ?? options.directory);
  const store = await sectors.retryStrictly(
    () => OPEN[engine]({ ...options, ...IDLE[engine], disk: new OverlayDisk(sectors.disk) }),
    (store) => store.close(),
  );
  const verify = store.verify.bind(store);
  store.verify = (onProgress) => sectors.retryStrictly(() => verify(onProgress));
  return Object.assign(store, {
    scanWithRetry: (page: ScanOptions) => sectors.retry(() => store.scan(page)),
  });
}
