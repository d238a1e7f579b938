/**
 * Plans histories in which calls must wait: for admission, for memory, for room in a store or in a lane (a queue for
 * large calls), or for their turn to run a long computation.
 *
 * Tiny limits alone are not enough, because only large calls enter a lane, and a few clients seldom use the same node
 * at once. So these plans add more clients to a history of atomic calls, which write and read large values in bursts.
 */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { withAtomicCalls } from "./atomic_calls.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const KIB = 1024;
/** A value of this size makes a call large (`actors/calls/large_calls.ts`). */
const VALUE_BYTES = 65 * KIB;
/** The capacities to choose from for a lane (a queue for large calls). They admit one or two large values at a time. */
const LANE_BYTES = [1, 1, 150 * KIB];
/**
 * The thresholds to choose from, above which a computation counts as long and is queued. In ascending order, they catch
 * nearly every computation, only the larger ones, or mostly scripts.
 */
const SHORT_STEP_WORK = [1, 200, 1_000];
/**
 * The memory budgets to choose from. One request may use 5/8 of the budget, which must be enough for all siblings of a
 * key, or the key would be unreadable.
 */
const REQUESTS_BYTES = [768 * KIB, 1024 * KIB];
/**
 * The limits on concurrently admitted calls to choose from. With a limit of one, calls would rarely compete for a lane.
 */
const ADMITTED_CALLS = [2, 3];
/**
 * How long a store pretends that its backlog is full. Depending on the duration, a rejected write is retried once, a
 * few times, or until after its first lease has expired.
 */
const BACKLOG_MS = [50, 400, 1_200];
/** How many clients put a large value under the same key at once, which creates that many siblings. */
const SIBLINGS = 3;

/** The number of clients that send the bursts. It exceeds the number of nodes, so that some clients share a node. */
const BURST_CLIENTS = 9;
/** A plan gets this many bursts of plain calls, and equally many bursts of atomic calls. */
const BURSTS = 2;
/** A burst that is timed to coincide with a fault starts up to this long before the fault. */
const LEAD_MS = 30;
/** The writes in a burst. Each replaces an earlier large value, so that no key outgrows the memory budget. */
const WRITES = ["SET", "HSET", "MULTI set", "EVAL set"] as const;
const READS = ["MULTI reads", "EVAL reads"] as const;

/** Chooses tiny resource limits for a plan, and replaces its calls with calls that hit these limits. */
export function withTinyLimits(drawn: Plan, random: SimulatedRandom): Plan {
  const plan = withAtomicCalls(drawn, random.fork("atomic"));
  const types = [...plan.types!];
  const anytypeKeys = [...types.keys()].filter((key) => types[key] === "anytype");
  const drawBurst = () => {
    const meetsFault = plan.faults.length > 0 && random.chance(0.5);
    const nearMs = meetsFault ? random.pick(plan.faults).atMs : random.integer(plan.forMs);
    return { atMs: Math.max(0, nearMs - random.integer(LEAD_MS)), informed: false, quorum: 0, sizeBytes: 0 };
  };
  const clients = Array.from({ length: BURST_CLIENTS }, (): PlannedCall[] => []);
  for (let burst = 0; burst < BURSTS; burst++) {
    const get = { ...drawBurst(), kind: "get", key: types.length } as const;
    types.push("shared");
    const atomicBurst = drawBurst();
    for (const [index, calls] of clients.entries()) {
      calls.push(index < SIBLINGS ? { ...get, kind: "put", sizeBytes: VALUE_BYTES } : get);
      calls.push({ ...get, atMs: get.atMs + LEAD_MS });
      const atomic = { ...atomicBurst, kind: "atomic", key: random.pick(anytypeKeys) } as const;
      calls.push({ ...atomic, verb: random.pick(WRITES), sizeBytes: VALUE_BYTES });
      calls.push({ ...atomic, verb: random.pick(READS) });
    }
  }
  for (const calls of clients) calls.sort((a, b) => a.atMs - b.atMs);
  const limits = {
    largeWriteBytes: random.pick(LANE_BYTES),
    largeReadBytes: random.pick(LANE_BYTES),
    shortStepWork: random.pick(SHORT_STEP_WORK),
    requestsBytes: random.pick(REQUESTS_BYTES),
    admittedCalls: random.pick(ADMITTED_CALLS),
    backlogMs: random.pick(BACKLOG_MS),
  };
  return { ...plan, limits, types, keys: types.length, clients: [...plan.clients, ...clients] };
}
