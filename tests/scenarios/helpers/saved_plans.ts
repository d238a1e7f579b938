/** Helpers for regression tests that replay a plan: the client calls and the faults of one simulated history. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { explainRun } from "../../sim/checkers/explain.ts";
import type { Plan, PlannedCall } from "../../sim/plans/plan.ts";
import { simulate } from "../../sim/simulate.ts";

/** The settings of a minimal cluster, which a plan overrides as needed. */
export const SMALL = {
  nodes: 3,
  members: 3,
  engine: "memory",
  quorum: { n: 1, r: 1, w: 1 },
  sloppy: false,
  hintBytes: 0,
  keys: 1,
} as const;

/** Returns a call of the given kind on key 0, planned for the given time. */
export function call([kind, atMs]: readonly [PlannedCall["kind"], number]): PlannedCall {
  return { kind, atMs, key: 0, informed: false, quorum: 0, sizeBytes: 0 };
}

/** Simulates the plan, and fails with an explanation if a checker finds a violation. */
export async function assertNoViolations(plan: Plan): Promise<void> {
  const report = await simulate(plan);
  assertEquals(report.violations.length, 0, explainRun(report));
}
