/**
 * Tests the Redis Cluster clients of five libraries, with default options, while one of five nodes is killed and
 * restarted and a sixth joins. The clients must lose no write, spread their load evenly, and list each key once.
 */

import { Cluster, Redis } from "ioredis";
import { createCluster } from "redis";
import { partitionOf } from "../../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { buildJedis, callDriver, canBuildJava } from "../../helpers/redis_clients/drivers.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, Running, runs, Scratch, sleep, until } from "../../helpers/harness.ts";

const PARTITIONS = 64;
const NAMES = Array.from({ length: 2_000 }, (_, i) => `key${i}`);
/**
 * One key of each partition, because a few arbitrary keys would be spread unevenly. Each key is a set, and each write
 * adds a new member, so a later write cannot hide a lost one.
 */
const KEYS = [...new Map(NAMES.map((key) => [partitionOf(encodeUtf8(key), PARTITIONS), key])).values()]
  .sort();

/** What SCAN, KEYS and DBSIZE show if each is sent to all masters, as the libraries' documents advise. */
type Listing = [string[], string[], number];

interface Library {
  add(key: string, member: string): Promise<unknown>;
  /** Sends one command for each of the {@link KEYS}. */
  read(): Promise<unknown>;
  list(): Promise<Listing>;
}

const PYTHON = `
import json, sys
from redis.cluster import ClusterNode, RedisCluster
nodes = [ClusterNode(host, int(port)) for host, port in (address.split(":") for address in sys.argv[1:])]
redis = RedisCluster(startup_nodes=nodes, decode_responses=True)
everywhere = {"target_nodes": "primaries"}
methods = {
    "add": redis.sadd,
    "read": lambda *keys: [redis.scard(key) for key in keys],
    "list": lambda: [list(redis.scan_iter()), redis.keys(**everywhere), redis.dbsize(**everywhere)],
}
for line in sys.stdin:
    name, *words = line.split()
    try:
        result = methods[name](*words)
    except Exception as error:
        result = f"{type(error).__name__}: {error}"
    print(json.dumps(result), flush=True)
`;

function inProgram(program: Running): Library {
  return {
    add: (key, member) => callDriver(program, "add", key, member),
    read: () => callDriver(program, "read", ...KEYS),
    list: () => callDriver(program, "list"),
  };
}

async function listed(masters: readonly ((...words: string[]) => Promise<unknown>)[]): Promise<Listing> {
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
  return [scanned, keys, size];
}

function connectIoredis(stack: AsyncDisposableStack, addresses: string[]): Cluster {
  return stack.adopt(new Cluster(addresses).on("error", () => {}), (io) => io.disconnect());
}

/** Returns the libraries by name. A library is null if its tool is missing. */
async function connectAll(
  stack: AsyncDisposableStack,
  addresses: string[],
): Promise<Record<string, Library | null>> {
  const start = (program: string, ...args: string[]) =>
    inProgram(stack.use(new Running({ program, args: [...args, ...addresses] })));
  const startGo = async () => {
    const program = `${stack.use(new Scratch()).path}/go_redis`;
    const args = ["build", "-buildvcs=false", "-o", program, "."];
    const build = new Running({
      program: "go",
      args,
      cwd: new URL("../../helpers/redis_clients/go_redis", import.meta.url),
    });
    assertEquals(await build.ended, 0, build.err.join("\n"));
    return start(program);
  };
  const io = connectIoredis(stack, addresses);
  const rootNodes = addresses.map((address) => ({ url: `redis://${address}` }));
  const node = stack.adopt(createCluster({ rootNodes }).on("error", () => {}), (node) => node.destroy());
  await node.connect();
  return {
    ioredis: {
      add: (key, member) => io.sadd(key, member),
      read: () => Promise.all(KEYS.map((key) => io.scard(key))),
      list: () => listed(io.nodes("master").map((master) => (name, ...rest) => master.call(name!, ...rest))),
    },
    "node-redis": {
      add: (key, member) => node.sAdd(key, member),
      read: () => Promise.all(KEYS.map((key) => node.sCard(key))),
      async list() {
        const masters = await Promise.all(node.masters.map((master) => node.nodeClient(master)));
        return await listed(masters.map((master) => (...words) => master.sendCommand(words)));
      },
    },
    "redis-py": runs("python3", ["-c", "import redis"]) ? start("python3", "-c", PYTHON) : null,
    "go-redis": isInstalled("go") ? await startGo() : null,
    Jedis: canBuildJava() ? inProgram((await buildJedis(stack))("cluster", addresses)) : null,
  };
}

/** Returns the reply of each running node, as text. */
function askAll(fleet: Fleet, command: string, argument: string): Promise<string[]> {
  return Promise.all(fleet.places.map((place) => {
    const probe = new Redis({ port: fleet.redisPorts[place]! });
    return probe.call(command, argument).then(String).finally(() => probe.disconnect());
  }));
}

async function countReads(fleet: Fleet): Promise<number[]> {
  return (await askAll(fleet, "INFO", "stats")).map((info) => Number(/keyspace_hits:(\d+)/.exec(info)![1]));
}

/**
 * Waits until a library uses all running nodes evenly. Then its first listing under one map must be right. On a busy
 * machine the map may change at any time, because a node that stays slow gives up its slots.
 */
async function checkSpread(fleet: Fleet, library: Library): Promise<void> {
  const [scanned, keys, size] = await until("an even load, and a listing", async () => {
    const before = await countReads(fleet);
    await library.read();
    const counts = (await countReads(fleet)).map((count, at) => count - before[at]!);
    assert(
      counts.every((count) => count > 0 && count <= 1.5 * KEYS.length / counts.length),
      `reads: ${counts}`,
    );
    const maps = await askAll(fleet, "CLUSTER", "SLOTS");
    const listing = await library.list();
    assertEquals(await askAll(fleet, "CLUSTER", "SLOTS"), maps);
    return listing;
  });
  assertEquals([scanned.sort(), keys.sort(), size], [KEYS, KEYS, KEYS.length]);
}

/** All libraries write during an event, and 20 times after it. Returns the acknowledged keys and members. */
async function writeDuring(libraries: readonly Library[], event: () => Promise<unknown>): Promise<string[]> {
  const written = libraries.map((): string[] => []);
  let isOver = false;
  const writers = libraries.map(async (library, index) => {
    for (let count = 0; !isOver; count++) {
      const [key, member] = [KEYS[count % KEYS.length]!, crypto.randomUUID()];
      await library.add(key, member).then(() => written[index]!.push(`${key} ${member}`), () => {});
      await sleep(20);
    }
  });
  const progress = (count: number) => {
    const goals = written.map(({ length }) => length + count);
    return until("writes of all libraries", () => written.every(({ length }, at) => length >= goals[at]!));
  };
  try {
    await progress(5);
    await event();
    await progress(20);
  } finally {
    isOver = true;
    await Promise.all(writers);
  }
  return written.flat();
}

Deno.test("through a kill, a restart and a join, Cluster clients lose nothing, spread evenly and list each key once", async (t) => {
  await using fleet = await Fleet.start({
    nodes: 5,
    maxNodes: 6,
    flags: ["--resp-cluster", "true", "--partitions", `${PARTITIONS}`],
    hasRedis: true,
  });
  await using stack = new AsyncDisposableStack();
  const addresses = fleet.places.map((place) => `127.0.0.1:${fleet.redisPorts[place]!}`);
  const libraries = await connectAll(stack, addresses);
  const [io, subscriber] = [connectIoredis(stack, addresses), connectIoredis(stack, addresses)];
  await until("all keys", () => Promise.all(KEYS.map((key) => io.sadd(key, "first"))));
  const heard: string[] = [];
  await subscriber.on("message", (_, message) => heard.push(message)).subscribe("news");

  const events = {
    "the start": () =>
      until("one subscriber, as the Socket.IO adapter counts them", async () => {
        const replies = await Promise.all(io.nodes().map((node) => node.pubsub("NUMSUB", "news")));
        return replies.reduce((sum, [, count]) => sum + Number(count), 0) === 1;
      }),
    "a kill": () => fleet.kill(0),
    "a restart": () => fleet.boot(0),
    async "a join"() {
      await fleet.boot(5);
      await fleet.command(5, ["join-cluster", "--known-cluster-node", fleet.address(1), "--wait"]);
    },
  };
  const acknowledged: string[] = [];
  for (const [when, event] of Object.entries(events)) {
    acknowledged.push(
      ...await writeDuring(Object.values(libraries).filter((library) => library !== null), event),
    );
    for (const [name, library] of Object.entries(libraries)) {
      await t.step({
        name: `${name} after ${when}`,
        ignore: library === null,
        fn: () => checkSpread(fleet, library!),
      });
    }
    const sets = await until("all sets", () => Promise.all(KEYS.map((key) => io.smembers(key))));
    const found = new Set(sets.flatMap((members, at) => members.map((member) => `${KEYS[at]} ${member}`)));
    assertEquals(acknowledged.filter((written) => !found.has(written)), []);
    await until(
      "a published message",
      async () => await io.publish("news", when) === 1 && heard.includes(when),
    );
  }
});

Deno.test("a Cluster client that connected while a node was stopped lists all keys, or gets an error", async (t) => {
  await using fleet = await Fleet.start({
    nodes: 3,
    flags: ["--resp-cluster", "true", "--partitions", `${PARTITIONS}`],
    hasRedis: true,
  });
  await using stack = new AsyncDisposableStack();
  const addresses = fleet.places.map((place) => `127.0.0.1:${fleet.redisPorts[place]!}`);
  const untilListable = () => until("a stable map", () => askAll(fleet, "KEYS", "none"));
  await fleet.stop(2);
  await untilListable();
  const libraries = Object.entries(await connectAll(stack, addresses.slice(0, 2)));
  for (const key of KEYS) await libraries[0]![1]!.add(key, "first");
  for (const [, library] of libraries) await library?.list();
  await fleet.boot(2);
  await until(
    "three masters",
    async () => (await askAll(fleet, "CLUSTER", "INFO")).every((info) => info.includes("cluster_size:3")),
  );
  await untilListable();
  for (const [name, library] of libraries) {
    await t.step({
      name,
      ignore: library === null,
      async fn() {
        for (let attempt = 0; attempt < 3; attempt++) {
          const listing = await library!.list().catch(String);
          if (typeof listing === "string") assertMatch(listing, /may not know the new master/);
          else assertEquals([listing[0].sort(), listing[1].sort(), listing[2]], [KEYS, KEYS, KEYS.length]);
        }
        await checkSpread(fleet, library!);
      },
    });
  }
});
