/**
 * Tests the Redis ports of a zone that a network partition has isolated. They must give Cluster clients no slot map and
 * Sentinel clients no master, so that the clients turn to the other zones.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";

/** Cuts off a zone of two nodes. `connect` leads to one of them. */
async function inLostZone(
  isCluster: boolean,
  task: (connect: () => Promise<RedisClient>, cluster: Cluster) => Promise<void>,
): Promise<void> {
  const node = { partitions: 16, resp: { port: PORT, cluster: isCluster } };
  await using cluster = await Cluster.inProcess({
    seed: 1,
    nodes: 6,
    zones: ["a", "b", "c"],
    roundTripMs: 2,
    node,
  });
  const { network } = cluster.simulation!.environment("redis");
  await cluster.run(async () => {
    await cluster.sleep(6_000);
    cluster.cutOff("a");
    await cluster.sleep(4_000);
    await task(() => RedisClient.connect(network, { host: "node1", port: PORT }), cluster);
  });
}

Deno.test("a zone that is cut off gives Cluster clients no map, so they do not forget the other zones", () =>
  inLostZone(true, async (connect, cluster) => {
    const client = await connect();
    for (const form of ["SLOTS", "SHARDS", "NODES"]) {
      assertMatch(`${await client.ask(`CLUSTER ${form}`)}`, /^-CLUSTERDOWN/);
    }
    assertMatch(`${await client.ask("CLUSTER INFO")}`, /cluster_state:fail/);
    cluster.reconnect("a");
    await cluster.sleep(20_000);
    assertMatch(`${await (await connect()).ask("CLUSTER INFO")}`, /cluster_state:ok.*cluster_size:6/s);
  }));

Deno.test("a zone that is cut off names no master to Sentinel clients, but keeps new connections", () =>
  inLostZone(false, async (connect, cluster) => {
    const question = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    const client = await connect();
    assertEquals(await client.ask(question), null);
    await cluster.sleep(20_000);
    assertEquals(await client.ask("PING"), "PONG");
    cluster.reconnect("a");
    await cluster.sleep(20_000);
    assert(Array.isArray(await (await connect()).ask(question)));
  }));
