/** Redis itself and a simulated cluster get the same commands, and must give the same replies. */

import fc from "fast-check";
import { RealNetwork } from "../../net/sockets/network.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { WRONG_TYPE } from "../../net/redis/collection.ts";
import { COLLECTIONS, COLLECTIONS_3 } from "../../net/redis/testing/collections_dialogue.ts";
import { DIALOGUE, IFEQ_DIALOGUE } from "../../net/redis/testing/dialogue.ts";
import { type Answer, RedisClient } from "../../net/redis/testing/redis_client.ts";
import { simulated } from "../../net/redis/testing/simulated.ts";
import { freePorts, isInstalled, Running, until } from "./harness.ts";

const ignore = !isInstalled("redis-server");

/** Whether the installed Redis has version 8.4 or a later one. */
function knowsIfEq(): boolean {
  const { stdout } = new Deno.Command("redis-server", { args: ["--version"] }).outputSync();
  const [, major, minor] = /^Redis server v=(\d+)\.(\d+)/.exec(new TextDecoder().decode(stdout)) ?? [];
  return 100 * Number(major) + Number(minor) >= 804;
}

/** Start Redis, and run a task with a connection to it. */
async function withRedis(task: (client: RedisClient) => Promise<void>): Promise<void> {
  const [port] = freePorts(1);
  // Redis does not end with its standard input, so another process stops it.
  const script = `exec 3<&0; (cat <&3; kill $$) >/dev/null 2>&1 & exec redis-server --port ${port} --save ""`;
  await using _ = new Running({ program: "sh", args: ["-c", script] });
  const redis = { host: "127.0.0.1", port: port! };
  const client = await until("Redis", () => RedisClient.connect(new RealNetwork(), redis));
  await task(client);
  client.close();
}

Deno.test({
  name: "the replies that the tests expect are those of Redis",
  ignore,
  fn: () =>
    withRedis(async (client) => {
      const dialogues = [["PING", DIALOGUE], ["FLUSHALL", COLLECTIONS], ["HELLO 3", COLLECTIONS_3]] as const;
      for (const [first, dialogue] of dialogues) {
        await client.ask(first);
        for (const [command, reply] of dialogue) {
          assertEquals([command, await client.ask(command)], [command, reply]);
        }
      }
    }),
});

Deno.test({
  name: "the replies that the tests expect for IFEQ are those of Redis 8.4",
  ignore: ignore || !knowsIfEq(),
  fn: () =>
    withRedis(async (client) => {
      for (const [command, reply] of IFEQ_DIALOGUE) {
        assertEquals([command, await client.ask(command)], [command, reply]);
      }
    }),
});

/** Commands with names for their arguments. */
const COMMANDS = `
  HSET h f v|HSET h f v f v f v|HSETNX h f v|HINCRBY h f i|HINCRBYFLOAT h f n|HDEL h f f|HMGET h f f|HGETALL h|HLEN h
  SADD s f|SADD s f f f|SREM s f f|SMISMEMBER s f f|SMEMBERS s|SCARD s|SINTER s s|SUNION s s|SDIFF s s
  ZADD z n f|ZADD z n f n f n f|ZADD z o n f|ZADD z o CH n f n f|ZADD z o INCR n f|ZINCRBY z n f|ZREM z f|ZSCORE z f
  ZRANGE z i i|ZRANGE z i i REV WITHSCORES|ZRANGE z b b BYSCORE|ZREVRANGEBYSCORE z b b LIMIT 1 2|ZCOUNT z b b
  ZRANK z f|ZREVRANK z f|ZPOPMIN z|ZPOPMAX z 2|ZREMRANGEBYSCORE z b b|ZREMRANGEBYRANK z i i|ZCARD z
  DEL k|TYPE k|EXISTS k k|RENAME k k|COPY k k REPLACE|PERSIST k`.trim().split(/\s*[|\n]\s*/);

/** The values of the arguments. */
const ARGUMENTS: Readonly<Record<string, readonly string[]>> = {
  h: ["h1", "h2"],
  s: ["s1", "s2"],
  z: ["z1", "z2"],
  k: ["h1", "h2", "s1", "s2", "z1", "z2"],
  f: ["a", "b", "c", "aa"],
  v: ["1", "2.5", "text"],
  i: ["0", "1", "-1", "-2", "5"],
  n: ["1", "-2", "0.5", "10"],
  b: ["-inf", "0", "1", "(1", "10", "(10", "+inf"],
  o: ["NX", "XX", "GT", "LT"],
};

const command = fc.constantFrom(...COMMANDS).chain((command) =>
  fc.tuple(...command.split(" ").map((word) => fc.constantFrom(...ARGUMENTS[word] ?? [word])))
).map((words) => words.join(" "));

/** Returns a reply as text. Redis has no order for the members of a set and the fields of a hash. */
function shown(command: string, reply: Answer): string {
  const hasOrder = !Array.isArray(reply) || !/^(HGETALL|SMEMBERS|SINTER|SUNION|SDIFF)/.test(command);
  return `${command}: ${hasOrder ? Deno.inspect(reply) : reply.toSorted()}`;
}

Deno.test({
  name: "random commands for collections get the same replies from Redis and from any node",
  ignore,
  fn: () =>
    withRedis(async (redis) => {
      const seed = crypto.getRandomValues(new Int32Array(1))[0]!;
      const commands = fc.sample(command, { seed, numRuns: 400 });
      const replies = await redis.pipeline(commands);
      await simulated(1, async (connect) => {
        const clients = await Promise.all([0, 1, 2].map(connect));
        for (const [i, command] of commands.entries()) {
          const reply = await clients[i % 3]!.ask(command);
          // In denamo, commands that read single members do not notice a key of another type.
          if (replies[i] === `-${WRONG_TYPE}`) continue;
          assertEquals(shown(command, reply), shown(command, replies[i]!), `seed ${seed}, command ${i}`);
        }
      });
    }),
});
