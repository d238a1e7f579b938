import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { noFalseReports } from "./false_reports.ts";

Deno.test("a report of lost data is a violation unless the faults may have harmed every copy", () => {
  const cases: [members: number, faults: [FaultKind, ...number[]][], isFalse: boolean][] = [
    [1, [["stop", 0]], true],
    [3, [["wipe", 0], ["wipe", 0], ["bit-rot", 1]], true],
    [3, [["wipe", 0], ["bit-rot", 1], ["force-remove", 2]], false],
    [3, [["wipe", 0], ["replace", 1, 3]], true],
    [3, [["wipe", 0], ["wipe", 1], ["leave", 2]], false],
    [4, [["wipe", 0], ["wipe", 1], ["leave", 2]], true],
  ];
  for (const [members, planned, isFalse] of cases) {
    const faults = planned.map(([kind, ...nodes]): Fault => (
      { kind, nodes, atMs: 0, lastsMs: 1, amount: 0, draw: 0 }
    ));
    const violations = noFalseReports({ members, faults, quorum: { n: 3, r: 2, w: 2 } }, ["node1"]);
    assertEquals(violations.length, Number(isFalse), JSON.stringify(planned));
  }
});
