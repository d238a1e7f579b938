/**
 * The mix of calls and faults in one history of `atomic_model.ts`. Uniformly random faults miss the subtle races. So
 * each named weather makes one family of races frequent, and draws the rest of its mix at random.
 */

import type { SimulatedRandom } from "../../storage/env/simulated/random.ts";

/** `get` is linearizable, and `peek` is a plain read of a majority. The others are atomic changes; `set` is Redis's. */
const ATOMIC_CALLS = ["get", "peek", "set", "nx", "cas", "append", "del", "expire"] as const;
/**
 * Plain writes, which may be re-sent. `put` has no context, and `update` has the client's last one. `replace` and
 * `erase` read one: they are the native `set` and `delete`.
 */
export const PLAIN_WRITES = ["put", "update", "replace", "erase"] as const;
/**
 * `watch` is an atomic SET that depends on a WATCH, for which it uses the client's last context. `badSet` has a wrong
 * time to live, so it is blind but writes nothing.
 */
export type ModelCallKind = typeof ATOMIC_CALLS[number] | "watch" | "badSet" | typeof PLAIN_WRITES[number];

/** `store` and `leader` restart only that actor. `wipe` loses a disk. */
const FAULTS = ["crash", "store", "leader", "pause", "cut", "wipe", "move"] as const;

/** Times are in ticks. Shares are between 0 and 1. */
export interface ModelWeather {
  readonly calls: readonly ModelCallKind[];
  readonly faults: readonly typeof FAULTS[number][];
  readonly keys: number;
  /** Whether a read that is not final waits for the remaining owners. Otherwise it goes to the leader at once. */
  readonly hedges: boolean;
  /** A move draws one of these numbers of owners, and any nodes, and may go back. With null it swaps one owner. */
  readonly ownerCounts: readonly number[] | null;
  /** The share of all messages between nodes that get lost. */
  readonly loss: number;
  /** The share of the writes between nodes that get lost. */
  readonly lostWrites: number;
  /** The share of the messages that are slow. */
  readonly slow: number;
  /** The share of the changes that go to a random owner, and not to the first one that can be reached. */
  readonly rivals: number;
  /** The share of the values that have a time to live. */
  readonly ttls: number;
  /** The longest time between two calls of a client. */
  readonly think: number;
  /** The longest time between two repairs by a node. */
  readonly repairs: number;
  /** The longest time that a sync takes. */
  readonly syncs: number;
  /** The longest time between two steps of a move or a backfill. Faults are four times as far apart. */
  readonly calm: number;
  /** How long a coordinator waits for a majority. */
  readonly timeout: number;
  /** Whether there are long times without calls and faults, in which tombstones are collected. */
  readonly idles: boolean;
  /** The resolution of the wall clocks. Coarse clocks give many versions the same time. */
  readonly resolution: number;
  /** The share of the new versions, and of the answers of replicas, after which a fault strikes that node. */
  readonly atCreate: number;
  readonly atAnswer: number;
}

const PLAIN = { idles: false, timeout: 20, keys: 1, loss: 0, ttls: 0, syncs: 1, faults: [] };
const RIVALS = { ...PLAIN, rivals: 1, think: 20 };

// deno-fmt-ignore
export const WEATHERS = {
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
  // With two keys, a read of one confirms the term, while the leader's copy of the other is old.
  blindSets: {
    ...RIVALS, keys: 2, calls: ["set", "set", "badSet", "append", "get", "get"], rivals: 0.3, lostWrites: 0.3, slow: 0,
    repairs: 600, timeout: 8,
  },
  blindFaults: { keys: 2, calls: ["set", "set", "set", "set", "badSet", "del", "cas", "get", "get", "peek"] },
  blindBesidePlain: {
    ...PLAIN, calls: ["set", "set", "set", "replace", "put", "update", "get", "peek"], rivals: 0.1, lostWrites: 0.3,
  },
  everything: { calls: [...ATOMIC_CALLS, ...PLAIN_WRITES, "watch", "append", "peek", "peek"] },
} satisfies Record<string, Partial<ModelWeather>>;

export type WeatherName = keyof typeof WEATHERS;

export function drawWeather(name: WeatherName, random: SimulatedRandom): ModelWeather {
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
    hedges: false,
    ownerCounts: null,
    ...WEATHERS[name],
  };
}
