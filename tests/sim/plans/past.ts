/** Decides which histories begin with a past (`../past.ts`), and which of their faults aim at it. */

import { type Fault, FAULTS } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/** The share of histories with a past, among those in which it matters. The others test new and empty clusters. */
const PAST_SHARE = 2 / 3;

/** Whether a plan has damage, restores or membership changes. */
export function needsPast({ faults }: Plan): boolean {
  return faults.some(({ kind }) => FAULTS[kind].loses || FAULTS[kind].isMembership);
}

/** Gives a past to most of the plans that need one. */
export function withPast(plan: Plan, random: SimulatedRandom): Plan {
  return needsPast(plan) && random.chance(PAST_SHARE) ? { ...plan, hasPast: true } : plan;
}

/** Whether a fault hits a block with removal markers instead of a random place. Those with an even `draw` do. */
export function isAimed({ hasPast = false, engine }: Plan, { kind, draw }: Fault): boolean {
  return hasPast && engine === "lsm" && (kind === "bit-rot" || kind === "bad-sector") && draw % 2 === 0;
}
