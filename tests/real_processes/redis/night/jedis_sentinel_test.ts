/**
 * Tests that Jedis fails over through Sentinel when its master is killed, stops or hangs. Jedis queries each sentinel
 * only once, so it depends on the nodes publishing `+switch-master`.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { buildJedis, callDriver, canBuildJava } from "../../helpers/redis_clients/drivers.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { until } from "../../helpers/harness.ts";

Deno.test({
  name: "Jedis with Sentinel goes on at another node when its master is killed, stops or hangs",
  ignore: !canBuildJava(),
  async fn() {
    await using stack = new AsyncDisposableStack();
    const startJedis = await buildJedis(stack);
    const fleet = stack.use(await Fleet.start({ hasRedis: true }));
    const faults = {
      kill: (place: number) => fleet.kill(place),
      stop: (place: number) => fleet.stop(place),
      hang: (place: number) => fleet.servers[place]!.signal("SIGSTOP"),
    };
    for (const [name, strike] of Object.entries(faults)) {
      await fleet.whole();
      // A client of an earlier round would connect to the restarted sentinel, and learn its master without an event.
      await using jedis = startJedis("sentinel", fleet.redisPorts.map((port) => `127.0.0.1:${port}`));
      await until(`a write before the ${name}`, () => callDriver(jedis, "add", name, "before"));
      const place = fleet.redisPorts.indexOf(await callDriver(jedis, "master"));
      await strike(place);
      await until(`a write after the ${name}`, () => callDriver(jedis, "add", name, "after"));
      assertEquals(await until("a read", () => callDriver(jedis, "read", name)), [2]);
      if (!fleet.places.includes(place)) await fleet.boot(place);
    }
  },
});
