/**
 * Adds options to planned calls: times to live, invalid contexts that must be rejected, and strict or sloppy quorums.
 */

import { type Fault, type FaultKind, MEMBERSHIP } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan, PlannedCall } from "./plan.ts";

/** The share of writes with a time to live. Of these, the share {@link LONG_LIVED} outlives the history. */
const EXPIRING = 0.3;
const LONG_LIVED = 0.25;
/** The shortest and the longest time to live of a value that expires during the history. */
const SHORT_MS = [500, 12_000] as const;
const LONG_MS = 3_600_000;
/** The share of writes that send an invalid context, which is either corrupted or belongs to another key. */
const BAD_CONTEXTS = 0.06;
/**
 * One in this many keys always uses strict quorums. On the other keys, the share {@link OUTSPOKEN} of the calls sets
 * `sloppy` explicitly, and the rest uses the cluster's default.
 */
const STRICT_EVERY = 2;
const OUTSPOKEN = 0.2;

/**
 * The share of histories without restarts, in which no read fails because a restarted node does not know the time yet.
 * They have frequent network partitions instead, so that a strict call may fail where a sloppy one succeeds.
 */
const STEADY = 0.5;
const STEADY_FAULTS: ReadonlySet<FaultKind> = new Set([
  ...[
    "message-loss",
    "message-delay",
    "message-duplication",
    "message-reordering",
    "connection-reset",
    "reset-before-accept",
  ] as const,
  ...[
    "one-way-partition",
    "two-way-partition",
    "majority-partition",
    "ring-partition",
    "bridge-partition",
    "pause",
    "slow-node",
  ] as const,
  ...["clock-skew", "clock-jump", "clock-drift", "slow-disk"] as const,
]);
/** Histories without restarts have at least this many more nodes than replicas, so that fallback nodes exist. */
const FALLBACKS = 2;
/** The range for the duration of each network partition, and for the healthy interval before the next one. */
const APART_MS = [500, 6_000] as const;

/**
 * The share of histories in which one node's clock is wrong throughout, by up to five years. The other nodes restart in
 * turn, and must then ask their peers for the time. Each node goes down before the previous one is back.
 */
const MISLED = 0.2;
const WRONG_MS = 5 * 365 * 86_400_000;
const RESTART_EVERY_MS = 3_000;
const DOWN_MS = 4_000;

const CLOCKS: ReadonlySet<FaultKind> = new Set(["clock-skew", "clock-jump"]);
/**
 * The fewest members with which a wrong clock is tolerated. Values expire on time only if a majority of the clocks is
 * right, and of two clocks that disagree, neither has a majority.
 */
const MIN_CLOCKS = 3;

/** Adds random options to the calls of a plan, and adapts its faults so that they put these options to the test. */
export function withCallOptions(plan: Plan, random: SimulatedRandom): Plan {
  const clients = plan.clients.map((calls, index) => {
    const own = random.fork(`client${index}`);
    return calls.map((call) => withOptions(call, own));
  });
  const faults = withOneWrongClock(plan, random.fork("clock"));
  const changed = { ...plan, clients, faults };
  if (random.fork("misled").chance(MISLED)) return misled(changed, random.fork("wrong"));
  return random.fork("steady").chance(STEADY) ? steady(changed, random.fork("parts")) : changed;
}

function misled(plan: Plan, random: SimulatedRandom): Plan {
  const nodes = Math.max(MIN_CLOCKS, plan.quorum.n);
  const wrong = random.integer(nodes);
  const amount = Math.round(random.between(-WRONG_MS, WRONG_MS));
  const draw = 0;
  const faults: Fault[] = [{
    kind: "clock-jump",
    atMs: 0,
    lastsMs: plan.forMs,
    nodes: [wrong],
    amount,
    draw,
  }];
  for (let round = 1; round * RESTART_EVERY_MS < plan.forMs; round++) {
    const node = (wrong + 1 + round % (nodes - 1)) % nodes;
    faults.push({
      kind: "kill",
      atMs: round * RESTART_EVERY_MS,
      lastsMs: DOWN_MS,
      nodes: [node],
      amount: 0,
      draw,
    });
  }
  return { ...plan, nodes, members: nodes, faults };
}

function steady(plan: Plan, random: SimulatedRandom): Plan {
  const nodes = Math.max(plan.nodes, plan.quorum.n + FALLBACKS);
  const faults = plan.faults.filter(({ kind }) => STEADY_FAULTS.has(kind));
  for (let atMs = random.between(...APART_MS); atMs < plan.forMs; atMs += random.between(...APART_MS)) {
    const lastsMs = Math.round(random.between(...APART_MS));
    const [from, count] = [random.integer(nodes), 1 + random.integer(nodes - 1)];
    const part = Array.from({ length: count }, (_, index) => (from + index) % nodes);
    faults.push({
      kind: "majority-partition",
      atMs: Math.round(atMs),
      lastsMs,
      nodes: part,
      amount: 1,
      draw: 0,
    });
    atMs += lastsMs;
  }
  return { ...plan, nodes, members: nodes, faults: faults.sort((a, b) => a.atMs - b.atMs) };
}

function withOptions(call: PlannedCall, random: SimulatedRandom): PlannedCall {
  const says = random.chance(OUTSPOKEN) && { sloppy: random.chance(0.5) };
  const sloppy = call.key % STRICT_EVERY === 0 ? { sloppy: false } : says;
  const ttlMs = ttlOf(random);
  const expires = random.chance(EXPIRING);
  const badContext = random.chance(0.5) ? "foreign" : "damaged";
  const isBad = random.chance(BAD_CONTEXTS);
  if (call.kind === "get") return { ...call, ...sloppy };
  return {
    ...call,
    ...sloppy,
    ...(expires && call.kind === "put" && { ttlMs }),
    ...(isBad && { badContext }),
  };
}

/** Returns a random time to live. Most are a few seconds long, and the rest outlast the history. */
export function ttlOf(random: SimulatedRandom): number {
  const isShort = !random.chance(LONG_LIVED);
  return isShort ? Math.round(random.between(...SHORT_MS)) : LONG_MS;
}

/**
 * Returns the plan's faults with all clock skews and jumps moved to one node. Drops these faults instead if the cluster
 * may have fewer than three members, because the correct clocks would then not be a majority.
 */
export function withOneWrongClock({ members, quorum, faults }: Plan, random: SimulatedRandom): Fault[] {
  const fewest = faults.some(({ kind }) => MEMBERSHIP.has(kind)) ? Math.min(members, quorum.n) : members;
  const nodes = [random.integer(members)];
  return faults.flatMap((fault) => {
    if (!CLOCKS.has(fault.kind)) return [fault];
    return fewest < MIN_CLOCKS ? [] : [{ ...fault, nodes }];
  });
}
