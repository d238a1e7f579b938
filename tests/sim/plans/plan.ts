/**
 * A plan is plain data that determines one history: the cluster, the clients' calls and the faults. A seed yields a
 * plan, and a plan yields a history. Both steps are deterministic. Removing one part of a plan leaves the other parts
 * unchanged, so a failing plan can be shrunk (`shrink.ts`), written to a file, and replayed.
 */

import type { PlannedAudit } from "./audits.ts";
import type { Tuning } from "../../../actors/node/tuning.ts";
import { type Fault, type FaultKind, FAULTS, losersOf } from "../../../storage/env/simulated/faults.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { DEFAULT_ENGINE, type EngineName } from "../../../storage/engine/engines.ts";
import type { AtomicVerb, ListQuery, RedisForm } from "../checkers/history.ts";
import { drawWorkload, FOR_MS, FOUNDING_MS, withGraves } from "./draw_calls.ts";
import { drawPlanFaults, MIN_TO_LOSE } from "./draw_faults.ts";
import { withHabits } from "./habits.ts";
import type { KeyType } from "./key_types.ts";
import { drawKind, type KindName, KINDS } from "./kinds.ts";
import { withPast } from "./past.ts";

/** What a transaction does to one key. A transaction whose parts neither check nor write reads their keys. */
export interface PlannedPart {
  /** The index of the key among the plan's keys. */
  readonly key: number;
  /** Whether the key must still be as the client has last seen it, or absent if it has never seen it. */
  readonly isChecked?: boolean;
  readonly write?: "set" | "delete" | "increment";
  /** The time to live of the value that is set. */
  readonly ttlMs?: number;
}

/** One call of a client. */
export interface PlannedCall {
  /**
   * When the call is due, in milliseconds after the start. It is delayed while the client's previous call is in flight.
   */
  readonly atMs: number;
  /** The kind of call. `add` increments a counter, and `expire` changes when a string or a counter expires. */
  readonly kind: "get" | "put" | "del" | "add" | "list" | "expire" | "atomic" | "transaction";
  /** The parts of a transaction, one for each key. `key` is that of the first part. */
  readonly parts?: readonly PlannedPart[];
  /** Whether the transaction is a function for `transact`, which reads the checked keys, and cannot increment. */
  readonly isFunction?: boolean;
  /**
   * Sends the transaction through the Redis port, in this form. A checked key is then read by the transaction itself,
   * or else watched, so `WATCH` needs at least one.
   */
  readonly via?: RedisForm;
  /** Whether the call is sent in one pipeline with the previous one, if both have a `via` other than `WATCH`. */
  readonly isPipelined?: boolean;
  /** The command or method to call, if `kind` is "atomic". */
  readonly verb?: AtomicVerb;
  /** Whether a compare-and-set deletes the key. */
  readonly deletes?: boolean;
  /** The options of a listing. Default: it lists all keys. */
  readonly query?: ListQuery;
  /** Whether a listing continues the latest unfinished listing of another client, if any, with its query and cursor. */
  readonly continues?: boolean;
  /** The index of the key among the plan's keys. */
  readonly key: number;
  /** Whether the call uses the context of this client's last read of the key. */
  readonly informed: boolean;
  /** The call's read or write quorum (R or W); 0 for the cluster's default. */
  readonly quorum: number;
  /** The size of the value, in bytes. */
  readonly sizeBytes: number;
  /** Whether the call uses a sloppy quorum, in which fallback nodes count. If absent, the cluster's default applies. */
  readonly sloppy?: boolean;
  /**
   * The time to live of the written value. If absent, the value never expires, except that `update` keeps the old
   * expiry.
   */
  readonly ttlMs?: number;
  /** Whether a read uses the key's less usual protocol: the native one for a Redis string, and Redis for a counter. */
  readonly isCrossed?: boolean;
  /** Makes a write send an invalid context: that of another key ("foreign"), or a corrupted one ("damaged"). */
  readonly badContext?: "foreign" | "damaged";
  /** The native client aborts the write if it has not completed after this time. */
  readonly abortMs?: number;
  /**
   * Whether the whole client is closed after `abortMs`, instead of aborting the write. A new client then takes over.
   */
  readonly closes?: boolean;
  /** How long the Redis client waits for a reply. By default, it waits until just after the node's own deadline. */
  readonly giveUpMs?: number;
  /** Whether the Redis client resends the command to another node if it gets no reply. */
  readonly resends?: boolean;
  /** Whether the client tries to undo the write if its outcome is unknown, for example with SREM after SADD. */
  readonly takesBack?: boolean;
}

/** Everything that determines one history. */
export interface Plan {
  /** Seeds all randomness that the plan does not spell out, such as delays, ids, and what a crash leaves on disk. */
  readonly seed: number;
  /** The kind of history. Default: "mixed". */
  readonly kind?: KindName;
  /** The number of nodes. */
  readonly nodes: number;
  /** How many nodes are members at the start. The other nodes join only if a fault such as `join` adds them. */
  readonly members: number;
  /** The host of each node. Default: each node has its own machine. */
  readonly hosts?: readonly string[];
  /** The zone of each node, named after its machine or after the machine that it replaces. Default: no zones. */
  readonly zones?: readonly string[];
  /** The round-trip times between three distant zones, in the order a-b, a-c, b-c. Default: no distant zones. */
  readonly roundTripsMs?: readonly number[];
  /** The storage engine. */
  readonly engine: EngineName;
  /** The number of partitions. Default: {@link PARTITIONS}. */
  readonly partitions?: number;
  /**
   * The maximum number of keys in one engine scan, and thus in one batch that a node copies, lists or delivers.
   * Default: as in production.
   */
  readonly pageKeys?: number;
  /**
   * The latency of a disk read that misses the page cache, and the percentage that miss. Default: reads take no time.
   */
  readonly reads?: { readonly ms: number; readonly missPercent: number };
  /** Overrides for the resource limits that make calls wait. Default: as in production. */
  readonly limits?:
    & Pick<
      Tuning,
      "largeWriteBytes" | "largeReadBytes" | "shortStepWork" | "requestsBytes" | "admittedCalls"
    >
    & {
      /** After some large writes, a store rejects all writes for this long, as if its backlog were full. */
      readonly backlogMs?: number;
    };
  /** Whether to verify at each acknowledgement that the write is on disk (`checkers/durability.ts`). Default: false. */
  readonly isWatched?: boolean;
  /** Whether the cluster begins with collected tombstones and older versions; see `../past.ts`. Default: false. */
  readonly hasPast?: boolean;
  /** When backup sets are taken, beside transfers; see `../backups/backup_sets.ts`. Default: never. */
  readonly backupsAtMs?: readonly number[];
  /** When the readers of many keys read beside transactions; see `../audits/audits.ts`. Default: never. */
  readonly audits?: readonly PlannedAudit[];
  /** The number of replicas, and the default R and W. */
  readonly quorum: { readonly n: number; readonly r: number; readonly w: number };
  /** Whether quorums are sloppy by default, so that fallback nodes accept writes for replicas that are down. */
  readonly sloppy: boolean;
  /** How many bytes of hints each node may keep; 0 for the production limit. */
  readonly hintBytes: number;
  /** The memory for each node's list of missed keys, in bytes. Default: the production limit. */
  readonly missedKeysBytes?: number;
  /** The number of keys. */
  readonly keys: number;
  /** The type of each key. Default: clients only put, get and delete keys. */
  readonly types?: readonly KeyType[];
  /** Whether all keys have the same tag, so that `list` finds them. Default: only `plain` keys have it. */
  readonly isTagged?: boolean;
  /** Whether all keys share a prefix without a tag instead, so that `list` must search all partitions for them. */
  readonly isSpread?: boolean;
  /** The timeout of each call, in milliseconds. */
  readonly timeoutMs: number;
  /** The calls of each client, in order. */
  readonly clients: readonly (readonly PlannedCall[])[];
  /** Whether clients write with `set`, `delete` and `update`, instead of with `put` and contexts. */
  readonly replaces?: boolean;
  /** The faults, in order. */
  readonly faults: readonly Fault[];
  /** How long the phase with calls and faults lasts at least, in simulated milliseconds. All faults heal afterwards. */
  readonly forMs: number;
}

/** Options for generating a plan. Whatever they leave open is chosen at random from the seed. */
export interface PlanOptions {
  /** The kind of history. Default: "mixed" if `faults` is given, otherwise drawn from the seed. */
  readonly kind?: KindName;
  /** The number of nodes. */
  readonly nodes?: number;
  /** The minimum number of calls of all clients together. */
  readonly ops?: number;
  /** The storage engine. */
  readonly engine?: EngineName;
  /** Inject all of these kinds of faults, and no others. */
  readonly faults?: readonly FaultKind[];
  /** Never inject these kinds of faults. */
  readonly except?: readonly FaultKind[];
}

/** The default number of ring partitions. Few are enough to test versioning, and a small ring is faster to simulate. */
export const PARTITIONS = 16;

const MIN_NODES = 3;
const MAX_NODES = 7;
const OPS = 200;
/** One in this many histories begins with nodes joining the cluster. */
const JOIN_EVERY = 2;
/** In one in this many histories, clients write with `set`, `delete` and `update` instead of `put` with contexts. */
const REPLACE_EVERY = 2;
/** One in this many histories uses strict instead of sloppy quorums by default. */
const STRICT_EVERY = 2;
/** One in this many histories limits hint stores to {@link SMALL_HINTS} bytes, so that they fill up quickly. */
const SMALL_HINTS_EVERY = 4;
const SMALL_HINTS = 600;
/** A history's lists of missed keys have room for no key, for about three keys, or for all of them. */
const MISSED_KEYS_BYTES = [0, 200, 1 << 20];
/** One in this many histories has slow disk reads, unless the caller has chosen the faults. */
const SLOW_READS_EVERY = 3;

/** The engines to choose from for kinds with `hasAnyEngine`. The default engine is repeated, so that half get it. */
const SOME_ENGINES = ["lsm", "lsm", "bitcask", "memory"] as const;

/** Generates the random plan for a seed. The same seed and options always give the same plan. */
export function planOf(seed: number, options: PlanOptions = {}): Plan {
  const { except = [] } = options;
  const random = new SimulatedRandom(`plan/${seed}/kind`);
  const kind = options.kind ?? (options.faults ? "mixed" : drawKind(random.fork("drawn")));
  const { faults, hasAnyEngine = false, adjust = (plan) => plan } = KINDS[kind];
  const engine = hasAnyEngine ? random.fork("engine").pick(SOME_ENGINES) : DEFAULT_ENGINE;
  const adjusted = adjust(drawPlan(seed, { engine, ...options, ...(faults && { faults }) }), random);
  const hasAnyFault = faults === undefined && options.faults === undefined;
  const plan = hasAnyFault ? withHabits(adjusted, random.fork("habits")) : adjusted;
  const reads = options.faults === undefined && drawReads(random.fork("reads"));
  const allowed = plan.faults.filter(({ kind }) => !except.includes(kind));
  return withPast({ ...plan, ...reads, kind, faults: allowed }, random.fork("past"));
}

function drawReads(random: SimulatedRandom): Pick<Plan, "reads"> {
  if (random.integer(SLOW_READS_EVERY) > 0) return {};
  return { reads: { ms: random.pick([1, 5, 10]), missPercent: random.pick([20, 50, 100]) } };
}

/** Generates a generic random plan, which {@link planOf} then adjusts for the kind of history. */
function drawPlan(seed: number, options: PlanOptions): Plan {
  const random = new SimulatedRandom(`plan/${seed}`);
  const { except = [], ops = OPS, engine = DEFAULT_ENGINE } = options;
  const nodes = options.nodes ?? MIN_NODES + random.integer(MAX_NODES - MIN_NODES + 1);
  const asked = options.faults?.filter((kind) => !except.includes(kind));
  const joins = asked
    ? asked.includes("join")
    : !except.includes("join") && random.fork("joins").integer(JOIN_EVERY) === 0;
  const hot = drawWorkload(random.fork("workload"), ops, joins);
  const work = ops < OPS ? hot : withGraves(hot, random.fork("graves"), joins ? FOUNDING_MS : 0);
  return {
    seed,
    nodes,
    engine,
    sloppy: random.fork("sloppy").integer(STRICT_EVERY) > 0,
    hintBytes: random.fork("hints").integer(SMALL_HINTS_EVERY) === 0 ? SMALL_HINTS : 0,
    missedKeysBytes: random.fork("missed keys").pick(MISSED_KEYS_BYTES),
    ...work,
    replaces: random.fork("verbs").integer(REPLACE_EVERY) === 0,
    ...drawPlanFaults(random, { nodes, n: work.quorum.n, joins, asked, except }),
    forMs: FOR_MS,
  };
}

/**
 * Whether a plan destroys no more data than denamo guarantees to survive. This holds for every generated plan, but not
 * necessarily for a shrunk or hand-written one.
 *
 * Data may be lost only in a cluster of at least {@link MIN_TO_LOSE} members, and only on one node, or on one machine
 * if each machine is a zone. The kinds `losers` and `machines` may lose data in up to W - 1 such places. A node and its
 * replacement count as one.
 */
export function isFair({ kind, quorum, members, faults, zones }: Plan): boolean {
  const placeOf = (node: number) =>
    zones?.[node] ?? faults.find(({ kind, nodes }) => kind === "replace" && nodes[1] === node)?.nodes[0] ??
      node;
  const losers = new Set(faults.filter(({ kind }) => FAULTS[kind].loses).flatMap(losersOf).map(placeOf));
  const max = kind === "losers" ? quorum.w - 1 : kind === "machines" ? Math.max(1, quorum.w - 1) : 1;
  return losers.size === 0 || (losers.size <= max && members >= MIN_TO_LOSE);
}

/** The number of calls in a plan. */
export function callsOf({ clients }: Plan): number {
  return clients.reduce((sum, calls) => sum + calls.length, 0);
}

/** The indexes of the keys that a call uses. */
export function keysUsedBy({ key, parts = [] }: PlannedCall): number[] {
  return [key, ...parts.map((part) => part.key)];
}
