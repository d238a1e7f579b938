import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Stalls } from "./stalls.ts";
import { fake } from "./testing/fake.ts";

/** A process that has just woken from a stall. `advance` lets time pass, and runs all timers. */
function woken() {
  let nowMs = 0;
  const timers: (() => void)[] = [];
  const stalls = new Stalls({ now: () => nowMs, after: (_, task) => (timers.push(task), { cancel() {} }) });
  const advance = (ms: number) => {
    nowMs += ms;
    for (const task of timers.splice(0)) task();
  };
  advance(2_001);
  assertEquals(stalls.isWaking(), true);
  return { stalls, advance };
}

Deno.test("stalls: new input is fresh once the sockets were quiet, and earlier input stays stale", () => {
  const { stalls, advance } = woken();
  [10, 10, 10].forEach(advance);
  assertEquals([stalls.isWaking(), stalls.hasStalledSince(0)], [false, true]);
});

Deno.test("stalls: waking ends even if the input never pauses", () => {
  const { stalls, advance } = woken();
  let intervals = 0;
  for (; intervals < 1_000 && stalls.isWaking(); intervals++) advance(10);
  assertEquals(intervals, 100);
});

Deno.test("stalls: a second stall lets the waking begin again", () => {
  const { stalls, advance } = woken();
  [10, 10, 3_000, 10, 10].forEach(advance);
  assertEquals(stalls.isWaking(), true);
});

Deno.test("waking does not end before the event loop has looked at its sockets, however many timers have run", async () => {
  const { clock } = fake();
  let onPoll = () => {};
  const stalls = new Stalls({
    now: () => clock.now(),
    after: clock.after.bind(clock),
    afterPoll: (task) => onPoll = task,
  });
  clock.jump(3_000);
  stalls.tick();
  await clock.advance(500);
  assertEquals(stalls.isWaking(), true);
  onPoll();
  await clock.advance(500);
  assertEquals(stalls.isWaking(), false);
});
