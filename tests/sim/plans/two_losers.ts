/**
 * Plans histories in which two members repeatedly lose their data, together or in turn, while other members join and
 * leave. Every write needs all three replicas, so at least one node that acknowledged it keeps its disk, and no
 * acknowledged write may be lost.
 *
 * In half of these histories, the cluster begins with old data (`../past.ts`), and most faults corrupt a block of an
 * SSTable instead of wiping the disk. The damaged copy is then repaired while another owner has lost data too, and
 * still no deleted key may reappear.
 */

import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/**
 * Nodes 0 and 1 lose their data, node 2 may leave, and nodes 4 and 5 may join. Node 3 always stays, because the leave
 * may finish before both joins, and otherwise only nodes 0 and 1 would then hold copies.
 */
const LOSERS = 2, LEAVER = 2, MEMBERS = 4, NODES = 6;
/** The range for the interval between two rounds of data loss. A round may also start a membership change. */
const ROUND_MS = [3_000, 8_000] as const;
/** Both nodes lose their data within this time, which is about as long as a backfill or a partition move takes. */
const TOGETHER_MS = 3_000;
/** The range for the duration of an fsync. Slow disks make a backfill overlap with the next loss of data. */
const SYNC_MS = [1, 60] as const;
/** The calls on each key are spread over this many keys, so that a later write seldom hides a lost one. */
const SPREAD = 4;

/** Sets W = N = 3, and replaces the plan's faults with data losses and membership changes. */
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
    // An even `draw` directs the damage at an SSTable block (see `isAimed`). Damage at a random position could destroy
    // a log, and deleted keys would then be allowed to reappear.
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
