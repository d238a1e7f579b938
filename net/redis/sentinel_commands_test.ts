import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import type { Cluster } from "../test_cluster/cluster.ts";
import { RedisClient } from "./testing/redis_client.ts";
import { PORT, simulated } from "./testing/simulated.ts";

/** Returns the machine that a sentinel names to each of 60 clients with different addresses. */
function mastersAt({ simulation }: Cluster, host: string): Promise<string[]> {
  return Promise.all(Array.from({ length: 60 }, async (_, index) => {
    const client = await RedisClient.connect(simulation!.environment(`app${index}`).network, {
      host,
      port: PORT,
    });
    const [master] = await client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") as string[];
    client.close();
    return master!.split(".")[0]!;
  }));
}

Deno.test("all sentinels spread their clients alike, and only the clients of a killed node get another master", () =>
  simulated(1, async (_, cluster) => {
    await cluster.sleep(3_000);
    const before = await mastersAt(cluster, "node1");
    for (const node of ["node1", "node2", "node3"]) {
      assertEquals(await mastersAt(cluster, node), before);
      assert(before.filter((master) => master === node).length >= 10);
    }
    cluster.kill(2);
    await cluster.sleep(50);
    const after = await mastersAt(cluster, "node1");
    assert(after.every((master, at) => before[at] === "node3" ? master !== "node3" : master === before[at]));
  }));

Deno.test("a sentinel names only the nodes of its zone", () =>
  simulated(2, async (_, cluster) => {
    await cluster.stop(2);
    await cluster.start(2, { zone: "far" });
    await cluster.sleep(3_000);
    assert((await (await cluster.connect()).admin("rebalance", {})).ok);
    await cluster.sleep(15_000);
    assertEquals(new Set(await mastersAt(cluster, "node1")), new Set(["node1", "node2"]));
    assertEquals(new Set(await mastersAt(cluster, "node3")), new Set(["node3"]));
  }));

Deno.test("no sentinel names a slow member, not even that member", () =>
  simulated(3, async (_, cluster) => {
    for (let round = 0; round < 20; round++) {
      cluster.simulation!.pauseNode("node1");
      await cluster.sleep(450);
      cluster.simulation!.resumeNode("node1");
      await cluster.sleep(50);
    }
    for (const node of ["node1", "node2"]) {
      assertEquals(new Set(await mastersAt(cluster, node)), new Set(["node2", "node3"]));
    }
  }));
