/**
 * Decides which owner should lead a partition. The Dynamo paper has no leaders, but it also prefers fast nodes (section
 * 5).
 *
 * The problem: the first owner may be stopping, slow, or on another continent.
 *
 * The naive attempt: each node chooses the owner that answers it fastest. Then the nodes disagree, and the competing
 * leaders keep preempting each other.
 *
 * The idea: each member judges only itself, and gossip spreads its judgement. So all nodes sort the owners by the same
 * figures, without an election. Any disagreement ends with the next gossip round, and terms guarantee safety in the
 * meantime. A member that is too overloaded to gossip is bypassed like an unreachable one
 * (`actors/coordinator/atomic/leader_router.ts`).
 */

import { constant, noneAs, u16, variants } from "../../../storage/util/binary.ts";

/**
 * The reasons why a member should not be chosen as leader. Gossip sends a reason as its index, so only append to this
 * list.
 */
export const DEMOTION_REASONS = ["starting", "slow", "slow-disk", "stopping", "failing-store"] as const;
/** Why a member should not be chosen as leader. */
export type DemotionReason = typeof DEMOTION_REASONS[number];

/** The severity of each demotion reason. Members with a higher weight rank lower as candidates for leader. */
const WEIGHTS: Record<DemotionReason, number> = {
  "starting": 1,
  "slow": 2,
  "slow-disk": 3,
  "failing-store": 4,
  "stopping": 5,
};

/** A member's own assessment of how suitable it is as a leader, spread by gossip. */
export interface LeaderPriority {
  /** Why the member should not be chosen as leader. Absent if the member is healthy. */
  readonly demotionReason?: DemotionReason | undefined;
  /** The member's round-trip time to a majority of the owners of a typical partition. Absent if this time is short. */
  readonly distanceMs?: number | undefined;
}

/** The binary layouts of the fields of a {@link LeaderPriority}. */
export const leaderPriorityFields = {
  demotionReason: {
    ...variants(...[undefined, ...DEMOTION_REASONS].map((reason) => constant(reason))),
    isOptional: true,
  },
  distanceMs: noneAs(u16, undefined, 0),
};

/**
 * An owner counts as far away, and ranks lower as a leader, if its `distanceMs` exceeds twice the owners' median plus
 * this margin. So one owner's new distance can move leadership between two others
 * (`actors/coordinator/atomic/leadership_transfer.ts`). All releases must rank alike, or they would choose different
 * leaders during an upgrade.
 */
export const FAR_MS = 30;

/**
 * Sorts owners so that the most suitable leader comes first. Owners of equal priority keep their order.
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

/** The highest leader priority: that of a healthy member with a short round-trip time to the other owners. */
export const TOP_PRIORITY: LeaderPriority = {};

/** Whether priority `a` makes a member less suitable as a leader than priority `b`. */
export function isWorse(a: LeaderPriority, b: LeaderPriority): boolean {
  return a.demotionReason === b.demotionReason
    ? (a.distanceMs ?? 0) > (b.distanceMs ?? 0)
    : weightOf(a) > weightOf(b);
}

export function isSamePriority(a: LeaderPriority, b: LeaderPriority): boolean {
  return !isWorse(a, b) && !isWorse(b, a);
}

/**
 * A member that has just restarted has not measured its distance yet, and announces none. It is still as far away as it
 * was, so it keeps its `last` distance. Otherwise each restart would move the median, and move it back a second later.
 */
export function withLastDistance<T extends LeaderPriority>(announced: T, last: LeaderPriority): T {
  if (!isUnmeasured(announced) || last.distanceMs === undefined) return announced;
  return { ...announced, distanceMs: last.distanceMs };
}

function isUnmeasured({ demotionReason, distanceMs }: LeaderPriority): boolean {
  return demotionReason === "starting" && distanceMs === undefined;
}

function weightOf({ demotionReason }: LeaderPriority): number {
  return demotionReason === undefined ? 0 : WEIGHTS[demotionReason];
}
