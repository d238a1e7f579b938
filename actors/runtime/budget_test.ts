import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { FakeClock } from "./testing/fake.ts";
import { Simulation } from "../simulated/simulation.ts";
import { Budget } from "./budget.ts";
import * as controlModule from "./rate_control.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";

const CHUNK = 256 * 1024;
/** Bytes that background work may spend in a second while no client request is slow. */
const SECOND = LIMITS.backgroundBytesPerS;

/** Spends for `forMs`, and returns bytes per second. `requestMs` gives the clients' latency at each rate. */
async function spending(forMs: number, requestMs: ((bytesPerS: number) => number) | null) {
  const world = new Simulation({ seed: 1 });
  const { clock } = world.environment("n1");
  const budget = new Budget(clock);
  let isOver = false;
  const spender = (async () => {
    while (!isOver) await budget.spend(CHUNK);
  })();
  for (let ms = 0; ms < forMs; ms += 40) {
    if (requestMs !== null) budget.observe(requestMs(budget.status().bytesPerS));
    await world.runFor(40);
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

/** The latency of clients that feel any background work above twice its lowest rate. */
const disturbed = (bytesPerS: number) => bytesPerS > 2 * LIMITS.backgroundMinBytesPerS ? 15 : 5;

Deno.test("budget: background work may use the full rate, but only a small part of it while it slows clients down", async () => {
  assertAbout(await spending(10_000, null), LIMITS.backgroundBytesPerS);
  assert(await spending(60_000, () => 200) > LIMITS.backgroundBytesPerS / 2);
  const slow = await spending(60_000, disturbed);
  assert(slow < LIMITS.backgroundBytesPerS / 8, `${slow}`);
  assert(slow > LIMITS.backgroundMinBytesPerS / 2, `${slow}`);
});

testWithSubstitutes(
  "planted bug: background work does not slow down when client latency rises; the test detects it",
  async () => {
    substitute(controlModule, () => ({ isHeldUp: () => false }));
    assert(await spending(60_000, disturbed) > LIMITS.backgroundBytesPerS / 8);
  },
);

Deno.test("budget: an operator can limit, pause and resume background work", async () => {
  const world = new Simulation({ seed: 1 });
  const budget = new Budget(world.environment("n1").clock);
  budget.set({ maxBytesPerS: CHUNK, isPaused: false });
  let done = 0;
  const spend = () => void budget.spend(CHUNK).then(() => done++);
  for (let i = 0; i < 20; i++) spend();
  await world.runFor(5_000);
  assert(done >= 5 && done <= 7, `${done} in five seconds`);
  budget.set({ maxBytesPerS: CHUNK, isPaused: true });
  const before = done;
  await world.runFor(60_000);
  assertEquals([done, budget.status().bytesPerS, budget.status().waiting], [before, 0, 20 - before]);
  budget.set({ maxBytesPerS: null, isPaused: false });
  await world.runFor(10_000);
  assertEquals(done, 20);
});

Deno.test("budget: requests are granted in order, even if one of them uses up the budget of several seconds", async () => {
  const world = new Simulation({ seed: 1 });
  const budget = new Budget(world.environment("n1").clock);
  budget.set({ maxBytesPerS: 1000, isPaused: false });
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
  budget.set({ maxBytesPerS: null, isPaused: true });
  assert(!budget.trySpend(1), "it is paused");
  budget.set({ maxBytesPerS: null, isPaused: false });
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
  budget.set({ maxBytesPerS: null, isPaused: true });
  [1, 2, 3].forEach(spend);
  clock.jump(1_000);
  budget.set({ maxBytesPerS: null, isPaused: false });
  assertEquals(budget.status().waiting, 0);
  [SECOND, 1, 2, 3].forEach(spend);
  await clock.advance(0);
  assertEquals(gone, 4);
  budget.close();
  await clock.advance(0);
  assertEquals(gone, 7);
});

Deno.test("budget: beside clients the pieces of a transfer are small, and they grow when the clients have gone", () => {
  for (const quietMs of [60_000, 600_000]) {
    const clock = new FakeClock();
    const budget = new Budget(clock);
    for (let request = 0; request < 100; request++) budget.observe(2);
    const after = (ms: number) => {
      clock.jump(ms);
      return [budget.status().bytesPerS, budget.pieceBytes >> 10];
    };
    assertEquals([after(1_000), after(quietMs)], [[SECOND / 16, 32], [SECOND, 512]]);
  }
});

Deno.test("budget: on a saturated node the pieces are large, so that a transfer reaches its rate", () => {
  const clock = new FakeClock();
  const budget = new Budget(clock);
  for (let request = 0; request < 100; request++) budget.observe(64);
  clock.jump(1_000);
  assertEquals(budget.pieceBytes, Math.floor(budget.status().bytesPerS * 0.064));
});

Deno.test("budget: the receivers of a node rest for all bytes that it has sent, and its own work gets turns between them", async () => {
  const clock = new FakeClock();
  const budget = new Budget(clock);
  budget.set({ maxBytesPerS: 1_000, isPaused: false });
  assertEquals([budget.charge(500), budget.charge(500)], [500, 1_000]);
  let isServed = false;
  void budget.spend(200).then(() => isServed = true);
  assertEquals(budget.charge(500), 1_700);
  await clock.advance(0);
  assert(isServed);
  await clock.advance(60_000);
  assertEquals(budget.charge(50), 0, "an idle node uses its saved bytes");
  for (let request = 0; request < 100; request++) budget.observe(1);
  await clock.advance(1_000);
  assertEquals(budget.charge(50), 50, "beside clients, saved bytes allow no burst");
  budget.close();
});
