import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { LatencyWindow, RateControl } from "./rate_control.ts";
import * as controlModule from "./rate_control.ts";

/** In these tests, a unit of bytes stands for a MiB. */
const LIMITS = { minBytesPerS: 1, maxBytesPerS: 64 };

/** Returns the clients' latency while background work runs at `rate`; null if there are no clients. */
type Load = (rate: number) => number | null;

/** A node whose clients have had the latency `load(0)` for a while, without background work. */
function nodeUnder(load: Load) {
  const control = new RateControl(LIMITS.maxBytesPerS);
  const idle = (seconds: number) => {
    for (let i = 0; i < seconds; i++) {
      control.onSecond({ p99Ms: load(0), spentBytes: 0, wasShort: false }, LIMITS);
    }
  };
  idle(20);
  /** Runs background work as fast as it may. Returns the rate of each second. */
  const work = (seconds: number, now = load) =>
    Array.from({ length: seconds }, () => {
      const rate = control.rateWithin(LIMITS);
      control.onSecond({ p99Ms: now(rate), spentBytes: rate, wasShort: true }, LIMITS);
      return rate;
    });
  return { idle, work };
}

const mean = (rates: readonly number[]) => rates.reduce((sum, rate) => sum + rate) / rates.length;

/** Background work doubles the latency of this load at a rate of 16. */
const sensitive = (baselineMs: number) => (rate: number) => baselineMs * (1 + rate / 16);

function usesWhatIsFree(baselineMs: number): boolean {
  const rates = nodeUnder(sensitive(baselineMs)).work(600);
  return Math.max(...rates) < 16 && mean(rates) > 5;
}

testWithSubstitutes(
  "rate: background work goes on but never doubles the latency, under a light and under a saturating load; a fixed limit fails both",
  () => {
    assertEquals([5, 200].map(usesWhatIsFree), [true, true]);
    substitute(controlModule, () => ({ isHeldUp: (p99Ms) => p99Ms > 50 }));
    assertEquals([5, 200].map(usesWhatIsFree), [false, false]);
  },
);

Deno.test("rate: work that does not hold up clients reaches the highest rate, however slow they are", () => {
  assertEquals(nodeUnder(() => null).work(1), [64]);
  assertEquals(nodeUnder(() => 200).work(30).at(-1), 64);
  assertEquals(nodeUnder((rate) => rate > 0 ? 2 : 0.2).work(30).at(-1), 64, "2 ms more do not count");
});

Deno.test("rate: if the clients become slower by themselves, the work gives way and then recovers", () => {
  const { work } = nodeUnder(() => 5);
  work(30);
  const rates = work(45, () => 200);
  assertEquals(rates.slice(0, 7), [64, 32, 16, 8, 4, 2, 1]);
  assert(Math.min(...rates) === 1 && rates.at(-1) === 64, rates.join());
});

Deno.test("rate: if the clients become faster while the work never rests, it gives way within a minute", () => {
  const { work } = nodeUnder(sensitive(200));
  work(100);
  work(65, sensitive(5));
  assert(Math.max(...work(300, sensitive(5))) < 16);
});

Deno.test("rate: beside clients, work that has rested begins slowly", () => {
  const { work, idle } = nodeUnder(() => 5);
  work(30);
  idle(10);
  assertEquals(work(3), [4, 5, 6]);
});

Deno.test("latencies: a second with few requests includes the earlier ones, and a second without any has no latency", () => {
  const window = new LatencyWindow();
  for (const [count, elapsedMs, atMs] of [[100, 256, 5_000], [20, 2, 6_000], [1, 2, 7_000]] as const) {
    for (let n = 0; n < count; n++) window.observe(elapsedMs, atMs);
  }
  assertEquals([5, 6, 7, 8].map((second) => window.p99OfSecond(second)), [256, 2, 256, null]);
});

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
