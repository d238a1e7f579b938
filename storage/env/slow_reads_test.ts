import { assert, assertEquals } from "../util/testing/assert.ts";
import { SimulatedRandom } from "./simulated/random.ts";
import { Simulation } from "./simulated/simulation.ts";
import { PREFETCH_THREADS, ReadAccount } from "./slow_reads.ts";

const HIT_MS = 0.004;

/** Makes 20,000 reads by the rule. Returns the share of those in place, and the mean wait of the event loop. */
function play(account: ReadAccount, slowMs: number, slowRate: number): { inPlace: number; waitMs: number } {
  const random = new SimulatedRandom("reads");
  const count = 20_000;
  let [inPlace, waitMs] = [0, 0];
  for (let n = 0; n < count; n++) {
    if (account.isSlow) {
      account.onPrefetch(4096);
      continue;
    }
    const tookMs = random.chance(slowRate) ? slowMs : HIT_MS;
    account.onSynchronousRead(4096, tookMs);
    inPlace++;
    waitMs += tookMs;
  }
  return { inPlace: inPlace / count, waitMs: waitMs / count };
}

Deno.test("slow reads: with any mixture of hits and misses, the event loop waits under 30 us for a read on average", () => {
  for (const missMs of [0.1, 0.5, 5, 20]) {
    for (const missRate of [0.001, 0.01, 0.1, 0.5, 1]) {
      const { waitMs } = play(new ReadAccount(), missMs, missRate);
      assert(waitMs < (missRate === 1 ? 0.01 : 0.03), `${waitMs} ms if ${missRate} take ${missMs} ms`);
    }
  }
});

Deno.test("slow reads: cached data is read in place again, although the process has a third of a processor", () => {
  const account = new ReadAccount();
  assert(play(account, 5, 1).inPlace < 0.002);
  account.onSynchronousRead(4096, 60_000);
  // After each 2 ms of work, the system pauses the process for 4 ms.
  assert(play(account, 4, HIT_MS / 2).inPlace > 0.6);
  assert(play(account, 4, HIT_MS / 2).inPlace > 0.8);
  assert(play(account, 0, 0).inPlace > 0.95);
});

Deno.test("slow reads: a simulated read in place stops its process, and prefetches overlap without delaying a sync", async () => {
  const world = new Simulation({ seed: 1 });
  const { disk, clock } = world.environment("n");
  using file = disk.open("f", { write: true, create: true });
  file.write(Uint8Array.of(1, 2, 3), 0);
  world.disk("n").readMs = 5;
  const timer = new Promise<void>((resolve) => clock.after(1, resolve));
  for (let n = 0; n < 2; n++) file.read(new Uint8Array(1), 0);
  await world.complete(timer);
  assertEquals([world.now(), disk.isSlow()], [10, true]);
  const prefetches = Array.from(
    { length: 2 * PREFETCH_THREADS },
    () => disk.prefetch("f", new Uint8Array(9), 1),
  );
  await world.complete(file.sync());
  assert(world.now() < 11);
  assertEquals(new Set(await world.complete(Promise.all(prefetches))), new Set([2]));
  assertEquals(world.now(), 20);
});
