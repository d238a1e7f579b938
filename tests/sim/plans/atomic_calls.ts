/**
 * Plans histories of atomic calls. The calls come in rounds: in each round, all clients use the same key at almost the
 * same moment, through different nodes. Some rounds are timed to be in flight when a fault begins or ends.
 */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { AtomicVerb } from "../checkers/history.ts";
import { withOneWrongClock } from "./call_options.ts";
import type { KeyType } from "./key_types.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const TYPES: readonly KeyType[] = [
  "register",
  "register",
  "number",
  "shared",
  "shared",
  "anytype",
  "anytype",
  "anytype",
  "shared",
];

/**
 * The index of a `shared` key whose only atomic call is the linearizable read. If a replaced value reappears there, no
 * atomic write can be the cause, which isolates bugs in that read.
 */
const ONLY_READ = TYPES.length - 1;

/** The commands that clients choose from for each type of key. Repeating a command makes it more likely. */
const COMMON = ["GET", "GET", "GET", "get", "SET", "DEL", "SETNX", "GETSET", "compareAndSet"] as const;
const VERBS: Readonly<Partial<Record<KeyType, readonly AtomicVerb[]>>> = {
  register: [...COMMON, "APPEND", "APPEND", "APPEND", "APPEND"],
  number: [...COMMON, "INCR", "INCR", "increment", "increment"],
  shared: ["get", "compareAndSet", "APPEND", "APPEND"],
  anytype: ["GET", "SET", "DEL", "SETNX", "MULTI reads", "EVAL reads", "WATCH"],
};
/**
 * The commands for hashes, sets, sorted sets and lists. An `anytype` key gets the commands of one such family at a
 * time, and switches to the next family every {@link FAMILY_MS}.
 */
const FAMILIES: readonly (readonly AtomicVerb[])[] = [
  ["HSET", "HSETNX", "HDEL", "HGETALL", "MULTI hash", "EVAL hash"],
  ["SADD", "SADD", "SREM", "SMEMBERS", "MULTI set", "EVAL set"],
  ["ZADD", "ZINCRBY", "ZREM", "ZRANGE", "MULTI zset", "EVAL zset"],
  ["RPUSH", "LPOP", "LRANGE", "MULTI list", "EVAL list", "WATCH"],
];
const FAMILY_MS = 5_000;
const EXPIRY_VERBS = ["PEXPIRE", "PEXPIRE", "PERSIST"] as const;
/** The commands that accept a time to live. */
const MORTAL: ReadonlySet<AtomicVerb> = new Set(["SET", "SETNX", "compareAndSet", "increment"]);

/**
 * The share of histories in which values expire. At most one clock is wrong in these; the others have no such limit.
 */
const EXPIRING = 0.4;
const TTL_MS = [100, 4_000] as const;
/** The time to live for `shared` keys. It is so long that their values never expire during a history. */
const LONG_MS = 3_600_000;
/** Each call starts up to this long before the time of its round, which may be the moment at which a fault begins. */
const TOGETHER_MS = 4;
/** The share of the calls on a `shared` key that are plain (non-atomic) reads and writes. */
const PLAIN = 0.6;

/**
 * Replaces the calls of a plan with rounds of racing atomic calls. There is one round per original call of a client.
 */
export function withAtomicCalls(plan: Plan, random: SimulatedRandom): Plan {
  const isExpiring = random.chance(EXPIRING);
  const faults = isExpiring ? withOneWrongClock(plan, random.fork("clock")) : plan.faults;
  // In half of the histories, omit some commands. The remaining ones then race more often, and values can grow for a
  // long time without being overwritten.
  const absent = new Set(
    random.chance(0.5) ? [] : COMMON.filter((verb) => verb !== "GET" && random.chance(0.6)),
  );
  const rounds = plan.clients[0]!.map(() => ({
    atMs: drawRoundMs({ faults, forMs: plan.forMs }, random),
    key: random.integer(TYPES.length),
  })).sort((a, b) => a.atMs - b.atMs);
  const firstFamily = random.integer(FAMILIES.length);
  const clients = plan.clients.map((_, index) => {
    const own = random.fork(`client${index}`);
    return rounds.flatMap(({ atMs, key }) => {
      const type = TYPES[key]!;
      const family = type === "anytype"
        ? FAMILIES[(firstFamily + key + Math.floor(atMs / FAMILY_MS)) % FAMILIES.length]!
        : [];
      const verbs = key === ONLY_READ ? ["get"] as const : [
        ...family,
        ...family,
        ...family,
        ...VERBS[type]!.filter((verb) => type === "shared" || !absent.has(verb as never)),
        ...isExpiring ? EXPIRY_VERBS : [],
      ];
      const at = { atMs: drawStartMs(atMs, own), key };
      const draw = () =>
        type === "shared" && own.chance(PLAIN)
          ? plainCalls(own)
          : atomicCalls(own.pick(verbs), type, isExpiring, own);
      return [...draw(), ...draw()].map((call) => ({
        informed: false,
        quorum: 0,
        sizeBytes: 0,
        ...at,
        ...call,
      }));
    }).sort((a, b) => a.atMs - b.atMs);
  });
  return { ...plan, keys: TYPES.length, types: TYPES, clients, faults, timeoutMs: LIMITS.defaultDeadlineMs };
}

/** Draws the time of a round. Half of the rounds coincide with the beginning or the end of a fault. */
export function drawRoundMs(
  { faults, forMs }: Pick<Plan, "faults" | "forMs">,
  random: SimulatedRandom,
): number {
  const moments = faults.flatMap(({ atMs, lastsMs }) => [atMs, atMs + lastsMs]).filter((ms) => ms < forMs);
  return moments.length > 0 && random.chance(0.5) ? random.pick(moments) : random.between(0, forMs);
}

/** Draws the time at which one client begins its calls of the round at `roundMs`. */
export function drawStartMs(roundMs: number, random: SimulatedRandom): number {
  return Math.max(0, Math.round(roundMs - random.between(0, TOGETHER_MS)));
}

export type DrawnCall = Pick<PlannedCall, "kind"> & Partial<PlannedCall>;

/** Plans a `put` or a delete, often with the context of a read before it. */
export function plainCalls(random: SimulatedRandom): DrawnCall[] {
  const write = { kind: random.chance(0.1) ? "del" : "put", sloppy: random.chance(0.5) } as const;
  return random.chance(0.6) ? [{ kind: "get" }, { ...write, informed: true }] : [write];
}

/** Plans one call of `verb`. A compare-and-set usually comes with a read before it. */
export function atomicCalls(
  verb: AtomicVerb,
  type: KeyType,
  isExpiring: boolean,
  random: SimulatedRandom,
): DrawnCall[] {
  const deletes = verb === "compareAndSet" && random.chance(0.15);
  const expires = verb === "PEXPIRE" ||
    isExpiring && type !== "shared" && MORTAL.has(verb) && !deletes && random.chance(0.5);
  const ttlMs = type === "shared" ? LONG_MS : Math.round(random.between(...TTL_MS));
  const call = { kind: "atomic", verb, ...(expires && { ttlMs }), ...(deletes && { deletes }) } as const;
  return verb === "compareAndSet" && random.chance(0.7) ? [{ kind: "atomic", verb: "get" }, call] : [call];
}
