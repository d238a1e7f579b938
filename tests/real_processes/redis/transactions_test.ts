/**
 * Tests transactions over several keys with real clients and their default options. If a transaction is refused as too
 * large, the client must show its user what to do instead. `night/refused_transactions_in_go_test.ts` tests that for
 * go-redis.
 */

import { Redis } from "ioredis";
import { createClient } from "redis";
import type { NodeStatus } from "../../../actors/messages/operator_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { outputOf, runs } from "../helpers/harness.ts";

const ADVICE = /use a pipeline without MULTI \(in redis-py: transaction=False\)/;

Deno.test("ioredis and node-redis run a transaction on two keys, and show the advice for one that is too large", async () => {
  await using fleet = await Fleet.start({ nodes: 1, hasRedis: true });
  using stack = new DisposableStack();
  const port = fleet.redisPorts[0]!;
  const io = stack.adopt(new Redis({ port }), (client) => client.disconnect());
  const node = stack.adopt(await createClient({ socket: { port } }).connect(), (client) => client.destroy());
  assertEquals(await io.multi().decr("a").incr("b").exec(), [[null, -1], [null, 1]]);
  assertEquals(await node.multi().decr("a").incr("b").execTyped(), [-2, 2]);

  for (const transaction of [io.multi(), node.multi()]) {
    transaction.decr("a");
    for (let index = 0; index < LIMITS.transactionKeys; index++) transaction.incr(`b${index}`);
    const error = await assertRejects(() => transaction.exec(), Error);
    assertMatch(error.message, ADVICE);
  }
  assertEquals([await io.mget("a", "b0"), await node.mGet(["a", "b0"])], [["-2", null], ["-2", null]]);
  const { incompatibilities }: NodeStatus = JSON.parse(await fleet.command(0, ["status"]));
  assertEquals(incompatibilities.filter(({ reason }) => reason === "several-keys"), [
    { reason: "several-keys", command: "MULTI DECR+INCR", count: 2 },
  ]);
});

/** How often clients at all nodes increment the same two keys. */
const INCREMENTS = 30;

/** `count_views` counts a view of each of many pages, and adds the pages to an index. */
const PYTHON = `
import json, sys
from concurrent.futures import ThreadPoolExecutor
import redis

clients = [redis.Redis(port=int(port)) for port in sys.argv[1:]]
client = clients[0]

def increment_both(index):
    return clients[index % len(clients)].pipeline().incr("a").incr("b").execute()

def count_views(pages, **options):
    pipeline = client.pipeline(**options)
    for page in pages:
        pipeline.incr(f"views:{page}").sadd("pages", page)
    try:
        pipeline.execute()
        error = None
    except redis.RedisError as raised:
        error = str(raised)
    views = {int(count or 0) for count in client.mget(f"views:{page}" for page in pages[:200])}
    return {"error": error, "views": sorted(views), "pages": client.scard("pages")}

with ThreadPoolExecutor(6) as pool:
    pairs = sorted(pool.map(increment_both, range(${INCREMENTS})))
print(json.dumps([pairs, count_views(range(4880)), count_views(range(200), transaction=False)]))
`;

Deno.test({
  name: "redis-py's default pipeline increments two keys atomically, and one that is too large has no effect",
  ignore: !runs("python3", ["-c", "import redis"]),
  async fn() {
    await using fleet = await Fleet.start({ hasRedis: true });
    const output = await outputOf(".", "python3", "-c", PYTHON, ...fleet.redisPorts.map(String));
    const [pairs, { error, ...refused }, advised] = JSON.parse(output);
    assertEquals(pairs, Array.from({ length: INCREMENTS }, (_, index) => [index + 1, index + 1]));
    assertEquals(refused, { views: [0], pages: 0 });
    assertMatch(error, ADVICE);
    assertEquals(advised, { error: null, views: [1], pages: 200 });
  },
});
