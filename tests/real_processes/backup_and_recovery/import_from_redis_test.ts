/**
 * Tests `denamo import --from`, which copies a real redis-server into a real node. It must preserve types, databases
 * and TTLs, and report whatever it cannot copy. Skipped if Redis is not installed.
 */

import { Buffer } from "node:buffer";
import type { NodeClient } from "../../../cli/common/node_client.ts";
import { findUnfitness, parseRedisUrl, RedisSource } from "../../../cli/common/redis_source.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld, FakeRequestError } from "../../../cli/testing/world.ts";
import { Client, Node } from "../../../mod.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { connect, contentOf, LOGIN, PASSWORD, startRedis, test } from "../helpers/real_redis.ts";
import { createSecurity } from "../helpers/security.ts";
import { denamo as runCommand, denoRun, freePorts, Scratch, until } from "../helpers/harness.ts";

const MIB = 1024 * 1024;
const BINARY = Buffer.from([0, 255, 13, 10]);

async function startNode() {
  const [port] = freePorts(1) as [number];
  const scratch = new Scratch();
  const storage = { path: scratch.path, reserveBytes: 0 };
  const node = await Node.start({ port: 0, resp: { port }, storage, logLevel: "silent" });
  const redis = await connect(port);
  return {
    redis,
    where: ["-p", String(node.endpoint.port)],
    async [Symbol.asyncDispose]() {
      redis.disconnect();
      await node[Symbol.asyncDispose]();
      scratch[Symbol.dispose]();
    },
  };
}

class Reaching extends CliWorld {
  override connect(addresses: string | string[]): Promise<NodeClient> {
    return Client.connect(addresses);
  }
}

/** Runs a command, and checks that it does not print the password. */
async function denamo(words: readonly string[], world: CliWorld = new Reaching()) {
  const code = await run(words, world);
  const { stdout, stderr } = world;
  assert(!`${stdout}${stderr}`.includes("hunter"), stderr);
  return { code, stdout, stderr };
}

test("import --from copies all types, databases and times to live, also twice; export and import keep them", async () => {
  await using source = await startRedis();
  await using target = await startNode();
  const { redis } = source;
  await Promise.all(Array.from({ length: 700 }, (_, n) => redis.set(`key ${n}`, n)));
  for (const database of [0, 1, 15]) {
    await redis.select(database);
    await redis.set(Buffer.from([255, 1, 0]), BINARY, "EX", 3_600);
    await redis.set("empty", "");
    await redis.hset("hash", "__proto__", database, BINARY, BINARY, "", "");
    await redis.sadd("set", "b", "", BINARY, 7);
    await redis.zadd("zset", "inf", "top", "-inf", BINARY, 0.1, "b", 0.1, "a", 1e300, "big", 5e-324, "small");
    await redis.rpush("list", "b", "a", "b", "", BINARY);
    for (const key of ["hash", "list"]) await redis.expire(key, 7_200);
  }
  await redis.zadd("many", ...Array.from({ length: 3_000 }, (_, n) => [n % 7, `member ${n}`]).flat());
  await target.redis.hset("hash", "old", "field");
  await target.redis.rpush("set", "of another type");
  await target.redis.set("zset", "with a time to live", "EX", 6_000);
  const expected = await contentOf(redis, [0, 1, 15]);

  const single = await denamo(["import", "--from", `${source.url}/1`, ...target.where]);
  assertEquals([single.code, JSON.parse(single.stdout).keys], [0, 6]);
  assertEquals(await contentOf(target.redis, [1, 15]), expected.filter((line) => line.startsWith("1 ")));
  for (const from of [source.url, "-"]) {
    const world = new Reaching({ input: encodeUtf8(`${source.url}\n`) });
    const { code, stdout, stderr } = await denamo(["import", "--from", from, ...target.where], world);
    assertEquals([code, stderr, JSON.parse(stdout).keys], [0, "", 719]);
    assertEquals(await contentOf(target.redis, [0, 1, 15]), expected);
  }

  await target.redis.del("hash", "list");
  await target.redis.set("empty", "newer");
  const missing = JSON.parse(
    (await denamo(["import", "--if-absent", "--from", source.url, ...target.where])).stdout,
  );
  assertEquals([missing.keys, missing.skipped, await target.redis.getset("empty", "")], [2, 717, "newer"]);
  assertEquals(await contentOf(target.redis, [0, 1, 15]), expected);

  const shown = '"zset":[[{"base64":"AP8NCg=="},"-inf"],["small",5e-324],["a",0.1],["b",0.1],';
  assert((await denamo(["get", "-k", "zset", ...target.where])).stdout.includes(shown));
  const short = await denamo(["get", "zset", ...target.where], new Reaching({ interactive: true }));
  assert(short.stdout.startsWith(`{${shown}`));
  const { stdout } = await denamo(["export", ...target.where]);
  assert(stdout.includes(shown));
  await using other = await startNode();
  const imported = await denamo(["import", "-", ...other.where], new Reaching({ input: encodeUtf8(stdout) }));
  assertEquals([imported.code, await contentOf(other.redis, [0, 1, 15])], [0, expected]);
});

test("export and import carry the locks, so their tokens go on in the new cluster", async () => {
  let exported = "";
  for (const token of [1, 2]) {
    await using node = await startNode();
    await denamo(["import", "-", ...node.where], new Reaching({ input: encodeUtf8(exported) }));
    await using client = await Client.connect(`127.0.0.1:${node.where[1]}`);
    const lock = await client.lock("l");
    await lock.release();
    assertEquals([lock.token, await node.redis.dbsize()], [token, 0]);
    exported = (await denamo(["export", ...node.where])).stdout;
  }
});

test("import --from lists what it cannot take, exits 8, and does not fetch a key that is far too large", async () => {
  await using source = await startRedis("--databases 20");
  const { redis } = source;
  await redis.call("acl", "setuser", "mover", "on", `>${PASSWORD}`, "+@all", "~[^x]*", "~");
  await redis.mset("", 1, "k".repeat(1025), 1, "x secret", 1, "forbidden", 1, "fine", 1);
  await redis.xadd("stream", "*", "a", "b");
  await redis.setrange("string", 8 * MIB, "x");
  await redis.setrange("largest", 8 * MIB - 1, "x");
  const fill = "for n = 1, ARGV[1] do redis.call('rpush', KEYS[1], string.rep('x', ARGV[2])) end";
  for (
    const [key, count, sizeBytes] of [
      ["over", 1, 8 * MIB - 8],
      ["long", 2_800, 10_000],
      ["wide", 1, 40 * MIB],
    ]
  ) {
    await redis.eval(fill, 1, key!, count!, sizeBytes!);
  }
  await redis.select(16);
  await redis.mset("a", 1, "b", 2);
  const world = new CliWorld();
  const original = await world.connect([]);
  const compareAndSet: NodeClient["compareAndSet"] = (key, ...rest) =>
    decodeUtf8(key as Uint8Array) === "forbidden"
      ? Promise.reject(new FakeRequestError("forbidden", true))
      : original.compareAndSet(key, ...rest);
  world.connect = () => Promise.resolve({ ...original, compareAndSet });

  const { code, stdout, stderr } = await denamo(
    ["import", "--from", `redis://mover${LOGIN}${source.at}`],
    world,
  );
  assertEquals(
    [code, JSON.parse(stdout)],
    [8, {
      keys: 2,
      sizeBytes: 8 * MIB + 1,
      vanished: 0,
      notCopied: 11,
    }],
  );
  const listed = stderr.trim().split("\n").map((line) => JSON.parse(line).notCopied);
  const large = "the value has more than 8388608 bytes (8 MiB)";
  assertEquals(
    listed.map(({ database, key = "*", reason }) => `${database} ${key.slice(0, 9)}: ${reason}`).sort(),
    [
      "0 : the key has 0 bytes, but denamo allows only 1 to 1024",
      "0 forbidden: the denamo user may not write this key",
      "0 kkkkkkkkk: the key has 1025 bytes, but denamo allows only 1 to 1024",
      `0 long: ${large}`,
      `0 over: ${large}`,
      "0 stream: denamo does not support the type stream",
      `0 string: ${large}`,
      `0 wide: ${large}`,
      "0 x secret: the Redis user may not read this key",
      "16 *: denamo has only the databases 0 to 15",
    ],
  );
  // The source has sent "largest", "over" twice, and "long" until it had proved too large.
  const [, sent] = /total_net_output_bytes:(\d+)/.exec(await redis.info("stats"))!;
  assert(Number(sent) < 45 * MIB, sent);
});

test("a key that changes between measuring and reading is read as it is then, also without MEMORY", async () => {
  await using server = await startRedis('--rename-command MEMORY ""');
  const { redis } = server;
  using source = new RedisSource(parseRedisUrl(server.url));
  await source.open();
  const key = Buffer.from("k");
  const fetchAfter = async (change: () => Promise<unknown>) => {
    await redis.multi().del(key).hset(key, "a", "b").exec();
    const measured = await source.measure(key);
    await change();
    return await source.fetch(key, measured);
  };
  assertEquals(await fetchAfter(() => redis.del(key)), { reason: null });
  assertEquals(await fetchAfter(() => redis.set(key, "v")), { value: Buffer.from("v"), ttlMs: null });
  const toStream = () => redis.multi().del(key).xadd(key, "*", "a", "b").exec();
  assertEquals(await fetchAfter(toStream), { reason: "denamo does not support the type stream" });
  const expiring = await fetchAfter(() => redis.expire(key, 600));
  assert("ttlMs" in expiring && expiring.ttlMs! > 500_000);
});

test("import --from lists a hash whose fields expire, if Redis knows HEXPIRE", async () => {
  await using source = await startRedis();
  await Promise.all(["lasting", "expiring"].map((key) => source.redis.hset(key, "a", 1, "b", 2)));
  const isKnown = await source.redis.call("hexpire", "expiring", 600, "fields", 1, "b").then(
    () => true,
    () => false,
  );
  const { code, stdout, stderr } = await denamo(["import", "--from", source.url], new CliWorld());
  const outcome = [code, JSON.parse(stdout).keys, /"expiring".*its own time to live/.test(stderr)];
  assertEquals(outcome, isKnown ? [8, 1, true] : [0, 2, false]);
});

test("import --from copies keys that expire in the year 9999, or later than denamo can store", async () => {
  await using source = await startRedis();
  await using target = await startNode();
  const times = { "year 9999": Date.UTC(9999, 11, 31), "wrong unit": Date.now() * 1_000 };
  for (const [key, timeMs] of Object.entries(times)) await source.redis.set(key, "v", "PXAT", timeMs);
  await source.redis.set("latest", "v", "PXAT", `${2n ** 62n}`);
  const { code, stderr } = await denamo(["import", "--from", source.url, ...target.where]);
  assertEquals([code, stderr], [0, ""]);
  // What is copied is the time to live, so the time differs by the duration of a request. Compare the hours.
  for (const [key, timeMs] of Object.entries(times)) {
    assertEquals(Math.round(Math.abs(await target.redis.pexpiretime(key) - timeMs) / 3_600_000), 0, key);
  }
  assertEquals(await target.redis.expiretime("latest"), Math.round(LIMITS.expiresMs / 1_000));
});

test("import --from copies over TLS, from a Redis whose authority DENO_CERT names", async () => {
  using scratch = new Scratch();
  const { ca, certificateFlags: [, certificate, , key] } = await createSecurity(scratch.path);
  const [DENO_CERT, port] = [`${scratch.path}/authority`, freePorts(1)[0]];
  Deno.writeTextFileSync(DENO_CERT, ca);
  await using source = await startRedis(
    `--tls-port ${port} --tls-cert-file ${certificate} --tls-key-file ${key} --tls-auth-clients no`,
  );
  await using node = await startNode();
  await source.redis.mset("large", "v".repeat(MIB), ...Array.from({ length: 1_000 }, (_, n) => `${n}`));
  const words = ["import", "--from", `rediss://${LOGIN}127.0.0.1:${port}`, ...node.where];
  const { code, err } = await runCommand(words, "", { DENO_CERT });
  assertEquals(code, 0, err);
  assertEquals(await contentOf(node.redis, [0]), await contentOf(source.redis, [0]));
});

test("import --from fails loudly if the source refuses, is a cluster, or dies; it never shows the password", async () => {
  await using source = await startRedis();
  await using cluster = await startRedis("--cluster-enabled yes --cluster-port BUS");
  await source.redis.mset(Array.from({ length: 5_000 }, (_, n) => [`key ${n}`, "v"]).flat());
  await source.redis.call("acl", "setuser", "weak", "on", `>${PASSWORD}`, "+@all", "-multi", "~*");
  const cases: [words: string[], code: number, message: RegExp][] = [
    [["--from", `redis://:hunter3@${source.at}`], 6, /rejected the user name or password/],
    [["--from", `redis://${source.at}`], 6, /needs a password/],
    [["--from", `redis://${LOGIN}127.0.0.1:${freePorts(1)}`], 6, /cannot reach .*ECONNREFUSED/],
    [["--from", `redis://weak${LOGIN}${source.at}`], 1, /refuses MULTI: NOPERM/],
    [["--from", `${source.url}/99`], 1, /refuses SELECT/],
    [["--from", cluster.url], 1, /is a node of a Redis Cluster/],
    [["--from", `redis://:${PASSWORD}@${source.at}`], 2, /percent-encode/],
    [["--from", `${source.url}?db=1`], 2, /expected redis:/],
    [["--from", source.url, "--skip", "1"], 2, /--skip is only for a file/],
    [["--from", source.url, "file"], 2, /either FILE or --from/],
    [[], 2, /either FILE or --from/],
    [[source.url], 2, /write --from before/],
    [["file", source.url], 2, /unexpected argument/],
  ];
  for (const [words, expected, message] of cases) {
    const world = new CliWorld();
    const { code, stdout, stderr } = await denamo(["import", ...words], world);
    assertMatch(stderr, message);
    assertEquals([code, stdout, world.store.size], [expected, "", 0]);
  }
  const world = new CliWorld();
  world.asked.push = () => (source.kill(), 0);
  const { code, stdout, stderr } = await denamo(["import", "--from", source.url], world);
  assertMatch(stderr, /lost the connection to the Redis at .*; the import is incomplete after \d+ keys?/);
  assertEquals([code, stdout], [6, ""]);
});

test("import --from refuses a replica that has lost its master, because its data may be old", async () => {
  await using master = await startRedis("--repl-diskless-sync-delay 0");
  await master.redis.set("k", "old");
  await using replica = await startRedis(
    `--replicaof ${master.at.replace(":", " ")} --masterauth ${PASSWORD}`,
  );
  const importWhen = async (link: string) => {
    await until(
      `the link is ${link}`,
      async () => (await replica.redis.info()).includes(`link_status:${link}`),
    );
    return await denamo(["import", "--from", replica.url], new CliWorld());
  };
  assertEquals((await importWhen("up")).code, 0);
  master.kill();
  const { code, stderr } = await importWhen("down");
  assertEquals(code, 1);
  assertMatch(stderr, /is a replica that has lost its master.*nothing was copied/);
});

test("import --from runs with the permissions of the program, and DEBUG does not reveal the password", async () => {
  await using source = await startRedis();
  await using target = await startNode();
  await source.redis.set("k", "v");
  const args = [...denoRun(), "import", "--from", source.url, ...target.where];
  const { code, stderr } = await new Deno.Command(Deno.execPath(), { args, env: { DEBUG: "*" } }).output();
  assertEquals([code, decodeUtf8(stderr), await target.redis.get("k")], [0, "", "v"]);
});

Deno.test("a Sentinel, a replica without data, denamo itself and a server that lists no databases are no source", () => {
  const infos = [
    "redis_mode:sentinel",
    "master_link_down_since_seconds:-1",
    "loading:1",
    "denamo_version:0.3.0",
  ];
  for (const info of infos) assert(findUnfitness(`# Server\r\n${info}\r\n# Keyspace\r\n`) !== null);
  assert(findUnfitness("# Server\r\n") !== null);
  assertEquals(findUnfitness("async_loading:0\r\nloading:0\r\n# Keyspace\r\n"), null);
});
