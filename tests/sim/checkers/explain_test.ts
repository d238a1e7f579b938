/** Tests that the report of a violation lists the calls and the faults that led to it. */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Violation } from "./checkers.ts";
import { type ClientOperation, describe } from "./history.ts";
import { planOf } from "../plans/plan.ts";
import type { Report } from "../simulate.ts";
import { explainRun } from "./explain.ts";

/** Returns a successful read that takes 5 ms. */
function call(id: number, startMs: number, key: string): ClientOperation {
  return {
    ...{ id, client: "c0", kind: "get", key, value: null, context: null, asked: 0 },
    ...{ quorum: 2, timeoutMs: 500, startMs },
    ...{ endMs: startMs + 5, outcome: "ok", values: [], error: null, isFinal: false },
  };
}

/** The test history has a call every 10 ms, alternating between two keys, and a fault every second. */
const operations = Array.from({ length: 1_000 }, (_, id) => call(id, id * 10, `key${id % 2}`));
const faultLog = Array.from({ length: 10 }, (_, n) => ({ atMs: n * 1_000, nodes: [0], what: `fault ${n}` }));

/** Returns the report's list of events before a violation, without the two heading lines and the closing line. */
function leadingTo(violation: Violation): string[] {
  const report: Partial<Report> = {
    plan: planOf(1),
    violations: [violation],
    operations,
    faultLog,
    trace: [],
  };
  return explainRun(report as Report).split("\n").slice(2, -1).map((line) => line.trim());
}

Deno.test("a violation report lists the calls that prove the violation, and the preceding faults and calls on the same key", () => {
  const [write, read] = [operations[2]!, operations[500]!];
  const detail = `${describe(write)}; missing from ${describe(read)}`;
  const lines = leadingTo({ checker: "lost", detail, key: "key0" });
  assertEquals(lines.length, 121);
  assertEquals([lines[0], lines.at(-1)], [describe(write), describe(read)]);
  assert(lines.every((line) => !line.includes("key1")));
  assertEquals(lines.filter((line) => line.startsWith("fault")), [
    "fault 3000.0 node1 fault 3",
    "fault 4000.0 node1 fault 4",
    "fault 5000.0 node1 fault 5",
  ]);
});

Deno.test("a violation report lists the last calls on the affected key, or only the faults if no key is affected", () => {
  const keyed = leadingTo({ checker: "differ", detail: "", key: "key1" });
  assertEquals([keyed.length, keyed.at(-1)], [120, describe(operations[999]!)]);
  const keyless = leadingTo({ checker: "crashed", detail: "" });
  assertEquals(keyless.length, 10);
});
