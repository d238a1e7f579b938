import { EngineError, type Scrubbing } from "../../storage/engine/engine.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { FailureStreak } from "../../storage/util/failure_streak.ts";
import { Scrubber } from "./scrubber.ts";

const HOUR_MS = 3_600_000;

/** A store of seven equal files. `read` has each scrubbed file, with the hour of the scrub. */
function sevenFiles(seed = 1) {
  const world = new Simulation({ seed });
  const { clock, log, random } = world.environment("n1");
  const startMs = clock.now();
  const read: [file: number, hour: number][] = [];
  const [unreadable, failures] = [new Set<number>(), new FailureStreak("the scrub")];
  const engine: Scrubbing = {
    filesToScrub: () => [7, 1, 2, 3, 4, 5, 6].map((number) => ({ number, sizeBytes: 100 })),
    scrub(file) {
      if (unreadable.has(file)) return Promise.reject(new EngineError("io", "no answer"));
      read.push([file, Math.floor((clock.now() - startMs) / HOUR_MS)]);
      return Promise.resolve([]);
    },
  };
  let saved: Uint8Array | null = null;
  const journal = {
    get: () => saved,
    set: (_: string, bytes: Uint8Array) => Promise.resolve(void (saved = bytes)),
  };
  /** Runs one process, and returns its last status. */
  async function live(hours: number, clockAheadMs = 0) {
    const own = {
      now: () => clock.now(),
      after: clock.after.bind(clock),
      wall: () => clock.wall() + clockAheadMs,
    };
    const options = {
      env: { clock: { ...clock, ...own }, log, random },
      journal,
      failures,
      budget: { spend: () => Promise.resolve() },
    };
    const stops: ((hasCrashed: boolean) => unknown)[] = [];
    const scrubber = new Scrubber(options, engine, {
      onStop: (stop) => void stops.push(stop),
      crash: reportError,
    });
    await world.runFor(hours * HOUR_MS);
    for (const stop of stops) stop(false);
    return scrubber.status();
  }
  return { world, read, live, unreadable, failures };
}

Deno.test("scrub: it reads each file once a week, evenly spread, also if the node restarts every hour", async () => {
  for (const hours of [340, 1]) {
    const { read, live } = sevenFiles();
    for (let past = hours; past <= 340; past += hours) {
      assertEquals((await live(hours)).lastPassMs !== null, past > 168);
    }
    assertEquals(read, Array.from({ length: 14 }, (_, day) => [1 + day % 7, 24 * (day + 1)]));
  }
});

Deno.test("scrub: after a long stop it catches up without a burst", async () => {
  const { world, read, live } = sevenFiles();
  await live(1);
  await world.runFor(999 * HOUR_MS);
  await live(7);
  assertEquals(read, [[1, 1000], [2, 1003], [3, 1006]]);
});

Deno.test("scrub: it goes on after the clock was a year ahead", async () => {
  const { read, live } = sevenFiles();
  await live(1, 9_000 * HOUR_MS);
  await live(25);
  assertEquals(read, [[1, 25]]);
});

Deno.test("scrub: it passes over an unreadable file, counts no full pass, and tries again after a restart", async () => {
  const { read, live, unreadable, failures } = sevenFiles();
  unreadable.add(2);
  assertEquals([(await live(170)).lastPassMs, failures.lasting], [null, "the scrub fails: no answer"]);
  unreadable.clear();
  await live(1);
  assertEquals([read.map(([file]) => file), failures.lasting], [[1, 3, 4, 5, 6, 7, 2], null]);
});

Deno.test("scrub: nodes that have started together keep different schedules", async () => {
  const endsMs: number[] = [];
  for (let seed = 1; seed <= 5; seed++) endsMs.push((await sevenFiles(seed).live(170)).lastPassMs!);
  assert(Math.max(...endsMs) - Math.min(...endsMs) > 5_000);
});
