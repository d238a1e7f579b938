/**
 * Makes nodes for histories. Their files, hint stores and pages are small. So although a history writes little,
 * files are completed and rewritten, hint stores fill up, and lists take several pages.
 */

import { HINT_STORE_CORE } from "../../actors/replica_store/hint_store.ts";
import { exchange } from "../../actors/repair/exchange.ts";
import { HashTree } from "../../actors/dynamo/merkle/hash_tree.ts";
import { hasLongHistory } from "../../actors/dynamo/object/history.ts";
import { isSimple } from "../../actors/dynamo/object/simple.ts";
import { createVersion, type Write } from "../../actors/dynamo/object/object.ts";
import type { NodeCores } from "../../net/server/node.ts";
import { NODE_MEMORY_CORE } from "../../actors/node/stores.ts";
import type { Engine, ScanOptions } from "../../storage/engine/engine.ts";
import { withChanges } from "../../storage/testing/with_changes.ts";
import type { EngineName } from "../../storage/engine/engines.ts";
import type { Plan } from "./plans/plan.ts";

/**
 * The time between rounds of tombstone collection. Each round waits for the timeout of clients and {@link
 * HELD_UP_MS} more, until no older message can arrive.
 */
const COLLECT_EVERY_MS = 500;
const HELD_UP_MS = 6_500;

/** With such small files, a history completes and rewrites as many files as months of normal use. */
const STORE: Readonly<Record<EngineName, Readonly<Record<string, number>>>> = {
  memory: { segmentBytes: 16 * 1024, deadBytes: 8 * 1024, sliceBytes: 2 * 1024 },
  bitcask: { segmentBytes: 16 * 1024, deadBytes: 8 * 1024, sliceBytes: 2 * 1024 },
  lsm: {
    segmentBytes: 16 * 1024,
    memtableBytes: 8 * 1024,
    waitingBytes: 64 * 1024,
    blockBytes: 1024,
    tableBytes: 4 * 1024,
    levelBytes: 16 * 1024,
    level0Tables: 2,
    level0MaxTables: 8,
    cacheBytes: 16 * 1024,
    openTables: 4,
    compressFrom: 2,
    sliceBytes: 2 * 1024,
  },
};

/** If pages are small, replicas are compared in small steps, and objects are fetched one by one. */
const SMALL_STEPS = { fanOut: 2, batchKeys: 1 } as const;
const SMALL_LEAF_KEYS = 2;
/** From this many entries on, the history of a value is collected. */
const LONG_HISTORY = 2;

/** Receives events from the nodes of a history. */
export interface Witness {
  /** The store of a node was opened. */
  onStore(index: number, store: Engine): void;
  /** A node has opened an engine, for records or for hints. The node uses the engine that is returned. */
  watch(index: number, engine: Engine, directory: string): Engine;
  /** A hint store has taken a new writer id. */
  onHintActor(): void;
  /** A node has created a version for a write. */
  onCreated(write: Write): void;
}

/** The decisions to replace: for all nodes, or for the node with each index. */
export type Cores = NodeCores | ((index: number) => NodeCores);

/** Returns the substitutes for the nodes of a plan. They include those in `cores`, which may plant bugs. */
export function smallNodes(
  { hintBytes, timeoutMs, pageKeys = Infinity, isWatched = false }: Plan,
  cores: Cores = {},
  { onStore, onHintActor, onCreated, watch }: Witness,
): (index: number) => NodeCores {
  return (index) => {
    const own = typeof cores === "function" ? cores(index) : cores;
    const { openEngine, openHints } = { ...NODE_MEMORY_CORE, ...own.memory };
    const sizesOf = (engine: EngineName) => ({
      ...STORE[engine],
      ...(isWatched && { compressFrom: Infinity }),
    });
    const noted = (own = createVersion): typeof createVersion => (local, write) => {
      const outcome = own(local, write);
      if (outcome.ok) onCreated(write);
      return outcome;
    };
    return {
      ...own,
      ...(pageKeys < Infinity && smallSteps(own)),
      replicaStore: {
        ...(pageKeys < Infinity && { newTree: (isEmpty) => new HashTree(isEmpty, SMALL_LEAF_KEYS) }),
        hasLongHistory: (object) => hasLongHistory(object, LONG_HISTORY),
        isSimple: (record) => isSimple(record, LONG_HISTORY),
        ...own.replicaStore,
        createVersion: noted(own.replicaStore?.createVersion),
      },
      collector: {
        everyMs: COLLECT_EVERY_MS,
        waitMs: timeoutMs + HELD_UP_MS,
        ...own.collector,
      },
      hintStore: {
        ...(hintBytes > 0 && {
          hasRoom: ({ totalBytes, addedBytes }) => addedBytes <= 0 || totalBytes + addedBytes <= hintBytes,
        }),
        ...own.hintStore,
        createVersion: noted(own.hintStore?.createVersion),
        newWriterId: (...source) => {
          onHintActor();
          return HINT_STORE_CORE.newWriterId(...source);
        },
      },
      memory: {
        ...own.memory,
        openEngine: async (engine, options) => {
          const store = await openEngine(engine, { ...options, ...sizesOf(engine) });
          onStore(index, store);
          return withSmallPages(watch(index, store, options.directory), pageKeys);
        },
        openHints: async (engine, options) => {
          const store = await openHints(engine, { ...options, ...sizesOf(engine) });
          return withSmallPages(watch(index, store, options.directory), pageKeys);
        },
      },
    };
  };
}

function smallSteps({ antiEntropy, refiller }: NodeCores): Pick<NodeCores, "antiEntropy" | "refiller"> {
  const inSteps = (own = exchange): typeof exchange => (options) => own({ ...options, ...SMALL_STEPS });
  return {
    antiEntropy: { ...antiEntropy, exchange: inSteps(antiEntropy?.exchange) },
    refiller: { ...refiller, exchange: inSteps(refiller?.exchange) },
  };
}

/** Limit the number of keys that one scan of a partition returns. */
function withSmallPages(engine: Engine, pageKeys: number): Engine {
  const scan = (options: ScanOptions) =>
    engine.scan({ ...options, limit: Math.min(options.limit, pageKeys) });
  return pageKeys === Infinity ? engine : withChanges(engine, { scan });
}
