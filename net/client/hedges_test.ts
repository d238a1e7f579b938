import { assert } from "../../actors/runtime/testing/assert.ts";
import { Hedges } from "./hedges.ts";

Deno.test("hedged reads: if 1 of 100 calls takes much longer than the others, only this call counts as slow", () => {
  const hedges = new Hedges();
  for (let n = 0; n < 10_000; n++) hedges.observe(n % 100 < 99 ? 20 : 500);
  assert(hedges.slowMs > 20 && hedges.slowMs < 500);
});
