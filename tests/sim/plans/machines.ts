/**
 * Histories of machines with several nodes. These nodes share a host name, a clock and a disk. They lose power, are cut
 * off and are lost together, and operators add, replace and remove all of them in one change. A wide change adds or
 * removes two or three machines at once.
 *
 * If each machine is a zone, one machine may lose its data. Without zones it may hold two replicas of a key. Then only
 * one node loses data, unless every write needs all three replicas. The loss of two machines needs both.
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

/** These histories have more nodes than others, so they are shorter. Noticing a loss takes a few seconds. */
const FOR_MS = 16_000, NOTICE_MS = 5_000;
/** The host of each node. Any two machines have a majority of the nodes. */
const LAYOUTS = ["abcab", "abcab", "abcabc"];
/** One machine has a majority of the nodes, but only one of three clocks. */
const LOPSIDED = "abcaa";
const ZONED_SHARE = 0.75;
const WIDE_SHARE = 0.4;
/** The hosts of the nodes that stay in a wide change, and of those that come or go. */
const WIDE_BASES = ["abc", "abc", "abcab"], WIDE_EXTRAS = ["de", "def", "def", "dede", "defd"];
/** The earliest and the latest start of a membership change, and how long its partitions usually move. */
const CHANGE_MS = [2_000, 6_000] as const, MOVING_MS = 1_500;

/** Every history has these faults. They leave a disk as it was synced. */
const OUTAGES = ["power-cut", "two-way-partition"] as const;
const OUTAGE_MS = [300, 5_000] as const;
/** The share of the changes that meet a nearly full disk, and the most space that it has left. */
const FULL_DISK_SHARE = 0.3, MAX_LEFT_BYTES = 10_000;
const OTHER_KINDS = FAULT_KINDS.filter((kind) =>
  !MEMBERSHIP.has(kind) && kind !== "address-change" && kind !== "empty-restart"
);
/** These faults hit all nodes of a machine. The others hit one process. */
const MACHINE_WIDE: ReadonlySet<FaultKind> = new Set([
  ...["one-way-partition", "two-way-partition", "majority-partition", "power-cut", "pause", "stop"] as const,
  ...["clock-skew", "clock-jump", "clock-drift", "slow-disk", "no-space", "volume-outage", "wipe"] as const,
]);

/** The machines of a history, and what operators do with them. */
interface Fleet {
  /** One letter for each node: its host. */
  readonly hosts: string;
  /** One letter for each node: its zone, if the history has zones. Default: its host. */
  readonly zones?: string;
  readonly members: number;
  readonly changes: readonly Fault[];
  /** Whether only two machines may be left. Then one of them has half of the clocks and of the votes. */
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

/** The nodes of a fourth machine are staged, and then filled. */
function drawGrowth(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const hosts = `${layout}dd`;
  const changes = [faultOf("join", atMs, nodesOn(hosts, "d"))];
  return disturb({ hosts, members: layout.length, changes }, atMs + 50, random);
}

/** The fourth machine leaves, or is lost and removed. */
function drawShrinking(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const hosts = `${layout}dd`, kind = random.chance(0.7) ? "leave" : "force-remove";
  const fleet = { hosts, members: hosts.length, changes: [faultOf(kind, atMs, nodesOn(hosts, "d"))] };
  return kind === "leave" ? disturb(fleet, atMs, random) : fleet;
}

/** Most changes of the machine `d` are cancelled, or meet the loss of this machine or of another one. */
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

/** The machine `a` is lost, and replaced at its old addresses or at new ones. The new machine may be lost, too. */
function drawReplacement(layout: string, atMs: number, random: SimulatedRandom): Fleet {
  const members = layout.length, heirs = [members, members + 1];
  const replace = (atMs: number, lost: readonly number[], firstHeir: number) =>
    lost.map((node, index) => faultOf("replace", atMs, [node, firstHeir + index]));
  const hosts = layout + random.pick(["aa", "dd"]), zones = `${layout}aa`;
  const changes = replace(atMs, nodesOn(layout, "a"), members);
  // In another zone, the nodes are replaced one after the other.
  if (random.chance(0.5)) return { hosts, zones: random.pick([zones, hosts]), members, changes };
  const againMs = atMs + random.between(500, NOTICE_MS);
  if (random.chance(0.3)) {
    changes.push(faultOf("force-remove", againMs, heirs));
    return { hosts, zones, members, changes, leavesTwo: true };
  }
  changes.push(...replace(againMs, heirs, members + 2));
  return { hosts: hosts + random.pick([hosts.slice(-2), "ee"]), zones: `${zones}aa`, members, changes };
}

/** Two or three machines join or leave at once, and up to two machines are lost meanwhile. Or two are force-removed. */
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
  // The nemesis delays the following faults until the change has begun.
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

/** During some changes, the nodes of a machine compete for the last bytes of its disk. */
function drawFullDisk({ hosts, changes: [change] }: Fleet, random: SimulatedRandom): Fault[] {
  if (change === undefined || !random.chance(FULL_DISK_SHARE)) return [];
  const nodes = nodesOn(hosts, random.pick([...hosts]));
  return [{
    ...faultOf("no-space", change.atMs + random.between(-MOVING_MS / 2, MOVING_MS / 2), nodes),
    lastsMs: Math.round(random.between(...OUTAGE_MS)),
    amount: random.integer(MAX_LEFT_BYTES),
  }];
}

/** Machines lose power or are cut off: one while partitions move, or several if the members do not change. */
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

/** Draws faults as in a mixed history, and spreads them over the machines that they hit. */
function drawOthers(
  { hosts, changes, leavesTwo }: Fleet,
  isZoned: boolean,
  random: SimulatedRandom,
): Fault[] {
  const hasBigMachine = leavesTwo || hosts === LOPSIDED;
  const mayLose = !changes.some(({ kind }) => FAULTS[kind].loses);
  // With all kinds at once, a change would seldom begin before everything heals.
  const kinds = OTHER_KINDS.filter((kind) =>
    kind === "clock-skew" || kind === "clock-jump"
      ? !leavesTwo
      : (mayLose || !FAULTS[kind].loses) && (changes.length === 0 || random.chance(0.4))
  );
  return drawFaults(random, { nodes: hosts.length, forMs: FOR_MS, kinds }).map((fault) => {
    const { kind } = fault;
    if (!MACHINE_WIDE.has(kind) || FAULTS[kind].loses && !isZoned) return fault;
    const nodes = nodesOn(hosts, hosts[random.pick(fault.nodes)]!);
    // Nodes that keep a majority cannot notice that they are cut off, which `unanswered.ts` would demand.
    return { ...fault, nodes, ...hasBigMachine && kind.endsWith("-way-partition") && { amount: 0 } };
  });
}

function nodesOn(hosts: string, names: string): number[] {
  return [...hosts].flatMap((host, node) => names.includes(host) ? [node] : []);
}

function faultOf(kind: FaultKind, atMs: number, nodes: readonly number[]): Fault {
  return { kind, atMs: Math.round(atMs), lastsMs: 1, nodes, amount: 0, draw: Math.round(atMs) };
}
