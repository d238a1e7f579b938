/**
 * Tests a Redis write whose node dies after forwarding it to the leader. The write must never run after its lease (the
 * time for which it stays valid) has expired. Until then it may still overwrite a later write, because a dead node
 * cannot wait for the lease to end; the manual states this limitation.
 */

import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { nodeName, replicasOf } from "../helpers/stage.ts";
import { onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

for (
  const [delayMs, what, expected] of [
    [200, "may still run after a later SET", "lost"],
    [LIMITS.defaultDeadlineMs, "never runs after its lease", "later"],
  ] as const
) {
  Deno.test(`a Redis write whose node dies after it has passed the write on ${what}`, () =>
    onAtomicStage({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const [leader, dying] = await replicasOf(await cluster.connect(), "k") as [number, number];
      const [first, second] = [await redisAt(stage, dying), await redisAt(stage, leader)];
      await sleep(3_000);
      await first.ask("SET k old");
      Object.assign(world.network.link(nodeName(dying), nodeName(leader)), {
        delayMinMs: delayMs,
        delayMaxMs: delayMs,
      });
      const failed = assertRejects(() => first.ask("SET k lost"));
      await sleep(10);
      cluster.kill(dying);
      await failed;
      assertEquals(await second.ask("SET k later"), "OK");
      await sleep(delayMs + 1_000);
      assertEquals(await second.ask("GET k"), expected);
    }));
}
