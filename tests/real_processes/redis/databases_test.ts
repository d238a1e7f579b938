/**
 * Tests numbered Redis databases with real clients. Databases must be isolated from each other, and redis-cli's
 * `--scan`, `--bigkeys` and `--stat` must work.
 */

import { Redis } from "ioredis";
import { Node } from "../../../net/server/node.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts, isInstalled, Scratch } from "../helpers/harness.ts";

/** Runs redis-cli until it ends, or has printed a text that matches `enough`. Returns its output. */
async function redisCli(port: number, options: string, enough?: RegExp): Promise<string> {
  // redis-cli buffers its output unless it believes in a terminal, so the test asks `--stat` for many lines.
  const args = ["-p", `${port}`, ...options.split(" ")];
  const signal = AbortSignal.timeout(60_000);
  await using child = new Deno.Command("redis-cli", { args, stdout: "piped", signal }).spawn();
  let output = "";
  for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
    output += text;
    if (enough?.test(output)) break;
  }
  return output;
}

Deno.test("real clients use the databases of the Redis port", async (t) => {
  using scratch = new Scratch();
  const [port] = freePorts(1) as [number];
  const storage = { path: scratch.path, reserveBytes: 0, sync: "never" } as const;
  await using _ = await Node.start({ port: 0, partitions: 8, logLevel: "silent", resp: { port }, storage });
  const [database0, database1] = ["", "/1"].map((path) => new Redis(`redis://127.0.0.1:${port}${path}`)) as [
    Redis,
    Redis,
  ];
  await using _clients = {
    [Symbol.asyncDispose]: async () => void await Promise.all([database0.quit(), database1.quit()]),
  };

  await t.step(
    "ioredis with /1 in its URL uses database 1, and its FLUSHDB leaves database 0 alone",
    async () => {
      await database0.set("key", "zero");
      await database1.mset("key", "one", "other", "one");
      assertEquals(
        [await database0.mget("key", "other"), await database1.get("key")],
        [["zero", null], "one"],
      );
      await database1.flushdb();
      assertEquals([await database0.keys("*"), await database1.keys("*")], [["key"], []]);
    },
  );

  await t.step({
    name: "redis-cli --scan, --bigkeys and --stat show true figures",
    ignore: !isInstalled("redis-cli"),
    async fn() {
      await database1.pipeline().hset("cart", "a", 1, "b", 2).rpush("queue", 1, 2, 3).set("name", "denamo")
        .exec();
      assertEquals((await redisCli(port, "-n 1 --scan")).split("\n").sort(), ["", "cart", "name", "queue"]);
      const sizes = await redisCli(port, "-n 1 --bigkeys");
      for (
        const line of [/Sampled 3 keys/, /cart.* has 2 fields/, /queue.* has 3 items/, /name.* has 6 bytes/]
      ) {
        assertMatch(sizes, line);
      }
      const line = /^4 +[\d.]+[MG] +\d+ +0 +\d+ \(\+\d+\) +\d+/m; // keys, memory, clients, blocked, requests, ...
      const stat = await redisCli(port, "--stat -i 0.01", line);
      assert(line.test(stat), stat);
    },
  });
});
