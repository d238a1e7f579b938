/**
 * Histories of atomic calls. In each round all clients call the same key at almost the same moment, through different
 * nodes. Some rounds are under way when a fault begins or ends.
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

/** This shared key gets no atomic changes. So only a linearizable read can bring a replaced value back. */
const ONLY_READ = TYPES.length - 1;

/** The verbs to draw from for each type of key. A verb appears several times so that it is drawn more often. */
const COMMON = ["GET", "GET", "GET", "get", "SET", "DEL", "SETNX", "GETSET", "compareAndSet"] as const;
const VERBS: Readonly<Partial<Record<KeyType, readonly AtomicVerb[]>>> = {
  register: [...COMMON, "APPEND", "APPEND", "APPEND", "APPEND"],
  number: [...COMMON, "INCR", "INCR", "increment", "increment"],
  shared: ["get", "compareAndSet", "APPEND", "APPEND"],
  anytype: ["GET", "SET", "DEL", "SETNX", "MULTI reads", "EVAL reads", "WATCH"],
};
/** An `anytype` key also gets the verbs of one of these lists. It keeps a list for several rounds. */
const FAMILIES: readonly (readonly AtomicVerb[])[] = [
  ["HSET", "HSETNX", "HDEL", "HGETALL", "MULTI hash", "EVAL hash"],
  ["SADD", "SADD", "SREM", "SMEMBERS", "MULTI set", "EVAL set"],
  ["ZADD", "ZINCRBY", "ZREM", "ZRANGE", "MULTI zset", "EVAL zset"],
  ["RPUSH", "LPOP", "LRANGE", "MULTI list", "EVAL list", "WATCH"],
];
const FAMILY_MS = 5_000;
const EXPIRY_VERBS = ["PEXPIRE", "PEXPIRE", "PERSIST"] as const;
/** The verbs that may have a time to live. */
const MORTAL: ReadonlySet<AtomicVerb> = new Set(["SET", "SETNX", "compareAndSet", "increment"]);

/** In this share of histories values expire. In the others, any number of clocks may be wrong. */
const EXPIRING = 0.4;
const TTL_MS = [100, 4_000] as const;
/** The values of shared keys do not expire during a history. */
const LONG_MS = 3_600_000;
/** The calls of a round begin within this time, and a round begins at most this long before a fault. */
const TOGETHER_MS = 4;
/** The share of the calls for a shared key that are plain reads and writes. */
const PLAIN = 0.6;

/** Replace the calls of a plan. Each client takes part in as many rounds as it had calls. */
export function withAtomicCalls(plan: Plan, random: SimulatedRandom): Plan {
  const isExpiring = random.chance(EXPIRING);
  const faults = isExpiring ? withOneWrongClock(plan, random.fork("clock")) : plan.faults;
  const moments = faults.flatMap(({ atMs, lastsMs }) => [atMs, atMs + lastsMs]).filter((ms) =>
    ms < plan.forMs
  );
  // Leaving verbs out makes the races of the others frequent, and lets values grow for a long time.
  const absent = new Set(
    random.chance(0.5) ? [] : COMMON.filter((verb) => verb !== "GET" && random.chance(0.6)),
  );
  const rounds = plan.clients[0]!.map(() => ({
    atMs: moments.length > 0 && random.chance(0.5) ? random.pick(moments) : random.between(0, plan.forMs),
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
      const at = { atMs: Math.max(0, Math.round(atMs - own.between(0, TOGETHER_MS))), key };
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

type DrawnCall = Pick<PlannedCall, "kind"> & Partial<PlannedCall>;

function plainCalls(random: SimulatedRandom): DrawnCall[] {
  const write = { kind: random.chance(0.1) ? "del" : "put", sloppy: random.chance(0.5) } as const;
  return random.chance(0.6) ? [{ kind: "get" }, { ...write, informed: true }] : [write];
}

function atomicCalls(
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
