/**
 * Histories in which calls wait: for admission, for memory, for room in a lane or a store, and for long work.
 *
 * Tiny limits alone are not enough, because only large calls enter a lane, and a few clients seldom meet at one node.
 * So further clients join a history of atomic calls. They write and read large values in bursts.
 */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { withAtomicCalls } from "./atomic_calls.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const KIB = 1024;
/** A value of this size makes a call large (`actors/calls/large_calls.ts`). */
const VALUE_BYTES = 65 * KIB;
/** A lane has room for one large value, or for two. */
const LANE_BYTES = [1, 1, 150 * KIB];
/** With these limits nearly every step is long, or the larger steps are, or mostly scripts are. */
const SHORT_STEP_WORK = [1, 200, 1_000];
/** One request may take 5/8 of the budget. That must suffice for all siblings of a key, or nobody could read it. */
const REQUESTS_BYTES = [768 * KIB, 1024 * KIB];
/** With a limit of one call, too few calls would meet in a lane. */
const ADMITTED_CALLS = [2, 3];
/** A refused write is repeated once, a few times, or beyond its first lease. */
const BACKLOG_MS = [50, 400, 1_200];
/** The number of large values that clients put under one key. */
const SIBLINGS = 3;

/** There are more of these clients than nodes, so some of them share a Redis port. */
const BURST_CLIENTS = 9;
/** The number of bursts of plain calls, and also of atomic calls. */
const BURSTS = 2;
/** A burst begins at most this long before a fault. */
const LEAD_MS = 30;
/** These verbs replace an earlier large value, so that no key outgrows the memory budget. */
const WRITES = ["SET", "HSET", "MULTI set", "EVAL set"] as const;
const READS = ["MULTI reads", "EVAL reads"] as const;

/** Draws tiny limits, and replaces the calls of a plan with calls that reach them. */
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
