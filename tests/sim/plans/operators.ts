/**
 * Plans histories in which several operators change the membership concurrently, while messages are lost and members
 * stop responding. Clients write just enough data for partition moves to have something to copy.
 *
 * The aim is to provoke a Paxos vote that chooses two different rings. That could happen only if two members propose
 * different rings, and one of them falls silent between the phases of its ballot. So slow disks prolong the votes, and
 * the faults target the members that propose.
 */

import { type Fault, type FaultKind, FAULTS } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/** How many members may leave, and how many machines may join. */
const LEAVERS = 2;
const NEWCOMERS = 2;
/** The range for the interval between rounds of membership changes. A round's changes start within `TOGETHER_MS`. */
const ROUND_MS = [1_500, 4_000] as const;
const TOGETHER_MS = 1_500;
/** The range for the duration of an fsync. Slow syncs prolong votes, because a vote needs several of them. */
const SYNC_MS = [5, 200] as const;
/** Only one in this many of the generated calls is kept, because these histories need little data. */
const CALL_EVERY = 4;

/** `SILENCES` are faults that make one member unresponsive, and `NOISES` are faults that affect all messages. */
const SILENCES = ["kill", "power-cut", "pause", "one-way-partition", "two-way-partition"] as const;
const NOISES = [
  "message-loss",
  "connection-reset",
  "message-delay",
  "message-duplication",
  "message-reordering",
] as const;
/** The range for the duration of the faults that disrupt a round of membership changes. */
const OBSTACLE_MS = [50, 3_000] as const;
/**
 * Message faults (`NOISES`) are made this many times more severe than in other histories, and shorter by this factor.
 */
const WORSE = 5;

/** Thins out the calls of a plan, and replaces its faults with membership changes and faults that disrupt them. */
export function withOperators(plan: Plan, random: SimulatedRandom): Plan {
  const members = Math.max(3, plan.quorum.n) + LEAVERS;
  const nodes = members + NEWCOMERS;
  const everyone = Array.from({ length: nodes }, (_, index) => index);
  const faults: Fault[] = [];
  const push = (kind: FaultKind, atMs: number, of: readonly number[], lastsMs = 1, amount = 0) =>
    faults.push({
      ...{ kind, atMs: Math.round(atMs), lastsMs: Math.round(lastsMs), nodes: of },
      ...{ amount, draw: random.integer(2 ** 31) },
    });
  const syncMs = random.between(...SYNC_MS);
  for (const node of everyone) push("slow-disk", 0, [node], plan.forMs, syncMs);

  // If a machine is lost, no membership change is cancelled, because the machine would then have to be removed again.
  const loss = random.chance(0.5)
    ? random.pick(["force-remove", "replace", "replace-running"] as const)
    : null;
  const leavers = everyone.slice(0, LEAVERS);
  const newcomers = everyone.slice(members);
  if (loss !== null) {
    const [lost, heir] = [leavers.shift()!, newcomers.shift()!];
    push(loss, random.between(0, plan.forMs / 2), loss === "force-remove" ? [lost] : [lost, heir]);
  }
  for (let atMs = random.between(...ROUND_MS); atMs < plan.forMs; atMs += random.between(...ROUND_MS)) {
    const within = () => atMs + random.between(0, TOGETHER_MS);
    push("leave", within(), [random.pick(leavers)]);
    push("join", within(), [random.pick(newcomers)]);
    const operator = random.integer(members);
    if (loss === null) push("cancel-change", within(), [operator]);
    push(
      random.pick(SILENCES),
      within(),
      [random.chance(0.5) ? operator : random.pick(leavers)],
      random.between(...OBSTACLE_MS),
    );
    const noise = random.pick(NOISES);
    push(
      noise,
      within(),
      [],
      random.between(...OBSTACLE_MS) / WORSE,
      random.next() * FAULTS[noise].amount[1] * WORSE,
    );
  }
  push("rebalance", random.between(0, plan.forMs / 2), [random.integer(members)]);
  const clients = plan.clients.map((calls) => calls.filter((_, index) => index % CALL_EVERY === 0));
  return { ...plan, nodes, members, clients, faults: faults.sort((a, b) => a.atMs - b.atMs) };
}
