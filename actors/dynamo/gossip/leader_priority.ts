/**
 * Which owner should lead a partition. The paper has no leaders, but it also prefers fast nodes (section 5).
 *
 * The problem: the first owner may be stopping, slow, or on another continent.
 *
 * The naive attempt: each node chooses the owner that answers it fastest. Then the nodes disagree, and their leaders
 * take the term from each other.
 *
 * The idea: each member judges only itself, and gossip spreads its judgement. So all nodes sort the owners by the same
 * figures, without an election. A disagreement ends with the next gossip, and terms keep it safe meanwhile. A member
 * that is too starved to gossip is bypassed like an unreachable one (`actors/coordinator/atomic/leader_router.ts`).
 */

import { constant, noneAs, u16, variants } from "../../../storage/util/binary.ts";

/** The reasons for which a member would rather not lead. Gossip sends the position, so only append to the list. */
export const DEMOTION_REASONS = ["starting", "slow", "slow-disk", "stopping", "failing-store"] as const;
/** Why a member would rather not lead. */
export type DemotionReason = typeof DEMOTION_REASONS[number];

/** A member with a heavier reason has a weaker claim to lead. */
const WEIGHTS: Record<DemotionReason, number> = {
  "starting": 1,
  "slow": 2,
  "slow-disk": 3,
  "failing-store": 4,
  "stopping": 5,
};

/** What a member says about itself. */
export interface LeaderPriority {
  /** Absent if the member is well. */
  readonly demotionReason?: DemotionReason | undefined;
  /** The round trip in which it reaches a majority of the owners of its typical partition. Absent if that is short. */
  readonly distanceMs?: number | undefined;
}

/** The layouts of the fields of a {@link LeaderPriority}. */
export const leaderPriorityFields = {
  demotionReason: {
    ...variants(...[undefined, ...DEMOTION_REASONS].map((reason) => constant(reason))),
    isOptional: true,
  },
  distanceMs: noneAs(u16, undefined, 0),
};

/**
 * An owner is far if its distance is more than twice the median of the owners, plus this. The nearest owner cannot be
 * the measure: when it restarts, it has no distance yet. That would move a partition between two other owners, which
 * know of no leadership transfer.
 */
export const FAR_MS = 30;

/**
 * Sorts owners by their claim to lead. Owners of equal priority keep their order.
 *
 * @example
 * ```ts
 * import { rankLeaders, type LeaderPriority } from "./leader_priority.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const priorities: LeaderPriority[] = [
 *   { demotionReason: "stopping" },
 *   { distanceMs: 140 },
 *   { distanceMs: 30 },
 *   { distanceMs: 20 },
 * ];
 * assertEquals(rankLeaders([0, 1, 2, 3], (owner) => priorities[owner]!), [2, 3, 1, 0]);
 * ```
 */
export function rankLeaders<T>(
  owners: readonly T[],
  leaderPriorityOf: (owner: T) => LeaderPriority,
): readonly T[] {
  if (owners.every((owner) => !isWorse(leaderPriorityOf(owner), TOP_PRIORITY))) return owners;
  const distancesMs = owners.map((owner) => leaderPriorityOf(owner).distanceMs ?? 0).sort((a, b) => a - b);
  const maxMs = 2 * distancesMs[owners.length >> 1]! + FAR_MS;
  const costOf = (priority: LeaderPriority) =>
    2 * weightOf(priority) + Number((priority.distanceMs ?? 0) > maxMs);
  return owners.toSorted((a, b) => costOf(leaderPriorityOf(a)) - costOf(leaderPriorityOf(b)));
}

/** A member that is well and near. */
export const TOP_PRIORITY: LeaderPriority = {};

/** Whether `a` gives a member a weaker claim than `b`. */
export function isWorse(a: LeaderPriority, b: LeaderPriority): boolean {
  return a.demotionReason === b.demotionReason
    ? (a.distanceMs ?? 0) > (b.distanceMs ?? 0)
    : weightOf(a) > weightOf(b);
}

export function isSamePriority(a: LeaderPriority, b: LeaderPriority): boolean {
  return !isWorse(a, b) && !isWorse(b, a);
}

function weightOf({ demotionReason }: LeaderPriority): number {
  return demotionReason === undefined ? 0 : WEIGHTS[demotionReason];
}
