/** The targets of the storage engines. */

import { equalBytes, toHex } from "../../storage/util/bytes.ts";
import { writePatiently } from "../../storage/testing/patient_write.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import { openBitcaskEngine } from "../../storage/bitcask/engine.ts";
import {
  type Change,
  type Engine,
  EngineError,
  type ScanOptions,
  type ScanPage,
} from "../../storage/engine/engine.ts";
import { openLsmEngine } from "../../storage/lsm/engine.ts";
import { openMemoryEngine } from "../../storage/memory/engine.ts";
import type { EngineLocation } from "../../storage/testing/subject.ts";
import { type FlipTarget, largest, refused, type StoreContents, Truth } from "./flip_target.ts";
import { type Files, MemoryDisk } from "./memory_disk.ts";
import { frozenEnvironment } from "./frozen_environment.ts";

/** How to create a target. The sizes are chosen so that its file has about 64 KiB. */
export interface Recipe {
  /** Opens the engine. */
  readonly open: (place: EngineLocation) => Promise<Engine>;
  /** The kind of file in which bits are flipped. The largest such file is taken. */
  readonly file: RegExp;
  /** Number of different keys. */
  readonly keys: number;
  /** Size of each key. */
  readonly keyBytes: number;
  /** Approximate size of a record. */
  readonly recordBytes: number;
  /** Number of batches. Each has one or two changes. */
  readonly batches: number;
  /** Compact each time after this many batches. */
  readonly compactEvery?: number;
  /** Take the files before the store is closed. */
  readonly isUnclosed?: true;
}

const KIB = 1024;
const DIRECTORY = "store";
const LSM = {
  sync: "always",
  segmentBytes: 128 * KIB,
  memtableBytes: 96 * KIB,
  tableBytes: 80 * KIB,
  cacheBytes: 256 * KIB,
} as const;

/** The recipes by name: the engine and the kind of file. */
export const RECIPES: Readonly<Record<string, Recipe>> = {
  "memory: segment": {
    open: (place) => openMemoryEngine({ ...place, sync: "always" }),
    file: /\.seg$/,
    ...{ keys: 100, keyBytes: 8, recordBytes: 300, batches: 130 },
  },
  "memory: segment, not closed": {
    open: (place) => openMemoryEngine({ ...place, sync: "always" }),
    file: /\.seg$/,
    ...{ keys: 100, keyBytes: 8, recordBytes: 300, batches: 130, isUnclosed: true },
  },
  "bitcask: segment": {
    open: (place) => openBitcaskEngine({ ...place, sync: "always" }),
    file: /\.seg$/,
    ...{ keys: 100, keyBytes: 8, recordBytes: 300, batches: 130 },
  },
  "bitcask: hint": {
    open: (place) => openBitcaskEngine({ ...place, sync: "always", segmentBytes: 100 * KIB }),
    file: /\.hint$/,
    ...{ keys: 250, keyBytes: 200, recordBytes: 100, batches: 300 },
  },
  "lsm: log": {
    open: (place) => openLsmEngine({ ...place, ...LSM }),
    file: /\/wal\/.*\.seg$/,
    ...{ keys: 100, keyBytes: 8, recordBytes: 300, batches: 130 },
  },
  "lsm: table": {
    open: (place) => openLsmEngine({ ...place, ...LSM, compressFrom: 99 }),
    file: /\.sst$/,
    ...{ keys: 300, keyBytes: 8, recordBytes: 260, batches: 400, compactEvery: 400 },
  },
  "lsm: compressed table": {
    open: (place) => openLsmEngine({ ...place, ...LSM, compressFrom: 0, tableBytes: 1 << 20 }),
    file: /\.sst$/,
    ...{ keys: 500, keyBytes: 8, recordBytes: 260, batches: 700, compactEvery: 700 },
  },
  "lsm: manifest": {
    open: (place) =>
      openLsmEngine({ ...place, ...LSM, memtableBytes: 8 * KIB, level0Tables: 2, levelBytes: 16 * KIB }),
    file: /\/manifest\/.*\.seg$/,
    ...{ keys: 60, keyBytes: 800, recordBytes: 20, batches: 400 },
  },
};

/** Create the target of a recipe. It is the same every time. */
export async function engineFlipTarget(name: string, recipe: Recipe): Promise<FlipTarget> {
  const disk = new MemoryDisk();
  const truth = new Truth();
  const random = new SimulatedRandom(name);
  const place = frozenEnvironment(disk, DIRECTORY);
  const engine = await recipe.open(place);
  for (let n = 1; n <= recipe.batches; n++) {
    const changes = Array.from({ length: 1 + random.integer(2) }, (): Change => {
      const k = random.integer(recipe.keys);
      const key = new SimulatedRandom(`${name}/${k}`).bytes(recipe.keyBytes);
      // The record repeats its first half, so that it can be compressed.
      const record = random.bytes(recipe.recordBytes / 2 + random.integer(20));
      return {
        partition: k % 3,
        key,
        record: random.chance(0.1) ? null : new Uint8Array([...record, ...record]),
      };
    });
    await writePatiently(engine, place.clock, changes);
    truth.write(changes.map(({ partition, key, record }) => [`${partition}/${toHex(key)}`, record]));
    if (recipe.compactEvery && n % recipe.compactEvery === 0) await engine.compact();
  }
  const unclosed = disk.snapshot();
  await engine.close();
  const files = recipe.isUnclosed ? unclosed : disk.snapshot();
  return {
    name,
    files,
    path: largest(files, recipe.file),
    truth,
    inspect: (files) => inspectEngine(files, truth, recipe.open),
  };
}

async function inspectEngine(files: Files, truth: Truth, open: Recipe["open"]): Promise<StoreContents> {
  const values = new Map<string, Uint8Array | null | EngineError>();
  let warnings = 0;
  let engine: Engine;
  try {
    engine = await open(frozenEnvironment(new MemoryDisk(files), DIRECTORY, () => warnings++));
  } catch (error) {
    return refused(error, warnings);
  }
  for (const { name, partition, key } of truth.places()) {
    values.set(name, await attempt(() => engine.get(partition, key)));
  }
  for (const partition of [0, 1, 2]) await scanInto(values, engine, partition);
  const { storeId: id, damageAtOpen } = engine;
  // Verify only if nothing was noticed so far.
  const isSeen = damageAtOpen.length > 0 || [...values.values()].some((value) => value instanceof Error);
  const damage = isSeen ? [] : await engine.verify();
  await engine.close().catch(() => {});
  return { refusal: null, id, damageAtOpen, values, damage, warnings };
}

async function attempt<T>(task: () => T | Promise<T>): Promise<T | EngineError> {
  try {
    return await task();
  } catch (error) {
    if (error instanceof EngineError) return error;
    throw error;
  }
}

/**
 * Scan a partition. Where the scan differs from the earlier gets, its value counts. A scan that fails is started
 * again, and then leaves out what is damaged.
 */
async function scanInto(
  values: Map<string, Uint8Array | null | EngineError>,
  engine: Engine,
  partition: number,
): Promise<void> {
  let after: Uint8Array | undefined;
  const missed = new Set([...values.keys()].filter((name) => name.startsWith(`${partition}/`)));
  let lenient = {};
  for (;;) {
    const bounds = { partition, limit: 1000, limitBytes: Infinity, ...(after && { after }) };
    const options: ScanOptions = { ...bounds, ...lenient };
    const page: ScanPage | EngineError = await attempt(() => engine.scan(options));
    if (page instanceof EngineError) {
      values.set(`${partition}/scan`, page);
      if ("onDamaged" in lenient) return;
      lenient = { onDamaged: () => missed.clear() };
      after = undefined;
      continue;
    }
    for (const { key, record } of page.entries) {
      const name = `${partition}/${toHex(key)}`;
      missed.delete(name);
      const got = values.get(name);
      if (!(got instanceof Uint8Array) || !equalBytes(got, record)) values.set(name, record);
    }
    if (page.done) break;
    after = page.entries.at(-1)!.key;
  }
  // A key that get has found, and the scan has not, counts as missing.
  for (const name of missed) if (values.get(name) instanceof Uint8Array) values.set(name, null);
}
