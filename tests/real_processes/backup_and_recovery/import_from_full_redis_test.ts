/**
 * `denamo import --from` must not make a real redis-server evict keys, must copy one that is full, and must report the
 * evictions that it could not prevent. Skipped if Redis is not installed.
 */

import { Buffer } from "node:buffer";
import type { Redis } from "ioredis";
import { parseRedisUrl, RedisSource } from "../../../cli/common/redis_source.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { LOGIN, PASSWORD, startRedis, test } from "../helpers/real_redis.ts";

const MIB = 1024 * 1024;
const LARGE = "v".repeat(200_000);
const FIELDS = Array.from({ length: 200 }, (_, n) => [`field ${n}`, "v".repeat(1_000)]).flat();

async function infoField(redis: Redis, name: string): Promise<number> {
  return Number(new RegExp(`^${name}:(\\d+)`, "m").exec(await redis.info())![1]);
}

/** Sets `maxmemory` so that this much is free. */
async function leaveFree(redis: Redis, freeBytes: number): Promise<void> {
  await redis.config("SET", "maxmemory", await infoField(redis, "used_memory") + freeBytes);
}

async function fill(redis: Redis, keys: number, write: (key: string) => Promise<unknown>): Promise<void> {
  for (let n = 0; n < keys; n++) {
    await write(`key ${n}`);
    await redis.expire(`key ${n}`, 3_600);
  }
}

/** Imports into a fake cluster, which completes no write before `onFirstWrite` has finished. */
async function importFrom(url: string, onFirstWrite?: () => Promise<unknown>) {
  const world = new CliWorld();
  const client = await world.connect([]);
  let interruption: Promise<unknown> | undefined;
  const compareAndSet: typeof client.compareAndSet = async (...write) => {
    interruption ??= onFirstWrite?.();
    await interruption;
    return await client.compareAndSet(...write);
  };
  world.connect = () => Promise.resolve({ ...client, compareAndSet });
  return Object.assign(world, { code: await run(["import", "--from", url], world) });
}

interface Workload {
  readonly what: string;
  readonly write: (redis: Redis, key: string) => Promise<unknown>;
  /** The ACL rule that restricts the importing user. */
  readonly rule?: string;
}

const writeHash: Workload["write"] = (redis, key) => redis.hset(key, ...FIELDS);
const writeList: Workload["write"] = (redis, key) => redis.rpush(key, ...FIELDS);
const WORKLOADS: readonly Workload[] = [
  { what: "strings", write: (redis, key) => redis.set(key, LARGE) },
  { what: "hashes", write: writeHash },
  { what: "hashes, and a user who may not run MEMORY", write: writeHash, rule: "-memory" },
  { what: "compressed lists", write: writeList },
  { what: "compressed lists, and a user who may not run MEMORY", write: writeList, rule: "-memory" },
];

for (const { what, write, rule = "+memory" } of WORKLOADS) {
  test(`import --from makes a nearly full Redis evict nothing: ${what}`, async () => {
    await using source = await startRedis("--maxmemory-policy volatile-lru --list-compress-depth 1");
    const { redis } = source;
    await redis.call("acl", "setuser", "mover", "on", `>${PASSWORD}`, "~*", "+@all", rule);
    await fill(redis, 100, (key) => write(redis, key));
    await leaveFree(redis, 2 * MIB);
    const { code, stderr, store } = await importFrom(`redis://mover${LOGIN}${source.at}`);
    assertEquals([code, stderr, store.size, await infoField(redis, "evicted_keys")], [0, "", 100, 0]);
  });
}

test("import --from copies a Redis that is above maxmemory, with its times to live", async () => {
  await using source = await startRedis();
  const { redis } = source;
  await fill(redis, 20, (key) => redis.set(key, LARGE));
  await redis.set("lasting", "v");
  await redis.hset("hash", Buffer.of(255), "v", Buffer.of(254), "v");
  await leaveFree(redis, -MIB);
  assertMatch(await redis.set("more", "v").catch(String), /OOM/);
  const { code, stderr, store, asked } = await importFrom(source.url);
  assertEquals([code, stderr, store.size], [0, "", 22]);
  assertEquals(decodeUtf8(store.get("key 7")![0]!), LARGE);
  for (const [, key, options] of asked) {
    const { ttlMs = 0 } = options as { ttlMs?: number };
    assertEquals(Math.ceil(ttlMs / 3_600_000), String(key).startsWith("key") ? 1 : 0);
  }
});

test("a key of a full Redis that is replaced during its read never gets the new value's time to live", async () => {
  await using server = await startRedis();
  const { redis } = server;
  await redis.set("other", "v".repeat(2 * MIB));
  using source = new RedisSource(parseRedisUrl(server.url));
  await source.open();
  const key = Buffer.from("key");
  const fit = source.memory.fit.bind(source.memory);
  for (const ttlSeconds of [null, 60, 7_200]) {
    await redis.set(key, "old", "EX", 3_600);
    const measured = await source.measure(key);
    await leaveFree(redis, -MIB);
    source.memory.fit = async (replyBytes, send) => {
      const reply = await fit(replyBytes, send);
      if (String(reply).endsWith(",old")) {
        await redis.config("SET", "maxmemory", 0);
        await redis.set(key, "new");
        if (ttlSeconds !== null) await redis.expire(key, ttlSeconds);
      }
      return reply;
    };
    const fetched = await source.fetch(key, measured);
    assert("value" in fetched);
    const value = decodeUtf8(fetched.value);
    const minutes = fetched.ttlMs && Math.ceil(fetched.ttlMs / 60_000);
    assertEquals(minutes, value === "old" ? 60 : ttlSeconds && ttlSeconds / 60, value);
  }
});

test("import --from reports evictions, and exits 8 unless the source was already evicting", async () => {
  await using source = await startRedis("--maxmemory-policy allkeys-lru");
  const { redis } = source;
  await fill(redis, 100, (key) => redis.set(key, LARGE));
  const importWhileEvicting = async () => {
    const before = await infoField(redis, "evicted_keys");
    const usedBytes = await infoField(redis, "used_memory");
    const { code, stdout, stderr } = await importFrom(source.url, async () => {
      await redis.config("SET", "maxmemory", usedBytes - 2 * MIB);
      await redis.set("evicts", LARGE);
    });
    const { evicted } = JSON.parse(stdout);
    assert(evicted > 0 && evicted <= await infoField(redis, "evicted_keys") - before, stdout);
    assertEquals(JSON.parse(stderr).evicted.keys, evicted);
    return code;
  };
  await leaveFree(redis, MIB);
  assertEquals(await importWhileEvicting(), 8);
  assertEquals(await importWhileEvicting(), 0);
  await leaveFree(redis, 20 * MIB); // the earlier evictions are over
  assertEquals(await importWhileEvicting(), 8);
});

test("import --from reads no key if its user may not run INFO, which shows the free memory", async () => {
  await using source = await startRedis();
  await source.redis.set("key", "v");
  await source.redis.call("acl", "setuser", "mover", "on", `>${PASSWORD}`, "~*", "+@all", "-info");
  const { code, stderr, store } = await importFrom(`redis://mover${LOGIN}${source.at}`);
  assertMatch(stderr, /refuses INFO: NOPERM/);
  assertEquals([code, store.size], [1, 0]);
});
