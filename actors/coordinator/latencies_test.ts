import fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Latencies } from "./latencies.ts";

Deno.test("latencies: nodes without a measurement are chosen first, then the fastest node", () => {
  const latencies = new Latencies();
  assertEquals(latencies.fastest([], 0), undefined);
  assertEquals(latencies.fastest(["b", "a"], 0), "b");
  latencies.observe("a", 5, 0);
  latencies.observe("b", 2, 0);
  assertEquals(latencies.fastest(["a", "b"], 0), "b");
  assertEquals(latencies.fastest(["a", "b", "c"], 0), "c");
});

Deno.test("latencies: a node that was slow once is tried again, even if another node is always fast", () => {
  const latencies = new Latencies();
  latencies.observe("slow", 400, 0);
  let tried = 0;
  for (let now = 0; now < 120_000; now += 10) {
    if (latencies.fastest(["slow", "fast"], now) === "slow") {
      tried = now;
      break;
    }
    latencies.observe("fast", 1, now);
  }
  assert(tried > 20_000 && tried < 120_000, `${tried}`);
  // The slow node is still slow at this second attempt, so it is not chosen again soon.
  latencies.observe("slow", 400, tried);
  assertEquals(latencies.fastest(["slow", "fast"], tried + 1_000), "fast");
});

Deno.test("latencies: a node's mean latency is halved every 10 s, so that a slow node is soon tried again", () => {
  const samples = fc.array(fc.tuple(fc.nat(1000), fc.nat(5000)), { minLength: 1 });
  fc.assert(fc.property(samples, (all) => {
    const latencies = new Latencies();
    let now = 0;
    for (const [elapsedMs, laterMs] of all) latencies.observe("a", elapsedMs, now += laterMs);
    const mean = latencies.of("a", now);
    assert(mean >= 0 && mean <= Math.max(...all.map(([elapsedMs]) => elapsedMs)));
    assert(Math.abs(latencies.of("a", now + 10_000) - mean / 2) < 1e-9);
  }));
});
