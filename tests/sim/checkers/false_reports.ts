/**
 * Checks that no node reports lost data while some copy of each partition must be intact. A report is tolerated as soon
 * as the faults could have harmed every copy of one partition, whenever they happen and whatever they hit.
 */

import { FAULTS, losersOf } from "../../../storage/env/simulated/faults.ts";
import type { Plan } from "../plans/plan.ts";
import type { Violation } from "./evidence.ts";

/** `reports` says when which node has marked a loss. */
export function noFalseReports(
  { faults, members, quorum }: Pick<Plan, "faults" | "members" | "quorum">,
  reports: readonly string[],
): Violation[] {
  const losers = new Set(faults.filter(({ kind }) => FAULTS[kind].loses).flatMap(losersOf));
  const leavers = new Set(faults.filter(({ kind }) => kind === "leave").flatMap(({ nodes }) => nodes));
  // Nodes that join do not count, because the join may fail. A lost member counts as an owner, and as a loser.
  const fewestCopies = Math.max(1, Math.min(quorum.n, members - leavers.size));
  if (losers.size >= fewestCopies) return [];
  return reports.map((detail) => ({ checker: "a loss is reported although a copy is intact", detail }));
}
