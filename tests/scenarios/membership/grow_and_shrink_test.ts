/**
 * A cluster grows from three members to twelve, or shrinks, while clients make every kind of request. No request may
 * fail.
 */

import { hostOf } from "../../../storage/env/simulated/network.ts";
import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { nodeName, others, type Stage } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest, KEYS } from "../helpers/membership_under_load.ts";

const NODE = { resp: { port: PORT } };
const VALUE = "v".repeat(1_000);
const ZONES = { zones: ["a", "b", "c"], roundTripMs: 20 };

/** Each writes the number `n` to a key that holds `n - 1`, and returns the number that it then finds. */
const REQUESTS: ((key: string, n: number, client: Client, redis: RedisClient) => Promise<unknown>)[] = [
  (key, n, client) => client.set(key, `${n}`).then(() => client.get(key)).then((read) => read.text()),
  (key, _, client) => client.increment(key),
  (key, _, client) =>
    client.increment(key).then(() => client.get(key, { linearizable: true })).then((read) => read.text()),
  (key, _, __, redis) => redis.ask(`INCR ${key}`),
  async (key, n, _, redis) => {
    assertEquals(await redis.ask(`SET ${key} ${n}`), "OK");
    return await redis.ask(`GET ${key}`);
  },
];

/** Stores data, and runs `change` while clients of the first three nodes work. No request may fail. */
async function underRequests(stage: Stage, pauseMs: number, change: (admin: Client) => Promise<void>) {
  const { cluster, world, sleep } = stage;
  const admin = await cluster.connect({ to: [0] });
  await Promise.all(KEYS.map((key) => admin.set(key, VALUE)));
  await sleep(3_000); // the members measure their distances
  const failures: string[] = [];
  let isOver = false;
  const workers = others(6 * REQUESTS.length).map(async (index) => {
    const client = await cluster.connect({ to: [index % 3], discover: index % 2 === 0 });
    const endpoint = { host: hostOf(nodeName(index % 3)), port: PORT };
    const redis = await RedisClient.connect(world.environment("redis").network, endpoint);
    for (let n = 1; !isOver; n++) {
      const found = await REQUESTS[index % REQUESTS.length]!(`number${index}`, n, client, redis).catch(
        String,
      );
      if (`${found}` !== `${n}`) {
        return void failures.push(`${world.now()} ms: ${index} wrote ${n}: ${found}`);
      }
      await sleep(world.random.between(0, 2 * pauseMs));
    }
  });
  await change(admin);
  isOver = true;
  await Promise.all(workers);
  assertEquals(failures, []);
  for (const key of KEYS) assertEquals((await admin.get(key, { r: 3 })).text(), VALUE);
}

const GROWTHS = [
  { how: "in one room", seed: 1, pauseMs: 200, minMs: 0 },
  { how: "in three zones", seed: 2, pauseMs: 200, minMs: 0, layout: ZONES },
  {
    how: "if the joins take more than a minute",
    seed: 3,
    pauseMs: 1_500,
    minMs: 60_000,
    maxBytesPerS: 4_000,
  },
];

for (const { how, seed, pauseMs, minMs, layout, maxBytesPerS } of IS_DAY ? GROWTHS.slice(0, 1) : GROWTHS) {
  Deno.test(`nine empty nodes that start at once join three with data, and no request fails, ${how}`, () =>
    onStageWithPast(
      { seed, machines: 12, node: NODE, ...layout },
      (stage) =>
        underRequests(stage, pauseMs, async (admin) => {
          const { cluster, cluster: { addresses: seeds }, world, sleep } = stage;
          const startMs = world.now();
          await Promise.all(
            others(12, 0, 1, 2).map(async (index) => {
              await cluster.start(index, { seeds });
              if (maxBytesPerS === undefined) return;
              await using client = await cluster.connect({ to: [index] });
              await client.admin("background", { set: { maxBytesPerS, isPaused: false } });
            }),
          );
          while (!await isAtRest(admin, 12)) {
            assert(world.now() - startMs < 600_000, "all nodes become members");
            await sleep(500);
          }
          assert(world.now() - startMs >= minMs, "the joins are as slow as intended");
        }),
    ));
}

Deno.test("a join and a leave move leaders that are busy, and no request fails", () =>
  onStageWithPast({ seed: 2, machines: 4, node: NODE }, (stage) =>
    underRequests(stage, 10, async (admin) => {
      const { cluster, world, until } = stage;
      // With unequal links, rings arrive at different times, and a new term can overtake a version.
      for (const from of others(4)) {
        for (const to of others(4, from)) {
          world.network.link(nodeName(from), nodeName(to)).delayMaxMs = from === 2
            ? 60
            : world.random.pick([5, 5, 40]);
        }
      }
      await cluster.start(3, { seeds: cluster.addresses });
      await until(() => isAtRest(admin, 4));
      await using leaver = await cluster.connect({ to: [3] });
      assert((await leaver.admin("leave", {})).ok);
      await until(() => isAtRest(admin, 3));
    })));
