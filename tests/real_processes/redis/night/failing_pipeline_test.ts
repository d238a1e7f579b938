/** Tests that go-redis, with its default options, repeats no write of a pipeline whose first command fails. */

import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, Scratch, until } from "../../helpers/harness.ts";

const RUNS = 300;
const KEYS = Array.from({ length: 40 }, (_, at) => `key${at}`);

/** Returns a key that has no majority, and a key that has one. */
async function chooseKeys(port: number): Promise<[string, string]> {
  const redis = new Redis({ port }).on("error", () => {});
  try {
    const results = await Promise.all(KEYS.map((key) => redis.del(key).then(() => "ok", String)));
    const failing = KEYS[results.findIndex((result) => result.includes("majority"))];
    const working = KEYS[results.indexOf("ok")];
    assert(failing !== undefined && working !== undefined, results.join("\n"));
    return [failing, working];
  } finally {
    redis.disconnect();
  }
}

Deno.test({
  name:
    "if only the first INCR of a pipeline lacks a majority, go-redis reports that, and the second counts once",
  ignore: !isInstalled("go"),
  async fn() {
    using scratch = new Scratch();
    const program = `${scratch.path}/failing_pipeline`;
    const source = fileURLToPath(
      new URL("../../helpers/redis_clients/go_redis/failing_pipeline", import.meta.url),
    );
    await outputOf(source, "go", "build", "-buildvcs=false", "-o", program, ".");
    await using fleet = await Fleet.start({ nodes: 5, flags: ["--partitions", "16"], hasRedis: true });
    await fleet.whole(({ moves, state }) => moves === null && state === "serving");
    await Promise.all([fleet.kill(3), fleet.kill(4)]);
    await until("the detection of both failures", async () => (await fleet.status(0))?.alive === 3);
    const port = fleet.redisPorts[0]!;
    const keys = await until("keys with and without a majority", () => chooseKeys(port));
    const lines = (await outputOf(".", program, `127.0.0.1:${port}`, ...keys, `${RUNS}`)).trimEnd().split(
      "\n",
    );
    assertEquals(lines.length, RUNS);
    lines.forEach((line, at) => assertMatch(line, new RegExp(`^${at + 1} ERR .*majority`)));
  },
});
