/**
 * Measures which combinations of faults occur in generated plans. A simulator might inject every kind of fault, and yet
 * never inject two particular kinds together, which would leave that combination untested.
 */

import { type Fault, type FaultKind, MEMBERSHIP } from "../../../storage/env/simulated/faults.ts";
import type { FaultLogEntry } from "../../../net/test_cluster/nemesis.ts";
import { isAimed } from "../plans/past.ts";
import type { Plan } from "../plans/plan.ts";

/** Groups of related faults. Each group should coincide with each kind of membership change in some plan. */
export const GROUPS: Readonly<Record<string, readonly FaultKind[]>> = {
  "a bad network": [
    "message-loss",
    "message-delay",
    "message-duplication",
    "message-reordering",
    "connection-reset",
    "reset-before-accept",
    "nat-timeout",
  ],
  "a partition": [
    "one-way-partition",
    "two-way-partition",
    "majority-partition",
    "ring-partition",
    "bridge-partition",
  ],
  "a kill": ["kill", "power-cut", "cluster-power-cut", "stop", "address-change", "empty-restart"],
  "a crash": ["actor-crash"],
  "a pause": ["pause", "slow-node"],
  "clock faults": ["clock-skew", "clock-jump", "clock-drift"],
  "a disk fault": ["slow-disk", "no-space", "sync-error", "write-error", "short-write", "read-error"],
  "an unreadable disk": ["bad-sector", "volume-outage"],
  "no file descriptor left": ["no-descriptor"],
  "a lying disk": ["bit-flip", "misdirected-read", "misdirected-write", "bit-rot", "wipe", "disk-rollback"],
};

/** Faults that keep their node down for as long as they last. */
const AWAY: ReadonlySet<FaultKind> = new Set([
  "kill",
  "power-cut",
  "stop",
  "address-change",
  "wipe",
  "disk-rollback",
  "bit-rot",
]);
/** How long a membership change usually takes without faults. */
const CHANGE_MS = 3_000;
/** A join before this time counts as part of setting up the cluster, which has no data to move yet. */
const FOUNDED_MS = 3_000;
/** A node that is down for at least this long counts as "a long absence". */
const LONG_MS = 10_000;
/** After this time the other nodes have noticed that a node is down, and keep hints for it. */
const NOTICED_MS = 3_000;

/** The combinations of faults and conditions, called traits, each of which should occur in some generated plan. */
export const TRAITS: readonly string[] = [
  ...[...MEMBERSHIP].flatMap((kind) => Object.keys(GROUPS).map((group) => `${kind} during ${group}`)),
  "a newcomer dies while it copies",
  "a member dies while it hands over",
  "a bystander dies while partitions move",
  "another change is asked for while one is under way",
  "a long absence",
  "a long absence while members change",
  "hint stores that are soon full",
  "hint stores that are soon full while members change",
  "lists of missed keys that are soon full",
  "a past",
  "a past while members change",
  "a restore after a past",
  "damaged removal markers",
  "damaged removal markers while members change",
];

/** The {@link TRAITS} that a plan has. */
export function traitsOf(plan: Plan): Set<string> {
  const traits = new Set<string>();
  const changes = plan.faults.filter(({ kind, atMs }) =>
    MEMBERSHIP.has(kind) && (kind !== "join" || atMs >= FOUNDED_MS)
  );
  for (const change of changes) {
    for (const [group, kinds] of Object.entries(GROUPS)) {
      const meets = plan.faults.some((fault) => kinds.includes(fault.kind) && overlaps(change, fault));
      if (meets) traits.add(`${change.kind} during ${group}`);
    }
    for (const death of deathsIn(plan, change)) traits.add(roleOf(change, death));
    if (changes.some((other) => other.atMs > change.atMs && other.atMs < change.atMs + CHANGE_MS)) {
      traits.add("another change is asked for while one is under way");
    }
  }
  const during = (what: string) => {
    traits.add(what);
    if (changes.length > 0) traits.add(`${what} while members change`);
  };
  if (plan.faults.some(({ kind, lastsMs }) => AWAY.has(kind) && lastsMs >= LONG_MS)) during("a long absence");
  const isNoticed = plan.faults.some(({ kind, lastsMs }) => AWAY.has(kind) && lastsMs >= NOTICED_MS);
  const canFill = plan.hintBytes > 0 && plan.members > plan.quorum.n && isNoticed;
  if (canFill) during("hint stores that are soon full");
  if (isNoticed && (plan.missedKeysBytes ?? Infinity) < 1_000) {
    traits.add("lists of missed keys that are soon full");
  }
  if (plan.hasPast) during("a past");
  if (plan.hasPast && plan.faults.some(({ kind }) => kind === "disk-rollback")) {
    traits.add("a restore after a past");
  }
  if (plan.faults.some((fault) => isAimed(plan, fault))) during("damaged removal markers");
  return traits;
}

function overlaps({ atMs }: Fault, other: Fault): boolean {
  return other.atMs < atMs + CHANGE_MS && other.atMs + other.lastsMs > atMs;
}

/** Returns the nodes that go down while a membership change is probably still in progress. */
function deathsIn({ faults }: Plan, change: Fault): number[] {
  return faults
    .filter(({ kind, atMs }) => AWAY.has(kind) && atMs > change.atMs && atMs < change.atMs + CHANGE_MS)
    .flatMap(({ nodes }) => nodes);
}

function roleOf({ kind, nodes }: Fault, death: number): string {
  const newcomer = kind === "join" ? nodes[0] : nodes[1];
  if (death === newcomer) return "a newcomer dies while it copies";
  return (kind === "leave" || kind === "replace-running") && death === nodes[0]
    ? "a member dies while it hands over"
    : "a bystander dies while partitions move";
}

/** Count how many of the plans have each trait, in the order of {@link TRAITS}. */
export function census(plans: Iterable<Plan>): Map<string, number> {
  const counts = new Map(TRAITS.map((trait) => [trait, 0]));
  for (const plan of plans) {
    for (const trait of traitsOf(plan)) counts.set(trait, (counts.get(trait) ?? 0) + 1);
  }
  return counts;
}

/** The entries in the fault log which show that the cluster has accepted a membership change. */
const BEGINS: ReadonlySet<string> = new Set(["is a member", "leaves", "is removed", "rebalances"]);
/**
 * Counts the faults that took nodes down during a membership change which completed nevertheless. `endsMs` lists the
 * times at which changes completed.
 */
export function resumedMoves(faultLog: readonly FaultLogEntry[], endsMs: readonly number[]): number {
  const begins = faultLog.filter(({ what, atMs }) => BEGINS.has(what) && atMs >= FOUNDED_MS);
  const isInFlight = (atMs: number) =>
    endsMs.some((endMs) => {
      const beganMs = begins.findLast((begun) => begun.atMs < endMs)?.atMs ?? endMs;
      return beganMs < atMs && atMs < endMs;
    });
  return faultLog.filter(({ fault, atMs }) =>
    fault !== undefined && (AWAY.has(fault.kind) || fault.kind === "cluster-power-cut") && isInFlight(atMs)
  ).length;
}
