import { assertEquals } from "../../storage/util/testing/assert.ts";
import { mediansOf, takeTurns } from "./rounds.ts";
import type { RequestKind, ScenarioResult } from "./load.ts";

function measured(operation: RequestKind, cpuUs: number): ScenarioResult {
  const rest = { isEncrypted: false, perSecond: 1, p50: 1, p99: 1, p999: 1, failed: {} };
  return { operation, connections: 64, pipeline: 1, cpuUs, ...rest };
}

Deno.test("bench: each scenario gets the median of its rounds", () => {
  const rounds = [150, 900, 160].map((cpuUs) => [measured("put", cpuUs), measured("set", 2 * cpuUs)]);
  assertEquals(mediansOf(rounds), [measured("put", 160), measured("set", 320)]);
});

Deno.test("bench: the failures of all rounds count", () => {
  const failures: Record<string, number>[] = [{}, { timeout: 2 }, { timeout: 1, overloaded: 4 }];
  const rounds = failures.map((failed) => [{ ...measured("put", 1), failed }]);
  assertEquals(mediansOf(rounds)[0]!.failed, { timeout: 3, overloaded: 4 });
});

Deno.test("bench: systems take whole turns in alternating order, until the last one has ended", async () => {
  let events = "";
  async function* system(name: string, turns: number) {
    for (let turn = 0; turn < turns; turn++) {
      events += `(${name}`;
      await Promise.resolve();
      events += ")";
      yield;
    }
  }
  await takeTurns([system("a", 2), system("b", 4)]);
  assertEquals(events, "(a)(b)(b)(a)(b)(b)");
});
