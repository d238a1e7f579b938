/** On full disks, deleting many keys frees their space, and a transaction that fails leaves no key held. */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { times } from "../helpers/redis_scene.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

const KIB = 1024;
const RESERVE_BYTES = 2_048 * KIB;
const KEYS = times(80, (n) => `key${n}`);
const VALUE = "x".repeat(10 * KIB);

interface FullCluster extends Stage {
  readonly client: Client;
  readonly redis: RedisClient;
  /** Returns the result of `call`, which must end within a simulated second. */
  promptly<T>(call: Promise<T>): Promise<T>;
}

/** The free space of each node's disk, apart from the reserve. */
const DISKS: Record<string, readonly number[]> = {
  "a single full disk": [0],
  "a disk with room for the intents, but not for their aborts": [700 * KIB],
  "three full disks": [0, 0, 0],
  "three nearly full disks": [700 * KIB, 600 * KIB, 500 * KIB],
  "two full disks of three": [Infinity, 0, 0],
  "five full disks": [0, 0, 0, 0, 0],
};

function withDisks(freeBytes: readonly number[], play: (full: FullCluster) => Promise<void>): Promise<void> {
  const node = { storage: { reserveBytes: RESERVE_BYTES }, resp: { port: PORT } };
  return onStage({ nodes: freeBytes.length, node }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const client = await cluster.connect();
    const redis = await RedisClient.connect(world.environment("redis").network, {
      host: nodeName(0),
      port: PORT,
    });
    for (const key of KEYS) assertEquals(await redis.ask(`SET ${key} ${VALUE}`), "OK");
    await sleep(1_000);
    for (const [index, leftBytes] of freeBytes.entries()) {
      const disk = world.disk(nodeName(index));
      disk.faults.capacityBytes = disk.usedBytes + leftBytes;
    }
    await sleep(100);
    const promptly = async <T>(call: Promise<T>): Promise<T> => {
      const begunAt = world.now();
      const result = await call;
      assert(world.now() - begunAt < 1_000, `the call took ${world.now() - begunAt} ms`);
      return result;
    };
    await play({ ...stage, client, redis, promptly });
  });
}

async function assertLengths({ redis, promptly }: FullCluster, length: number): Promise<void> {
  const lengths = [];
  for (const key of KEYS) lengths.push(await promptly(redis.ask(`STRLEN ${key}`)));
  assertEquals(lengths, KEYS.map(() => length));
}

async function assertFreed(full: FullCluster): Promise<void> {
  await assertLengths(full, 0);
  await full.until(async () => await full.redis.ask(`SET new ${VALUE}`) === "OK");
}

for (const [disks, freeBytes] of Object.entries(DISKS)) {
  Deno.test(`with ${disks}, a DEL of present and absent keys frees their space`, () =>
    withDisks(freeBytes, async (full) => {
      const names = KEYS.flatMap((key) => [`absent-${key}`, key]);
      assertEquals(await full.promptly(full.redis.ask(`DEL ${names.join(" ")}`)), KEYS.length);
      await assertFreed(full);
    }));

  Deno.test(`with ${disks}, a pipeline of DELs frees the space of its keys`, () =>
    withDisks(freeBytes, async (full) => {
      const replies = await full.promptly(full.redis.pipeline(KEYS.map((key) => `DEL ${key}`)));
      assertEquals(replies, KEYS.map(() => 1));
      await assertFreed(full);
    }));

  Deno.test(`with ${disks}, large transactions fail at once, hold no key, and leave room for deletes`, () =>
    withDisks(freeBytes, async (full) => {
      const { client, redis, promptly } = full;
      for (let round = 0; round < 3; round++) {
        const deletes = KEYS.reduce((all, key) => all.delete(key), client.atomic());
        const error = await promptly(failureOf(deletes.commit()));
        assertMatch(error.message, /the disk is full/);
        assert(error.definite);
        const replies = await promptly(redis.pipeline(["MULTI", ...KEYS.map((key) => `DEL ${key}`), "EXEC"]));
        assertMatch(`${replies.at(-1)}`, /^-CLUSTERDOWN .*the disk is full/);
        await assertLengths(full, VALUE.length);
      }
      assertEquals(await promptly(redis.ask(`UNLINK ${KEYS.join(" ")}`)), KEYS.length);
      await assertFreed(full);
    }));
}
