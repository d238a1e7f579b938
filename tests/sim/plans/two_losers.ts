/**
 * Histories in which two members lose their stores again and again, at the same time or in turn, while other members
 * join and leave. Every write needs all three replicas. So one of the nodes that acknowledged it keeps its disk, and
 * no acknowledged write may be lost.
 *
 * In half of these histories the cluster has a past, and most losses are holes in tables instead. A copy with a hole is
 * then repaired while another owner has lost data too, and still no deleted key may return.
 */

import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/**
 * Nodes 0 and 1 lose their stores. Node 2 may leave, and nodes 4 and 5 join. Node 3 always stays: the leave may
 * overtake both joins, and then only the losers would have copies (seed 9701253).
 */
const LOSERS = 2, LEAVER = 2, MEMBERS = 4, NODES = 6;
/** The shortest and the longest time between two rounds of losses. A round may come with a membership change. */
const ROUND_MS = [3_000, 8_000] as const;
/** The losses of a round happen within this time. Backfills and moves take about as long. */
const TOGETHER_MS = 3_000;
/** The shortest and the longest duration of a sync. Slow disks make backfills overlap with the next loss. */
const SYNC_MS = [1, 60] as const;
/** Each drawn key becomes this many keys. So a lost write is seldom hidden by a later write of its key. */
const SPREAD = 4;

/** Let all writes need three replicas, and replace all faults by losses and membership changes. */
export function withTwoLosers(plan: Plan, random: SimulatedRandom): Plan {
  const faults: Fault[] = [];
  const push = (kind: FaultKind, atMs: number, node: number, lastsMs = 1, amount = 0) =>
    faults.push({
      ...{ kind, atMs: Math.round(atMs), lastsMs: Math.round(lastsMs), nodes: [node] },
      ...{ amount, draw: random.integer(2 ** 31) },
    });
  for (let node = 0; node < NODES; node++) push("slow-disk", 0, node, plan.forMs, random.between(...SYNC_MS));
  const changes: [FaultKind, number][] = [["join", MEMBERS], ["leave", LEAVER], ["join", MEMBERS + 1]];
  for (let atMs = random.between(...ROUND_MS); atMs < plan.forMs; atMs += random.between(...ROUND_MS)) {
    const change = random.chance(0.7) ? changes.shift() : undefined;
    if (change) push(change[0], atMs, change[1]);
    for (let node = 0; node < LOSERS; node++) {
      push("wipe", atMs + random.between(0, TOGETHER_MS), node, random.between(10, 500));
    }
  }
  const holes = random.fork("holes");
  const hasHoles = plan.engine === "lsm" && holes.chance(0.5);
  for (const [index, fault] of hasHoles ? faults.entries() : []) {
    if (fault.kind !== "wipe" || fault.nodes[0] === 1 && holes.chance(0.5)) continue;
    // The even `draw` aims at a block. A random bit could destroy a log, and then deleted keys may return.
    faults[index] = { ...fault, kind: "bit-rot", draw: fault.draw & ~1 };
  }
  const clients = plan.clients.map((calls) =>
    calls.map((call) => ({ ...call, quorum: 0, key: call.key * SPREAD + random.integer(SPREAD) }))
  );
  return {
    ...plan,
    ...hasHoles && { hasPast: true },
    ...{ nodes: NODES, members: MEMBERS, quorum: { n: 3, r: 2, w: 3 }, sloppy: false },
    ...{ keys: plan.keys * SPREAD, clients, faults: faults.sort((a, b) => a.atMs - b.atMs) },
  };
}
