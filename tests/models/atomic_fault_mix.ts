/**
 * Defines which calls and faults occur in a history of `atomic_model.ts`, and how often. Uniformly random faults rarely
 * trigger subtle races. So each named fault mix fixes the parameters that make one family of races frequent, and the
 * remaining parameters are chosen at random.
 */

import type { SimulatedRandom } from "../../storage/env/simulated/random.ts";

/**
 * The two reads and the atomic changes. `get` is a linearizable read, and `peek` is an ordinary quorum read. `set` is
 * the Redis SET command, `nx` is SET NX, and `cas` is a compare-and-set.
 */
const ATOMIC_CALLS = ["get", "peek", "set", "nx", "cas", "append", "del", "expire"] as const;
/**
 * The plain (non-atomic) writes, which a client may retry. `put` sends no causal context, and `update` sends the last
 * context that the client received. `replace` and `erase` are the native API's `set` and `delete`: their coordinator
 * first reads the key's current context, so that they overwrite all existing values.
 */
export const PLAIN_WRITES = ["put", "update", "replace", "erase"] as const;
/**
 * Every kind of call that a client can make. `watch` is a SET guarded by a Redis WATCH on the client's last context.
 * `badSet` is a SET with an invalid time to live: like any SET it ignores the old value, but it writes nothing.
 */
export type ModelCallKind = typeof ATOMIC_CALLS[number] | "watch" | "badSet" | typeof PLAIN_WRITES[number];

/**
 * The faults that can hit a node. `crash` restarts its whole process, whereas `store` and `leader` restart only that
 * actor. `pause` freezes the process, `cut` is a network partition, `wipe` loses the node's disk, and `move` starts
 * moving the data to other owners.
 */
const FAULTS = ["crash", "store", "leader", "pause", "cut", "wipe", "move"] as const;

/** The parameters of one history. Times are in ticks, and fractions are between 0 and 1. */
export interface FaultMix {
  readonly calls: readonly ModelCallKind[];
  readonly faults: readonly typeof FAULTS[number][];
  readonly keys: number;
  /**
   * Whether a linearizable read that a majority cannot decide waits briefly for the remaining owners to respond.
   * Otherwise the read is passed to the leader at once.
   */
  readonly hedges: boolean;
  /**
   * The numbers of owners that the partition may have after a move. A move picks one of these numbers and a random set
   * of nodes, and may later be rolled back. If this is null, each move replaces exactly one owner.
   */
  readonly ownerCounts: readonly number[] | null;
  /** The fraction of all messages between nodes that are lost. */
  readonly loss: number;
  /** The fraction of write requests between nodes that are lost, in addition to `loss`. */
  readonly lostWrites: number;
  /** The fraction of messages that are delayed. */
  readonly slow: number;
  /**
   * The fraction of atomic changes that are sent to a random owner instead of the first reachable owner, so that
   * several leaders compete.
   */
  readonly rivals: number;
  /** The fraction of written values that have a time to live. */
  readonly ttls: number;
  /** The longest time between two calls of a client. */
  readonly think: number;
  /** The longest time between two anti-entropy messages from a node. */
  readonly repairs: number;
  /** The longest time that a sync to disk takes. */
  readonly syncs: number;
  /**
   * The longest delay between two steps of a partition move or a backfill. The longest delay between two randomly timed
   * faults is four times this.
   */
  readonly calm: number;
  /** How long a coordinator waits for a majority. */
  readonly timeout: number;
  /** Whether the history has long idle periods without calls or faults, so that tombstones can be collected. */
  readonly idles: boolean;
  /** The resolution of the wall clocks. With a coarse clock, many versions get the same timestamp. */
  readonly resolution: number;
  /** The length of a tick. With short ticks, whole calls fit into the second in which a `set` races with a change. */
  readonly tickMs: number;
  /**
   * The probability that a fault hits a node just after it creates a version (`atCreate`), or just after it responds to
   * another node as a replica (`atAnswer`).
   */
  readonly atCreate: number;
  readonly atAnswer: number;
}

const PLAIN = { idles: false, timeout: 20, keys: 1, loss: 0, ttls: 0, syncs: 1, faults: [] };
const RIVALS = { ...PLAIN, rivals: 1, think: 20 };
const QUICK = { tickMs: 20, resolution: 1 };
const OVERWRITTEN = [
  "replace",
  "erase",
  "cas",
  "cas",
  "watch",
  "nx",
  "append",
  "del",
  "get",
  "get",
  "get",
] as const;

// deno-fmt-ignore
export const FAULT_MIXES = {
  anything: { hedges: true },
  reads: {
    ...RIVALS, calls: ["append", "nx", "nx", "get", "get", "get"], lostWrites: 0.55, slow: 0, repairs: 60, timeout: 8,
  },
  lateCopies: {
    ...RIVALS, calls: ["append", "get", "get", "get"], lostWrites: 0.55, slow: 0, repairs: 20, timeout: 8, hedges: true,
  },
  rivals: { ...RIVALS, calls: ["append"], lostWrites: 0.3, slow: 0.4, repairs: 600 },
  wipes: {
    ...RIVALS, calls: ["append"], faults: ["wipe"], lostWrites: 0.2, slow: 0.3, repairs: 600, atCreate: 0,
    atAnswer: 0.1, timeout: 55,
  },
  backfills: {
    ...RIVALS, calls: ["append", "get"], faults: ["wipe", "wipe", "pause"], lostWrites: 0.4, slow: 0, repairs: 600,
    calm: 5, atCreate: 0.5, atAnswer: 0, timeout: 8, think: 5,
  },
  fastMoves: {
    ...RIVALS, calls: ["append", "get"], faults: ["move", "move", "move", "pause"], lostWrites: 0.3, slow: 0,
    repairs: 600, calm: 5, atCreate: 0.7, atAnswer: 0, timeout: 8, think: 5,
  },
  slowReads: {
    ...PLAIN, calls: ["append", "put"], rivals: 0, lostWrites: 0, slow: 0.4, think: 2, timeout: 55, repairs: 600,
  },
  expirers: {
    ...RIVALS, calls: ["set", "get", "get"], ttls: 0.6, lostWrites: 0.6, slow: 0, timeout: 8, repairs: 30, think: 80,
    faults: ["pause"], atCreate: 0.3,
  },
  moves: {
    ...RIVALS, calls: ["append", "get", "get"], faults: ["move"], lostWrites: 0.4, slow: 0.1, repairs: 600, calm: 8,
    atCreate: 1, atAnswer: 0.3,
  },
  wideMoves: {
    ...RIVALS, calls: ["append", "get", "get", "get"], faults: ["move"], lostWrites: 0.3, slow: 0.1, repairs: 60,
    calm: 8, timeout: 8, think: 8, ownerCounts: [3], hedges: true,
  },
  resizes: {
    ...RIVALS, calls: ["append", "get", "get", "get"], faults: ["move", "move", "pause"], lostWrites: 0.3, slow: 0.1,
    calm: 8, timeout: 8, think: 8, ownerCounts: [1, 2, 3, 3, 4, 5], hedges: true,
  },
  movesWithFaults: { faults: [...FAULTS, "move", "move", "move"], calm: 10, ownerCounts: [2, 3, 3, 4], hedges: true },
  sets: { ...PLAIN, calls: ["append", "set", "set", "get", "get", "peek"], lostWrites: 0.4, think: 10, resolution: 16 },
  ties: {
    ...PLAIN, calls: ["append", "replace", "replace", "get"], rivals: 0, lostWrites: 0.3, slow: 0.1, think: 3,
    timeout: 8,
    repairs: 600, resolution: 64,
  },
  leases: {
    ...PLAIN, calls: ["expire", "expire", "nx", "get", "get"], ttls: 1, rivals: 0, lostWrites: 0, slow: 0.4, think: 5,
    repairs: 20, timeout: 55,
  },
  expiry: {
    ...PLAIN, calls: ["append", "set", "set", "expire", "expire", "get", "get", "get"], faults: ["pause"], ttls: 0.7,
    repairs: 20, think: 10, timeout: 55,
  },
  collection: {
    ...PLAIN, calls: ["append", "append", "erase", "del", "get"], lostWrites: 0, repairs: 600, think: 60, idles: true,
  },
  oldDeletes: {
    ...RIVALS, calls: ["append", "append", "erase", "get", "get"], lostWrites: 0.6, slow: 0, repairs: 6_000, think: 40,
    timeout: 8, idles: true,
  },
  racingSets: {
    ...PLAIN, calls: ["cas", "replace", "replace", "peek", "peek", "get", "get"], rivals: 0, lostWrites: 0.6, slow: 0.1,
    think: 3, timeout: 8, repairs: 20,
  },
  oneLeader: {
    ...PLAIN, calls: ["append", "get", "get"], rivals: 0, lostWrites: 0.75, slow: 0.3, repairs: 60, think: 5,
    timeout: 8,
  },
  crashes: {
    ...PLAIN, calls: ["append", "set", "get", "get", "get"], faults: ["crash"], syncs: 25, timeout: 55, think: 5,
    atCreate: 0, atAnswer: 0.15,
  },
  restarts: {
    ...PLAIN, calls: ["append", "append", "nx", "get"], faults: ["store", "store", "leader"], rivals: 0.1, syncs: 10,
    lostWrites: 0.4, think: 10, repairs: 60, atCreate: 0.4,
  },
  contexts: {
    ...RIVALS, calls: ["append", "append", "cas", "cas", "peek", "peek", "get"], lostWrites: 0.55, slow: 0, think: 5,
    timeout: 8, repairs: 600,
  },
  siblings: { calls: ["append", "append", "cas", "put", "update", "update", "get", "peek", "peek"], ttls: 0, keys: 1 },
  markers: {
    ...RIVALS, calls: ["append", "append", "cas", "put", "update", "replace", "get", "peek", "peek"], lostWrites: 0.4,
    think: 10,
  },
  watches: {
    ...RIVALS, calls: ["watch", "watch", "watch", "get", "get", "append", "del"],
    rivals: 0.2, lostWrites: 0.2,
    ttls: 0.3, think: 5, timeout: 8,
  },
  lateWatches: { ...RIVALS, calls: ["watch"], rivals: 0, lostWrites: 0, slow: 0, ttls: 1, think: 200, repairs: 6_000 },
  puts: { ...RIVALS, calls: ["put", "get", "get", "get", "peek"], lostWrites: 0.6, slow: 0, think: 3, repairs: 600 },
  failedSets: {
    ...RIVALS, calls: ["append", "append", "append", "append", "replace", "erase", "get", "peek"], lostWrites: 0.3,
    slow: 0,
    repairs: 600, think: 40, timeout: 8, faults: ["cut"], atCreate: 0.4, resolution: 1,
  },
  failedChanges: {
    ...RIVALS, calls: ["set", "del", "del", "del", "get"], lostWrites: 0.6, slow: 0, repairs: 600, think: 60,
    timeout: 8,
  },
  idleWrites: {
    ...RIVALS, calls: ["append", "nx", "nx", "nx", "nx", "expire"], lostWrites: 0.3, slow: 0, repairs: 6_000,
    faults: ["cut"], atCreate: 0.4, think: 100, timeout: 8,
  },
  rewrites: {
    ...RIVALS, calls: ["cas", "update", "get", "get", "get", "peek"], lostWrites: 0.4, slow: 0.1, think: 10,
    timeout: 8,
  },
  overwrites: {
    ...PLAIN, calls: ["replace", "replace", "erase", "get", "peek", "peek"], ttls: 0.5, lostWrites: 0.5, timeout: 8,
    idles: true,
  },
  // This mix uses two keys, so that a leader can confirm its term by reading one key while its local copy of the other
  // key is stale.
  blindSets: {
    ...RIVALS, keys: 2, calls: ["set", "set", "badSet", "append", "get", "get"], rivals: 0.3, lostWrites: 0.3, slow: 0,
    repairs: 600, timeout: 8,
  },
  blindFaults: { keys: 2, calls: ["set", "set", "set", "set", "badSet", "del", "cas", "get", "get", "peek"] },
  blindBesidePlain: {
    ...PLAIN, calls: ["set", "set", "set", "replace", "put", "update", "get", "peek"], rivals: 0.1, lostWrites: 0.3,
  },
  lostLogouts: { ...PLAIN, ...QUICK, calls: OVERWRITTEN, rivals: 0, lostWrites: 0.1, slow: 0.1, think: 5, repairs: 60 },
  racesWithFaults: { ...QUICK, calls: [...OVERWRITTEN, "set", "expire"], keys: 2, loss: 0, lostWrites: 0.1, slow: 0.1 },
  quickSiblings: {
    ...RIVALS, ...QUICK, calls: ["append", "append", "cas", "cas", "put", "put", "get", "peek"], lostWrites: 0.4,
    think: 5, timeout: 8,
  },
  quickEverything: { ...QUICK, calls: [...ATOMIC_CALLS, ...PLAIN_WRITES, "watch", "append", "peek", "peek"] },
  everything: { calls: [...ATOMIC_CALLS, ...PLAIN_WRITES, "watch", "append", "peek", "peek"] },
} satisfies Record<string, Partial<FaultMix>>;

export type FaultMixName = keyof typeof FAULT_MIXES;

export function drawFaultMix(name: FaultMixName, random: SimulatedRandom): FaultMix {
  const some = <T>(all: readonly T[]) => all.filter(() => random.chance(0.6));
  return {
    calls: ["append", ...some([...ATOMIC_CALLS, "get", "set"] as const)],
    faults: some([...FAULTS, "cut"] as const),
    keys: random.pick([1, 1, 2]),
    loss: random.pick([0, 0, 0.1]),
    lostWrites: random.pick([0, 0.3, 0.5]),
    slow: random.pick([0, 0.1, 0.4]),
    rivals: random.pick([0, 0.3, 1]),
    ttls: random.pick([0, 0, 0.5]),
    think: random.pick([5, 20, 60]),
    repairs: random.pick([20, 60, 600]),
    syncs: random.pick([1, 3, 10]),
    calm: random.pick([20, 100]),
    timeout: random.pick([20, 20, 55]),
    idles: random.chance(0.3),
    resolution: random.pick([1, 1, 16]),
    atCreate: random.pick([0.03, 0.1, 0.3]),
    atAnswer: random.pick([0, 0.01]),
    tickMs: 600,
    hedges: false,
    ownerCounts: null,
    ...FAULT_MIXES[name],
  };
}
