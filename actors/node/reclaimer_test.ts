/** Tests of the timer that frees dead space. */

import type { Engine } from "../../storage/engine/engine.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Reclaimer, storePace } from "./reclaimer.ts";
import { Budget } from "../runtime/budget.ts";
import { ENGINES } from "../../storage/engine/engines.ts";
import { openEngine } from "../../storage/open.ts";
import { Reserve } from "../../storage/env/reserve.ts";
import { boom, oneForOne, puppet, stage } from "../runtime/testing/stage.ts";
import { DiskError } from "../../storage/env/environment.ts";

const HOUR_MS = 3_600_000;
const MIB = 1 << 20;
const OWNER = { onStop: () => {}, crash: boom };

function quietEngine(reclaim: Engine["reclaim"]): Engine {
  return { reclaim, stats: () => ({ diskBytes: 0 }) } as Engine;
}

function reserveWith(roomBytes: number, needsSpace = false): Reserve {
  return { needsSpace, wantedBytes: MIB, measureRoom: () => roomBytes } as Reserve;
}

Deno.test("reclaimer: after a pass that was paused for an hour, the next one begins after about five minutes", async () => {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("n1");
  let passes = 0;
  const engine = quietEngine(() => sleep(environment.clock, HOUR_MS * ++passes));
  new Reclaimer(environment, engine, new Reserve(environment, "data", 0), {
    onStop: () => {},
    crash: boom,
  });
  await simulation.runFor(HOUR_MS + 415_000);
  assertEquals(passes, 2);
});

Deno.test("reclaimer: while partitions move, a pass begins about every five minutes, unless the disk is nearly full", async () => {
  const simulation = new Simulation({ seed: 1 });
  let [passes, roomBytes] = [0, 2];
  const engine = quietEngine(() => Promise.resolve(void passes++));
  const reserve = { needsSpace: false, wantedBytes: 1, measureRoom: () => roomBytes };
  const owner = { onStop: () => {}, crash: boom };
  new Reclaimer(simulation.environment("n1"), engine, reserve as Reserve, owner, () => true);
  await simulation.runFor(440_500);
  assertEquals(passes, 1);
  roomBytes = 0;
  await simulation.runFor(1_000);
  assertEquals(passes, 2);
});

Deno.test("reclaimer: a bug in it restarts the store's actor, and it ends with that actor", async () => {
  const diary: string[] = [];
  const store = puppet("store", diary, {
    begin(context, instance) {
      const engine: Pick<Engine, "reclaim"> = { reclaim: () => Promise.resolve(void diary.push("pass")) };
      const reserve = { needsSpace: instance > 1, measureRoom: (): number => boom() };
      new Reclaimer(context.environment, engine as Engine, reserve as Reserve, context);
    },
  });
  const { system, clock } = await stage(oneForOne(store));
  await clock.advance(2_500);
  await system.stop();
  await clock.advance(10_000);
  assertEquals(diary, ["store 1 up", "store 1 down", "store 2 up", "pass", "store 2 down"]);
});

Deno.test("reclaimer: a bug in a pass crashes the store's actor, and a disk error does not", async () => {
  for (const error of [new DiskError("io", "data", "planted"), new TypeError("planted")]) {
    const simulation = new Simulation({ seed: 1 });
    const engine = { reclaim: () => Promise.reject(error), stats: () => ({}) } as unknown as Engine;
    let crashes = 0;
    const owner = { onStop: () => {}, crash: () => void crashes++ };
    new Reclaimer(simulation.environment("n1"), engine, { needsSpace: true } as Reserve, owner);
    await simulation.runFor(2_500);
    assertEquals(crashes, error instanceof TypeError ? 1 : 0);
  }
});

Deno.test("reclaimer: nodes that have started together seldom begin a pass in the same second", async () => {
  const simulation = new Simulation({ seed: 1 });
  const seconds: number[] = [];
  for (const name of ["n1", "n2", "n3"]) {
    const environment = simulation.environment(name);
    const startMs = environment.clock.now();
    const engine = quietEngine(() => {
      seconds.push(Math.round((environment.clock.now() - startMs) / 1_000));
      return Promise.resolve();
    });
    new Reclaimer(environment, engine, reserveWith(Infinity), OWNER);
  }
  await simulation.runFor(HOUR_MS);
  assert(new Set(seconds).size > 0.9 * seconds.length);
});

for (const name of ENGINES) {
  /** Writes 4 MiB to one key, and then a byte in each second for two minutes. */
  const overwrite = async (roomBytes: number) => {
    const simulation = new Simulation({ seed: 1 });
    const environment = simulation.environment("n1");
    const engine = await simulation.complete(
      openEngine(name, { ...environment, directory: "store", sync: "always", persist: true }),
    );
    new Reclaimer(environment, engine, reserveWith(roomBytes), OWNER);
    for (let second = 0; second < 120; second++) {
      const record = new Uint8Array(second < 4 ? MIB : 1);
      await simulation.complete(engine.write([{ partition: 0, key: Uint8Array.of(1), record }]));
      await simulation.runFor(1_000);
    }
    return { simulation, engine };
  };

  Deno.test(`reclaimer: a few dead megabytes stay while the store is being written, and go when it is quiet (${name})`, async () => {
    const { simulation, engine } = await overwrite(1024 * MIB);
    assert(engine.stats().diskBytes > 4 * MIB);
    await simulation.runFor(50_000);
    assert(engine.stats().diskBytes < MIB);
  });

  Deno.test(`reclaimer: a disk with little room gets its space back while the store is being written (${name})`, async () => {
    const { engine } = await overwrite(16 * MIB);
    assert(engine.stats().diskBytes < MIB);
  });
}

Deno.test("a store's slices earn the budget's cooldown, which a full or nearly full disk lifts", () => {
  let nowMs = 0;
  const tasks: (() => void)[] = [];
  const budget = new Budget({
    now: () => nowMs,
    wall: () => nowMs,
    after(_delayMs, task) {
      tasks.push(task);
      return { cancel: () => {} };
    },
  });
  for (let call = 0; call < 16; call++) budget.observe(100);
  const reserves = [reserveWith(Infinity), reserveWith(MIB / 2), reserveWith(Infinity, true)];
  const paces = reserves.map((reserve) => storePace(budget, reserve));
  paces[0]!.beginSlice!();
  nowMs += 2;
  tasks.shift()!();
  assertEquals(paces.map((pace) => pace.cooldownMs!()), [4, 0, 0]);
  assertEquals(budget.status().spentBytes, 0);
});
