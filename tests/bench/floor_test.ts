/** Tests how `deno task bench --floor` compares several rounds. */

import { assertEquals } from "../../storage/util/testing/assert.ts";
import { compare } from "./floor.ts";
import type { RequestKind, ScenarioResult } from "./load.ts";

function measured(operation: RequestKind, cpuUs: number): ScenarioResult {
  const rest = { isEncrypted: false, perSecond: 1, p50: 1, p99: 1, p999: 1, failed: {} };
  return { operation, connections: 64, pipeline: 1, cpuUs, ...rest };
}

Deno.test("bench --floor: the median CPU time per request is compared with that of a minimal baseline program", () => {
  const rounds = [150, 900, 160].map((cpuUs) => [measured("put", cpuUs), measured("set", 2 * cpuUs)]);
  const floors = [100, 90, 110].map((cpuUs) =>
    (["put", "get"] as const).map((operation) => ({
      operation,
      connections: 64,
      pipeline: 1,
      perSecond: 1,
      cpuUs: operation === "put" ? cpuUs : 40,
    }))
  );
  const seen = compare(rounds, floors).map((one) => [one.cpuUs, one.floorCpuUs, one.floorPutCpuUs]);
  assertEquals(seen, [[160, 100, undefined], [320, 140, 100]]);
  assertEquals(compare(rounds, [])[0]!.floorCpuUs, undefined);
});
