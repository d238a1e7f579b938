/**
 * Tests the manual's procedure for migrating from denamo back to Redis, with a real node, redis-cli and redis-server.
 * The data must arrive unchanged, or the procedure must fail visibly. Skipped if Redis is not installed.
 */

import { Buffer } from "node:buffer";
import type { Redis } from "ioredis";
import { PIECE_MEMBERS } from "../../../cli/common/redis_export.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { denamo, denoRun, freePorts, Scratch, until, VARIABLES } from "../helpers/harness.ts";
import { blocksOf } from "../helpers/manual_commands.ts";
import { connect, contentOf, PASSWORD, startRedis, test } from "../helpers/real_redis.ts";

const BINARY = Buffer.from([0, 255, 13, 10]);
const DATABASES = [0, 1, 15];
const NOTHING_LEFT_OUT = "left out 0 siblings and 0 locks\n";

/** Runs a script in bash, in which `"$@"` is denamo. */
async function shell(script: string, variables = {}) {
  const { code, stdout, stderr } = await new Deno.Command("bash", {
    args: ["-c", script, "bash", Deno.execPath(), ...denoRun()],
    env: { ...VARIABLES, REDISCLI_AUTH: PASSWORD, ...variables },
  }).output();
  return { code, out: decodeUtf8(stdout), err: decodeUtf8(stderr) };
}

/** Runs the manual's command. */
function goBack(fleet: Fleet, target: { port: number }, variables = {}) {
  const script = blocksOf("Go back to Redis")[0]!
    .replace("denamo", '"$@"')
    .replace("-p 3001", `-p ${fleet.ports[0]}`)
    .replace("-h 10.0.0.7", `-p ${target.port}`);
  return shell(script, variables);
}

async function writeMixedData(redis: Redis): Promise<void> {
  for (const database of DATABASES) {
    await redis.select(database);
    await redis.set(BINARY, BINARY, "EX", 3_600);
    await redis.set("empty", "");
    await redis.hset("hash", "__proto__", database, BINARY, BINARY, "", "", "long".repeat(100), "field");
    await redis.sadd("set", "b", "", BINARY, 7);
    await redis.zadd("zset", "inf", "top", "-inf", BINARY, 0.1, "", -1e300, "big", 5e-324, "small");
    await redis.rpush("list", "b", "a", "b", "", BINARY);
    await redis.pfadd("visitors", "ann", "bob");
    await redis.geoadd("places", 13.361389, 38.115556, "Palermo");
    await redis.setbit("bits", 1_000_000, 1);
    for (const key of ["hash", "list"]) await redis.expire(key, 7_200);
  }
  for (const length of [PIECE_MEMBERS - 1, PIECE_MEMBERS, PIECE_MEMBERS + 1]) {
    const members = Array.from({ length }, (_, n) => `member ${n}`);
    const pairs = members.flatMap((member, n) => [n / 7, member]);
    await redis.hset(`hash ${length}`, ...pairs);
    await redis.zadd(`zset ${length}`, ...pairs);
    await redis.sadd(`set ${length}`, ...members);
    await redis.rpush(`list ${length}`, ...members);
    await redis.expire(`zset ${length}`, 3_600);
  }
}

test("mixed data is equal after its way from Redis to denamo and back, and replaces the target's keys", async () => {
  await using source = await startRedis();
  await using target = await startRedis();
  await using fleet = await Fleet.start({ nodes: 1 });
  await writeMixedData(source.redis);
  await fleet.command(0, ["import", "--from", source.url]);
  await target.redis.hset("hash", "old", "field");
  for (const key of ["empty", "set", "zset"]) {
    await target.redis.rpush(key, "of another type");
    await target.redis.expire(key, 6_000);
  }
  await target.redis.select(2);
  await target.redis.set("hash", "not in the export");

  const expected = await contentOf(source.redis, DATABASES);
  assertEquals(expected.length, 39);
  for (const round of ["first", "repeated"]) {
    const { code, err } = await goBack(fleet, target);
    assertEquals([code, err], [0, NOTHING_LEFT_OUT], round);
    assertEquals(await contentOf(target.redis, DATABASES), expected, round);
  }
  assertEquals((await contentOf(target.redis, [2])).length, 1);
});

test("Redis gets what a Redis client sees of native values, HTTP values, siblings and locks", async () => {
  const [httpPort] = freePorts(1);
  await using target = await startRedis();
  await using fleet = await Fleet.start({ nodes: 1, hasRedis: true, flags: ["--http-port", `${httpPort}`] });
  using stack = new DisposableStack();
  const redis = stack.adopt(await connect(fleet.redisPorts[0]!), (redis) => redis.disconnect());
  const client = await fleet.door(0);
  await client.set("json", { name: "ann" }, { ttlMs: 3_600_000 });
  await client.set("bytes", BINARY);
  await client.increment("counter", 5);
  for (const value of ["a", "b", "c"]) await client.put("siblings", value);
  const lock = await client.lock("json");
  await lock.release();
  const request = { method: "PUT", headers: { "content-type": "text/html" }, body: "<p>" };
  const response = await fetch(`http://127.0.0.1:${httpPort}/v1/keys/page`, request);
  assertEquals(response.ok, true, await response.text());

  const { code, err } = await goBack(fleet, target);
  assertEquals([code, err.split("\n")[0]], [8, "left out 2 siblings and 1 lock"]);
  await client.set("siblings", "c"); // the winner, because the Redis port reads no key that has siblings
  assertEquals(await contentOf(target.redis, [0]), await contentOf(redis, [0]));
  assertEquals(await target.redis.mget("json", "counter", "page"), ['{"name":"ann"}', "5", "<p>"]);
});

test("a large collection that expires on its way to Redis leaves no piece behind", async () => {
  await using target = await startRedis();
  await using fleet = await Fleet.start({ nodes: 1, hasRedis: true });
  using stack = new DisposableStack();
  const redis = stack.adopt(await connect(fleet.redisPorts[0]!), (redis) => redis.disconnect());
  const file = `${stack.use(new Scratch()).path}/commands`;
  const expiresMs = Date.now() + 3_600_000;
  await redis.mset("a:lasting", 1, "b:other", 1);
  await redis.pexpireat("a:lasting", Number.MAX_SAFE_INTEGER);
  await redis.rpush("a:list", ...Array(2 * PIECE_MEMBERS + 1).fill("member"));
  await redis.pexpireat("a:list", expiresMs);

  const flags = ["--format", "redis", "--prefix", "a:", "--json", "-p", `${fleet.ports[0]}`];
  const { out, err } = await denamo(["export", file, ...flags]);
  assertEquals(JSON.parse(out), { keys: 2, values: 2, sizeBytes: Deno.statSync(file).size });
  assertEquals(JSON.parse(err), { leftOut: { siblings: 0, locks: 0 } });
  // Move the expiry time into the past, instead of waiting for it.
  const aged = `sed s/${expiresMs}/${expiresMs - 7_200_000}/ ${file}`;
  const { code } = await shell(`${aged} | redis-cli -p ${target.port} --pipe`);
  assertEquals([code, await target.redis.keys("*")], [0, ["a:lasting"]]);
});

test("the export needs the secret or a user, and a user gets only the keys that it may read", async () => {
  await using target = await startRedis();
  await using fleet = await Fleet.start({ nodes: 1, isSecured: true });
  using scratch = new Scratch();
  const client = await fleet.door(0);
  for (const key of ["shop:1", "bank:1"]) await client.set(key, "v");
  const login = { ...fleet.security.login, user: "reader" };
  const rights = { role: "read", prefixes: ["shop:"] } as const;
  await until("a new user", async () => {
    const { ok } = await client.admin("changeUser", { name: login.user, password: login.password, rights });
    return ok;
  });
  const DENAMO_USER_PATH = `${scratch.path}/reader.user`;
  Deno.writeTextFileSync(DENAMO_USER_PATH, JSON.stringify(login), { mode: 0o600 });

  const cases = [
    [{}, 6, []],
    [{ DENAMO_USER_PATH }, 0, ["shop:1"]],
    [fleet.security.variables, 0, ["bank:1", "shop:1"]],
  ] as const;
  for (const [variables, expectedCode, expectedKeys] of cases) {
    const { code, err } = await goBack(fleet, target, variables);
    const keys = await target.redis.keys("*");
    assertEquals([code, keys.sort()], [expectedCode, [...expectedKeys]], err);
  }
});

test("the way back fails if the target is a Redis Cluster, lacks a database, or closes the pipe", async () => {
  await using fleet = await Fleet.start({ nodes: 1 });
  const client = await fleet.door(0);
  await client.set("larger than a pipe", "v".repeat(2 << 20), { database: 1 });
  for (const flags of ["--cluster-enabled yes --cluster-port BUS", "--databases 1"]) {
    await using target = await startRedis(flags);
    const { code, out } = await goBack(fleet, target);
    assertEquals(code, 1);
    assertMatch(out, /errors: [1-9]/);
  }
  const closed = await shell(`set -o pipefail; "$@" export --format redis -p ${fleet.ports[0]} | head -c 1`);
  assertEquals(closed, { code: 1, out: "*", err: "" });
});
