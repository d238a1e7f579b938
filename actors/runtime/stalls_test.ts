import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Stalls } from "./stalls.ts";
import { fake } from "./testing/fake.ts";

/** A process that has just woken from a stall. `turn` lets time pass, and runs all timers. */
function woken() {
  let nowMs = 0;
  const timers: (() => void)[] = [];
  const stalls = new Stalls({ now: () => nowMs, after: (_, task) => (timers.push(task), { cancel() {} }) });
  const turn = (ms: number) => {
    nowMs += ms;
    for (const task of timers.splice(0)) task();
  };
  turn(2_001);
  assertEquals(stalls.isStale(), true);
  return { stalls, turn };
}

Deno.test("stalls: new input is fresh once the sockets were quiet, and earlier input stays stale", () => {
  const { stalls, turn } = woken();
  [10, 10, 10].forEach(turn);
  assertEquals([stalls.isStale(), stalls.isStale(0), stalls.isStale(2_001)], [false, true, true]);
});

Deno.test("stalls: waking ends even if the input never pauses", () => {
  const { stalls, turn } = woken();
  let turns = 0;
  for (; turns < 1_000 && stalls.isStale(); turns++) turn(10);
  assertEquals(turns, 100);
});

Deno.test("stalls: a second stall lets the waking begin again", () => {
  const { stalls, turn } = woken();
  [10, 10, 3_000, 10, 10].forEach(turn);
  assertEquals(stalls.isStale(), true);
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
  assertEquals(stalls.isStale(), true);
  onPoll();
  await clock.advance(500);
  assertEquals(stalls.isStale(), false);
});
