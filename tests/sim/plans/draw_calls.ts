/** Generates the random calls of the clients, and chooses the cluster's N, R and W. */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan, PlannedCall } from "./plan.ts";

/** The default duration of a generated history's workload, in simulated milliseconds. */
export const FOR_MS = 30_000;
/**
 * In histories that begin with joins, most clients wait this long before their first call, so that the joins can end.
 */
export const FOUNDING_MS = 6_000;

/** The settings to choose from, all with R + W > N. The default is repeated to make it more likely. */
const QUORUMS = [
  { n: 3, r: 2, w: 2 },
  { n: 3, r: 2, w: 2 },
  { n: 3, r: 2, w: 2 },
  { n: 3, r: 1, w: 3 },
  { n: 3, r: 3, w: 1 },
  { n: 5, r: 3, w: 3 },
  { n: 2, r: 1, w: 2 },
] as const;

/** Generates at least `ops` random calls on a few keys. `joins` says whether the history begins with nodes joining. */
export function drawWorkload(
  random: SimulatedRandom,
  ops: number,
  joins: boolean,
): Pick<Plan, "quorum" | "keys" | "timeoutMs" | "clients"> {
  const count = 3 + random.integer(4);
  const keys = 5 + random.integer(4);
  const quorum = random.pick(QUORUMS);
  const mix = {
    reads: random.between(0.25, 0.6),
    deletes: random.between(0.02, 0.2),
    informed: random.between(0.5, 1),
    // `hot` is the share of calls that target the first key. `burst` is the share of calls that immediately follow the
    // client's previous call.
    hot: random.between(0, 0.6),
    burst: random.between(0, 0.9),
    large: random.chance(0.2) ? 0.05 : 0,
    odd: random.chance(0.3) ? 0.2 : 0,
  };
  const clients = Array.from({ length: count }, (_, index) => {
    const own = random.fork(`client${index}`);
    const length = Math.ceil(ops / count);
    const first = joins && !own.chance(0.2) ? FOUNDING_MS : 0;
    const calls: PlannedCall[] = [];
    let atMs = first;
    for (let call = 0; call < length; call++) {
      const pause = 2 * (FOR_MS - first) / length;
      atMs += own.chance(mix.burst) ? own.between(0, 5) : own.between(0, pause / (1.001 - mix.burst));
      calls.push(drawCall(own, Math.min(FOR_MS, Math.round(atMs)), keys, quorum.n, mix));
    }
    return calls;
  });
  return { quorum, keys, timeoutMs: random.pick([500, 1_000, 1_000, 2_000, 5_000]), clients };
}

/** How many extra keys are written, read, deleted, and then never written again. */
const GRAVES = 4;
/** The range for the delay between the write, the read and the delete of a key that stays deleted. */
const GRAVE_MS = [200, 1_500] as const;
const GRAVE_READS = 4;

/**
 * Adds keys that are deleted and never written again. Their tombstones are collected while faults occur, and
 * {@link GRAVE_READS} later reads of each key show whether the deleted value reappears.
 */
export function withGraves<W extends Pick<Plan, "keys" | "clients">>(
  work: W,
  random: SimulatedRandom,
  fromMs: number,
): W {
  const clients = work.clients.map((calls) => [...calls]);
  const some = { informed: false, quorum: 0, sizeBytes: 0 };
  for (let key = work.keys; key < work.keys + GRAVES; key++) {
    const digger = random.pick(clients);
    let atMs = fromMs + random.integer(FOR_MS / 4);
    const later = () => atMs = Math.round(atMs + random.between(...GRAVE_MS));
    digger.push({ ...some, atMs, kind: "put", key });
    digger.push({ ...some, atMs: later(), kind: "get", key });
    digger.push({ ...some, atMs: later(), kind: "del", key, informed: true });
    for (let reads = GRAVE_READS; reads > 0; reads--) {
      const visitor = random.pick(clients);
      visitor.push({ ...some, atMs: Math.round(random.between(atMs, FOR_MS)), kind: "get", key });
    }
  }
  for (const calls of clients) calls.sort((a, b) => a.atMs - b.atMs);
  return { ...work, keys: work.keys + GRAVES, clients };
}

function drawCall(
  random: SimulatedRandom,
  atMs: number,
  keys: number,
  n: number,
  mix: Readonly<Record<"reads" | "deletes" | "informed" | "hot" | "large" | "odd", number>>,
): PlannedCall {
  const dice = random.next();
  const kind = dice < mix.reads ? "get" : dice < 1 - mix.deletes ? "put" : "del";
  return {
    atMs,
    kind,
    key: random.chance(mix.hot) ? 0 : random.integer(keys),
    informed: random.chance(mix.informed),
    quorum: random.chance(mix.odd) ? 1 + random.integer(n) : 0,
    sizeBytes: random.chance(mix.large) ? 1 + random.integer(200_000) : 0,
  };
}
