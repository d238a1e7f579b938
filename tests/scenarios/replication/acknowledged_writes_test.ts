/**
 * Tests that an acknowledged write is never undone by an earlier write that failed, by a read that rewrites the key, or
 * by a wrong clock. Also tests that concurrent `set`s leave no hidden value that could reappear later.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LeaderWrite } from "../../../actors/coordinator/atomic/leader_operations.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage, replicasOf, type Stage } from "../helpers/stage.ts";
import {
  converge,
  deleteBesideReads,
  keysOf,
  restartInTurn,
  SCENARIOS,
  type Site,
} from "../helpers/acknowledged_writes.ts";

function scenario(title: string, play: (site: Site, stage: Stage) => Promise<void>): void {
  Deno.test(title, () =>
    onStage({ nodes: 3, node: { resp: { port: REDIS_PORT } } }, async (stage) => {
      const { cluster, world } = stage;
      const hosts = cluster.addresses.map((address) => address.split(":")[0]!);
      await using opened = new AsyncDisposableStack();
      await play({
        redis: (node) =>
          RedisClient.connect(world.environment("redis").network, { host: hosts[node]!, port: REDIS_PORT }),
        client: async (node) => opened.use(await cluster.connect({ to: [node], discover: false })),
        isolate: () => world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]),
        heal: () => world.network.heal(),
        restart: (node) => cluster.stop(node).then(async () => void await cluster.start(node)),
        until: (condition) => stage.until(() => Promise.try(condition).catch(() => false)),
      }, stage);
    }));
}

const succeeds = (call: Promise<unknown>) => call.then(() => true, () => false);

/** The keys whose leader is node 0. */
async function keysOfFirstNode(client: Client): Promise<string[]> {
  const keys = keysOf(120);
  const owners = await Promise.all(keys.map((key) => replicasOf(client, key)));
  return keys.filter((_, n) => owners[n]![0] === 0);
}

/** Makes writes at node 0, which is cut off between their reads and their replication, and then dies. */
async function leaveInDoubt<T>({ cluster, world, sleep }: Stage, write: () => Promise<T>): Promise<T> {
  const others = [nodeName(1), nodeName(2)];
  for (const other of others) {
    Object.assign(world.network.link(other, nodeName(0)), { delayMinMs: 20, delayMaxMs: 20 });
  }
  const writing = write();
  await sleep(10);
  for (const other of others) world.network.cut(nodeName(0), other);
  const outcome = await writing;
  cluster.kill(0);
  await sleep(30_000);
  return outcome;
}

/** Counts the versions that the first replica stores, whether readers get them or not. */
async function countStored(client: Client, key: string): Promise<number> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas[0]!.siblings.length;
}

/** Counts the writes of all leaders. */
function tapLeaderWrites() {
  const tap = { count: 0, [Symbol.dispose]: removeSubstitutes };
  substituteMethod(LeaderWrite.prototype, "start", (original) =>
    function (this: LeaderWrite, ...given) {
      tap.count++;
      return original.apply(this, given);
    });
  return tap;
}

for (const [title, play] of Object.entries(SCENARIOS)) scenario(title, play);

for (const verb of ["set", "delete"] as const) {
  scenario(
    `a native ${verb} that has failed removes no later increment, and loses to a later SET`,
    async (site, stage) => {
      const keys = keysOf(16);
      const [cutOff, client, redis] = [await site.client(0), await site.client(1), await site.redis(1)];
      await client.setMany(keys.map((key) => [key, 0]));
      const write = (key: string) => succeeds(verb === "set" ? cutOff.set(key, 0) : cutOff.delete(key));
      assert(!(await leaveInDoubt(stage, () => Promise.all(keys.map(write)))).includes(true));
      const [counters, overwritten] = [keys.slice(0, 8), keys.slice(8)];
      for (const key of counters) {
        await client.increment(key, 100);
      }
      for (const key of overwritten) {
        await redis.ask(`SET ${key} new`);
      }
      site.heal();
      await stage.cluster.start(0);
      await converge(site, keys);
      for (const key of overwritten) {
        assertEquals([await redis.ask(`GET ${key}`), (await client.get(key)).json()], ["new", "new"]);
      }
      for (const key of counters) {
        if (verb === "set") await assertRejects(() => client.increment(key), Error, "too-many-siblings");
        else await client.increment(key);
        const found = await client.get(key);
        assertEquals(found.texts().sort(), [verb === "set" ? "0" : "1", "100"]);
        assertThrows(() => found.json(), Error, "merge");
      }
    },
  );
}

scenario("a DEL that finds no key ends a SET that has failed before it", async (site, stage) => {
  const redis = await site.redis(1);
  const [keys, doomed] = [await keysOfFirstNode(await site.client(1)), await site.redis(0)];
  await redis.pipeline(keysOf(200).map((key) => `INCR other-${key}`));
  await leaveInDoubt(stage, () => succeeds(doomed.pipeline(keys.map((key) => `SET ${key} old`))));
  assert(Number(await redis.ask(`DEL ${keys.join(" ")}`)) < keys.length);
  site.heal();
  await stage.cluster.start(0);
  const client = await converge(site, keys);
  assertEquals((await client.getMany(keys, { r: 3 })).flatMap((found) => found.texts()), []);
});

scenario(
  "a value that was read as expired does not return with a leader whose EXPIRE was in doubt",
  async (site, stage) => {
    const redis = await site.redis(1);
    const [keys, doomed] = [await keysOfFirstNode(await site.client(1)), await site.redis(0)];
    await redis.pipeline(keys.flatMap((key) => [`INCR ${key}`, `SET ${key} ann EX 10`]));
    await leaveInDoubt(stage, () => succeeds(doomed.pipeline(keys.map((key) => `EXPIRE ${key} 10000`))));
    const readAll = () => redis.pipeline(keys.map((key) => `GET ${key}`));
    const before = await readAll();
    assert(before.includes(null));
    site.heal();
    await stage.cluster.start(0);
    await converge(site, keys);
    assertEquals(await readAll(), before);
  },
);

scenario(
  "an increment whose node dies does not reach its leader after the client's later overwrite",
  async (site, stage) => {
    const [doomed, redis] = [await site.client(1), await site.redis(2)];
    const [key] = await keysOfFirstNode(doomed);
    await doomed.increment(key!);
    Object.assign(stage.world.network.link(nodeName(1), nodeName(0)), { delayMinMs: 700, delayMaxMs: 700 });
    const failed = succeeds(doomed.increment(key!));
    await stage.sleep(20);
    stage.cluster.kill(1);
    assertEquals([await failed, await redis.ask(`SET ${key} 10`)], [false, "OK"]);
    await stage.sleep(5_000);
    assertEquals(await redis.ask(`GET ${key}`), "10");
  },
);

scenario(
  "a delete at a node whose clock is ahead beats no later counter that has not seen it",
  async (site, stage) => {
    const { cluster, world, sleep } = stage;
    world.clock(nodeName(0)).skewMs = 180_000;
    await sleep(5_000);
    // As after half a collection, only one owner holds the tombstones.
    const [keys, ahead, client] = [keysOf(10), await site.client(0), await site.client(1)];
    site.isolate();
    await Promise.all(keys.map((key) => ahead.delete(key, { w: 1 })));
    cluster.kill(0);
    await sleep(30_000);
    for (const key of keys) await client.increment(key, 7);
    site.heal();
    await cluster.start(0);
    await converge(site, keys);
    for (const key of keys) assertEquals(await client.increment(key), 8);
  },
);

scenario("after a rolling restart, the first GET of a key writes nothing", async (site) => {
  const keys = keysOf(300);
  await (await site.redis(0)).pipeline(keys.map((key) => `INCR ${key}`));
  await restartInTurn(site);
  using writes = tapLeaderWrites();
  assertEquals(await (await site.redis(1)).pipeline(keys.map((key) => `GET ${key}`)), keys.map(() => "1"));
  assertEquals(writes.count, 0);
});

scenario("a GET that must write a value again does not undo a concurrent update", async (site, stage) => {
  const [keys, client] = [keysOf(100), await site.client(1)];
  stage.cluster.kill(0);
  for (const key of keys) await client.compareAndSet(key, "old");
  await stage.cluster.start(0);
  await converge(site, keysOf(200).map((key) => `other ${key}`));
  using writes = tapLeaderWrites();
  await deleteBesideReads(site, keys);
  assert(writes.count > 0, "no read has written");
});

scenario(
  "values that two clients have set at once need no merge, and the next write clears the loser",
  async (site) => {
    const [ann, bob] = [await site.client(0), await site.client(1)];
    const next = [
      (key: string) => ann.increment(key),
      (key: string) => ann.update<number>(key, (count) => count! + 1, { merge: ([winner]) => winner }),
      (key: string) => ann.updateAtomically<number>(key, (count) => count! + 1),
    ];
    let races = 0;
    for (const [n, key] of keysOf(30).entries()) {
      await Promise.all([ann.set(key, 10, { ttlMs: 60_000 }), bob.set(key, 20)]);
      const found = await bob.get<number>(key, { linearizable: n % 2 === 0 });
      const winner = found.json()!;
      assertEquals(`${winner}`, found.text());
      assertEquals(found.values.length, 1);
      if (await countStored(ann, key) > 1) races++;
      await next[n % 3]!(key);
      const after = await bob.get(key);
      assertEquals([after.texts(), after.expiresMs[0] === null], [[`${winner + 1}`], winner === 20]);
    }
    assert(races > 10);
  },
);

scenario("a set that races with increments needs no merge, and a put does", async (site, { sleep }) => {
  const [ann, bob] = [await site.client(0), await site.client(1)];
  for (const [n, key] of keysOf(30).entries()) {
    await Promise.all([ann, bob].map(async (client, at) => {
      await sleep(at * n);
      await client.set(key, 0);
      for (let left = 5; left > 0; left--) await client.increment(key);
    }));
    assertEquals(await ann.increment(key), (await bob.get(key)).json());
    await bob.put(key, 1);
    const found = await ann.get(key);
    assertThrows(() => found.json(), Error, "merge");
  }
});

scenario("a set that has failed is not the value again after a later delete", async (site, stage) => {
  const [cutOff, client] = [await site.client(0), await site.client(1)];
  assert(!await leaveInDoubt(stage, () => succeeds(cutOff.set("k", "old"))));
  await client.delete("k");
  site.heal();
  await stage.cluster.start(0);
  await converge(site, ["k"]);
  const found = await client.get("k", { r: 3 });
  assertEquals([found.json(), found.text(), found.texts()], [undefined, undefined, []]);
});

scenario(
  "a set or an increment that has lost to a set is not the value again when that one expires",
  async (site, { sleep }) => {
    const [ann, bob, redis] = [await site.client(0), await site.client(1), await site.redis(2)];
    const losers = new Set<string>();
    for (const [n, key] of keysOf(40).entries()) {
      await ann.set(key, 41);
      await Promise.all([
        bob.set(key, 0, { ttlMs: 100 }),
        n % 2 === 0 ? ann.set(key, 10) : ann.increment(key),
      ]);
      await sleep(50);
      const hasRaced = await countStored(ann, key) > 1;
      await sleep(150);
      const [found, reply] = [await ann.get(key), await redis.ask(`GET ${key}`)];
      assertEquals(
        [found.text() ?? null, (await ann.compareAndSet(key, 1)).isWritten],
        [reply, reply === null],
      );
      assertEquals(found.texts(), reply === null ? [] : [reply]);
      if (reply === null && hasRaced) losers.add(n % 2 === 0 ? "set" : "increment");
    }
    assertEquals([...losers].sort(), ["increment", "set"]);
  },
);
