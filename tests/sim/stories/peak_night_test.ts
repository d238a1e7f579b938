/** The stories of admission that cost too much for every commit. */

import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { machine, onStage, statusOf } from "../stage.ts";
import {
  assertSurvivesPeak,
  eightClients,
  forSeconds,
  letMessagesTakeTime,
  measureCapacity,
  offer,
  removeLimits,
  testPeakOf,
  times,
} from "./peak.ts";

Deno.test.afterEach(removeSubstitutes);

testPeakOf("get");
testPeakOf("increment");

Deno.test("planted bug: without the limits, the same peak stops the cluster", () =>
  onStage({}, async (stage) => {
    const call = await eightClients(stage, "set");
    await letMessagesTakeTime(stage.world);
    const capacity = await measureCapacity(stage.world, call);
    removeLimits();
    await assertRejects(() => assertSurvivesPeak(stage.world, call, capacity), Error, "collapsed");
    removeSubstitutes();
  }));

Deno.test("a burst waits and succeeds, although it lasts for seconds and each of its tasks makes two calls", () =>
  onStage({}, async ({ cluster, world }) => {
    const client = await cluster.connect();
    await letMessagesTakeTime(world, 0.06);
    const beganAt = world.now();
    await times(10_000, (at) => client.get(`k${at}`).then(() => client.set(`k${at}`, "v")));
    assert(world.now() - beganAt > 3_000, `${world.now() - beganAt} ms`);
    removeSubstitutes();
  }));

const FAR_ZONES = { zones: ["a", "b", "c"], roundTripMs: { a: { b: 150, c: 150 }, b: { c: 150 } } };

for (
  const [name, options, syncMs] of [["zones 150 ms apart", FAR_ZONES, 1], [
    "syncs of 150 ms",
    {},
    150,
  ]] as const
) {
  for (const kind of ["set", "increment"] as const) {
    Deno.test(`with ${name}, no ${kind} is refused at half the capacity`, () =>
      onStage({ ...options, node: { storage: { reserveBytes: 0 } } }, async (stage) => {
        const { world, sleep } = stage;
        const call = await eightClients(stage, kind);
        for (const index of [0, 1, 2]) {
          Object.assign(world.disk(machine(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
        }
        await letMessagesTakeTime(world, 0.1); // about 2,000 calls in a second
        const [calls, { verdict }] = await Promise.all([
          offer(world, call, forSeconds(6, 1_000)),
          sleep(5_500).then(() => statusOf(stage, 0)),
        ]);
        assertEquals(new Set(calls.map(({ end }) => end)), new Set(["ok"]));
        assertEquals(verdict.problems, []);
        removeSubstitutes();
      }));
  }
}
