/**
 * An orchestrator such as Kubernetes restarts members without their volumes, so they come back empty. The empty nodes
 * must not serve requests or bootstrap a new cluster while a member with the old data may still exist.
 */

import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { hostOf } from "../../../storage/env/simulated/network.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { failureOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";
import { addressOf, type } from "../helpers/operator.ts";
import { fill, findKeys, KEYS, kill, recoverWithout } from "../helpers/disaster_recovery.ts";

/** The survivor, node 0, is the last seed. */
const seeds = [1, 2, 0].map(addressOf);

async function startEmpty({ cluster, world }: Pick<Stage, "cluster" | "world">, index: number, list = seeds) {
  world.disk(nodeName(index)).wipe();
  await cluster.start(index, { seeds: list });
}

async function problemOf(stage: Stage, index: number): Promise<string> {
  return (await statusOf(stage, index)).health.problems[0]?.message ?? "";
}

Deno.test("two empty seeds found no cluster while the survivor is stopped, say whom they wait for, and then join it", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await fill(stage);
    kill(stage, 0, 1, 2);
    assertEquals((await type(stage, 0, recoverWithout(1, 2))).code, 0);
    for (const index of [1, 2]) await startEmpty(stage, index);
    await sleep(60_000);
    for (const index of [1, 2]) {
      assertMatch(await problemOf(stage, index), /it waits for node1\.invalid:3001 /);
    }
    await cluster.start(0, { seeds });
    await until(async () => (await statusOf(stage, 0)).members === 3);
    assertEquals((await type(stage, 0, "denamo rebalance --host node1.invalid --wait")).code, 0);
    await until(async () => (await statusOf(stage, 0)).health.severity === "healthy");
    assertEquals(await findKeys(stage), KEYS);
  }));

for (const [index, place] of [[1, "first"], [2, "second"]] as const) {
  Deno.test(`an empty ${place} seed is not ready, and neither reads nor writes at the HTTP and Redis ports`, () =>
    simulatedHttp({ seed: 1, node: { resp: { port: REDIS_PORT } } }, async (send, cluster) => {
      const world = cluster.simulation!;
      for (const member of [0, 1, 2]) cluster.kill(member);
      await startEmpty({ cluster, world }, index);
      for (const waitMs of [0, 20_000]) {
        await cluster.sleep(waitMs);
        for (const path of ["/readyz", "/v1/keys/name", "/v1/keys"]) {
          assertEquals((await send(3, "GET", path)).status, 503, path);
        }
        const endpoint = { host: hostOf(nodeName(index)), port: REDIS_PORT };
        for (const command of ["GET name", "SET name bob NX", "INCR count", "DEL name", "DBSIZE", "SCAN 0"]) {
          const redis = await RedisClient.connect(world.environment("redis").network, endpoint);
          assertMatch(JSON.stringify(await redis.ask(command)), /has not joined a cluster/, command);
        }
      }
    }));
}

Deno.test("empty seeds found no cluster if a member that is no seed has told one of them of the old cluster", () =>
  onStage({ nodes: 3 }, async (stage) => {
    kill(stage, 1, 2);
    for (const index of [1, 2]) {
      await startEmpty(stage, index, seeds.slice(0, 2));
      await stage.sleep(20_000);
    }
    for (const index of [1, 2]) assertMatch(await problemOf(stage, index), /belongs to a member there/);
  }));

Deno.test("a survivor that meets a cluster of empty nodes advises to keep its directory, and that advice works", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    await fill(stage);
    kill(stage, 0, 1, 2);
    assertEquals((await type(stage, 0, recoverWithout(1, 2))).code, 0);
    for (const index of [1, 2]) await startEmpty(stage, index, seeds.slice(0, 2));
    await until(async () => (await statusOf(stage, 1)).members === 2);
    await cluster.start(0, { seeds });
    await until(async () => (await problemOf(stage, 0)).includes("holds 40 keys"));
    assertMatch(await problemOf(stage, 0), /Keep that directory.*export.*stop all its nodes.*--seeds node1/);
    kill(stage, 1, 2);
    for (const index of [1, 2]) await startEmpty(stage, index, [addressOf(0)]);
    await until(async () => (await statusOf(stage, 0)).members === 3);
    assertEquals(await findKeys(stage), KEYS);
  }));

Deno.test("a first seed that has taken a write alone gives way to the only survivor", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    await fill(stage);
    kill(stage, 0, 1, 2);
    assertEquals((await type(stage, 0, recoverWithout(1, 2))).code, 0);
    await startEmpty(stage, 1, []);
    await using client = await cluster.connect({ to: [1] });
    await client.put("stray", "value");
    kill(stage, 1);
    for (const index of [1, 0]) await cluster.start(index, { seeds });
    await until(async () => /holds 1 key.*Keep that directory/.test(await problemOf(stage, 1)));
    assertEquals((await failureOf(client.put("more", "value"))).code, "unavailable");
    assertEquals(await findKeys(stage), KEYS);
  }));

Deno.test("an empty node that waits for its seeds makes no backup, which could replace a good one, and no user", () =>
  onStage({ nodes: 1 }, async (stage) => {
    kill(stage, 0);
    await startEmpty(stage, 1);
    await using client = await stage.cluster.connect({ to: [1] });
    const outcome = await client.admin("backup", { directory: null });
    assertEquals(outcome.ok || outcome.code, "unavailable");
    const added = await client.admin("changeUser", {
      name: "ann",
      rights: { role: "read", prefixes: [] },
      password: stage.world.environment("ann").random.bytes(32).toHex(),
    });
    assertMatch(added.ok ? "" : added.message, /has not joined a cluster/);
  }));

Deno.test("an empty node whose only seed is itself founds a cluster at once", () =>
  onStage({ nodes: 1 }, async (stage) => {
    await startEmpty(stage, 1, [addressOf(1)]);
    await stage.sleep(200);
    await using client = await stage.cluster.connect({ to: [1] });
    assertEquals(await client.increment("count"), 1);
  }));

Deno.test("a new cluster forms within ten seconds after its last seed has started, however late that is", () =>
  onStage({ nodes: 1 }, async (stage) => {
    kill(stage, 0);
    for (const index of [1, 2]) await startEmpty(stage, index);
    await stage.sleep(120_000);
    await startEmpty(stage, 0);
    await stage.sleep(10_000);
    for (const index of [0, 1, 2]) assert((await statusOf(stage, index)).members === 3);
  }));
