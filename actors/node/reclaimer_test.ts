/** Tests of the timer that frees dead space. */

import type { Engine } from "../../storage/engine/engine.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../simulated/simulation.ts";
import { Reclaimer } from "./reclaimer.ts";
import { Reserve } from "../../storage/env/reserve.ts";

const HOUR_MS = 3_600_000;

Deno.test("reclaimer: after a pass that was paused for an hour, the next one begins within five minutes", async () => {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("n1");
  let passes = 0;
  const engine: Pick<Engine, "reclaim"> = { reclaim: () => sleep(environment.clock, HOUR_MS * ++passes) };
  const reclaimer = new Reclaimer(environment, engine as Engine, new Reserve(environment, "data", 0));
  await simulation.runFor(HOUR_MS + 340_000);
  assertEquals(passes, 2);
  reclaimer.stop();
});
