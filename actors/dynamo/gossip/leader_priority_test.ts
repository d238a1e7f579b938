import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { DEMOTION_REASONS, type LeaderPriority, rankLeaders } from "./leader_priority.ts";

const rank = (...said: LeaderPriority[]) => rankLeaders([...said.keys()], (owner) => said[owner]!);

Deno.test("leaders: owners of equal priority keep the order of the ring", () => {
  for (const priority of [{}, { distanceMs: 140 }, { demotionReason: "slow" }] as const) {
    assertEquals(rank(priority, priority, priority), [0, 1, 2]);
  }
});

Deno.test("leaders: a far owner comes before every demoted one, and a stopping one comes last", () => {
  const reasons = ["stopping", "failing-store", "slow-disk", "slow", "starting"] as const;
  assertEquals(new Set(reasons), new Set(DEMOTION_REASONS));
  const demoted = reasons.map((demotionReason) => ({ demotionReason }));
  assertEquals(rank(...demoted, { distanceMs: 900 }, {}), [6, 5, 4, 3, 2, 1, 0]);
});

Deno.test("leaders: an owner is far only beyond twice the median distance, plus 30 ms", () => {
  assertEquals(rank({ distanceMs: 70 }, { distanceMs: 20 }, { distanceMs: 20 }), [0, 1, 2]);
  assertEquals(rank({ distanceMs: 71 }, { distanceMs: 20 }, { distanceMs: 20 }), [1, 2, 0]);
});

Deno.test("leaders: the demotion or distance of the nearest owner does not reorder the other two", () => {
  for (const third of [{ distanceMs: 22 }, { distanceMs: 22, demotionReason: "stopping" }, {}] as const) {
    assertEquals(rank({ distanceMs: 32 }, { distanceMs: 24 }, third), [0, 1, 2]);
  }
});
