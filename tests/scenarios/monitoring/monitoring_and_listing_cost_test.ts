/**
 * Health checks and monitoring requests must read no records, and must not get more expensive as the data grows.
 * Listings and pattern matching must work in small steps, so that they do not hold up other clients. The tests count
 * storage reads and network bytes.
 */

import * as globModule from "../../../net/redis/datatypes/glob.ts";
import { SimulatedStream } from "../../../storage/env/simulated/stream.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { type SendToNode, simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { Listings } from "../../../actors/replica_store/listings.ts";
import { LsmEngine } from "../../../storage/lsm/engine.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { nodeName } from "../helpers/stage.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";

interface Scene {
  readonly cluster: Cluster;
  readonly send: SendToNode;
  readonly redis: RedisClient;
  connect(index?: number): Promise<RedisClient>;
  fill(count: number, prefix?: string): Promise<unknown>;
  /** Returns the reads of all engines and the bytes on all connections during a task. */
  costOf(task: () => Promise<unknown>): Promise<{ reads: number; sizeBytes: number }>;
}

const times = <T>(length: number, make: (n: number) => T) => Array.from({ length }, (_, n) => make(n));

function onScene(partitions: number, task: (scene: Scene) => Promise<void>): Promise<void> {
  let cost = { reads: 0, sizeBytes: 0 };
  stopAntiEntropy();
  substituteMethod(SimulatedStream.prototype, "write", (original) =>
    function (this: SimulatedStream, bytes) {
      cost.sizeBytes += bytes.length;
      return original.call(this, bytes);
    });
  substituteMethod(
    LsmEngine.prototype,
    "get",
    (original) =>
      function (this: LsmEngine, ...where: Parameters<typeof original>) {
        cost.reads++;
        return original.apply(this, where);
      } as typeof original,
  );
  substituteMethod(LsmEngine.prototype, "scan", (original) =>
    function (this: LsmEngine, options) {
      const page = original.call(this, options);
      cost.reads += 1 + page.entries.length;
      return page;
    });
  const node = { partitions, resp: { port: PORT }, storage: { engine: "lsm" as const } };
  return simulatedHttp({ seed: 1, node }, async (send, cluster) => {
    const { network } = cluster.simulation!.environment("redis");
    const connect = (index = 0) =>
      RedisClient.connect(network, { host: cluster.addresses[index]!.split(":")[0]!, port: PORT });
    const redis = await connect();
    const fill = async (count: number, prefix = "key") => {
      await redis.pipeline(times(count, (n) => `SET ${prefix}${n} v`));
      await cluster.sleep(3_000);
    };
    const costOf: Scene["costOf"] = async (task) => {
      cost = { reads: 0, sizeBytes: 0 };
      await task();
      return { ...cost };
    };
    await task({ cluster, send, redis, connect, fill, costOf });
  });
}

const CLUSTER_QUERIES = ["CLUSTER INFO", "CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"];
const QUERIES = [
  ...["INFO", "INFO keyspace", "INFO everything", "HELLO 2", "COMMAND", "CLIENT INFO", "CONFIG GET *"],
  "SENTINEL MASTERS",
  ...[
    "/readyz",
    "/metrics",
    "/v1/status",
    "/v1/health",
    "/v1/cluster",
    "/v1/ring",
    "/v1/partitions",
    "/v1/overview",
  ],
];

testWithSubstitutes(
  "clients, probes and monitors that look read no record, and move no more bytes with more data",
  () =>
    onScene(8, async ({ cluster, send, redis, connect, fill, costOf }) => {
      await cluster.stop(2);
      await cluster.start(2, { resp: { port: PORT, cluster: true } });
      const inClusterMode = await connect(2);
      const monitor = async () => {
        for (const command of CLUSTER_QUERIES) {
          assert(!String(await inClusterMode.ask(command)).startsWith("-"), command);
        }
        for (const request of QUERIES) {
          if (request.startsWith("/")) {
            assertEquals((await send(0, "GET", request)).status, 200, request);
          } else assert(!String(await redis.ask(request)).startsWith("-"), request);
        }
      };
      // The first INFO samples each partition once, at the owners that answer from then on.
      await cluster.heal();
      await cluster.sleep(3_000);
      await monitor();
      await fill(20);
      const small = await costOf(monitor);
      await fill(1_000);
      const large = await costOf(monitor);
      assertEquals([small.reads, large.reads], [0, 0]);
      assert(large.sizeBytes < 1.1 * small.sizeBytes, `${small.sizeBytes} and ${large.sizeBytes} bytes`);
    }),
);

testWithSubstitutes(
  "a listing of ten keys costs little at every port, and a full SCAN takes few calls",
  () =>
    onScene(32, async ({ cluster, send, redis, fill, costOf }) => {
      const client = await cluster.connect({ to: [0] });
      await Promise.all(times(100, (n) => client.set(`{log}:${n}`, "v")));
      await fill(1_500);
      const glances: (() => Promise<unknown>)[] = [
        ...["SCAN 0", "SCAN 0 MATCH key*", "RANDOMKEY"].map((command) => () => redis.ask(command)),
        () => send(0, "GET", "/v1/keys?limit=10"),
        () => Array.fromAsync(client.keys({ prefix: "key", limit: 10 })),
        () => Array.fromAsync(client.list({ prefix: "{log}:", limit: 10 })),
        () => Array.fromAsync(client.list({ prefix: "{log}:", limit: 10, reverse: true })),
      ];
      for (const glance of glances) {
        // The median leaves out a round of gossip that falls into one of the runs.
        const costs = await Array.fromAsync({ length: 3 }, () => costOf(glance));
        const { sizeBytes } = costs.toSorted((a, b) => a.sizeBytes - b.sizeBytes)[1]!;
        const { reads } = costs[0]!;
        assert(reads < 80 && sizeBytes < 3_000, `${glance}: ${reads} reads, ${sizeBytes} bytes`);
      }
      const sizes: number[] = [];
      for (let cursor = "0", keys: string[]; sizes.length === 0 || cursor !== "0"; sizes.push(keys.length)) {
        [cursor, keys] = await redis.ask(`SCAN ${cursor}`) as [string, string[]];
      }
      assertEquals(sizes, [10, 20, 40, 80, 160, 320, 640, 330]);
    }),
);

testWithSubstitutes(
  "fifty clients that list take turns with small pages, and a short listing overtakes them",
  () =>
    onScene(2, async ({ cluster, redis, connect, fill, costOf }) => {
      await fill(700);
      const clients = await Promise.all(times(50, () => connect()));
      let [maxKeys, answered] = [0, 0];
      const others = [1, 2].map(nodeName);
      substituteMethod(Listings.prototype, "list", (original) =>
        function (this: Listings, request) {
          // KEYS takes marks from the other members first, so they are paused only when it begins to list.
          for (const host of maxKeys === 0 ? others : []) cluster.simulation!.pauseNode(host);
          maxKeys = Math.max(maxKeys, request.limit);
          return original.call(this, request);
        });
      const sizes = clients.map((client) =>
        client.ask("KEYS *").then((keys) => (keys as string[]).length).finally(() => answered++)
      );
      const { reads } = await costOf(() => cluster.sleep(20));
      assert(reads > 0 && reads < 1_200, `${reads} records are in flight`);
      for (const host of others) cluster.simulation!.resumeNode(host);
      await redis.ask("SCAN 0");
      assert(answered < 10, `SCAN has waited for ${answered} listings`);
      assertEquals([new Set(await Promise.all(sizes)), maxKeys], [new Set([700]), 250]);
    }),
);

testWithSubstitutes(
  "costly patterns are matched in slices, and published messages keep their order",
  () =>
    onScene(2, async ({ cluster, redis, connect, fill }) => {
      const [long, pattern] = ["a".repeat(1_000), "*".padEnd(500, "b")];
      const [near, far] = [await connect(0), await connect(1)];
      await fill(20, long);
      for (let n = 0; n < 20; n++) {
        for (const client of [near, far]) {
          await client.pipeline([`PSUBSCRIBE ${pattern}${n}`, `SUBSCRIBE ${long}${n}`]);
        }
      }
      for (const client of [near, far]) {
        await client.ask("PSUBSCRIBE a*");
      }
      const { clock } = cluster.simulation!.environment("harness");
      let [inTurn, maxInTurn] = [0, 0];
      substitute(globModule, ({ matches }) => ({
        matches(pattern, name) {
          if (name.length >= long.length && inTurn++ === 0) clock.after(0, () => inTurn = 0);
          maxInTurn = Math.max(maxInTurn, inTurn);
          return matches(pattern, name);
        },
      }));
      for (const command of ["KEYS", "SCAN 0 COUNT 1000000 MATCH", "PUBSUB CHANNELS"]) {
        await redis.ask(
          `${command} ${pattern}`,
        );
      }
      assertEquals(await redis.pipeline([`PUBLISH ${long} first`, "PUBLISH a second"]), [2, 2]);
      assert(maxInTurn > 0 && maxInTurn <= 3, `${maxInTurn} matches in one turn`);
      for (const client of [near, far]) {
        const pushed = await client.pipeline(["PING", "PING"]) as string[][];
        assertEquals(pushed.map((message) => message.at(-1)), ["first", "second"]);
      }
    }),
);
