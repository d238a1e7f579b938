/**
 * Tests nodes that cannot agree on the time: after a power failure, two of three nodes start with clocks that are 10 s
 * apart. They cannot tell whether a value has expired, so every port must serve only values without a time to live.
 */

import { type SendToNode, simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName } from "../helpers/stage.ts";

const NO_TIME = /cluster's time/;
/** The first process that starts after the blackout. */
const RESTARTED = 3;

/** `{t}session` has expired an hour ago, and `{t}kept` has no time to live. */
function afterBlackout(task: (cluster: Cluster, send: SendToNode) => Promise<void>): Promise<void> {
  return simulatedHttp(
    { seed: 1, nodes: 3, node: { partitions: 16, resp: { port: PORT } } },
    async (send, cluster) => {
      const client = await cluster.connect();
      await client.set("{t}session", "1", { ttlMs: 60_000, w: 3 });
      await client.set("{t}kept", "v", { w: 3 });
      await client.close();
      for (const index of [0, 1, 2]) cluster.kill(index);
      await cluster.sleep(3_660_000);
      cluster.simulation!.clock(nodeName(1)).skewMs = 10_000;
      for (const index of [0, 1]) await cluster.start(index);
      await cluster.sleep(20_000);
      await task(cluster, send);
    },
  );
}

Deno.test("without the cluster's time, the native port serves only values without a time to live", () =>
  afterBlackout(async (cluster) => {
    const client = await cluster.connect({ to: [0, 1] });
    const calls = [
      () => client.get("{t}session"),
      () => client.get("{t}session", { r: 1 }),
      () => client.get("{t}session", { linearizable: true }),
      () => client.getMany(["{t}session"]),
      () => client.increment("{t}session"),
      () => client.compareAndSet("{t}session", "2", { context: null }),
      () => Array.fromAsync(client.list({ prefix: "{t}" })),
      () => Array.fromAsync(client.keys()),
    ];
    for (const call of calls) assertMatch((await failureOf(call())).message, NO_TIME, `${call}`);
    assertEquals((await client.get("{t}kept")).texts(), ["v"]);
    assertEquals(await Array.fromAsync(client.keys({ prefix: "{t}k" })), ["{t}kept"]);
    assertEquals((await Array.fromAsync(client.list({ prefix: "{t}", limit: 1 }))).length, 1);
    await cluster.start(2);
    await cluster.sleep(5_000);
    assertEquals((await client.get("{t}session")).texts(), []);
    assertEquals(await Array.fromAsync(client.keys()), ["{t}kept"]);
  }));

Deno.test("without the cluster's time, a listing waits a moment for it", () =>
  afterBlackout(async (cluster) => {
    const listing = Array.fromAsync((await cluster.connect({ to: [0] })).keys());
    await cluster.sleep(200);
    await cluster.start(2);
    assertEquals(await listing, ["{t}kept"]);
  }));

Deno.test("without the cluster's time, the HTTP port serves only values without a time to live", () =>
  afterBlackout(async (_, send) => {
    for (const target of ["/v1/keys/{t}session", "/v1/list?prefix={t}", "/v1/keys?prefix={t}"]) {
      const { status, text } = await send(RESTARTED, "GET", target);
      assertEquals(status, 503, target);
      assertMatch(text, NO_TIME);
    }
    assertEquals((await send(RESTARTED, "GET", "/v1/keys/{t}kept")).text, "v");
  }));

Deno.test("without the cluster's time, the Redis port serves only values without a time to live", () =>
  afterBlackout(async (cluster) => {
    const { network } = cluster.simulation!.environment("redis");
    const ask = async (command: string) =>
      `${await (await RedisClient.connect(network, { host: nodeName(0), port: PORT })).ask(command)}`;
    const ofKey = [
      "GET",
      "MGET",
      "EXISTS",
      "TYPE",
      "TTL",
      "STRLEN",
      "INCR",
      "GETDEL",
      "PERSIST",
      "DENAMO.GET",
    ];
    const ofMany = ["COPY {t}session copy", "KEYS *", "SCAN 0", "DBSIZE"];
    for (const command of [...ofMany, ...ofKey.map((name) => `${name} {t}session`)]) {
      assertMatch(`${command}: ${await ask(command)}`, NO_TIME);
    }
    assertEquals(
      [await ask("GET {t}kept"), await ask("KEYS *kept"), await ask("INCR new")],
      ["v", "{t}kept", "1"],
    );
  }));

Deno.test("without the cluster's time, no increment is added to an expired counter and lost with it (seeds 9403036, 9406265)", () =>
  afterBlackout(async (cluster) => {
    const client = await cluster.connect({ to: [0, 1] });
    const acknowledged = await client.increment("{t}session").then(() => 1, () => 0);
    await cluster.start(2);
    await cluster.sleep(5_000);
    assertEquals(await client.increment("{t}session"), acknowledged + 1);
  }));
