/** Tests of the timer that frees dead space. */

import type { Engine } from "../../storage/engine/engine.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Reclaimer } from "./reclaimer.ts";
import { Reserve } from "../../storage/env/reserve.ts";
import { boom, oneForOne, puppet, stage } from "../runtime/testing/stage.ts";
import { DiskError } from "../../storage/env/environment.ts";

const HOUR_MS = 3_600_000;

Deno.test("reclaimer: after a pass that was paused for an hour, the next one begins within five minutes", async () => {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("n1");
  let passes = 0;
  const engine: Pick<Engine, "reclaim"> = { reclaim: () => sleep(environment.clock, HOUR_MS * ++passes) };
  new Reclaimer(environment, engine as Engine, new Reserve(environment, "data", 0), {
    onStop: () => {},
    crash: boom,
  });
  await simulation.runFor(HOUR_MS + 340_000);
  assertEquals(passes, 2);
});

Deno.test("reclaimer: while partitions move, a pass begins only every five minutes, unless the disk is nearly full", async () => {
  const simulation = new Simulation({ seed: 1 });
  let [passes, roomBytes] = [0, 2];
  const engine: Pick<Engine, "reclaim"> = { reclaim: () => Promise.resolve(void passes++) };
  const reserve = { needsSpace: false, wantedBytes: 1, measureRoom: () => roomBytes };
  const owner = { onStop: () => {}, crash: boom };
  new Reclaimer(simulation.environment("n1"), engine as Engine, reserve as Reserve, owner, () => true);
  await simulation.runFor(610_500);
  assertEquals(passes, 2);
  roomBytes = 0;
  await simulation.runFor(1_000);
  assertEquals(passes, 3);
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
