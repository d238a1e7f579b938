/**
 * Makes nodes for histories. Their files, hint stores and pages are small. So although a history writes little,
 * files are completed and rewritten, hint stores fill up, and lists take several pages.
 */

import type { Write } from "../../actors/dynamo/object/object.ts";
import type { NodeInternals } from "../../net/server/node.ts";
import { isLarge } from "../../actors/calls/large_calls.ts";
import { sizeOfChanges } from "../../storage/engine/throttle.ts";
import { type Engine, EngineError, type ScanOptions } from "../../storage/engine/engine.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { withChanges } from "../../net/test_cluster/instruments/with_changes.ts";
import type { EngineName } from "../../storage/engine/engines.ts";
import type { Plan } from "./plans/plan.ts";
import { openEngine } from "../../storage/open.ts";
import { watchVersions } from "../../net/test_cluster/instruments/engines.ts";
import type { StoreKind } from "../../actors/node/stores.ts";
import { STORE_PREFIX, type WriterId } from "../../actors/dynamo/object/ids.ts";

/**
 * The time between rounds of tombstone collection. Each round waits for the timeout of clients and {@link
 * HELD_UP_MS} more, until no older message can arrive.
 */
const COLLECT_EVERY_MS = 500;
const HELD_UP_MS = 6_500;
/** These faults leave damage on a disk. The scrub must find it while the cluster settles, which takes two passes. */
const ROTTING = ["bit-rot", "bad-sector", "misdirected-write"];
const SCRUB_EVERY_MS = 1_000;

/** With such small files, a history completes and rewrites as many files as months of normal use. */
export const SMALL_STORE: Readonly<Record<EngineName, Readonly<Record<string, number>>>> = {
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
    indexBytes: 6 * 1024,
    openTables: 4,
    compressFrom: 2,
    sliceBytes: 2 * 1024,
  },
};

/** If reads are slow, the few keys of a history soon leave the memory, so that messages wait for them. */
const COLD_STORE = { memtableBytes: 2 * 1024, cacheBytes: 0 };

/** If pages are small, replicas are compared in small chunks, and objects are fetched one by one. */
const SMALL_EXCHANGE = { fanOut: 2, batchKeys: 1 } as const;
const SMALL_LEAF_KEYS = 2;
/** The list of a round of collection is then full after a few pages. */
const SMALL_LIST_BYTES = 4 * 1024;
/** From this many entries on, the history of a value is collected. */
const LONG_HISTORY = 2;
/** With `backlogMs`, one of this many large writes fills the backlog of its store. */
const BACKLOG_EVERY = 6;

/** Receives events from the nodes of a history. */
export interface Witness {
  /** The store of a node was opened. The node uses it when the promise resolves. */
  onStore(index: number, store: Engine): Promise<void>;
  /** A node has opened an engine, for records or for hints. The node uses the engine that is returned. */
  watch(index: number, engine: Engine, directory: string, store: StoreKind): Engine;
  /** A hint store has started, or has created a version under another writer id than before. */
  onHintActor(): void;
  /** A node stores a version. The first call for a version comes when a node creates it. */
  onCreated(write: Pick<Write, "requestId" | "value" | "attempt">): void;
}

/** Internal options: for all nodes, or for the node with each index. */
export type ClusterInternals = NodeInternals | ((index: number) => NodeInternals);

/** Returns the internal options for the nodes of a plan. They include those in `internals`, which may plant bugs. */
export function smallNodes(
  { faults, hintBytes, limits, reads, timeoutMs, pageKeys = Infinity, isWatched = false }: Plan,
  internals: ClusterInternals = {},
  { onStore, onHintActor, onCreated, watch }: Witness,
): (index: number) => NodeInternals {
  const writers = new Set<WriterId>();
  const withWitness = (engine: Engine, store: StoreKind): Engine => {
    let ownIds = 0;
    if (store === "hints") onHintActor();
    return watchVersions(engine, store, ({ dot, requestId, tombstone, value }) => {
      // Atomic changes and terms have their store's id as their request id. They are never re-sent.
      const attempt = dot.writerId === requestId && !requestId.startsWith(STORE_PREFIX) ? dot.counter : 0;
      onCreated({ requestId, attempt, value: tombstone ? null : value });
      if (attempt > 0 || writers.has(dot.writerId)) return;
      writers.add(dot.writerId);
      if (store === "hints" && ++ownIds > 1) onHintActor();
    });
  };
  return (index) => {
    const own = typeof internals === "function" ? internals(index) : internals;
    const { openEngine: open = openEngine } = own;
    const sizesOf = (engine: EngineName) => ({
      ...SMALL_STORE[engine],
      ...(reads && COLD_STORE),
      ...(isWatched && { compressFrom: Infinity }),
    });
    return {
      ...own,
      tuning: {
        gcEveryMs: COLLECT_EVERY_MS,
        gcWaitMs: timeoutMs + HELD_UP_MS,
        ...(faults.some(({ kind }) => ROTTING.includes(kind)) && { scrubEveryMs: SCRUB_EVERY_MS }),
        longHistory: LONG_HISTORY,
        ...(pageKeys < Infinity &&
          { exchangeSizes: SMALL_EXCHANGE, leafKeys: SMALL_LEAF_KEYS, gcListBytes: SMALL_LIST_BYTES }),
        ...(hintBytes > 0 && { hintBytes }),
        ...limits,
        ...own.tuning,
      },
      openEngine: async (name, options, store) => {
        const opened = await open(name, { ...options, ...sizesOf(name) }, store);
        const engine = limits?.backlogMs ? withBacklogs(opened, options.clock, limits.backlogMs) : opened;
        if (store === "data") await onStore(index, engine);
        return withSmallPages(withWitness(watch(index, engine, options.directory, store), store), pageKeys);
      },
    };
  };
}

function withBacklogs(engine: Engine, clock: Clock, backlogMs: number): Engine {
  let largeWrites = 0;
  let fullUntil = -Infinity;
  const write: Engine["write"] = (changes) => {
    if (clock.now() < fullUntil) throw new EngineError("overloaded", "the backlog is full");
    if (isLarge(sizeOfChanges(changes))) {
      if (largeWrites % BACKLOG_EVERY === 0) fullUntil = clock.now() + backlogMs;
      largeWrites++;
    }
    return engine.write(changes);
  };
  return withChanges(engine, { write });
}

/** Limit the number of keys that one scan of a partition returns. */
function withSmallPages(engine: Engine, pageKeys: number): Engine {
  const scan = (options: ScanOptions) =>
    engine.scan({ ...options, limit: Math.min(options.limit, pageKeys) });
  return pageKeys === Infinity ? engine : withChanges(engine, { scan });
}
