/**
 * Scenarios for admission control that are too expensive to run on every commit. A traffic peak must not stall the
 * cluster, a short burst must be queued rather than refused, and no call may be refused at half the cluster's capacity.
 */

import { assert, assertEquals, assertRejects } from "../../../../storage/util/testing/assert.ts";
import { removeSubstitutes } from "../../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, statusOf } from "../../helpers/stage.ts";
import {
  assertSurvivesPeak,
  eightClients,
  endOf,
  forSeconds,
  letMessagesTakeTime,
  measureCapacity,
  offer,
  removeLimits,
  slowAllDisks,
  testPeakOf,
  testPeakWithSyncsOf,
  times,
} from "../../helpers/traffic_peak.ts";

Deno.test.afterEach(removeSubstitutes);

testPeakOf("get");
testPeakOf("increment");
testPeakWithSyncsOf(200);
testPeakWithSyncsOf(500);
// With this seed, writes wait in the mailboxes of a node for longer than an attempt may normally take.
testPeakWithSyncsOf(500, 11);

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

Deno.test("a burst of increments of one key in far zones uses all its time", () =>
  onStage(FAR_ZONES, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    await sleep(5_000);
    const ends = await times(10_000, () => endOf(client.increment("k")));
    const { length } = ends.filter((end) => end === "ok");
    assert(length > 2_700, `${length} have succeeded`);
  }));

Deno.test("a peak does not stop a cluster that has just reported headroom, because its disks stalled", () =>
  onStage({}, async (stage) => {
    const { world } = stage;
    const call = await eightClients(stage, "set");
    await letMessagesTakeTime(world);
    const capacity = await measureCapacity(world, call);
    await stage.sleep(5_000);
    const disks = [0, 1, 2].map((index) => world.disk(nodeName(index)));
    for (const { faults } of disks) Object.assign(faults, { syncMinMs: 1_000, syncMaxMs: 1_000 });
    const stalled = offer(world, (number) => call(2e6 + number), [20]);
    await stage.sleep(500);
    world.heal();
    await stalled;
    await assertSurvivesPeak(world, call, capacity);
    removeSubstitutes();
  }));

for (
  const [name, options, syncMs] of [
    ["zones 150 ms apart", FAR_ZONES, 1],
    ["syncs of 150 ms", {}, 150],
  ] as const
) {
  for (const kind of ["set", "increment"] as const) {
    Deno.test(`with ${name}, no ${kind} is refused at half the capacity`, () =>
      onStage({ ...options, node: { storage: { reserveBytes: 0 } } }, async (stage) => {
        const { world, sleep } = stage;
        const call = await eightClients(stage, kind);
        slowAllDisks(world, syncMs);
        await letMessagesTakeTime(world, 0.1); // about 2,000 calls in a second
        const [calls, { health }] = await Promise.all([
          offer(world, call, forSeconds(6, 1_000)),
          sleep(5_500).then(() => statusOf(stage, 0)),
        ]);
        assertEquals(new Set(calls.map(({ end }) => end)), new Set(["ok"]));
        assertEquals(health.problems, []);
        removeSubstitutes();
      }));
  }
}
