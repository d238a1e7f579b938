/**
 * Tests that real clients, with their default options, show their user why a transaction over several keys was refused
 * and what to do instead. `night/refused_transactions_in_go_test.ts` does the same for go-redis.
 */

import { Redis } from "ioredis";
import { createClient } from "redis";
import type { NodeStatus } from "../../../actors/messages/operator_protocol.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { outputOf, runs } from "../helpers/harness.ts";

const ADVICE =
  /use a pipeline without MULTI \(in redis-py: transaction=False\), or set resp\.splitTransactions/;

Deno.test("ioredis and node-redis reject a refused transaction with its advice, and status counts it", async () => {
  await using fleet = await Fleet.start({ nodes: 1, hasRedis: true });
  using stack = new DisposableStack();
  const port = fleet.redisPorts[0]!;
  const io = stack.adopt(new Redis({ port }), (client) => client.disconnect());
  const node = stack.adopt(await createClient({ socket: { port } }).connect(), (client) => client.destroy());
  for (const transaction of [io.multi().decr("a").incr("b"), node.multi().decr("a").incr("b")]) {
    const error = await assertRejects(() => transaction.exec(), Error);
    assertMatch(error.message, ADVICE);
  }
  assertEquals([await io.exists("a", "b"), await node.exists(["a", "b"])], [0, 0]);
  const { incompatibilities }: NodeStatus = JSON.parse(await fleet.command(0, ["status"]));
  assertEquals(incompatibilities.filter(({ reason }) => reason === "several-keys"), [
    { reason: "several-keys", command: "MULTI DECR+INCR", count: 2 },
  ]);
});

/**
 * Counts a view of each of many pages, and adds the pages to an index. If this ran as a transaction, the index would
 * hold back all replies until redis-py timed out, and silently sent everything again.
 */
const PYTHON = `
import json, sys
import redis

client = redis.Redis(port=int(sys.argv[1]))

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

print(json.dumps([count_views(range(4880)), count_views(range(200), transaction=False)]))
`;

Deno.test({
  name:
    "redis-py's default pipeline of counters and an index is refused, and counts once with transaction=False",
  ignore: !runs("python3", ["-c", "import redis"]),
  async fn() {
    await using fleet = await Fleet.start({ hasRedis: true });
    const output = await outputOf(".", "python3", "-c", PYTHON, `${fleet.redisPorts[0]}`);
    const [{ error, ...refused }, advised] = JSON.parse(output);
    assertEquals(refused, { views: [0], pages: 0 });
    assertMatch(error, ADVICE);
    assertEquals(advised, { error: null, views: [1], pages: 200 });
  },
});
