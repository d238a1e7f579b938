/** Tests atomic calls and Redis commands on keys that `update` writes too. One node's links have jitter. */

import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const RACES = 300;
const JITTER = { delayMinMs: 0, delayMaxMs: 5 };
const CONFLICT = /^-ERR the key has several values .*update\(key, change, \{ merge \}\)/;

function withJitter(play: (stage: Stage, redis: RedisClient) => Promise<void>): Promise<void> {
  return onStage({ nodes: 3, node: { resp: { port: PORT } } }, async (stage) => {
    const { network } = stage.world;
    for (const other of others(2)) {
      Object.assign(network.link(nodeName(other), nodeName(2)), JITTER);
      Object.assign(network.link(nodeName(2), nodeName(other)), JITTER);
    }
    const { network: outside } = stage.world.environment("redis");
    const redis = await RedisClient.connect(outside, { host: nodeName(2), port: PORT });
    await play(stage, redis);
    redis.close();
  });
}

for (const call of ["SET", "a linearizable set"]) {
  Deno.test(`${call} replaces the update that was acknowledged just before it`, () =>
    withJitter(async ({ cluster }, redis) => {
      const [writer, client] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
      const survivors = [];
      for (let race = 0; race < RACES; race++) {
        const key = `cart:${race}`;
        await writer.update<string[]>(key, (cart = []) => [...cart, "book"], {
          merge: (carts) => carts.flat(),
        });
        if (call === "SET") assertEquals(await redis.ask(`SET ${key} []`), "OK");
        else await client.set(key, [], { linearizable: true });
        const texts = (await writer.get(key, { r: 3 })).texts();
        if (texts.join() !== "[]") survivors.push(`${key}: ${texts}`);
      }
      assertEquals(survivors, []);
    }));
}

Deno.test("if a set has raced with an update, GET fails exactly when the native client finds a conflict", () =>
  withJitter(async ({ cluster }, redis) => {
    const [one, other] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
    let conflicts = 0;
    for (let race = 0; race < RACES; race++) {
      const key = `session:${race}`;
      await Promise.all([one.set(key, 1), other.update(key, () => 2, { merge: ([first]) => first })]);
      const texts = (await one.get(key, { r: 3 })).texts();
      const reply = await redis.ask(`GET ${key}`);
      if (texts.length === 1) assertEquals(reply, texts[0]);
      else assertMatch(String(reply), CONFLICT);
      conflicts += texts.length - 1;
    }
    assert(conflicts > RACES / 10, `only ${conflicts} races left a conflict`);
  }));

Deno.test("no command uses one of two values, but the key can be listed, overwritten and deleted", () =>
  withJitter(async ({ cluster }, redis) => {
    const client = await cluster.connect();
    for (const value of [1, 2]) await client.put("k", value, { w: 3 });
    const lines = [
      "GET k",
      "MGET j k",
      "INCR k",
      "TTL k",
      "RENAME k j",
      "COPY k j",
      "SUNIONSTORE j k",
      "MOVE k 1",
    ];
    for (const line of lines) assertMatch(String(await redis.ask(line)), CONFLICT, line);
    assertMatch(String(await redis.ask("EVAL return(redis.call('GET',KEYS[1])) 1 k")), /several values/);
    assertEquals((await failureOf(client.increment("k"))).code, "too-many-siblings");
    assertEquals((await client.get("k")).texts().sort(), ["1", "2"]);

    assertEquals([await redis.ask("EXISTS k j"), await redis.ask("DBSIZE")], [1, 1]);
    assertEquals([await redis.ask("SET k 3"), await redis.ask("INCR k")], ["OK", 4]);
    await client.put("k", 5);
    assertEquals([await redis.ask("DEL k"), (await client.get("k")).exists], [1, false]);
  }));
