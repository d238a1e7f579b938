import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { FailureDetector } from "./failure_detector.ts";

const ROUND_MS = 500;
const OPTIONS = { expectedMs: ROUND_MS, floorMs: 4 * ROUND_MS, threshold: 8 };

function dice(seed: number): () => number {
  let state = seed | 0;
  return () => {
    state = state + 0x9e3779b9 | 0;
    let z = Math.imul(state ^ state >>> 16, 0x21f0aaad);
    z = Math.imul(z ^ z >>> 15, 0x735a2d97);
    return ((z ^ z >>> 15) >>> 0) / 2 ** 32;
  };
}

/** Draws the time until the next news of a member arrives, in milliseconds. */
type Arrivals = (random: () => number) => number;

/** Heartbeats that are sent directly to the observer, with some jitter. One in a hundred is lost. */
const direct: Arrivals = (random) => {
  let ms = ROUND_MS * (0.9 + 0.2 * random());
  while (random() < 0.01) ms += ROUND_MS;
  return ms;
};

/**
 * News that arrives by gossip, through `stages` random members, after `meanMs` on average. One message in a hundred
 * is lost.
 */
const gossiped = (meanMs: number, stages: number): Arrivals => (random) => {
  let ms = 0;
  for (let i = 0; i < stages; i++) {
    do ms -= Math.log(1 - random()) * meanMs / stages; while (random() < 0.01);
  }
  return ms;
};

/**
 * Feeds a detector `count` intervals. Returns the detector, and how often the silence was suspicious although the
 * member was alive.
 */
function watch(arrivals: Arrivals, count: number, seed: number, expectedMs = ROUND_MS) {
  const random = dice(seed);
  const detector = new FailureDetector({ ...OPTIONS, expectedMs }, 0);
  let [nowMs, suspicions] = [0, 0];
  for (let i = 0; i < count; i++) {
    nowMs += arrivals(random);
    if (detector.isSuspicious(nowMs)) suspicions++;
    detector.onNews(nowMs);
  }
  return { detector, nowMs, suspicions };
}

/** Returns how long after the last news a dead member is suspected. */
function detectionMs({ detector, nowMs }: ReturnType<typeof watch>): number {
  let silentMs = 0;
  while (!detector.isSuspicious(nowMs + silentMs)) silentMs += 10;
  return silentMs;
}

// The means and the regularity of the intervals are estimates, based on simulated gossip at these sizes.
const CLUSTERS: [name: string, arrivals: Arrivals, expectedMs: number, withinMs: number][] = [
  ["2 nodes, direct", direct, 500, 2_500],
  ["5 nodes", gossiped(500, 8), 510, 3_500],
  ["20 nodes", gossiped(550, 5), 540, 4_500],
  ["100 nodes", gossiped(700, 3), 700, 9_500],
  ["300 nodes", gossiped(1_050, 2), 1_090, 18_000],
  ["1000 nodes", gossiped(2_500, 2), 2_450, 42_000],
];

Deno.test("failure detector: with 1 % of messages lost, it finds failures soon, and rarely suspects a healthy node", () => {
  for (const [name, arrivals, expectedMs, withinMs] of CLUSTERS) {
    let [suspicions, intervals, slowestMs] = [0, 0, 0];
    for (let seed = 0; seed < 50; seed++) {
      const watched = watch(arrivals, 2_000, seed, expectedMs);
      suspicions += watched.suspicions;
      intervals += 2_000;
      slowestMs = Math.max(slowestMs, detectionMs(watched));
    }
    assert(suspicions <= intervals / 20_000, `${name}: ${suspicions} false in ${intervals}`);
    assert(slowestMs <= withinMs, `${name}: ${slowestMs} ms`);
  }
});

Deno.test("failure detector: the normal distribution of the phi accrual paper would cause many false alarms with gossiped heartbeats", () => {
  const random = dice(1);
  const [meanMs, deviationMs] = [2_500, 2_500 / Math.SQRT2];
  const arrivals = gossiped(meanMs, 2);
  let suspicions = 0;
  // A phi of 8 corresponds to 5.6 standard deviations.
  for (let i = 0; i < 100_000; i++) if (arrivals(random) > meanMs + 5.6 * deviationMs) suspicions++;
  assert(suspicions > 50, `${suspicions}`);
});

Deno.test("failure detector: phi grows while a member is silent, and depends on how often news of it usually arrives", async () => {
  await fc.assert(fc.property(fc.integer(), fc.integer({ min: 20, max: 5_000 }), (seed, meanMs) => {
    const { detector, nowMs } = watch(gossiped(meanMs, 3), 1_500, seed);
    let before = 0;
    for (let silence = 0; silence < 30; silence += 0.5) {
      const phi = detector.phi(nowMs + silence * meanMs);
      assert(phi >= before && phi >= 0, "monotone");
      before = phi;
    }
    assert(detector.phi(nowMs + meanMs) < 2 && detector.phi(nowMs + 30 * meanMs) > 8);
  }));
});

Deno.test("FAULTS 64: a silence of up to 2 s is never suspicious, even after very regular messages", () => {
  const { detector, nowMs } = watch(() => 50, 10_000, 1);
  assert(detector.phi(nowMs + 1_000) > 8);
  assertEquals(detector.isSuspicious(nowMs + 2_000), false);
  assertEquals(detector.isSuspicious(nowMs + 2_001), true);
});

Deno.test("failure detector: a long outage does not count as a heartbeat interval when phi is calculated", () => {
  const { detector, nowMs } = watch(direct, 200, 1);
  const before = detector.phi(nowMs + 2_000);
  detector.onReturn(nowMs + 3_600_000);
  assertEquals(detector.silentMs(nowMs + 3_600_000), 0);
  assertEquals(detector.phi(nowMs + 3_602_000), before);
});
