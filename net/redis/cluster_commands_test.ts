import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import type { RedisClient } from "./testing/redis_client.ts";
import { simulated } from "./testing/simulated.ts";

/** Returns the machines that CLUSTER SLOTS names, the master first. Checks that the other subcommands agree. */
async function machinesAt(client: RedisClient): Promise<string[]> {
  const replies = await client.pipeline(["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "CLUSTER INFO"]);
  const [slots, shards, nodes, info] = replies as [
    [number, number, ...string[][]][],
    [string, number[], string, string[][]][],
    string,
    string,
  ];
  const [first, last, ...ports] = slots[0]!;
  assertEquals([slots.length, first, last, shards.length, shards[0]![1]], [1, 0, 16_383, 1, [0, 16_383]]);
  const ids = ports.map(([, , id]) => id!);
  assertEquals(
    shards[0]![3].map((node) => [node[1], node[9]]),
    ids.map((id, at) => [id, at === 0 ? "master" : "replica"]),
  );
  assertEquals(
    nodes.trim().split("\n").map((line) => line.replace(/ \S+ (myself,)?/, " ")),
    ids.map((id, at) =>
      at === 0 ? `${id} master - 0 0 1 connected 0-16383` : `${id} slave ${ids[0]} 0 0 1 connected`
    ),
  );
  assertMatch(info, new RegExp(`cluster_known_nodes:${ids.length}\r\ncluster_size:1\r\n`));
  return ports.map(([host]) => host!.split(".")[0]!);
}

const indexOf = (machine: string) => Number(machine.at(-1)) - 1;

Deno.test("all nodes name the same master of all slots, and the same new one after it was killed", async () => {
  await simulated(1, async (connect, cluster) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const machines = await machinesAt(clients[0]!);
    assertEquals(machines.length, 3);
    for (const client of clients) assertEquals(await machinesAt(client), machines);
    const [master, ...others] = machines;
    cluster.kill(indexOf(master!));
    await cluster.sleep(1_500);
    for (const other of others) assertEquals(await machinesAt(clients[indexOf(other)]!), others);
  });
});

Deno.test("a node that cannot serve is not named as the master", async () => {
  await simulated(2, async (connect, cluster) => {
    const [master, ...others] = await machinesAt(await connect(0));
    for (const other of others) cluster.simulation!.network.partition([master!], [other]);
    await cluster.sleep(30_000);
    assertEquals(await machinesAt(await connect(indexOf(others[0]!))), others);
    const info = await (await connect(indexOf(master!))).ask("CLUSTER INFO") as string;
    assert(info.includes("cluster_state:fail"));
  });
});

Deno.test("the replies of all nodes to a Cluster client's PUBSUB NUMSUB add up to the number of subscribers", async () => {
  await simulated(3, async (connect) => {
    for (const index of [0, 1]) await (await connect(index)).ask("SUBSCRIBE c");
    const counts = [];
    for (const machine of await machinesAt(await connect(0))) {
      const client = await connect(indexOf(machine));
      counts.push(await client.pipeline(["READONLY", "PUBSUB NUMSUB c", "READWRITE", "PUBSUB NUMSUB c"]));
    }
    assertEquals(counts, [2, 0, 0].map((count) => ["OK", ["c", count], "OK", ["c", 2]]));
  });
});
