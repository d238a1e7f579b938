/** Tests that a Redis command that got no response may take effect only as late as the injected faults can explain. */

import type { Fault } from "../../../storage/env/simulated/faults.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { fault } from "../planted/script.ts";
import type { Unanswered } from "./history.ts";
import { judgeUnanswered } from "./unanswered.ts";

/** Returns what the checkers assume about an unanswered command sent to node 0 at 1,000 ms, given these faults. */
function judge(told: Partial<Unanswered>, ...faults: Fault[]) {
  const unanswered = { node: 0, waitedMs: 500, end: "silent", hasServed: true, ...told } as const;
  const faultLog = faults.map((fault) => ({ ...fault, what: fault.kind, fault }));
  return judgeUnanswered({ unanswered, endMs: 1_500 }, faultLog, { members: 3 });
}

const IN_TIME = { lateUntilMs: 6_005 };

Deno.test("an unanswered command may run for five seconds after it has reached its node", () => {
  assertEquals(judge({ end: "reset" }), IN_TIME);
  assertEquals(
    judge({}, fault("two-way-partition", 1, 900, 1_100, 1), fault("two-way-partition", 0, 900, 1_100, 0)),
    IN_TIME,
  );
  assertEquals(judge({}, fault("two-way-partition", 0, 900, 1_100, 1)), { lateUntilMs: 7_000 });
  assertEquals(judge({}, fault("pause", 0, 900, 1_100)), { lateUntilMs: 7_000 });
});

Deno.test("a command gets no allowance if its node has stalled, or has lost its majority", () => {
  const cut = fault("two-way-partition", 0, 900, 6_100, 1);
  assertEquals([judge({}, cut), judge({}, fault("pause", 0, 900, 3_000))], [{}, {}]);
  assertEquals(judge({ hasServed: false }, cut), { lateUntilMs: 12_000 });
});

Deno.test("a command has not run if a living node closes its connection without an answer", () => {
  assertEquals(judge({ end: "closed" }, fault("pause", 0, 1_001, 400)), { outcome: "failed" });
  assertEquals(judge({ end: "closed" }, fault("actor-crash", 0, 1_400, 1)), IN_TIME);
});
