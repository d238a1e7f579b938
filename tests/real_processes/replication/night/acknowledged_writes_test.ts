/**
 * Runs the scenarios of `tests/scenarios/helpers/acknowledged_writes.ts` on real processes. Network partitions and
 * restarts must never undo an acknowledged write.
 */

import { Client } from "../../../../mod.ts";
import { RedisClient } from "../../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../../net/sockets/network.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { SCENARIOS } from "../../../scenarios/helpers/acknowledged_writes.ts";
import { until } from "../../helpers/harness.ts";

for (const [title, scenario] of Object.entries(SCENARIOS)) {
  Deno.test(`on real processes: ${title}`, async () => {
    await using fleet = await Fleet.start({ flags: ["--partitions", "16"], hasRedis: true, hasWires: true });
    await using opened = new AsyncDisposableStack();
    await scenario({
      async redis(node) {
        const endpoint = { host: "127.0.0.1", port: fleet.redisPorts[node]! };
        return opened.adopt(await RedisClient.connect(new RealNetwork(), endpoint), (redis) => redis.close());
      },
      client: async (node) => opened.use(await Client.connect(fleet.address(node), { discover: false })),
      isolate() {
        for (const [from, to] of [[0, 1], [0, 2], [1, 0], [2, 0]] as const) fleet.wires!.cut(from, to);
      },
      heal: () => fleet.wires!.heal(),
      restart: (node) => fleet.kill(node).then(() => fleet.boot(node)),
      until: async (condition) =>
        void await until("the next step of the scenario", async () => await condition()),
    });
  });
}
