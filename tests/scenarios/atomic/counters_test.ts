/**
 * Tests atomic counters under concurrent clients, random faults and duplicated messages. No acknowledged increment may
 * be lost, and no increment may count twice.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { failureOf, nodeName, onStage, replicasOf } from "../helpers/stage.ts";

Deno.test("60 concurrent increments by three clients all count, and each returns a different number", () =>
  onStage({ nodes: 4 }, async ({ cluster }) => {
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    const numbers = await Promise.all(
      Array.from({ length: 60 }, (_, n) => clients[n % 3]!.increment("visits")),
    );
    assertEquals(numbers.sort((a, b) => a - b), Array.from({ length: 60 }, (_, n) => n + 1));
    assertEquals((await clients[0]!.get("visits", { r: 3 })).texts(), ["60"]);
    assertEquals(await clients[1]!.increment("visits", -9.5), 50.5);
    await clients[2]!.set("visits", "7");
    assertEquals(await clients[0]!.increment("visits"), 8);
    await clients[1]!.delete("visits");
    assertEquals(await clients[2]!.increment("visits"), 1);
    await clients[0]!.set("huge", `${Number.MAX_SAFE_INTEGER - 1}`);
    assertEquals(await clients[0]!.increment("huge"), Number.MAX_SAFE_INTEGER);
    const rounded = await failureOf(clients[0]!.increment("huge"));
    assertEquals([rounded.code, rounded.definite], ["inexact-sum", false], "no caller gets a rounded number");
    await clients[0]!.set("huge", "9e307");
    assertEquals((await failureOf(clients[0]!.increment("huge", 9e307))).code, "overflow");
    await clients[0]!.set("name", "ann");
    const { code, message } = await failureOf(clients[0]!.increment("name"));
    assertEquals(code, "not-a-number");
    assertEquals(message, 'not-a-number: cannot add 1 to the key "name": value is not a valid float');
  }));

/**
 * Increments a number while things go wrong. Returns the number in the end, the sum of the acknowledged increments, and
 * how many others may have happened.
 */
async function countThroughFaults(seed: number): Promise<{ number: number; sure: number; doubtful: number }> {
  await using cluster = await Cluster.inProcess({
    seed,
    faults: ["message-loss", "two-way-partition", "power-cut", "pause"],
  });
  const result = { number: 0, sure: 0, doubtful: 0 };
  await cluster.run(async () => {
    const client = await cluster.connect();
    for (let n = 0; n < 60; n++) {
      await client.increment("count").then(() => result.sure++, ({ definite }: DenamoError) => {
        if (!definite) result.doubtful++;
      });
      await cluster.sleep(200);
    }
    await cluster.heal();
    result.number = Number((await client.get("count", { r: 3 })).text());
  });
  return result;
}

for (let seed = 1; seed <= 5; seed++) {
  Deno.test(`during random faults, no acknowledged increment is lost, and none counts twice (seed ${seed})`, async () => {
    const { number, sure, doubtful } = await countThroughFaults(seed);
    const isRight = number >= sure && number <= sure + doubtful;
    assert(isRight && sure > 20, `${number} after ${sure} increments and ${doubtful} in doubt`);
  });
}

Deno.test("an increment counts once if messages between nodes arrive twice", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    for (const from of [0, 1, 2]) {
      for (const to of [1, 2]) {
        cluster.simulation!.network.link(nodeName(from), nodeName((from + to) % 3)).duplicateRate = 0.3;
      }
    }
    const client = await cluster.connect();
    for (let n = 1; n <= 60; n++) assertEquals(await client.increment("visits"), n);
  }));

Deno.test("a failed write that expires on one replica does not take later increments with it", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [leader, ...followers] = await replicasOf(await cluster.connect(), "k");
    const isolated = await cluster.connect({ to: [leader!] });
    const client = await cluster.connect({ to: followers });
    await isolated.increment("k");
    const read = await isolated.get("k", { linearizable: true });
    for (const follower of followers) {
      Object.assign(world.network.link(nodeName(leader!), nodeName(follower)), {
        delayMinMs: 100,
        delayMaxMs: 100,
      });
    }
    const failing = failureOf(isolated.compareAndSet("k", "100", { context: read.context, ttlMs: 8_000 }));
    await sleep(150); // the leader has read the key, and its write is on the way to the followers
    world.network.partition([nodeName(leader!)], followers.map(nodeName));
    assert(!(await failing).definite);
    assert((await isolated.get("k", { r: 1 })).texts().includes("100"), "the write has reached one replica");
    await sleep(15_000);
    assertEquals(await client.increment("k"), 2);
    world.heal();
    await sleep(10_000);
    assertEquals((await client.get("k", { r: 3 })).texts(), ["2"]);
    assertEquals(await isolated.increment("k"), 3);
  }));
