import { assert } from "../../storage/util/testing/assert.ts";
import { Hedges } from "./hedges.ts";

Deno.test("hedged reads: if 99 % of calls take 20 ms and 1 % take 500 ms, the hedging delay lies in between", () => {
  const hedges = new Hedges();
  for (let n = 0; n < 10_000; n++) hedges.observe(n % 100 < 99 ? 20 : 500);
  assert(hedges.slowMs > 20 && hedges.slowMs < 500);
});
