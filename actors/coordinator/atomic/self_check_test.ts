import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { PROBE_MS, RECOVERY_MS } from "../../calls/timeouts.ts";
import { SelfCheck } from "./self_check.ts";
import { operationStage, OWNERS, RING } from "../testing/operation_stage.ts";

const WELL = {
  isReady: true,
  isDiskSlow: false,
  isSaturated: false,
  isThrottled: false,
  lateMs: 0,
  roundTripsMs: [1, 1],
};

function begin() {
  const { peers, time } = operationStage();
  let state = WELL;
  const check = new SelfCheck({
    peers,
    isReady: () => state.isReady,
    isDiskSlow: () => state.isDiskSlow,
    isSaturated: () => state.isSaturated,
  });
  check.setRing(RING);
  let last: string | number = "well";
  /** Runs beats for `ms`, and returns each change of the judgement. */
  const run = (ms: number, more: Partial<typeof WELL> = {}) => {
    state = { ...WELL, ...more };
    const changes: (string | number)[] = [];
    for (const end = time.now + ms; time.now < end; time.now += PROBE_MS) {
      state.roundTripsMs.forEach((tookMs, at) => peers.onProbed(OWNERS[at + 1]!, time.now - tookMs));
      if (state.isThrottled) peers.onThrottled();
      check.onBeat(state.lateMs);
      const { demotionReason, distanceMs } = check.judge();
      const judged = demotionReason ?? distanceMs ?? "well";
      if (judged !== last) changes.push(last = judged);
    }
    return changes;
  };
  return { check, run };
}

Deno.test("self check: a node is starting only until it was ready once, and stopping outweighs all else", () => {
  const { check, run } = begin();
  assertEquals([false, true, false].map((isReady) => run(1_000, { isReady })), [["starting"], ["well"], []]);
  check.isStopping = true;
  assertEquals(run(1_000, { isDiskSlow: true, lateMs: 300 }), ["stopping"]);
});

Deno.test("self check: rare pauses do not make a node slow", () => {
  const { run } = begin();
  for (let n = 0; n < 10; n++) assertEquals([run(2 * PROBE_MS, { lateMs: 300 }), run(2_000)], [[], []]);
});

Deno.test("self check: two pauses of a minute do not make a node slow, and a third one does", () => {
  const { run } = begin();
  assertEquals([1, 2, 3].map(() => run(PROBE_MS, { lateMs: 60_000 })), [[], [], ["slow"]]);
});

Deno.test("self check: a busy node whose timers are all 50 ms late is not slow, even with one long pause", () => {
  const { run } = begin();
  assertEquals([run(60_000, { lateMs: 50 }), run(PROBE_MS, { lateMs: 5_000 })], [[], []]);
});

Deno.test("self check: a fault that comes and goes changes the judgement once, and again only after a long recovery", () => {
  const faults: [Partial<typeof WELL>, string | number][] = [
    [{ lateMs: 300 }, "slow"],
    [{ isDiskSlow: true }, "slow-disk"],
    [{ roundTripsMs: [140, 150] }, 140],
  ];
  for (const [fault, judged] of faults) {
    const { run } = begin();
    const changes = [1, 2, 3, 4].flatMap(() => [...run(3_000, fault), ...run(RECOVERY_MS / 2)]);
    assertEquals([changes, run(RECOVERY_MS)], [[judged], ["well"]]);
  }
});

Deno.test("self check: the distance is that to the nearest majority, and small changes are not announced", () => {
  assertEquals(begin().run(5_000, { roundTripsMs: [1, 150] }), []);
  const { run } = begin();
  assertEquals([40, 48, 33].flatMap((ms) => run(2 * RECOVERY_MS, { roundTripsMs: [150, ms] })), [40]);
});

Deno.test("self check: a saturated or throttled node excuses the delay that admission allows, and no more", () => {
  for (const load of [{ isSaturated: true }, { isThrottled: true }]) {
    assertEquals([300, 600].map((lateMs) => begin().run(10_000, { ...load, lateMs })), [[], ["slow"]]);
  }
});

Deno.test("self check: a saturated or busy node does not take the waiting of its probes for distance", () => {
  const changes = [{ isSaturated: true }, { lateMs: 50 }, {}].map((load) => {
    const { run } = begin();
    run(3_000, load);
    return run(10_000, { ...load, roundTripsMs: [140, 150] });
  });
  assertEquals(changes, [[], [], [140]]);
});

Deno.test("self check: the distance from before a restart holds until the node has been nearer for a while", () => {
  const { check, run } = begin();
  check.resumeDistance(90);
  assertEquals([run(RECOVERY_MS / 2), run(RECOVERY_MS)], [[90], ["well"]]);
});
