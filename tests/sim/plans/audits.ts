/** Plans when the readers of many keys audit the bank; see `../audits/audits.ts`. */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { Plan } from "./plan.ts";

export const READER_NAMES = [
  "list",
  "reverse list",
  "tagged list",
  "keys",
  "getMany",
  "linearizable getMany",
  "MGET",
  "KEYS",
  "JSON export",
  "Redis export",
] as const;

export type ReaderName = (typeof READER_NAMES)[number];

/** The counts of the reads of each kind that were judged, and of all that failed or promised nothing. */
export const AUDIT_FIGURES: readonly (`judged ${ReaderName}` | "unjudged audits")[] = [
  ...READER_NAMES.map((name) => `judged ${name}` as const),
  "unjudged audits",
];

export interface PlannedAudit {
  readonly atMs: number;
  /** They all begin at once. */
  readonly readers: readonly ReaderName[];
}

const AUDITS = 3;
/** With more, one reader's pause would protect most of the others. */
const READERS_AT_ONCE = 3;
/** An audit begins at most this long before or after the beginning of a fault or a membership change. */
const [BEFORE_MS, AFTER_MS] = [60, 1_500];

/** A history with backups gets no audits: each counts the tellers' transfers, and would miss some among the other's. */
export function withAudits(plan: Plan, random: SimulatedRandom): Plan {
  if (plan.backupsAtMs !== undefined) return plan;
  const drawMs = (): number => {
    if (plan.faults.length === 0) return random.integer(plan.forMs);
    const offsetMs = random.chance(0.5) ? -random.integer(BEFORE_MS) : random.integer(AFTER_MS);
    return Math.max(0, Math.round(random.pick(plan.faults).atMs) + offsetMs);
  };
  const audits = Array.from({ length: AUDITS }, () => ({
    atMs: drawMs(),
    readers: Array.from({ length: READERS_AT_ONCE }, () => random.pick(READER_NAMES)),
  }));
  return { ...plan, audits: audits.sort((a, b) => a.atMs - b.atMs) };
}
