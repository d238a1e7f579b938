import { assertEquals } from "./testing/assert.ts";
import { Waves } from "./waves.ts";

function after(...timesMs: number[]): Waves {
  const waves = new Waves();
  for (const tookMs of timesMs) waves.onEnd(tookMs);
  return waves;
}

const fast = (keys: number): number[] => Array(keys).fill(199);

Deno.test("waves: they begin once 128 keys have been fast", () => {
  assertEquals([after(...fast(127)).limitAt(0), after(...fast(128)).limitAt(0)], [128, 256]);
});

Deno.test("waves: the next one starts only when at most 128 keys are in flight", () => {
  const waves = after(...fast(128));
  assertEquals([waves.limitAt(129), waves.limitAt(128)], [128, 256]);
});

Deno.test("waves: one key that takes 200 ms stops them for good", () => {
  assertEquals(after(...fast(128), 200, ...fast(1_000)).limitAt(0), 128);
});
