import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Cluster } from "../../test_cluster/cluster.ts";
import { RedisClient } from "../testing/redis_client.ts";
import { PORT, simulated } from "../testing/simulated.ts";

Deno.test("WAIT counts only the copies that a majority makes certain, and refuses to wait for more without end", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    assertEquals(await client.pipeline(["SET k v", "WAIT 1 0", "WAIT 2 100", "WAIT 2 0", "WAIT 1 -1"]), [
      "OK",
      1,
      1,
      "-ERR WAIT without a timeout is not supported for more than 1 replica(s); set a timeout",
      "-ERR timeout is negative",
    ]);
  }));

Deno.test("WAITAOF counts the first replica's disk, and the same other replicas as WAIT", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    const calls = ["SET k v", "WAITAOF 0 0 0", "WAITAOF 1 2 100", "WAITAOF 1 2 0", "WAITAOF 2 0 0"];
    assertEquals(await client.pipeline(calls), [
      "OK",
      [1, 1],
      [1, 1],
      "-ERR WAIT without a timeout is not supported for more than 1 replica(s); set a timeout",
      "-ERR numlocal must be 0 or 1",
    ]);
  }));

const UNSYNCED = [
  [{ sync: "never" }, "no"],
  [{ sync: { intervalMs: 100 } }, "everysec"],
  [{ sync: { intervalMs: 5_000 } }, "no"],
  [{ engine: "memory", persist: false }, "no"],
] as const;

for (const [storage, appendfsync] of UNSYNCED) {
  Deno.test(`with the storage ${JSON.stringify(storage)}, WAITAOF confirms no write`, async () => {
    await using cluster = await Cluster.inProcess({
      seed: 1,
      nodes: 1,
      node: { storage, resp: { port: PORT } },
    });
    const { network } = cluster.simulation!.environment("redis");
    const [, local, replicas, none, setting] = await cluster.run(async () => {
      const client = await RedisClient.connect(network, { host: "node1.invalid", port: PORT });
      const waits = ["WAITAOF 1 0 0", "WAITAOF 0 1 100", "WAITAOF 0 0 0"];
      return await client.pipeline(["SET k v", ...waits, "CONFIG GET appendfsync"]);
    });
    for (const reply of [local, replicas]) assertMatch(String(reply), /^-ERR WAITAOF cannot confirm/);
    assertEquals([none, setting], [[0, 0], ["appendfsync", appendfsync]]);
  });
}
