/**
 * Tests current versions of ioredis, node-redis, redis-py and Redis's command-line tools, with default options, against
 * three real nodes. The libraries must fail over through Sentinel when their node is killed.
 */

import { Redis } from "ioredis";
import { createClient, createSentinel } from "redis";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { isInstalled, Running, runs, until } from "../helpers/harness.ts";

/** How long operations may fail after a node was killed. */
const WINDOW_MS = 2_000;

/** A cluster whose nodes have Redis ports. */
async function started() {
  const fleet = await Fleet.start({ hasRedis: true });
  const ports = fleet.redisPorts;
  return { fleet, ports, sentinels: ports.map((port) => ({ host: "127.0.0.1", port })) };
}

Deno.test("ioredis and node-redis read and write; through Sentinel they go on when their node is killed", async (t) => {
  const { fleet, ports, sentinels } = await started();
  await using _ = fleet;

  await t.step("ioredis", async () => {
    const redis = new Redis({ port: ports[0]! });
    assertEquals(await redis.set("a", "1", "EX", 1_000), "OK");
    const ttlS = await redis.ttl("a");
    assert(ttlS > 900 && ttlS <= 1_000, `the key expires in ${ttlS} s`);
    assertEquals(await redis.pipeline().set("b", "2").get("b").del("b").exec(), [
      [null, "OK"],
      [null, "2"],
      [null, 1],
    ]);
    assertEquals(await redis.multi().get("c").set("c", "3").exec(), [[null, null], [null, "OK"]]);
    assertEquals((await redis.mgetBuffer("a", "none")).map((value) => value?.toString()), ["1", undefined]);
    assertEquals(await redis.incrby("n", 5), 5);
    assertEquals(await redis.expire("n", 1_000, "NX"), 1);
    await redis.quit();
  });

  await t.step("node-redis", async () => {
    const redis = await createClient({ url: `redis://127.0.0.1:${ports[1]}` }).connect();
    assertEquals(await redis.set("d", "4", { condition: "NX" }), "OK");
    assertEquals(await redis.getDel("d"), "4");
    const found: string[] = [];
    for await (const keys of redis.scanIterator({ MATCH: "[ac]" })) found.push(...keys);
    assertEquals([...new Set(found)].sort(), ["a", "c"]);
    assertEquals([await redis.decr("n"), await redis.persist("n")], [4, 1]);
    await redis.close();
  });

  await t.step({
    name: "redis-cli",
    ignore: !isInstalled("redis-cli"),
    async fn() {
      const cli = async (port: number, line: string) => {
        const { stdout } = await new Deno.Command("redis-cli", {
          args: ["-p", `${port}`, ...line.split(" ")],
        }).output();
        return new TextDecoder().decode(stdout).trim().split("\n");
      };
      const [context] = await cli(ports[0]!, "denamo.put cart book");
      await cli(ports[1]!, `denamo.put cart pen context ${context} w 3`);
      assertEquals((await cli(ports[2]!, "denamo.get cart")).slice(2), ["values", "pen"]);
      assertEquals(await cli(ports[2]!, "denamo.put cart ink w 0"), ["ERR W must be at least 1"]);
      assertEquals(await cli(ports[2]!, "-3 get cart"), ["pen"]);
    },
  });

  await t.step({
    name: "redis-benchmark",
    ignore: !isInstalled("redis-benchmark"),
    async fn() {
      const args = `-p ${ports[2]} -t ping,set,get,incr,mset -r 1000 -n 500 -q`.split(" ");
      const { success, stderr } = await new Deno.Command("redis-benchmark", { args }).output();
      assert(success, new TextDecoder().decode(stderr));
    },
  });

  await t.step("a node is killed", async () => {
    const io = new Redis({ sentinels, name: "mymaster" });
    io.on("error", () => {}); // the client connects again
    const node = createSentinel({ name: "mymaster", sentinelRootNodes: sentinels });
    node.on("error", () => {});
    await node.connect();
    // Each client writes numbers: as a string, and as the members of collections.
    let killedAt = Infinity;
    const written = [0, 0];
    let lastFailureMs = 0;
    const work = async (client: number, set: (value: string) => Promise<unknown>) => {
      while (performance.now() < killedAt + 2 * WINDOW_MS) {
        try {
          await set(String(written[client]! + 1));
          written[client]!++;
        } catch (error) {
          assert(killedAt < Infinity, `a write failed before the kill: ${error}`);
          lastFailureMs = performance.now() - killedAt;
        }
      }
    };
    const done = Promise.all([
      work(0, (value) => Promise.all([io.set("io", value), io.sadd("set", value)])),
      work(1, (value) =>
        Promise.all([
          node.set("node", value),
          node.hSet("hash", value, value),
          node.zAdd("sorted", { value, score: -value }),
        ])),
    ]);
    await until("writes of both clients", () => written.every((count) => count > 0));
    killedAt = performance.now();
    await fleet.servers[ports.indexOf(io.stream.remotePort!)]!.kill(); // both clients use this node
    await done;
    assert(lastFailureMs <= WINDOW_MS, `an operation failed ${lastFailureMs} ms after the kill`);
    assertEquals([await io.get("io"), await node.get("node")], written.map(String));
    const found = [
      await node.sMembers("set"),
      Object.keys(await io.hgetall("hash")),
      (await node.zRangeWithScores("sorted", 0, -1)).map(({ value, score }) => `${-score || value}`),
    ].map((members) => new Set(members));
    for (const [i, members] of found.entries()) {
      const all = Array.from({ length: written[Math.min(i, 1)]! }, (_, at) => String(at + 1));
      assertEquals(all.filter((member) => !members.has(member)), []);
    }
    io.disconnect();
    node.destroy();
  });
});

/** Writes numbers through Sentinel for ever, and prints the outcome and the time of each write. */
const PYTHON = `
import sys, time
from redis.sentinel import Sentinel
redis = Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]]).master_for("mymaster")
written = 0
while True:
    try:
        redis.pipeline(transaction=False).set("python", written + 1).hset("fields", written + 1, "x").execute()
        written += 1
        outcome = "wrote %d" % written
    except Exception as error:
        outcome = "failed: %r" % error
    print(int(time.time() * 1000), outcome, flush=True)
`;

Deno.test({
  name: "redis-py, without connection options, goes on through Sentinel when its node is killed",
  ignore: !runs("python3", ["-c", "import redis"]),
  async fn() {
    const { fleet, ports } = await started();
    await using _ = fleet;
    await using python = new Running({ program: "python3", args: ["-c", PYTHON, ...ports.map(String)] });
    await python.said(/wrote 10$/);
    assertEquals(python.out.filter((line) => line.includes("failed")), []);
    const sentinel = new Redis({ port: ports[0]! });
    const [, port] = await sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") as string[];
    sentinel.disconnect();
    const master = ports.indexOf(Number(port));
    const killedAt = Date.now();
    await fleet.kill(master);
    const late = () => python.out.filter((line) => parseInt(line) > killedAt + WINDOW_MS);
    await until("later writes", () => late().length > 100);
    assertEquals(late().filter((line) => line.includes("failed")), []);
    await python.kill();
    const count = Number(python.out.findLast((line) => line.includes("wrote"))!.split(" ").at(-1));
    const redis = new Redis({ port: ports[(master + 1) % 3]! });
    // The last write may have arrived although its reply was not printed.
    const [value, fields] = [Number(await redis.get("python")), await redis.hlen("fields")];
    assert([count, count + 1].includes(value) && fields >= count, `${count} writes: ${value}, ${fields}`);
    redis.disconnect();
  },
});
