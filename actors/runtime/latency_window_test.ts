import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LatencyWindow } from "./latency_window.ts";

/** Requests with the same latency, all at the same time. */
interface Requests {
  readonly count: number;
  readonly elapsedMs: number;
  readonly atMs: number;
}

function p99(nowMs: number, ...all: readonly Requests[]): number | null {
  const window = new LatencyWindow();
  for (const { count, elapsedMs, atMs } of all) {
    for (let n = 0; n < count; n++) window.observe(elapsedMs, atMs);
  }
  return window.p99(nowMs);
}

Deno.test("latencies: one slow request in 100 raises the 99th percentile, but one in 101 does not", () => {
  for (const [slowAt, fastAt] of [[5_000, 6_000], [6_000, 5_000]] as const) {
    const slow = { count: 1, elapsedMs: 256, atMs: slowAt };
    assertEquals(p99(6_000, slow, { count: 99, elapsedMs: 2, atMs: fastAt }), 256);
    assertEquals(p99(6_000, slow, { count: 100, elapsedMs: 2, atMs: fastAt }), 2);
  }
});

Deno.test("latencies: only the requests of the last ten seconds count", () => {
  const slow = { count: 100, elapsedMs: 256, atMs: 5_000 };
  assertEquals([p99(14_999, slow), p99(15_000, slow)], [256, null]);
  assertEquals(p99(15_000, slow, { count: 100, elapsedMs: 2, atMs: 15_000 }), 2);
});

Deno.test("latencies: with fewer than 20 requests, the 99th percentile is unknown", () => {
  const requests = { elapsedMs: 2, atMs: 5_000 };
  assertEquals([p99(5_000, { ...requests, count: 19 }), p99(5_000, { ...requests, count: 20 })], [null, 2]);
});

Deno.test("latencies: the 99th percentile is at most a fifth too high, and at least 1/16 ms", () => {
  const told = p99(5_000, { count: 100, elapsedMs: 300, atMs: 5_000 })!;
  assert(told >= 300 && told < 360, `${told}`);
  assertEquals(p99(5_000, { count: 100, elapsedMs: 0, atMs: 5_000 }), 1 / 16);
});
