/**
 * Tests that plain writes succeed and are not lost when they are re-sent (item 77 of `tests/FAULTS.md`), when most
 * owners of their key are down, or when large values fill the queues to the replicas. Also checks that a key's metadata
 * stays small after many overwrites (item 75).
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { withChanges } from "../../../net/test_cluster/instruments/with_changes.ts";
import type { ClusterInternals } from "../../sim/small_nodes.ts";
import { failureOf, nodeName, onStage, others, replicasOf } from "../helpers/stage.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening, watchVersions } from "../../../net/test_cluster/instruments/engines.ts";

Deno.test("FAULTS 77: a re-sent set stays, although it replaces the write that replaced its first attempt", () => {
  let onCreated = () => {};
  const watched: typeof openEngine = async (...which) =>
    watchVersions(await openEngine(...which), "data", () => onCreated());
  const internals: ClusterInternals = (index) => index === 0 ? opening("data", watched) : {};
  return onStage({ nodes: 3, internals }, async ({ cluster, world, sleep }) => {
    // The setter knows only node 0 at first. It finds the others in the list of members.
    const name = "setter";
    const setter = await Client.connect(cluster.node(0).address, { environment: world.environment(name) });
    const [atX, atZ] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
    onCreated = () => {
      world.network.partition([nodeName(0)], [nodeName(1), nodeName(2), name]);
      world.pauseNode(name);
      onCreated = () => {};
    };
    const set = setter.set("k", "A", { timeoutMs: 20_000 });
    await sleep(100);
    const first = await atX.get("k", { r: 1 });
    assertEquals(first.texts(), ["A"]);
    await atZ.put("k", "B", { context: first.context });
    world.resumeNode(name);
    await set;
    assertEquals((await atZ.get("k")).texts(), ["A"]);
    await atZ.put("k", "C");
    world.heal();
    await sleep(30_000);
    assertEquals((await atX.get("k", { r: 3 })).texts().sort(), ["A", "C"]);
  });
});

Deno.test("FAULTS 75: a value of 100 bytes takes under 260 bytes after 1,000 overwrites through three nodes", () => {
  let largest = 0;
  const openData: typeof openEngine = async (...which) => {
    const engine = await openEngine(...which);
    return withChanges(engine, {
      write(changes) {
        for (const { key, record } of changes) {
          largest = Math.max(largest, key.length + (record?.length ?? 0));
        }
        return engine.write(changes);
      },
    });
  };
  return onStage({ nodes: 3, internals: opening("data", openData) }, async ({ cluster }) => {
    const clients = await Promise.all(others(3).map((index) => cluster.connect({ to: [index] })));
    for (let n = 0; n < 1_000; n++) await clients[n % 3]!.set("key", `${n}`.padEnd(100), { w: 3 });
    assert(largest > 100 && largest < 260, `${largest} bytes`);
  });
});

const KEYS = others(60).map((n) => `k${n}`);

for (const how of ["killed", "paused"] as const) {
  Deno.test(`if two of five nodes are ${how}, every set and delete succeeds, and says if it was sloppy`, () =>
    onStage({ nodes: 5 }, async ({ cluster, world, sleep }) => {
      const client = await cluster.connect();
      const isOrphan = new Map<string, boolean>();
      for (const key of KEYS) {
        await client.set(key, "old", { w: 3 });
        isOrphan.set(key, (await replicasOf(client, key)).filter((index) => index >= 3).length === 2);
      }
      assertEquals(new Set(isOrphan.values()), new Set([true, false]));
      for (const index of [3, 4]) how === "killed" ? cluster.kill(index) : world.pauseNode(nodeName(index));
      const isDeleted = (key: string) => KEYS.indexOf(key) % 2 === 0;
      const written = await Promise.all(
        KEYS.map((key) => isDeleted(key) ? client.delete(key) : client.set(key, "new")),
      );
      assertEquals(written.map(({ sloppy }) => sloppy), [...isOrphan.values()]);
      const expected = KEYS.map((key) => isDeleted(key) ? [] : ["new"]);
      const read = async () =>
        (await Promise.all(KEYS.map((key) => client.get(key)))).map((result) => result.texts());
      assertEquals(await read(), expected);
      const orphan = KEYS.find((key) => isOrphan.get(key))!;
      const { code, definite } = await failureOf(client.set(orphan, "strict", { sloppy: false }));
      assertEquals([code, definite], ["quorum-unmet", true]);
      for (const index of [3, 4]) {
        how === "killed" ? await cluster.start(index) : world.resumeNode(nodeName(index));
      }
      await sleep(30_000);
      assertEquals(await read(), expected);
    }));
}

Deno.test("a set succeeds while all owners of its key are down, and the old value does not return with them", () =>
  onStage({ nodes: 5 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect();
    await client.set("k", "old", { w: 3 });
    const owners = await replicasOf(client, "k");
    for (const index of owners) cluster.kill(index);
    for (const value of ["newer", "newest"]) assertEquals((await client.set("k", value)).sloppy, true);
    for (const index of owners) await cluster.start(index);
    await sleep(30_000);
    const found = await client.get("k");
    assertEquals([found.texts().sort(), found.text()], [["newest"], "newest"]);
  }));

Deno.test("the Redis port refuses a key that has only one owner left, also after a sloppy set has left a hint", () =>
  onStage({ nodes: 5, node: { resp: { port: 6379 } } }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    const [left, ...gone] = await replicasOf(client, "k");
    for (const index of gone) cluster.kill(index);
    await sleep(10_000);
    await client.set("k", "1");
    const host = cluster.node(left!).address.split(":")[0]!;
    const redis = await RedisClient.connect(world.environment("redis").network, { host, port: 6379 });
    for (const command of ["SET k v", "GET k", "DEL k", "INCR k", "EXPIRE k 9"]) {
      assertMatch(`${await redis.ask(command)}`, /^-CLUSTERDOWN .*(majority|quorum is 2)/, command);
    }
    assertEquals((await client.get("k")).values, [encodeUtf8("1")]);
  }));

Deno.test("if more large values arrive at once than fit the queues to the replicas, all of them are written", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const clients = await Promise.all(others(10).map(() => cluster.connect({ to: [0] })));
    for (const index of [1, 2]) world.slowNode(nodeName(index), 5);
    const value = new Uint8Array(8 << 20);
    await Promise.all(clients.map((client, index) => client.put(`k${index}`, value, { timeoutMs: 60_000 })));
  }));

Deno.test("a replica that takes seconds to receive a large value does not count as silent for small writes", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    for (const index of [1, 2]) world.slowNode(nodeName(index), 60);
    const large = client.put("large", new Uint8Array(8 << 20), { timeoutMs: 60_000 });
    await sleep(500);
    const began = world.now();
    await Promise.all([large, client.set("small", "v", { timeoutMs: 60_000 })]);
    assert(world.now() - began > 1_500, `the small write has waited only ${world.now() - began} ms`);
  }));
