/**
 * Tests commands that change or remove a time to live, such as `EXPIRE` and `PERSIST`. A value must live until its most
 * recently set expiry time, even if an owner has missed the change (item 76 of `tests/FAULTS.md`), and the native
 * and Redis ports must agree on whether it exists.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { redisAt } from "../helpers/counter_clients.ts";

const OPTIONS = { nodes: 3, node: { resp: { port: REDIS_PORT } } };

/** What a native client and a Redis client read under a key. */
async function seen(client: Client, redis: RedisClient, key: string): Promise<unknown[]> {
  return [(await client.get(key)).texts(), await redis.ask(`GET ${key}`)];
}

const EXTENSIONS = ["PERSIST $", "EXPIRE $ 1000", "GETEX $ EX 1000", "GETEX $ PERSIST"];

for (const how of ["restarted", "paused"] as const) {
  testWithSubstitutes(
    `FAULTS 76: a member that was ${how} does not undo PERSIST, EXPIRE or GETEX, of strings or counters`,
    () => {
      // Without anti-entropy, the expirer always sees the stale copies before they are repaired.
      stopAntiEntropy();
      return onStage(OPTIONS, async (stage) => {
        const { cluster, world, sleep } = stage;
        const [client, redis] = [await cluster.connect({ to: [0] }), await redisAt(stage, 0)];
        const keys = others(32).map((n) => `k${n}`);
        for (const [n, key] of keys.entries()) {
          await redis.ask(`SET ${key} ${n < 16 ? 7 : 3} EX 20`);
          if (n >= 16) await redis.ask(`INCRBY ${key} 4`);
        }
        await sleep(1_000);
        if (how === "paused") world.pauseNode(nodeName(2));
        else cluster.kill(2);
        await sleep(12_000);
        for (const [n, key] of keys.entries()) await redis.ask(EXTENSIONS[n % 4]!.replace("$", key));
        await sleep(60_000);
        if (how === "paused") world.resumeNode(nodeName(2));
        else await cluster.start(2);
        await sleep(60_000);
        for (const key of keys) {
          assertEquals(await seen(client, redis, key), [["7"], "7"], key);
          assertEquals(await redis.ask(`SET ${key} other NX`), null, key);
          assertEquals(await client.increment(key), 8, key);
        }
      });
    },
  );
}

/** Runs two commands on the key `k` at the same moment, at its first two owners, which cannot reach each other. */
async function race(stage: Stage, commands: readonly [string, string]): Promise<unknown[]> {
  const { cluster, world, sleep } = stage;
  const owners = (await replicasOf(await cluster.connect(), "k")).slice(0, 2);
  const connections = await Promise.all(owners.map((index) => redisAt(stage, index)));
  world.network.partition([nodeName(owners[0]!)], [nodeName(owners[1]!)]);
  await sleep(1_000);
  for (const redis of connections) assertEquals(await redis.ask("SET k x NX"), null);
  const third = nodeName(others(3, ...owners)[0]!);
  world.pauseNode(third);
  const answers = Promise.all(commands.map((command, at) => connections[at]!.ask(command)));
  await sleep(300);
  world.resumeNode(third);
  const answered = await answers;
  world.heal();
  await sleep(5_000);
  return answered;
}

for (
  const commands of [["EXPIRE k 30 NX", "EXPIRE k 300 NX"], ["EXPIRE k 300 NX", "EXPIRE k 30 NX"]] as const
) {
  Deno.test(`of the concurrent commands ${commands.join(" and ")}, one wins, and its time counts`, () =>
    onStage(OPTIONS, async (stage) => {
      const [client, redis] = [await stage.cluster.connect(), await redisAt(stage, 0)];
      await redis.ask("INCRBY k 7");
      const answers = await race(stage, commands);
      assertEquals(answers.toSorted(), [0, 1]);
      const ttlMs = 1_000 * Number(commands[answers.indexOf(1)]!.split(" ")[2]);
      await stage.sleep(ttlMs - 10_000);
      assertEquals(await seen(client, redis, "k"), [["7"], "7"]);
      await stage.sleep(10_000);
      assertEquals(await seen(client, redis, "k"), [[], null]);
    }));
}

for (const [command, answer] of [["DEL k", 1], ["SET k short PX 100", "OK"]] as const) {
  Deno.test(`PERSIST beside ${command} does not keep the old value visible at any port`, () =>
    onStage(OPTIONS, async (stage) => {
      const [client, redis] = [await stage.cluster.connect(), await redisAt(stage, 0)];
      await redis.ask("SET k v EX 1000");
      assertEquals(await race(stage, ["PERSIST k", command]), [1, answer]);
      for (const waitMs of [0, 60_000]) {
        await stage.sleep(waitMs);
        assertEquals(await seen(client, redis, "k"), [[], null]);
      }
    }));
}

Deno.test("a delete with an older context does not remove a value whose time to live was changed", () =>
  onStage(OPTIONS, async (stage) => {
    const [client, redis] = [await stage.cluster.connect(), await redisAt(stage, 0)];
    const { context } = await client.set("k", "old");
    await redis.pipeline(["SET k new EX 1000", "PERSIST k"]);
    await client.delete("k", { context });
    await stage.sleep(60_000);
    assertEquals((await client.get("k")).texts(), ["new"]);
  }));

Deno.test("if the younger of two siblings expires, the older one stays, but the key is gone for Redis clients", () =>
  onStage(OPTIONS, async (stage) => {
    const [client, redis] = [await stage.cluster.connect(), await redisAt(stage, 0)];
    await client.put("k", "stays", { w: 3 });
    await client.put("k", "goes", { ttlMs: 1_000 });
    await stage.sleep(2_000);
    assertEquals(await seen(client, redis, "k"), [["stays"], null]);
  }));
