/** The Cluster clients of three libraries, without special options, use a cluster of three processes. */

import { Cluster } from "ioredis";
import { createCluster } from "redis";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { freePorts, Running, runs, Trio, until } from "./harness.ts";

const KEYS = Array.from({ length: 20 }, (_, i) => `key${10 + i}`);

/** For each line of its input, writes a key, and prints what SCAN, KEYS and DBSIZE show. */
const PYTHON = `
import json, sys
from redis.cluster import RedisCluster
redis = RedisCluster("127.0.0.1", int(sys.argv[1]), decode_responses=True)
for line in sys.stdin:
    try:
        redis.set("key10", "python")
        seen = [sorted(redis.scan_iter()), sorted(redis.keys(target_nodes="primaries")), redis.dbsize()]
    except Exception as error:
        seen = repr(error)
    print(line.strip(), json.dumps(seen), flush=True)
`;

/** Returns what SCAN, KEYS and DBSIZE show if each is sent to all masters, as the libraries' documents advise. */
async function listed(masters: readonly ((...words: string[]) => Promise<unknown>)[]): Promise<unknown> {
  const scanned: string[] = [], keys: string[] = [];
  let size = 0;
  for (const send of masters) {
    let cursor = "0";
    do {
      const page = await send("SCAN", cursor) as [string, string[]];
      cursor = page[0];
      scanned.push(...page[1]);
    } while (cursor !== "0");
    keys.push(...await send("KEYS", "*") as string[]);
    size += await send("DBSIZE") as number;
  }
  return [scanned.sort(), keys.sort(), size];
}

Deno.test("Cluster clients see each key once and get published messages, also after the master was killed", async (t) => {
  const ports = freePorts(3);
  await using trio = await Trio.start({ flags: (index) => ["--resp-port", String(ports[index])] });
  await using stack = new AsyncDisposableStack();
  const connect = () =>
    stack.adopt(new Cluster([{ port: ports[0]! }]).on("error", () => {}), (io) => io.disconnect());
  const [io, subscriber] = [connect(), connect()];
  const rootNodes = ports.map((port) => ({ url: `redis://127.0.0.1:${port}` }));
  const node = stack.adopt(createCluster({ rootNodes }).on("error", () => {}), (node) => node.destroy());
  await node.connect();
  const python = runs("python3", ["-c", "import redis"])
    ? stack.use(new Running({ program: "python3", args: ["-c", PYTHON, String(ports[0])] }))
    : null;
  for (const key of KEYS) await io.set(key, "v");
  const heard: string[] = [];
  await subscriber.on("message", (_, message) => heard.push(message)).subscribe("news");

  let questions = 0;
  const clients: Record<string, () => Promise<unknown>> = {
    async ioredis() {
      await io.set("key10", "ioredis");
      return await listed(io.nodes("master").map((master) => (name, ...rest) => master.call(name!, ...rest)));
    },
    async "node-redis"() {
      await node.set("key10", "node-redis");
      const masters = await Promise.all(node.masters.map((master) => node.nodeClient(master)));
      return await listed(masters.map((master) => (...words) => master.sendCommand(words)));
    },
    async "redis-py"() {
      await python!.type(`question${++questions}`);
      const seen = JSON.parse((await python!.said(new RegExp(`^question${questions} (.*)`)))[1]!);
      if (typeof seen === "string") throw new Error(seen);
      return seen;
    },
  };
  const check = async (when: string) => {
    for (const [name, list] of Object.entries(clients)) {
      await t.step({
        name: `${name} ${when}`,
        ignore: name === "redis-py" && python === null,
        fn: async () => assertEquals(await until(`a listing by ${name}`, list), [KEYS, KEYS, KEYS.length]),
      });
    }
    await until(
      "a published message",
      async () => await io.publish("news", when) === 1 && heard.includes(when),
    );
  };

  await check("on a healthy cluster");
  // The Socket.IO adapter counts its servers in this way.
  const counts = await Promise.all(io.nodes().map((one) => one.pubsub("NUMSUB", "news")));
  assertEquals(counts.map(([, count]) => count).sort(), [0, 0, 1]);
  await trio.servers[ports.indexOf(io.nodes("master")[0]!.options.port!)]!.kill();
  await check("after the kill");
});
