import { backoffMs } from "./backoff.ts";
import { assertEquals } from "./testing/assert.ts";

const BACKOFF = { minMs: 10, maxMs: 100 };

Deno.test("back-off: the wait doubles each time, up to the limit", () => {
  const waits = [0, 1, 2, 3, 4, 2000, Infinity].map((earlier) => backoffMs(BACKOFF, earlier));
  assertEquals(waits, [10, 20, 40, 80, 100, 100, 100]);
  assertEquals(backoffMs({ minMs: 0, maxMs: 100 }, 2000), 0);
});

Deno.test("back-off: jitter shortens a wait by up to half, also at the limit", () => {
  assertEquals([0, 0.5, 1].map((chance) => backoffMs(BACKOFF, 1, chance)), [10, 15, 20]);
  assertEquals([0, 0.5, 1].map((chance) => backoffMs(BACKOFF, 9, chance)), [50, 75, 100]);
});
