/** By default, real clients resend commands and reconnect silently. No update may be lost or repeated. */

import { Redis } from "ioredis";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { outputOf, type Running, runs, sleep, until } from "../helpers/harness.ts";

/** Longer than a node needs to notice a stall. */
const STALL_MS = 3_000;

async function stall(server: Running): Promise<void> {
  server.signal("SIGSTOP");
  await sleep(STALL_MS);
  server.signal("SIGCONT");
  await until("the report of the stall", () => server.err.some((line) => line.includes("has stalled")));
}

for (const nodes of [1, 3]) {
  Deno.test(`ioredis loses no update if one of ${nodes} node(s) stalls between WATCH and EXEC`, async () => {
    await using fleet = await Fleet.start({ nodes, hasRedis: true });
    using stack = new DisposableStack();
    const [watcher, other] = [0, nodes - 1].map((place) =>
      stack.adopt(
        new Redis({ port: fleet.redisPorts[place]! }).on("error", () => {}),
        (own) => own.disconnect(),
      )
    ) as [Redis, Redis];
    await until("a first write", () => watcher.set("balance", 100));
    await watcher.watch("balance");
    const balance = Number(await watcher.get("balance"));
    await stall(fleet.servers[0]!);
    await until("the other client's write", () => other.set("balance", 500));
    const execute = () => watcher.multi().set("balance", balance + 1).exec();
    if (nodes === 1) assertEquals(await execute(), null);
    else await assertRejects(execute, Error, "EXECABORT");
    assertEquals(await until("a read", () => watcher.get("balance")), "500");
  });
}

/** Each caller has its own connection. The script makes a turn so slow that all together take longer than a timeout. */
const HOT_KEY = `
import json, sys
from concurrent.futures import ThreadPoolExecutor
import redis

client = redis.Redis(port=int(sys.argv[1]), max_connections=2000)

def call(caller):
    try:
        slow = "for i = 1, 400000 do end return redis.call('incr', KEYS[1])"
        return client.pipeline().incr("hot").eval(slow, 1, f"own:{caller}").execute()[1]
    except redis.RedisError as error:
        return type(error).__name__

# A faster machine needs more callers before one of them has to wait long.
outcomes = []
for callers in [200, 500, 1500]:
    with ThreadPoolExecutor(callers) as pool:
        outcomes += pool.map(call, range(len(outcomes), len(outcomes) + callers))
    if any(outcome != 1 for outcome in outcomes):
        break
counts = client.mget(f"own:{caller}" for caller in range(len(outcomes)))
print(json.dumps([outcomes, [int(count or 0) for count in counts]]))
`;

Deno.test({
  name:
    "redis-py's default pipelines on a hot key each take effect once, or fail with TRYAGAIN and have no effect",
  ignore: !runs("python3", ["-c", "import redis"]),
  async fn() {
    await using fleet = await Fleet.start({ nodes: 1, hasRedis: true });
    const output = await outputOf(".", "python3", "-c", HOT_KEY, `${fleet.redisPorts[0]}`);
    const [outcomes, counts]: [(number | string)[], number[]] = JSON.parse(output);
    assertEquals(counts, outcomes.map((outcome) => typeof outcome === "number" ? 1 : 0));
    const errors = outcomes.filter((outcome) => outcome !== 1);
    assert(errors.length > 0, "no caller had to wait long");
    for (const error of errors) assertMatch(String(error), /^TryAgainError$/);
  },
});
