/** Tests of the checker `quorumsAreFound`: which failed calls it reports. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { ClientOperation } from "./history.ts";
import { caseOf } from "./case.ts";
import { quorumsAreFound } from "./client_checkers.ts";
import type { Evidence } from "./evidence.ts";
import { CheckerScenario } from "./testing/scenario.ts";

/**
 * Counts the violations that the checker reports for one put that missed its quorum. `call` overrides the put's fields.
 */
function countViolations(evidence: Pick<Evidence, "faultyNodes">, call: Partial<ClientOperation>): number {
  const told = new CheckerScenario().evidence();
  const failed = new CheckerScenario().put("a", { outcome: "unknown" });
  const operations = [{ ...failed, timeoutMs: 5_000, error: "quorum-unmet: 1 of 2", ...call }];
  return quorumsAreFound(caseOf({ ...told, ...evidence, operations })).length;
}

Deno.test("the checkers report a call that found no quorum although enough replicas were up for long enough", () => {
  assertEquals(countViolations({ faultyNodes: 1 }, {}), 1);
  assertEquals(countViolations({ faultyNodes: 0 }, { quorum: 3 }), 1);
  for (const code of ["unavailable", "timeout", "connect", "lost"]) {
    assertEquals(countViolations({ faultyNodes: 1 }, { error: `${code}: why`, outcome: "failed" }), 1);
  }
});

Deno.test("the checkers do not report a failed call if its timeout was short, too few replicas were up, or its error is not about quorums", () => {
  assertEquals(countViolations({ faultyNodes: 1 }, { timeoutMs: 1_000 }), 0);
  assertEquals(countViolations({ faultyNodes: 1 }, { quorum: 3 }), 0);
  assertEquals(countViolations({ faultyNodes: 2 }, {}), 0);
  assertEquals(countViolations({}, {}), 0);
  assertEquals(countViolations({ faultyNodes: 1 }, { outcome: "ok", error: null }), 0);
  assertEquals(
    countViolations({ faultyNodes: 1 }, { outcome: "failed", error: "too-many-siblings: 100" }),
    0,
  );
});
