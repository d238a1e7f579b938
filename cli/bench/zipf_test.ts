import * as fc from "fast-check";
import { assert } from "../../storage/util/testing/assert.ts";
import { zipf } from "./zipf.ts";

const DRAWS = 20_000;

Deno.test("zipf: each number is drawn as often as its probability says", async () => {
  const count = fc.oneof(fc.integer({ min: 1, max: 5 }), fc.integer({ min: 1, max: 100_000 }));
  await fc.assert(
    fc.property(count, (count) => {
      const weights = Array.from({ length: count }, (_, index) => (index + 1) ** -0.99);
      const whole = weights.reduce((sum, weight) => sum + weight, 0);
      const drawn = new Uint32Array(count);
      for (let draw = 0; draw < DRAWS; draw++) drawn[zipf(count, Math.random)]!++;
      // Compare the shares of the numbers up to 0, 1, 3, 7 and so on. Six standard deviations are never exceeded.
      for (let max = 1; max <= count; max = 2 * max + 1) {
        const share = weights.slice(0, max).reduce((sum, weight) => sum + weight, 0) / whole;
        const found = drawn.slice(0, max).reduce((sum, times) => sum + times, 0) / DRAWS;
        const deviation = Math.sqrt(share * (1 - share) / DRAWS);
        assert(
          Math.abs(found - share) <= 6 * deviation + 1e-9,
          `${max} of ${count}: ${found}, not ${share}`,
        );
      }
    }),
    { numRuns: 50 },
  );
});
