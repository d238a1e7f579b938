import { assertNoViolations } from "../../scenarios/helpers/saved_plans.ts";
import { planOf } from "../plans/plan.ts";

// In this history, a leader's replies to two reads of an export are lost, and the export asks another node.
Deno.test("an export's read whose reply was lost ends at its deadline", () =>
  assertNoViolations(planOf(866655445, { kind: "transactions" })));
