import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Backlog } from "./backlog.ts";
import { BURST_MS } from "../../actors/calls/timeouts.ts";

/** A backlog that begins with 10,000 calls, and moves until this time. */
function movedUntil(end: number, laterLength = 10_000): Backlog {
  const backlog = new Backlog();
  for (let now = 0; now <= end; now += 200) backlog.onMoved(now === 0 ? 10_000 : laterLength, now);
  return backlog;
}

Deno.test("a backlog is an overload once its growth costs a call half of its time, and then while it costs a tenth", () => {
  const backlog = movedUntil(BURST_MS, 11_000);
  assertEquals(backlog.isOverload(15_000, 2, 100, BURST_MS), true);
  const found = [15_000, 15_001, 11_000, 11_001].map((length) =>
    backlog.isOverload(length, 2, 5_000, BURST_MS)
  );
  assertEquals(found, [false, true, false, true]);
  assertEquals(backlog.isOverload(11_001, 2, 60_000, BURST_MS), false);
});

Deno.test("a backlog is no overload while it is young, or while the nodes answer nothing", () => {
  assertEquals(movedUntil(BURST_MS - 1).isOverload(1e6, 2, 5_000, BURST_MS), false);
  assertEquals(movedUntil(BURST_MS).isOverload(1e6, 2, 5_000, 2 * BURST_MS), false);
});

Deno.test("a backlog that was empty begins as a new burst", () => {
  const backlog = movedUntil(BURST_MS);
  backlog.onMoved(0, BURST_MS);
  backlog.onMoved(5, BURST_MS + 1);
  assertEquals(backlog.isOverload(1e6, 2, 5_000, BURST_MS + 1), false);
});
