/** Generates the random faults and membership changes of a history, and the number of initial members. */

import {
  type Fault,
  FAULT_KINDS,
  type FaultKind,
  FAULTS,
  MEMBERSHIP,
} from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { drawFaults } from "../../../storage/env/simulated/timetable.ts";
import { FOR_MS, FOUNDING_MS } from "./draw_calls.ts";
import type { Plan } from "./plan.ts";

/** One in this many histories has graceful shutdowns of nodes. */
const STOP_EVERY = 3;
/** One in this many histories has a NAT that silently forgets connections. */
const NAT_EVERY = 5;
/** In one in this many histories, seed nodes restart without their data volumes mounted. */
const EMPTY_EVERY = 6;
/** One in this many histories has bad sectors. Independently, the same share has temporary outages of a volume. */
const UNREADABLE_EVERY = 5;
/**
 * The faults after which a node may know only outdated addresses of its peers. If the peers have moved, the node cannot
 * find them without an operator. So `address-change` is combined with these faults only on explicit request.
 */
const FORGETFUL: ReadonlySet<FaultKind> = new Set(["wipe", "disk-rollback"]);
/**
 * The fewest members with which one member may lose its disk. With one member, a write has only one copy. With two, no
 * membership vote could succeed afterwards, because a member that has lost its Paxos promises does not vote.
 */
export const MIN_TO_LOSE = 3;
/**
 * The kinds of faults that use separate random streams, so that they do not affect which other faults a seed yields.
 */
const DRAWN_APART: ReadonlySet<FaultKind> = new Set([
  ...MEMBERSHIP,
  "stop",
  "address-change",
  "nat-timeout",
  "empty-restart",
  "bad-sector",
  "volume-outage",
]);

/** The parts of a plan on which its faults depend. */
export interface PlanFaultOptions {
  /** The number of machines. */
  readonly nodes: number;
  /** The replication factor N. */
  readonly n: number;
  /** Whether the history begins with nodes joining the cluster. */
  readonly joins: boolean;
  /** Inject all of these kinds of faults, and no others. If undefined, the kinds are chosen at random. */
  readonly asked: readonly FaultKind[] | undefined;
  /** Never inject these kinds of faults. */
  readonly except: readonly FaultKind[];
}

/** Chooses the number of initial members, and generates all faults of a plan. */
export function drawPlanFaults(
  random: SimulatedRandom,
  options: PlanFaultOptions,
): Pick<Plan, "members" | "faults"> {
  const { nodes, n, joins, asked, except } = options;
  const loser = random.fork("faults").integer(nodes); // the node whose data `drawFaults` may destroy
  const isChanging = !joins &&
    (asked ? asked.some((kind) => MEMBERSHIP.has(kind)) : random.fork("changing").next() < CHANGES);
  const changing = (asked ?? [...MEMBERSHIP]).filter((kind) => !except.includes(kind));
  const changes = isChanging
    ? drawChanges(random.fork("changes"), { nodes, n, loser, kinds: changing })
    : { members: nodes, faults: [] };
  const members = joins ? 1 + random.fork("members").integer(nodes - 1) : changes.members;
  const joining = joins ? drawJoins(random.fork("join"), members, nodes) : [];
  const kinds = (asked ?? FAULT_KINDS).filter((kind) =>
    !DRAWN_APART.has(kind) && !except.includes(kind) && !(FAULTS[kind].loses && members < MIN_TO_LOSE)
  );
  const others = drawFaults(random.fork("faults"), { nodes, forMs: FOR_MS, kinds, all: asked !== undefined });
  const some = (kind: FaultKind, isDrawn: boolean) =>
    (asked ? asked.includes(kind) : isDrawn && !except.includes(kind))
      ? drawFaults(random.fork(kind), { nodes, forMs: FOR_MS, kinds: [kind], all: true })
      : [];
  const canMove = !joins && !isChanging && !others.some(({ kind }) => FORGETFUL.has(kind));
  const apart = asked === undefined && !except.includes("kill")
    ? [
      ...drawInterruptions(random.fork("interruptions"), changes.faults, nodes),
      ...drawAbsence(random.fork("absence"), members),
    ]
    : [];
  const rebalances = isChanging && changing.includes("rebalance")
    ? drawRebalances(random.fork("rebalances"), members, asked ? 1 : 0)
    : [];
  const faults = [
    ...others,
    ...some("stop", random.fork("stops").integer(STOP_EVERY) === 0),
    ...some("address-change", canMove),
    ...some("nat-timeout", random.fork("nats").integer(NAT_EVERY) === 0),
    ...some("empty-restart", random.fork("empty restarts").integer(EMPTY_EVERY) === 0),
    ...some("bad-sector", random.fork("bad sectors").integer(UNREADABLE_EVERY) === 0)
      .flatMap((fault) => members < MIN_TO_LOSE ? [] : { ...fault, nodes: [loser] }),
    ...some("volume-outage", random.fork("outages").integer(UNREADABLE_EVERY) === 0),
    ...joining,
    ...changes.faults,
    ...apart,
    ...rebalances,
  ];
  return { members, faults: faults.sort((a, b) => a.atMs - b.atMs) };
}

function drawJoins(random: SimulatedRandom, members: number, nodes: number): Fault[] {
  const together = random.chance(0.5);
  return Array.from({ length: nodes - members }, (_, index) => ({
    kind: "join",
    atMs: together ? 0 : random.integer(FOUNDING_MS / 2),
    lastsMs: 0,
    nodes: [members + index],
    amount: 0,
    draw: random.integer(2 ** 31),
  }));
}

/** Of the histories that do not begin with joins, this share has membership changes while clients are active. */
const CHANGES = 0.75;

/** Options for drawing membership changes. */
interface ChangeOptions {
  readonly nodes: number;
  readonly n: number;
  /** The only node that may lose its disk. */
  readonly loser: number;
  readonly kinds: readonly FaultKind[];
}

/** The shortest and the longest time between the starts of two changes. */
const CHANGE_MS = [2_000, 9_000] as const;

/**
 * Generates up to three successive membership changes that never leave fewer than N members. If a machine may be lost,
 * no change is cancelled, because the lost machine would then have to be removed a second time.
 */
function drawChanges(
  random: SimulatedRandom,
  { nodes, n, loser, kinds }: ChangeOptions,
): { readonly members: number; readonly faults: readonly Fault[] } {
  if (nodes <= n) return { members: nodes, faults: [] };
  const members = Math.max(MIN_TO_LOSE, n) >= nodes
    ? nodes
    : Math.max(MIN_TO_LOSE, n) + random.integer(nodes - Math.max(MIN_TO_LOSE, n));
  const present = Array.from({ length: members }, (_, index) => index);
  const spare = Array.from({ length: nodes - members }, (_, index) => members + index);
  const faults: Fault[] = [];
  const push = (kind: FaultKind, atMs: number, ...of: readonly number[]) =>
    faults.push({
      kind,
      atMs: Math.round(atMs),
      lastsMs: 1,
      nodes: of,
      amount: 0,
      draw: random.integer(2 ** 31),
    });
  const isLossy = random.chance(0.5) && kinds.some((kind) => FAULTS[kind].loses);
  let atMs = random.between(...CHANGE_MS);
  for (let left = 1 + random.integer(3); left > 0; left--, atMs += random.between(...CHANGE_MS)) {
    const canLose = isLossy && present.includes(loser) && present.length >= MIN_TO_LOSE;
    const possible = kinds.filter((kind) =>
      kind === "join"
        ? spare.length > 0
        : kind === "replace" || kind === "replace-running"
        ? canLose && spare.length > 0
        : kind === "leave"
        ? present.length > n
        : kind === "force-remove" && canLose && present.length > n
    );
    if (possible.length === 0) break;
    const losing = possible.filter((kind) => FAULTS[kind].loses);
    const kind = random.pick(losing.length > 0 && random.chance(0.7) ? losing : possible);
    const isCancelled = !isLossy && kinds.includes("cancel-change") && random.chance(0.3);
    const goes = FAULTS[kind].loses ? loser : random.pick(present);
    if (kind === "join" || kind === "replace" || kind === "replace-running") {
      const comes = spare.shift()!;
      if (kind === "join") push(kind, atMs, comes);
      else push(kind, atMs, goes, comes);
      if (!isCancelled) present.push(comes);
    } else push(kind, atMs, goes);
    if (kind !== "join") present.splice(present.indexOf(goes), 1);
    if (isCancelled) push("cancel-change", atMs + random.between(100, 2_000), random.pick(present));
  }
  return { members, faults };
}

/**
 * Generates `fewest` or `fewest + 1` rebalances at random times, so that some overlap with other membership changes.
 */
function drawRebalances(random: SimulatedRandom, members: number, fewest: number): Fault[] {
  return Array.from({ length: fewest + random.integer(2) }, () => ({
    ...{ kind: "rebalance", atMs: random.integer(FOR_MS - CHANGE_MS[0]), lastsMs: 1 },
    ...{ nodes: [random.integer(members)], amount: 0, draw: random.integer(2 ** 31) },
  }));
}

/** Of the histories with membership changes, this share has nodes that crash while partitions are being moved. */
const INTERRUPTIONS = 0.5;

/** The range for the delay from the start of a membership change to the crash. Partitions move in the first seconds. */
const INTERRUPTED_MS = [50, 2_500] as const;

/** The range for a crashed node's downtime. The node may return before its peers notice the crash, or long after. */
const BACK_MS = [10, 4_000] as const;

/** Generates crashes during membership changes. The victim may be sending partitions, receiving them, or uninvolved. */
function drawInterruptions(random: SimulatedRandom, changes: readonly Fault[], nodes: number): Fault[] {
  if (!random.chance(INTERRUPTIONS)) return [];
  return changes.filter(({ kind }) => kind !== "cancel-change").map((change) => {
    const { kind, atMs } = change;
    // Prefer the nodes that take part in the change, except for a lost machine, which cannot crash again.
    const sides = kind === "replace" ? change.nodes.slice(1) : kind === "force-remove" ? [] : change.nodes;
    const victim = sides.length > 0 && random.chance(0.7) ? random.pick(sides) : random.integer(nodes);
    const [shortest, longest] = BACK_MS;
    return {
      kind: random.chance(0.5) ? "kill" : "power-cut",
      atMs: Math.round(atMs + random.between(...INTERRUPTED_MS)),
      lastsMs: Math.round(shortest * (longest / shortest) ** random.next()),
      nodes: [victim],
      amount: 0,
      draw: random.integer(2 ** 31),
    };
  });
}

/** In one in this many histories, a member is down for a long time. */
const ABSENCE_EVERY = 4;

/**
 * The range for a long downtime. It is long enough for bounded buffers to fill, and for waiting requests to time out.
 */
const ABSENCE_MS = [12_000, 22_000] as const;

function drawAbsence(random: SimulatedRandom, members: number): Fault[] {
  if (random.integer(ABSENCE_EVERY) > 0) return [];
  const lastsMs = Math.round(random.between(...ABSENCE_MS));
  return [{
    kind: random.chance(0.5) ? "kill" : "power-cut",
    atMs: Math.round(random.between(0, FOR_MS - lastsMs)),
    lastsMs,
    nodes: [random.integer(members)],
    amount: 0,
    draw: random.integer(2 ** 31),
  }];
}
