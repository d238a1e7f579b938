import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Scheduler } from "./scheduler.ts";

Deno.test("after a slice that has overrun by far, the next task waits until the sockets are polled", async () => {
  for (
    const [tookMs, waitsForPoll] of [[3 * LIMITS.sliceMs, false], [3 * LIMITS.sliceMs + 1, true]] as const
  ) {
    let nowMs = 0;
    const timers: (() => void)[] = [];
    const polls: (() => void)[] = [];
    const scheduler = new Scheduler({
      now: () => nowMs,
      wall: () => nowMs,
      after(_, task) {
        timers.push(task);
        return { cancel() {} };
      },
      afterPoll: (task) => polls.push(task),
    });
    let hasRun = false;
    scheduler.inSlice(1, () => nowMs += tookMs);
    scheduler.inSlice(1, () => hasRun = true);
    await undefined; // the scheduler runs in a microtask
    for (const task of timers) task();
    assertEquals(hasRun, !waitsForPoll);
    for (const task of polls) task();
    assertEquals(hasRun, true);
  }
});
