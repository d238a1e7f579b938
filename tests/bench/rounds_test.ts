import { assertEquals } from "../../storage/util/testing/assert.ts";
import { mediansOf } from "./rounds.ts";
import type { RequestKind, ScenarioResult } from "./load.ts";

function measured(operation: RequestKind, cpuUs: number): ScenarioResult {
  const rest = { isEncrypted: false, perSecond: 1, p50: 1, p99: 1, p999: 1, failed: {} };
  return { operation, connections: 64, pipeline: 1, cpuUs, ...rest };
}

Deno.test("bench: each scenario gets the median of its rounds", () => {
  const rounds = [150, 900, 160].map((cpuUs) => [measured("put", cpuUs), measured("set", 2 * cpuUs)]);
  assertEquals(mediansOf(rounds), [measured("put", 160), measured("set", 320)]);
});
