/**
 * Assertions for the tests of the models that run on `scheduler.ts`. To try more schedules, run `MODEL_RUNS=20000 deno
 * test -A tests/models`.
 */

import { assert, fail } from "../../storage/util/testing/assert.ts";
import { type Counterexample, type Model, report, search } from "./scheduler.ts";

/** How many schedules a test tries. */
export const RUNS = Number(Deno.env.get("MODEL_RUNS") ?? 500);
/** The search for a planted bug ends at the first counterexample, or after this many schedules. */
const PLANTED_RUNS = 10_000;

/** Fails the test if a counterexample was found, and prints its schedule. */
export function expectNone(found: Counterexample | null): void {
  if (found !== null) fail(report(found));
}

/** Fails unless there is a counterexample that breaks one of these rules. */
export function expectBroken(found: Counterexample | null, ...rules: string[]): void {
  assert(found !== null, "no rule is broken");
  assert(rules.includes(found.violation.rule), report(found));
}

/** Fails unless the search finds a schedule that breaks one of these rules. */
export function expectCaught(model: Model, ...rules: string[]): void {
  expectBroken(search(model, PLANTED_RUNS), ...rules);
}
