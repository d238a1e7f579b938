import { assertEquals } from "../../storage/util/testing/assert.ts";
import { BaseDelay, withoutLag } from "./latency.ts";

Deno.test("a base delay falls at once, and rises only after a whole window of higher values", () => {
  const base = new BaseDelay(100);
  assertEquals(base.ms, 0);
  const samples = [[9, 0], [5, 50], [70, 99], [80, 100], [60, 199], [90, 200], [1, 201]] as const;
  assertEquals(samples.map(([ms, now]) => (base.add(ms, now), base.ms)), [9, 5, 5, 5, 5, 60, 1]);
});

Deno.test("one slow value after a long silence does not raise a base delay", () => {
  const base = new BaseDelay(100);
  base.add(5, 0);
  base.add(900, 60_000);
  assertEquals(base.ms, 5);
});

Deno.test("a delay that the node's own lag can explain may fall, but does not rise", () => {
  const measuredMs = [8, 80, 4, 80], lagsMs = [0, 50, 50, 1];
  const trustedMs = withoutLag(() => measuredMs.shift()!, () => lagsMs.shift()!);
  assertEquals(Array.from({ length: 4 }, trustedMs), [8, 8, 4, 80]);
});
