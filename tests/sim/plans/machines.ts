/**
 * Plans histories in which each machine runs several nodes. These nodes share a host name, a clock and a disk. They
 * lose power, are partitioned from the network and are lost together, and operators add, replace or remove them all in
 * one membership change. A "wide" change adds or removes two or three machines at once.
 *
 * If each machine is a zone, one machine may lose its data. Without zones, a machine may hold two replicas of a key, so
 * only a single node loses data, unless every write needs all three replicas. Two machines are lost only if there are
 * zones and every write needs all three replicas.
 */

import {
  type Fault,
  FAULT_KINDS,
  type FaultKind,
  FAULTS,
  MEMBERSHIP,
} from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { drawFaults } from "../../../storage/env/simulated/timetable.ts";
import { withAtomicCalls } from "./atomic_calls.ts";
import type { Plan } from "./plan.ts";
import { withTypes } from "./typed_calls.ts";

/**
 * These histories are shorter than others, because they simulate more nodes. Each replacement of a machine extends the
 * history by `NOTICE_MS`, the time that the cluster needs to notice the loss.
 */
const FOR_MS = 16_000, NOTICE_MS = 5_000;
/**
 * The placements of nodes on machines: each letter is the host of one node. Any two machines hold a majority of nodes.
 */
const LAYOUTS = ["abcab", "abcab", "abcabc"];
/** A placement in which machine `a` holds a majority of the nodes, but only one of the three clocks. */
const LOPSIDED = "abcaa";
const ZONED_SHARE = 0.75;
const WIDE_SHARE = 0.4;
/** Placements for changes of several machines at once: the nodes that stay, and the nodes that join or leave. */
const WIDE_BASES = ["abc", "abc", "abcab"], WIDE_EXTRAS = ["de", "def", "def", "dede", "defd"];
/** The range for the start of a membership change, and how long it usually takes to move the partitions. */
const CHANGE_MS = [2_000, 6_000] as const, MOVING_MS = 1_500;

/** The outages that occur in every history of this kind. They never destroy data that was synced to disk. */
const OUTAGES = ["power-cut", "two-way-partition"] as const;
const OUTAGE_MS = [300, 5_000] as const;
/** The share of membership changes during which a disk is nearly full, and the maximum free space on that disk. */
const FULL_DISK_SHARE = 0.3, MAX_LEFT_BYTES = 10_000;
const OTHER_KINDS = FAULT_KINDS.filter((kind) =>
  !MEMBERSHIP.has(kind) && kind !== "address-change" && kind !== "empty-restart"
);
/** The faults that affect all nodes of a machine at once. Other faults affect individual processes. */
const MACHINE_WIDE: ReadonlySet<FaultKind> = new Set([
  ...["one-way-partition", "two-way-partition", "majority-partition", "power-cut", "pause", "stop"] as const,
  ...["clock-skew", "clock-jump", "clock-drift", "slow-disk", "no-space", "volume-outage", "wipe"] as const,
]);

/** The machines of a history, and the membership changes that operators apply to them. */
interface Fleet {
  /** The host of each node, as one letter per node. */
  readonly hosts: string;
  /** The zone of each node, as one letter per node. Defaults to `hosts`, and is ignored in histories without zones. */
  readonly zones?: string;
  readonly members: number;
  readonly changes: readonly Fault[];
  /** Whether the cluster may shrink to two machines, so that one machine has half of the clocks and of the votes. */
  readonly leavesTwo?: boolean;
  /** Whether two machines may be lost at once. */
  readonly losesTwo?: boolean;
}

/** Puts the nodes of a plan on machines, and replaces its faults. */
export function withMachines(drawn: Plan, random: SimulatedRandom): Plan {
  const wantsZones = random.chance(ZONED_SHARE);
  const draw = random.pick([drawSteady, drawGrowth, drawReplacement, drawShrinking]);
  const layout = random.pick(LAYOUTS), changeMs = random.between(...CHANGE_MS);
  const fleet = random.fork("wide").chance(WIDE_SHARE)
    ? drawWideChange(changeMs, random.fork("fleet"))
    : draw(layout, changeMs, random.fork("fleet"));
  const { hosts, zones = hosts, members, changes, losesTwo = false } = fleet;
  const isZoned = wantsZones || losesTwo;
  const needsAll = losesTwo || (!isZoned && changes.some(({ kind }) => FAULTS[kind].loses));
  const isWatched = isZoned && changes.length === 0 && random.chance(0.5);
  const quorum = needsAll || drawn.quorum.n > 3 ? { n: 3, r: 2, w: needsAll ? 3 : 2 } : drawn.quorum;
  const replacements = new Set(changes.filter(({ kind }) => kind === "replace").map(({ atMs }) => atMs)).size;
  const forMs = FOR_MS + replacements * NOTICE_MS;
  const clients = drawn.clients.map((calls) =>
    calls.map((call) => ({
      ...call,
      atMs: Math.round(call.atMs * forMs / drawn.forMs),
      quorum: needsAll ? 0 : Math.min(call.quorum, quorum.n),
    }))
  );
  const faults = [
    ...changes,
    ...drawOutages(fleet, random.fork("outages")),
    ...drawFullDisk(fleet, random.fork("disk")),
    ...isWatched ? [] : drawOthers(fleet, isZoned, random.fork("faults")),
  ].sort((a, b) => a.atMs - b.atMs);
  const plan: Plan = {
    ...drawn,
    ...{ nodes: hosts.length, members, hosts: [...hosts], quorum, clients, faults, forMs },
    ...isZoned && { zones: [...zones] },
    ...isWatched && { isWatched },
    sloppy: !needsAll && (drawn.sloppy || random.chance(0.6)),
  };
  if (needsAll || isWatched || hosts !== LOPSIDED && random.chance(0.6)) return plan;
  return random.pick([withTypes, withAtomicCalls])(plan, random.fork("calls"));
}

function drawSteady(layout: string, _atMs: number, random: SimulatedRandom): Fleet {
  const hosts = random.chance(0.3) ? LOPSIDED : layout;
  return { hosts, members: hosts.length, changes: [] };
}

/** Adds a fourth machine, `d`. Its nodes first join without data, and a rebalance then moves partitions to them. */
function drawGrowth(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const hosts = `${layout}dd`;
  const changes = [faultOf("join", atMs, nodesOn(hosts, "d"))];
  return disturb({ hosts, members: layout.length, changes }, atMs + 50, random);
}

/** Removes the fourth machine, `d`. It either leaves gracefully, or is lost and then force-removed. */
function drawShrinking(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const hosts = `${layout}dd`, kind = random.chance(0.7) ? "leave" : "force-remove";
  const fleet = { hosts, members: hosts.length, changes: [faultOf(kind, atMs, nodesOn(hosts, "d"))] };
  return kind === "leave" ? disturb(fleet, atMs, random) : fleet;
}

/** Usually disrupts the join or leave of machine `d`, by cancelling it or by losing machine `a` or `d` during it. */
function disturb(fleet: Fleet, fromMs: number, random: SimulatedRandom): Fleet {
  const atMs = fromMs + random.between(0, MOVING_MS);
  if (random.chance(0.3)) return fleet;
  if (random.chance(0.3)) {
    return { ...fleet, changes: [...fleet.changes, faultOf("cancel-change", atMs, [0])] };
  }
  const host = random.pick(["a", "d"]);
  const loss = faultOf("force-remove", atMs, nodesOn(fleet.hosts, host));
  return { ...fleet, changes: [...fleet.changes, loss], leavesTwo: host === "a" };
}

/** Loses machine `a`, and replaces it at its old addresses or at new ones. The replacement may then be lost, too. */
function drawReplacement(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const members = layout.length, heirs = [members, members + 1];
  const replace = (atMs: number, lost: readonly number[], firstHeir: number) =>
    lost.map((node, index) => faultOf("replace", atMs, [node, firstHeir + index]));
  const hosts = layout + random.pick(["aa", "dd"]), zones = `${layout}aa`;
  const changes = replace(atMs, nodesOn(layout, "a"), members);
  // The new machine may be in a different zone than the lost one. Its nodes then replace the old ones one at a time.
  if (random.chance(0.5)) return { hosts, zones: random.pick([zones, hosts]), members, changes };
  const againMs = atMs + random.between(500, NOTICE_MS);
  if (random.chance(0.3)) {
    changes.push(faultOf("force-remove", againMs, heirs));
    return { hosts, zones, members, changes, leavesTwo: true };
  }
  changes.push(...replace(againMs, heirs, members + 2));
  return { hosts: hosts + random.pick([hosts.slice(-2), "ee"]), zones: `${zones}aa`, members, changes };
}

/**
 * Lets two or three machines join or leave at once, while up to two machines are lost. Sometimes it just force-removes
 * two machines at once instead.
 */
function drawWideChange(atMs: number, random: SimulatedRandom): Fleet {
  const base = random.pick(WIDE_BASES), extra = random.pick(WIDE_EXTRAS), hosts = base + extra;
  if (random.chance(0.15) && hasMajorityWithout(hosts, "de")) {
    const changes = [faultOf("force-remove", atMs, nodesOn(hosts, "de"))];
    return { hosts, members: hosts.length, changes, losesTwo: true };
  }
  const kind = random.pick(["join", "leave"] as const);
  const members = kind === "join" ? base.length : hosts.length;
  const changes = [faultOf(kind, atMs, nodesOn(hosts, extra))];
  const survivable = ["", "", "a", "c", "d", "ab", "ac", "bc", "ad", "ce", "de"].filter((lost) =>
    hasMajorityWithout(hosts, lost) && hasMajorityWithout(hosts.slice(0, members), lost)
  );
  const lost = random.pick(survivable);
  // The faults below can be scheduled 1 ms after the change, because the fault injector holds them until it has begun.
  if (lost === "" && random.chance(0.5)) {
    changes.push(faultOf("cancel-change", atMs + 1, [0]));
  }
  let heirs = "";
  for (const host of lost) {
    const nodes = nodesOn(hosts, host);
    if (extra.includes(host) || random.chance(0.4)) {
      changes.push(faultOf("force-remove", atMs + 1, nodes));
      continue;
    }
    for (const node of nodes) {
      changes.push(faultOf("replace", atMs + 1, [node, hosts.length + heirs.length]));
      heirs += host;
    }
  }
  const leavesTwo = nodesOn(base, lost).length > 0;
  return { hosts: hosts + heirs, members, changes, leavesTwo, losesTwo: lost.length === 2 };
}

function hasMajorityWithout(hosts: string, lost: string): boolean {
  return 2 * nodesOn(hosts, lost).length < hosts.length;
}

/** Sometimes fills a machine's disk during a membership change, so that its nodes compete for the last free bytes. */
function drawFullDisk({ hosts, changes: [change] }: Fleet, random: SimulatedRandom): Fault[] {
  if (change === undefined || !random.chance(FULL_DISK_SHARE)) return [];
  const nodes = nodesOn(hosts, random.pick([...hosts]));
  return [{
    ...faultOf("no-space", change.atMs + random.between(-MOVING_MS / 2, MOVING_MS / 2), nodes),
    lastsMs: Math.round(random.between(...OUTAGE_MS)),
    amount: random.integer(MAX_LEFT_BYTES),
  }];
}

/**
 * Generates power cuts and network partitions of whole machines. If there is a membership change, there are two such
 * outages, one of them close to the change. Otherwise there are four.
 */
function drawOutages({ hosts, changes: [change] }: Fleet, random: SimulatedRandom): Fault[] {
  const times = Array.from({ length: change ? 1 : 4 }, () => random.integer(FOR_MS));
  if (change) {
    times.push(
      change.atMs + random.between(-MOVING_MS / 2, change.kind === "replace" ? NOTICE_MS : MOVING_MS),
    );
  }
  return times.map((atMs) => ({
    ...faultOf(random.pick(OUTAGES), atMs, nodesOn(hosts, random.pick([...hosts]))),
    lastsMs: Math.round(random.between(...OUTAGE_MS)),
  }));
}

/** Generates faults as for a `mixed` history, and extends each machine-wide fault to all nodes of one machine. */
function drawOthers(
  { hosts, changes, leavesTwo }: Fleet,
  isZoned: boolean,
  random: SimulatedRandom,
): Fault[] {
  const hasBigMachine = leavesTwo || hosts === LOPSIDED;
  const mayLose = !changes.some(({ kind }) => FAULTS[kind].loses);
  // If there is a membership change, use only some kinds of faults. With all of them, the change would seldom get
  // started before the faults heal.
  const kinds = OTHER_KINDS.filter((kind) =>
    kind === "clock-skew" || kind === "clock-jump"
      ? !leavesTwo
      : (mayLose || !FAULTS[kind].loses) && (changes.length === 0 || random.chance(0.4))
  );
  return drawFaults(random, { nodes: hosts.length, forMs: FOR_MS, kinds }).map((fault) => {
    const { kind } = fault;
    if (!MACHINE_WIDE.has(kind) || FAULTS[kind].loses && !isZoned) return fault;
    const nodes = nodesOn(hosts, hosts[random.pick(fault.nodes)]!);
    // Partition a large machine only from its peers (`amount: 0`), and not from the clients. Its nodes may keep a
    // majority and so not notice the partition, but `checkers/unanswered.ts` expects a fully isolated node to notice.
    return { ...fault, nodes, ...hasBigMachine && kind.endsWith("-way-partition") && { amount: 0 } };
  });
}

function nodesOn(hosts: string, names: string): number[] {
  return [...hosts].flatMap((host, node) => names.includes(host) ? [node] : []);
}

function faultOf(kind: FaultKind, atMs: number, nodes: readonly number[]): Fault {
  return { kind, atMs: Math.round(atMs), lastsMs: 1, nodes, amount: 0, draw: Math.round(atMs) };
}
