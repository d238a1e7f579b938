/**
 * A plan contains everything that determines one history, as plain data. A seed gives a plan, and a plan gives a
 * history. Both steps are functions: the same input gives the same output. Leaving out one part of a plan does not
 * change the others. So the plan of a failure can be reduced (`shrink.ts`), written to a file, and played again.
 */

import type { Tuning } from "../../../actors/node/tuning.ts";
import { type Fault, type FaultKind, FAULTS, losersOf } from "../../../storage/env/simulated/faults.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { DEFAULT_ENGINE, type EngineName } from "../../../storage/engine/engines.ts";
import type { AtomicVerb, ListQuery } from "../checkers/history.ts";
import { drawWorkload, FOR_MS, FOUNDING_MS, withGraves } from "./draw_calls.ts";
import { drawPlanFaults, MIN_TO_LOSE } from "./draw_faults.ts";
import { withHabits } from "./habits.ts";
import type { KeyType } from "./key_types.ts";
import { drawKind, type KindName, KINDS } from "./kinds.ts";
import { withPast } from "./past.ts";

/** One call of a client. */
export interface PlannedCall {
  /**
   * When the call is made, in milliseconds after the start. It is later if the client's previous call
   * has not ended.
   */
  readonly atMs: number;
  /** The kind of call. `add` increments a counter, and `expire` changes when a string or a counter expires. */
  readonly kind: "get" | "put" | "del" | "add" | "list" | "expire" | "atomic";
  /** Which call of the kind `atomic` this is. */
  readonly verb?: AtomicVerb;
  /** Whether a compare-and-set deletes the key. */
  readonly deletes?: boolean;
  /** The options of a listing. Default: it lists all keys. */
  readonly query?: ListQuery;
  /** Whether a listing takes the options and the cursor of another client's latest unfinished one, if there is any. */
  readonly continues?: boolean;
  /** The number of the key. */
  readonly key: number;
  /** Whether the call uses the context of this client's last read of the key. */
  readonly informed: boolean;
  /** R or W of this call; 0 for the cluster's default. */
  readonly quorum: number;
  /** The size of the value, in bytes. */
  readonly sizeBytes: number;
  /** Whether fallbacks count for this call; absent: the cluster's default. */
  readonly sloppy?: boolean;
  /** The value expires after this time. Absent: it never expires, or an updated value keeps its expiry. */
  readonly ttlMs?: number;
  /** Whether a read uses the other port: the native port for a string, the Redis port for a counter. */
  readonly isCrossed?: boolean;
  /** Send a context of another key, or a damaged one; absent: send no bad context. */
  readonly badContext?: "foreign" | "damaged";
  /** The native client aborts the write after this time. */
  readonly abortMs?: number;
  /** Whether the client is closed at that time instead. A new client makes the next call. */
  readonly closes?: boolean;
  /** The Redis client gives up on a silent node after this time. Default: after the node's own deadline. */
  readonly giveUpMs?: number;
  /** Whether the Redis client sends the command again, to another node, if it has got no answer. */
  readonly resends?: boolean;
  /** Whether the client takes the write back if it was in doubt. */
  readonly takesBack?: boolean;
}

/** Everything that determines one history. */
export interface Plan {
  /**
   * The seed of the plan. It also decides what is not planned, for example delays, ids, and what a crash
   * leaves on disk.
   */
  readonly seed: number;
  /** The kind of history. Default: "mixed". */
  readonly kind?: KindName;
  /** The number of nodes. */
  readonly nodes: number;
  /** How many nodes are members when the clients begin. Each other node joins if a `join` fault says so. */
  readonly members: number;
  /** The host of each node. Default: each node has its own machine. */
  readonly hosts?: readonly string[];
  /** The zone of each node: the name of its machine, or of the one that this has replaced. Default: none. */
  readonly zones?: readonly string[];
  /** The round trips between three zones: a and b, a and c, b and c. Default: there are no zones. */
  readonly roundTripsMs?: readonly number[];
  /** The storage engine. */
  readonly engine: EngineName;
  /** The number of partitions. Default: {@link PARTITIONS}. */
  readonly partitions?: number;
  /**
   * The most keys that a node reads from its engine at once, and therefore copies, lists or delivers at once.
   * Default: as in real nodes.
   */
  readonly pageKeys?: number;
  /** How long a read of a disk takes if it misses the page cache, and how many do. Default: reads take no time. */
  readonly reads?: { readonly ms: number; readonly missPercent: number };
  /** The limits at which calls wait. Default: as in real nodes. */
  readonly limits?:
    & Pick<
      Tuning,
      "largeWriteBytes" | "largeReadBytes" | "shortStepWork" | "requestsBytes" | "admittedCalls"
    >
    & {
      /** How long a store refuses all writes after some of its large ones, as if its backlog were full. */
      readonly backlogMs?: number;
    };
  /** Whether every acknowledgement is compared with the disks; see `durability.ts`. Default: false. */
  readonly isWatched?: boolean;
  /** Whether the cluster begins with collected tombstones and older versions; see `../past.ts`. Default: false. */
  readonly hasPast?: boolean;
  /** The number of replicas, and the default R and W. */
  readonly quorum: { readonly n: number; readonly r: number; readonly w: number };
  /** Whether fallbacks may take writes for replicas that are away. */
  readonly sloppy: boolean;
  /** How many bytes of hints each node may keep; 0 for the limit of real nodes. */
  readonly hintBytes: number;
  /** The number of keys. */
  readonly keys: number;
  /** The type of each key. Default: clients only put, get and delete keys. */
  readonly types?: readonly KeyType[];
  /** Whether all keys have the same tag, so that `list` finds them. Default: only `plain` keys have it. */
  readonly isTagged?: boolean;
  /** The timeout of each call, in milliseconds. */
  readonly timeoutMs: number;
  /** The calls of each client, in order. */
  readonly clients: readonly (readonly PlannedCall[])[];
  /** Whether clients write with `set`, `delete` and `update`, instead of with `put` and contexts. */
  readonly replaces?: boolean;
  /** The faults, in order. */
  readonly faults: readonly Fault[];
  /** The minimum duration of clients and faults, in simulated milliseconds. */
  readonly forMs: number;
}

/** Options for drawing a plan. The seed decides everything else. */
export interface PlanOptions {
  /** The kind of history. Default: "mixed" if `faults` is given, otherwise drawn from the seed. */
  readonly kind?: KindName;
  /** The number of nodes. */
  readonly nodes?: number;
  /** The minimum number of calls of all clients together. */
  readonly ops?: number;
  /** The storage engine. */
  readonly engine?: EngineName;
  /** Use all of these kinds of faults, and no others. */
  readonly faults?: readonly FaultKind[];
  /** Use none of these kinds of faults. */
  readonly except?: readonly FaultKind[];
}

/** The number of partitions. It is small, because histories test versions, and a small ring needs less work. */
export const PARTITIONS = 16;

const MIN_NODES = 3;
const MAX_NODES = 7;
const OPS = 200;
/** In one of this many histories, nodes join at the beginning. */
const JOIN_EVERY = 2;
/** In one of this many histories, clients write with `set`, `delete` and `update`. */
const REPLACE_EVERY = 2;
/** One of this many histories has strict quorums. */
const STRICT_EVERY = 2;
/**
 * In one of this many histories, hint stores have room for only {@link SMALL_HINTS} bytes, so that they
 * are soon full.
 */
const SMALL_HINTS_EVERY = 4;
const SMALL_HINTS = 600;
/** One of this many histories has slow reads, unless the caller has chosen the faults. */
const SLOW_READS_EVERY = 3;

/** The engines to draw from, for kinds of histories with `hasAnyEngine`. Half of them get the default engine. */
const SOME_ENGINES = ["lsm", "lsm", "bitcask", "memory"] as const;

/** Draw a plan from a seed. */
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

/** Draw a plan, before its kind of history adjusts it. */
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
    ...work,
    replaces: random.fork("verbs").integer(REPLACE_EVERY) === 0,
    ...drawPlanFaults(random, { nodes, n: work.quorum.n, joins, asked, except }),
    forMs: FOR_MS,
  };
}

/**
 * Whether a plan expects no more than denamo promises. This is so for every plan that is drawn. Nodes may lose data
 * only if there are at least {@link MIN_TO_LOSE} members: one node, one machine if each is a zone, or fewer than W
 * nodes in the kinds `losers` and `machines`. A node and its replacement count as one.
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
