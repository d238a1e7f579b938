/** Tests that the callers of a shared connection do not notice that their commands run as one transaction. */

import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import type { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { Grouping } from "../../../net/redis/ordering/grouping.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { play, type RedisScene, times } from "../helpers/redis_scene.ts";
import { nodeName } from "../helpers/stage.ts";

/** The default timeout of go-redis, after which it sends a whole pipeline again. */
const CLIENT_TIMEOUT_MS = 5_000;

const increments = (count: number): string[] => times(count, (n) => `INCR k${n}`);

/** Counts the transactions that have committed. */
function countGroups(): { count: number } {
  const groups = { count: 0 };
  substituteMethod(
    Kv.prototype,
    "submit",
    (submit) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        const answer = (outcome: KvOutcome): void => {
          if (request.kind === "transaction" && outcome.ok) groups.count++;
          reply.answer(outcome);
        };
        submit.call(this, user, request, { ...reply, answer });
      },
  );
  return groups;
}

Deno.test("each command of a group gets its own reply, and an error affects only its own command", () =>
  play(async ({ connect }) => {
    const client = await connect(0);
    const script = (source: string, key: string) => ["EVAL", source, "1", key];
    const groups = countGroups();
    const replies = await client.pipeline([
      ...[
        "SET text x",
        "INCR text",
        "INCR a",
        "LPUSH a 1",
        "MSET b 1 c",
        "MSET b 1 c 2",
        "GET ",
        "MGET a b c",
      ],
      script("redis.call('incr', KEYS[1]) while true do end", "d"),
      ...increments(5),
      script("return redis.call('incr', 'a')", "e"),
      ...increments(5),
      "MGET a d",
    ]);
    assertEquals(replies.map((reply) => String(reply).startsWith("-") ? String(reply).slice(0, 16) : reply), [
      ...["OK", "-ERR value is no", 1, "-WRONGTYPE Opera", "-ERR wrong numbe", "OK", "-ERR the key is "],
      ...[["1", "1", "2"], "-ERR the script ", ...times(5, () => 1), 2, ...times(5, () => 2), ["2", null]],
    ]);
    assert(groups.count >= 2, `${groups.count} groups`);
  }));

Deno.test("once two of five nodes are known to be down, every command whose key has a majority succeeds", () =>
  play(async ({ connect, cluster, sleep }) => {
    await Promise.all([cluster.kill(3), cluster.kill(4)]);
    await sleep(20_000);
    const client = await connect(0);
    const commands = increments(60);
    const alone = await Array.fromAsync(commands, (command) => client.ask(command));
    const groups = countGroups();
    const replies = await client.pipeline(commands);
    assertEquals(replies.map((reply) => reply === 2), alone.map((reply) => reply === 1));
    for (const reply of replies) assertMatch(String(reply), /^2$|^-(ERR|CLUSTERDOWN) .*majority/);
    assert(groups.count > 0, "no command was grouped");
    assert(replies.some((reply) => reply !== 2), "every key has a majority");
  }, 5));

Deno.test("a slow owner fails no command of a pipeline, and none of a client that waits for its keys", () =>
  play(async ({ connect, world }) => {
    const [client, other] = [await connect(0), await connect(1)];
    await client.pipeline(increments(30));
    Object.assign(world.disk(nodeName(2)).faults, { syncMinMs: 1_500, syncMaxMs: 1_500 });
    const replies = await Promise.all([
      client.pipeline(increments(30)),
      other.pipeline(increments(30).slice(0, 2)),
    ]);
    assertEquals(replies.flat().filter((reply) => typeof reply !== "number"), []);
    assertEquals(await other.pipeline(increments(30)), times(30, (n) => n < 2 ? 4 : 3));
  }));

Deno.test("with a node down, and beside conflicting connections, 1,000 increments take under half a timeout", () =>
  play(async ({ connect, cluster, world, sleep }) => {
    for (const node of [0, 1, 2]) {
      Object.assign(world.disk(nodeName(node)).faults, { syncMinMs: 2, syncMaxMs: 2 });
    }
    const clients = await Promise.all([0, 1, 0].map(connect));
    await cluster.kill(2);
    const startedAt = world.now();
    const orders = [increments(1_000), increments(1_000).toReversed(), increments(1_000)];
    const replies = await Promise.all(clients.map((client, n) => client.pipeline(orders[n]!)));
    assert(world.now() - startedAt < CLIENT_TIMEOUT_MS / 2, `${world.now() - startedAt} ms`);
    assertEquals(replies.flat().toSorted(), [1, 2, 3].flatMap((count) => times(1_000, () => count)));
    await sleep(100);
  }));

/** Ten connections each send short pipelines that touch one hot key. Returns how long that takes. */
async function shareHotKey({ connect, world }: RedisScene): Promise<number> {
  const clients = await Promise.all(times(10, connect));
  const send = async (client: RedisClient, id: number): Promise<void> => {
    for (let round = 0; round < 60; round++) {
      await client.pipeline([`SET a${id} 1`, "INCR hot", `SET b${id} 1`]);
    }
  };
  const startedAt = world.now();
  await Promise.all(clients.map(send));
  assertEquals(await clients[0]!.ask("GET hot"), "600");
  return world.now() - startedAt;
}

Deno.test("connections that share a hot key are about as fast as without groups", async () => {
  const withGroups = await play(shareHotKey);
  const without = await play((scene) => {
    substituteMethod(Grouping.prototype, "count", () => () => 0);
    return shareHotKey(scene);
  });
  assert(withGroups < 1.15 * without, `${withGroups} ms with groups, and ${without} ms without`);
});
