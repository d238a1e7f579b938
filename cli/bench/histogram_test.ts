import * as fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LatencyHistogram } from "./histogram.ts";

Deno.test("histogram: quantiles differ from those of a sorted list by at most one part in 1,000", async () => {
  const latency = fc.oneof(
    fc.double({ min: 0.001, max: 5, noNaN: true }),
    fc.double({ min: 0.001, max: 1e6, noNaN: true }),
  );
  await fc.assert(
    fc.property(
      fc.array(latency, { minLength: 1 }),
      fc.double({ min: 0.01, max: 1, noNaN: true }),
      (all, q) => {
        const histogram = new LatencyHistogram();
        for (const ms of all) histogram.add(ms);
        const sorted = all.map((ms) => Math.round(ms * 1000) / 1000).sort((a, b) => a - b);
        const exact = sorted[Math.ceil(q * all.length) - 1]!;
        const found = histogram.quantile(q);
        assert(found >= exact - 1e-9 && found <= exact * (1 + 1 / 1_000) + 1e-9, `${found} for ${exact}`);
        assertEquals(histogram.count, all.length);
      },
    ),
  );
});

Deno.test("histogram: without latencies every quantile is 0; latencies above half an hour count as half an hour", () => {
  const histogram = new LatencyHistogram();
  assertEquals(histogram.quantile(0.99), 0);
  histogram.add(1e12);
  assertEquals(histogram.quantile(1), (2 ** 31 - 1) / 1000);
});

Deno.test("histogram: the mean is in milliseconds, and is NaN without latencies", () => {
  const histogram = new LatencyHistogram();
  assertEquals(histogram.meanMs, NaN);
  for (const ms of [0.25, 0.25, 1]) histogram.add(ms);
  assertEquals(histogram.meanMs, 0.5);
});
