/** Many connections send deep pipelines at once, as `redis-benchmark -P` does, and wait for their replies. */

import { Grouping } from "../../../net/redis/ordering/grouping.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { play, type RedisScene, times } from "../helpers/redis_scene.ts";
import { letMessagesTakeTime } from "../helpers/traffic_peak.ts";

/** Each connection sends one pipeline of SETs to the first node. Returns how long it takes until all have succeeded. */
async function sendPipelines({ connect, world }: RedisScene, count: number, depth: number): Promise<number> {
  const clients = await Promise.all(times(count, () => connect(0)));
  const startedAt = world.now();
  const replies = await Promise.all(
    clients.map((client, id) => client.pipeline(times(depth, (n) => `SET k${id}.${n} v`))),
  );
  assertEquals(new Set(replies.flat()), new Set(["OK"]));
  return world.now() - startedAt;
}

Deno.test("many deep pipelines get no error, and are about as fast as without groups", async () => {
  const load = async (scene: RedisScene): Promise<number> => {
    await letMessagesTakeTime(scene.world, 0.3);
    return await sendPipelines(scene, 25, 130);
  };
  const withGroups = await play(load);
  const without = await play((scene) => {
    substituteMethod(Grouping.prototype, "count", () => () => 0);
    return load(scene);
  });
  assert(withGroups < 1.25 * without, `${withGroups} ms with groups, and ${without} ms without`);
});

Deno.test("a few very deep pipelines get no error from a node that is too slow for their groups", () =>
  play(async (scene) => {
    await letMessagesTakeTime(scene.world, 0.5);
    await sendPipelines(scene, 8, 300);
  }));
