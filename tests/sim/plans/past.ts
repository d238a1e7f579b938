/** Decides which histories begin with old data (a "past", see `../past.ts`), and which disk faults target that data. */

import { type Fault, FAULTS } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/** Of the histories for which old data matters, this share begins with it. The others test new, empty clusters. */
const PAST_SHARE = 2 / 3;

/** Whether old data matters for a plan, which is the case if it has disk damage, restores or membership changes. */
export function needsPast({ faults }: Plan): boolean {
  return faults.some(({ kind }) => FAULTS[kind].loses || FAULTS[kind].isMembership);
}

/**
 * Makes most plans with disk damage, restores or membership changes begin with a cluster that already holds compacted
 * and deleted keys, instead of an empty one.
 */
export function withPast(plan: Plan, random: SimulatedRandom): Plan {
  return needsPast(plan) && random.chance(PAST_SHARE) ? { ...plan, hasPast: true } : plan;
}

/**
 * Whether a disk fault targets the LSM tree's removal markers for old deleted keys, instead of a random position. Half
 * of the flipped bits and bad sectors do, namely those whose random number `draw` is even.
 */
export function isAimed({ hasPast = false, engine }: Plan, { kind, draw }: Fault): boolean {
  return hasPast && engine === "lsm" && (kind === "bit-rot" || kind === "bad-sector") && draw % 2 === 0;
}
