import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { FakeClock } from "./testing/fake.ts";
import { Simulation } from "../simulated/simulation.ts";
import { Budget } from "./budget.ts";
import * as budgetModule from "./budget.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";

const CHUNK = 256 * 1024;
/** Bytes that background work may spend in a second while no client request is slow. */
const SECOND = LIMITS.backgroundBytesPerS;

/** Spends for `forMs`, while client requests take `requestMs` (null: there are none). Returns bytes per second. */
async function spending(forMs: number, requestMs: number | null) {
  const world = new Simulation({ seed: 1 });
  const { clock } = world.environment("n1");
  const budget = new Budget(clock);
  let isOver = false;
  const spender = (async () => {
    while (!isOver) await budget.spend(CHUNK);
  })();
  for (let ms = 0; ms < forMs; ms += 10) {
    if (requestMs !== null) budget.observe(requestMs);
    await world.runFor(10);
  }
  const { spentBytes } = budget.status();
  isOver = true;
  budget.close();
  await spender;
  return spentBytes / forMs * 1000;
}

function assertAbout(actual: number, expected: number): void {
  assert(actual > 0.8 * expected && actual < 1.2 * expected, `${actual}, not about ${expected}`);
}

Deno.test("budget: background work may use the full rate, but only a small part of it while client requests are slow", async () => {
  assertAbout(await spending(60_000, null), LIMITS.backgroundBytesPerS);
  assertAbout(await spending(60_000, 5), LIMITS.backgroundBytesPerS);
  const slow = await spending(60_000, 200);
  assert(slow < LIMITS.backgroundBytesPerS / 8, `${slow}`);
  assert(slow > LIMITS.backgroundLeastBytesPerS / 2, `${slow}`);
});

testWithSubstitutes(
  "planted bug: background work does not slow down when client latency rises; the test detects it",
  async () => {
    substitute(budgetModule, () => ({ nextRate: (_rate, _p99, { mostBytesPerS }) => mostBytesPerS }));
    assert(await spending(60_000, 200) > LIMITS.backgroundBytesPerS / 8);
  },
);

Deno.test("budget: an operator can limit, pause and resume background work", async () => {
  const world = new Simulation({ seed: 1 });
  const budget = new Budget(world.environment("n1").clock);
  budget.set({ mostBytesPerS: CHUNK, isPaused: false });
  let done = 0;
  const spend = () => void budget.spend(CHUNK).then(() => done++);
  for (let i = 0; i < 20; i++) spend();
  await world.runFor(5_000);
  assert(done >= 5 && done <= 7, `${done} in five seconds`);
  budget.set({ mostBytesPerS: CHUNK, isPaused: true });
  const before = done;
  await world.runFor(60_000);
  assertEquals([done, budget.status().bytesPerS, budget.status().waiting], [before, 0, 20 - before]);
  budget.set({ mostBytesPerS: null, isPaused: false });
  await world.runFor(10_000);
  assertEquals(done, 20);
});

Deno.test("budget: requests are granted in order, even if one of them uses up the budget of several seconds", async () => {
  const world = new Simulation({ seed: 1 });
  const budget = new Budget(world.environment("n1").clock);
  budget.set({ mostBytesPerS: 1000, isPaused: false });
  const order: number[] = [];
  [5000, 1, 3000, 1].forEach((size, i) => void budget.spend(size).then(() => order.push(i)));
  await world.runFor(20_000);
  assertEquals(order, [0, 1, 2, 3]);
});

Deno.test("budget: `trySpend` fails if the rate limit is used up, if background work is paused, or if other requests wait", () => {
  const clock = new FakeClock();
  const budget = new Budget(clock);
  assert(budget.trySpend(SECOND));
  assert(!budget.trySpend(1), "a second's worth was spent just now");
  clock.jump(1_001);
  assert(budget.trySpend(1));
  budget.set({ mostBytesPerS: null, isPaused: true });
  assert(!budget.trySpend(1), "it is paused");
  budget.set({ mostBytesPerS: null, isPaused: false });
  for (const size of [SECOND, 1]) void budget.spend(size);
  clock.jump(2_000);
  assert(!budget.trySpend(1), "the second of the two still waits");
});

Deno.test("budget: a caller that repeats its request waits in the queue only once, and is charged only once", async () => {
  const clock = new FakeClock();
  const budget = new Budget(clock);
  const compaction = budget.asker();
  assert(compaction.trySpend(SECOND));
  assertEquals([compaction.trySpend(1), compaction.trySpend(1), budget.status().waiting], [false, false, 1]);
  await clock.advance(2_000);
  assertEquals([compaction.trySpend(1), budget.status().spentBytes], [true, SECOND + 1]);
});

Deno.test("budget: requests within the rate limit are granted at once, and close() releases all waiting requests", async () => {
  const clock = new FakeClock();
  const budget = new Budget(clock);
  let gone = 0;
  const spend = (size: number) => void budget.spend(size).then(() => gone++);
  budget.set({ mostBytesPerS: null, isPaused: true });
  [1, 2, 3].forEach(spend);
  clock.jump(1_000);
  budget.set({ mostBytesPerS: null, isPaused: false });
  assertEquals(budget.status().waiting, 0);
  [SECOND, 1, 2, 3].forEach(spend);
  await clock.advance(0);
  assertEquals(gone, 4);
  budget.close();
  await clock.advance(0);
  assertEquals(gone, 7);
});

Deno.test("budget: its rate is halved every second while client requests are slow, and recovers afterwards", () => {
  for (const quietMs of [60_000, 600_000]) {
    const clock = new FakeClock();
    const budget = new Budget(clock);
    for (let request = 0; request < 100; request++) budget.observe(200);
    const rateAfter = (ms: number) => {
      clock.jump(ms);
      return budget.status().bytesPerS;
    };
    assertEquals([rateAfter(1_000), rateAfter(3_000), rateAfter(quietMs)], [SECOND / 2, SECOND / 16, SECOND]);
  }
});
