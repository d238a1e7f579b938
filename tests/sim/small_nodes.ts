/**
 * Configures simulated nodes with very small files, hint stores and scan pages. A history writes little data, but with
 * these sizes it still rotates and compacts files, fills hint stores, and produces listings of several pages.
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
 * The interval between rounds of tombstone collection. Each round waits for the clients' timeout plus
 * {@link HELD_UP_MS}, so that no message from before the round can still arrive.
 */
const COLLECT_EVERY_MS = 500;
const HELD_UP_MS = 6_500;
/**
 * The faults that leave damage on a disk. If a plan has any of them, the background scrub runs every
 * {@link SCRUB_EVERY_MS}, because it may need two passes to find the damage while the cluster settles.
 */
const ROTTING = ["bit-rot", "bad-sector", "misdirected-write"];
const SCRUB_EVERY_MS = 1_000;

/**
 * File and cache sizes for each engine, so small that a history rotates and compacts as many files as months of use.
 */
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

/**
 * Sizes for plans with slow disk reads. They evict even the few keys of a history from memory, so that requests have to
 * wait for the disk.
 */
const COLD_STORE = { memtableBytes: 2 * 1024, cacheBytes: 0 };

/** Anti-entropy sizes for plans with `pageKeys`: replicas are compared in small chunks, and keys are fetched singly. */
const SMALL_EXCHANGE = { fanOut: 2, batchKeys: 1 } as const;
const SMALL_LEAF_KEYS = 2;
/** Limits the list of keys in one round of tombstone collection, so that the list is full after a few scan pages. */
const SMALL_LIST_BYTES = 4 * 1024;
/** A value's version vector is pruned once it has this many obsolete entries. */
const LONG_HISTORY = 2;
/** If a plan sets `backlogMs`, one in this many large writes makes its store reject all writes for that long. */
const BACKLOG_EVERY = 6;

/** Callbacks with which the simulator observes the nodes of a history. */
export interface Witness {
  /** Called when a node has opened its data store. The node waits for the promise before it uses the store. */
  onStore(index: number, store: Engine): Promise<void>;
  /**
   * Called when a node has opened an engine for data or hints. The node uses the returned engine, such as a wrapper.
   */
  watch(index: number, engine: Engine, directory: string, store: StoreKind): Engine;
  /** Called when a hint store starts, and whenever it creates a version under a further writer id. */
  onHintActor(): void;
  /** Called whenever a node stores a version. The first call for a version therefore marks its creation. */
  onCreated(write: Pick<Write, "requestId" | "value" | "attempt" | "wallMs">): void;
  /** Whether the faults have healed. Full backlogs are faults, too. */
  isHealed(): boolean;
}

/** Internal node options: either the same for all nodes, or a function of the node's index. */
export type ClusterInternals = NodeInternals | ((index: number) => NodeInternals);

/**
 * Returns the internal options of each node in a plan, merged with `internals`, through which a test can plant bugs.
 */
export function smallNodes(
  { faults, hintBytes, missedKeysBytes, limits, reads, timeoutMs, pageKeys = Infinity, isWatched = false }:
    Plan,
  internals: ClusterInternals = {},
  { onStore, onHintActor, onCreated, watch, isHealed }: Witness,
): (index: number) => NodeInternals {
  const writers = new Set<WriterId>();
  const withWitness = (engine: Engine, store: StoreKind): Engine => {
    let ownIds = 0;
    if (store === "hints") onHintActor();
    return watchVersions(engine, store, ({ dot, requestId, tombstone, value, wallMs }) => {
      // A resent write has its request id as its writer id, and its attempt number as its counter. Atomic changes and
      // leader terms look similar, because their request id is their store's id, but they are never resent.
      const attempt = dot.writerId === requestId && !requestId.startsWith(STORE_PREFIX) ? dot.counter : 0;
      onCreated({ requestId, attempt, wallMs, value: tombstone ? null : value });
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
        ...(missedKeysBytes !== undefined && { missedKeysBytes }),
        ...limits,
        ...own.tuning,
      },
      openEngine: async (name, options, store) => {
        const opened = await open(name, { ...options, ...sizesOf(name) }, store);
        const engine = limits?.backlogMs
          ? withBacklogs(opened, options.clock, limits.backlogMs, isHealed)
          : opened;
        if (store === "data") await onStore(index, engine);
        return withSmallPages(withWitness(watch(index, engine, options.directory, store), store), pageKeys);
      },
    };
  };
}

function withBacklogs(engine: Engine, clock: Clock, backlogMs: number, isHealed: () => boolean): Engine {
  let largeWrites = 0;
  let fullUntil = -Infinity;
  const write: Engine["write"] = (changes) => {
    if (clock.now() < fullUntil && !isHealed()) throw new EngineError("overloaded", "the backlog is full");
    if (isLarge(sizeOfChanges(changes))) {
      if (largeWrites % BACKLOG_EVERY === 0) fullUntil = clock.now() + backlogMs;
      largeWrites++;
    }
    return engine.write(changes);
  };
  return withChanges(engine, { write });
}

/** Wraps an engine so that one scan of a partition returns at most `pageKeys` keys. */
function withSmallPages(engine: Engine, pageKeys: number): Engine {
  const scan = (options: ScanOptions) =>
    engine.scan({ ...options, limit: Math.min(options.limit, pageKeys) });
  return pageKeys === Infinity ? engine : withChanges(engine, { scan });
}
