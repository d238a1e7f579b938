/** Kinds of histories that test the storage of nodes. */

import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const PLAIN = { informed: false, quorum: 0, sizeBytes: 0 } as const;

/** One in this many calls gets a large value, of up to {@link LARGE_BYTES}. */
const LARGE_EVERY = 3;
const LARGE_BYTES = 100_000;

/**
 * Makes some values large. The journal writes large values differently from small ones, and they span several disk
 * sectors and pages.
 */
export function withLargeValues(plan: Plan, random: SimulatedRandom): Plan {
  const clients = plan.clients.map((calls) =>
    calls.map((call) => ({
      ...call,
      sizeBytes: random.integer(LARGE_EVERY) === 0 ? 1 + random.integer(LARGE_BYTES) : call.sizeBytes,
    }))
  );
  return { ...plan, clients, isWatched: true };
}

/**
 * The range for the number of keys that {@link withManyPages} adds. They are written after {@link FOUNDED_MS}, when the
 * joins at the start of a history are complete.
 */
const MORE_KEYS = [12, 30] as const;
const FOUNDED_MS = 6_000;

/** Adds keys, and uses two partitions and tiny scan pages, so that every loop over pages runs several times. */
export function withManyPages(plan: Plan, random: SimulatedRandom): Plan {
  const clients = plan.clients.map((calls) => [...calls]);
  const keys = plan.keys + Math.round(random.between(...MORE_KEYS));
  for (let key = plan.keys; key < keys; key++) {
    const atMs = Math.round(random.between(FOUNDED_MS, plan.forMs));
    random.pick(clients).push({ ...PLAIN, atMs, kind: "put", key });
  }
  for (const calls of clients) calls.sort((a, b) => a.atMs - b.atMs);
  return { ...plan, keys, clients, partitions: 2, pageKeys: 2 + random.integer(2) };
}

const BURSTS = 4;
/** The interval between bursts of calls. It is long enough for the cluster to notice that a member is down. */
const BURST_EVERY_MS = 4_000;
/** How many calls each client makes in a burst. */
const BURST_CALLS = 12;
/** The range of value sizes. One burst of such values fills several of a simulated node's small files. */
const BURST_BYTES = [200, 3_000] as const;

/**
 * Makes all clients write the same few keys in several bursts. Disks are slow during a burst, so that the writes
 * overlap with flushes and compactions. Killed members restart during a burst, so that new hints arrive while others
 * are being delivered. The power fails in the middle of the last burst.
 */
export function withBursts(plan: Plan, random: SimulatedRandom): Plan {
  const keys = 1 + random.integer(4);
  const burstMs = Array.from({ length: BURSTS }, (_, burst) => 500 + burst * BURST_EVERY_MS);
  const clients = plan.clients.map(() =>
    burstMs.flatMap((atMs) =>
      Array.from({ length: BURST_CALLS }, (): PlannedCall => ({
        atMs,
        kind: random.chance(0.2) ? "get" : random.chance(0.1) ? "del" : "put",
        key: random.integer(keys),
        informed: random.chance(0.7),
        quorum: 0,
        sizeBytes: Math.round(random.between(...BURST_BYTES)),
      }))
    )
  );
  const anyNode = () => random.integer(plan.nodes);
  const fault = (kind: FaultKind, node: number, atMs: number, lastsMs: number, amount = 0): Fault => ({
    ...{ kind, atMs: Math.round(atMs), lastsMs: Math.round(lastsMs), amount },
    nodes: kind === "cluster-power-cut" ? [] : [node],
    draw: random.integer(2 ** 31),
  });
  const lastMs = burstMs.at(-1)!;
  const slowDisk = (node: number, atMs: number) =>
    fault("slow-disk", node, atMs, random.between(200, 3_000), 20 + random.integer(200));
  const away = burstMs.slice(1).filter(() => random.chance(0.7)).map((atMs) =>
    fault("kill", anyNode(), atMs - BURST_EVERY_MS, BURST_EVERY_MS + random.between(0, 100))
  );
  const faults = [
    ...burstMs.map((atMs) => slowDisk(anyNode(), atMs)),
    ...Array.from({ length: plan.nodes }, (_, node) => slowDisk(node, lastMs)),
    ...away,
    fault(
      random.chance(0.7) ? "cluster-power-cut" : "power-cut",
      anyNode(),
      lastMs + random.between(100, 2_000),
      500,
    ),
  ];
  return {
    ...plan,
    keys,
    clients,
    faults: faults.sort((a, b) => a.atMs - b.atMs),
    forMs: BURSTS * BURST_EVERY_MS,
    isWatched: true,
  };
}
