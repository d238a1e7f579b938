/**
 * Makes the clients of a plan behave like real applications: they give up on slow calls, resend unanswered commands,
 * and undo writes whose outcome is unknown.
 */

import type { Fault } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { AtomicVerb } from "../checkers/history.ts";
import { NOTICED_CUT_MS } from "../checkers/unanswered.ts";
import type { KeyType } from "./key_types.ts";
import type { Plan, PlannedCall } from "./plan.ts";

/**
 * The share of histories in which clients abort, resend and undo calls. In the other histories, a write with an unknown
 * outcome is left alone, so it has time to take effect late.
 */
const WITH_HABITS = 0.6;
/** The share of writes that are aborted if slow, and the share of those aborts that close the whole client. */
const ABORTS = 0.25, CLOSES = 0.2;
/** The longest delay before an abort. Delays are chosen on a log scale, because most writes take a few milliseconds. */
const MAX_ABORT_MS = 200;
/** The range for the timeout of an impatient Redis client. Jedis defaults to two seconds, and go-redis to three. */
const GIVE_UP_MS = [1_000, 3_000] as const;

/**
 * Chooses how each client reacts to slow and failed calls. If the plan has Redis clients, also adds a network partition
 * that isolates one node from its peers and from all clients.
 */
export function withHabits(plan: Plan, random: SimulatedRandom): Plan {
  if (!random.chance(WITH_HABITS)) return plan;
  const hasRedis = plan.types !== undefined;
  const clients = plan.clients.map((calls, index) => {
    const own = random.fork(`client${index}`);
    const habits = {
      ...(own.chance(0.7) && { takesBack: true }),
      ...(hasRedis && own.chance(0.5) && { resends: true }),
      ...(hasRedis && own.chance(0.5) && { giveUpMs: Math.round(own.between(...GIVE_UP_MS)) }),
    };
    return calls.map((call) => {
      if (call.kind === "get" || call.kind === "list" || !own.chance(ABORTS)) return { ...call, ...habits };
      const abortMs = Math.floor(MAX_ABORT_MS ** own.next());
      return { ...call, ...habits, abortMs, ...(own.chance(CLOSES) && { closes: true }) };
    });
  });
  const faults = hasRedis ? [...plan.faults, drawIsolation(plan, random)] : plan.faults;
  return { ...plan, clients, faults: faults.toSorted((a, b) => a.atMs - b.atMs) };
}

function drawIsolation({ forMs, members, clients }: Plan, random: SimulatedRandom): Fault {
  const lastsMs = NOTICED_CUT_MS + random.integer(3_500);
  const node = random.integer(Math.min(members, clients.length));
  return {
    kind: "two-way-partition",
    atMs: random.integer(forMs - lastsMs),
    lastsMs,
    nodes: [node],
    amount: 1,
    draw: 0,
  };
}

/**
 * The command with which a client undoes each write whose outcome is unknown. The undo often finds nothing to change,
 * but it must still prevent the original write from taking effect later.
 */
const OPPOSITES: Readonly<Partial<Record<AtomicVerb, AtomicVerb>>> = {
  SADD: "SREM",
  SREM: "SADD",
  HSET: "HDEL",
  HSETNX: "HDEL",
  ZINCRBY: "ZREM",
  RPUSH: "LPOP",
  PEXPIRE: "PERSIST",
  SETNX: "DEL",
  DEL: "SETNX",
};

/** Returns a call that undoes a write: the opposite command, or an overwrite. Returns null if there is no such call. */
export function planTakeBack(call: PlannedCall, type: KeyType | undefined): PlannedCall | null {
  const { atMs, key, kind, verb, sloppy } = call;
  const base = { atMs, key, kind, informed: false, quorum: 0, sizeBytes: 0 };
  if (kind === "expire") return base;
  if (kind === "transaction") {
    return type === "account" || type === "overwritten" ? { ...base, kind: "atomic", verb: "SET" } : null;
  }
  // Delete a counter instead of overwriting it, because each write uses up one of a limited number of powers of ten.
  if (type === "counter") return { ...base, kind: "del" };
  if (verb === undefined) return { ...base, kind: "put", ...(sloppy !== undefined && { sloppy }) };
  if (type === "shared" && verb !== "PEXPIRE") return null;
  return { ...base, verb: OPPOSITES[verb] ?? "SET" };
}
