/** Plans the backup sets of a history; see `../backups/backup_sets.ts`. */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

/** The share of histories that take backups. Restoring a set costs about as much as a history. */
const SHARE = 0.4;
const SETS = 2;
/** A set begins at most this long before or after the beginning of a fault or a membership change. */
const [BEFORE_MS, AFTER_MS] = [100, 1_500];

export function withBackups(plan: Plan, random: SimulatedRandom): Plan {
  if (!random.chance(SHARE)) return plan;
  const drawMs = () => {
    if (plan.faults.length === 0 || random.chance(0.25)) return random.integer(plan.forMs);
    const offsetMs = random.chance(0.5) ? -random.integer(BEFORE_MS) : random.integer(AFTER_MS);
    return Math.max(0, Math.round(random.pick(plan.faults).atMs) + offsetMs);
  };
  return { ...plan, backupsAtMs: Array.from({ length: SETS }, drawMs).sort((a, b) => a - b) };
}
