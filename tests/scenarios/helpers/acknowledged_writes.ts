/**
 * Regression scenarios for bugs that undid acknowledged writes. They are written against the interface `Site`, so that
 * they run both in the simulator and on real processes.
 */

import type { Client } from "../../../net/client/client.ts";
import type { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";

/** Three nodes with Redis ports. The site closes the connections that it has opened. */
export interface Site {
  redis(node: number): Promise<RedisClient>;
  /** A client that talks only to this node. */
  client(node: number): Promise<Client>;
  /** Cuts node 0 off from the other nodes, but not from clients. */
  isolate(): void;
  heal(): void;
  restart(node: number): Promise<void>;
  /** Waits for a condition. A rejection counts as false. */
  until(condition: () => Promise<boolean> | boolean): Promise<void>;
}

export const keysOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `k${n}`);

/** Writes each key again and again, and cuts node 0 off meanwhile. So the last write of each key fails on its way. */
export async function failWrites(
  site: Site,
  keys: string[],
  write: (key: string) => Promise<boolean>,
  rounds = 8,
): Promise<void> {
  let left = rounds * keys.length;
  const client = await site.client(0);
  await Promise.all(keys.map(async (key, n) => {
    // Each key begins with another delay, so that the cut meets writes in all their steps.
    for (let trips = n % 8; trips > 0; trips--) await client.ping();
    // A node that is cut off closes the connection instead of answering a command that has not run.
    while (await write(key).catch(() => false) || left > 0) if (--left === 0) site.isolate();
  }));
}

/** Waits until all three replicas answer for each key. These reads repair the replicas. */
export async function converge(site: Site, keys: string[]): Promise<Client> {
  const client = await site.client(1);
  await site.until(() => client.getMany(keys, { r: 3 }).then(() => true));
  return client;
}

/** Restarts one node after the other, and then lets each partition begin a new term. */
export async function restartInTurn(site: Site): Promise<void> {
  const others = keysOf(200).map((key) => `other ${key}`);
  for (const node of [0, 1, 2]) {
    await site.restart(node);
    await converge(site, others);
  }
  const client = await site.client(0);
  await site.until(() => Promise.all(others.map((key) => client.increment(key))).then(() => true));
}

export const SCENARIOS: Record<string, (site: Site) => Promise<void>> = {
  async "a SET that has failed does not come back after a later DEL, and erases no later HSET"(site) {
    const keys = keysOf(64);
    const writers = new Map(await Promise.all(keys.map(async (key) => [key, await site.redis(0)] as const)));
    await failWrites(site, keys, async (key) => await writers.get(key)!.ask(`SET ${key} old`) === "OK");
    const redis = await site.redis(1);
    const changes = keys.flatMap((
      key,
    ) => [`DEL ${key}`, `HSET ${key} name ann`, `HINCRBY ${key} credit 100`]);
    await site.until(async () => (await redis.pipeline(changes)).every((reply) => typeof reply === "number"));
    site.heal();
    const client = await converge(site, keys);
    for (const key of keys) {
      assertEquals(
        [await redis.ask(`HGET ${key} credit`), (await client.get(key, { r: 3 })).values.length],
        ["100", 1],
      );
    }
  },

  async "an SADD or EXPIRE that has failed does not outlive the SREM or PERSIST that took it back"(site) {
    const keys = keysOf(64);
    const redis = await site.redis(1);
    const askAll = (lines: (key: string) => string[]) => redis.pipeline(keys.flatMap(lines));
    const succeed = (lines: (key: string) => string[]) =>
      site.until(async () => (await askAll(lines)).every((reply) => typeof reply === "number"));
    await succeed((key) => [`SADD ${key} ann`]);
    const writers = new Map(await Promise.all(keys.map(async (key) => [key, await site.redis(0)] as const)));
    await failWrites(site, keys, async (key) => {
      const lines = [`SADD ${key} eve`, `SREM ${key} eve`, `EXPIRE ${key} 1000`, `PERSIST ${key}`];
      for (const line of lines) if (typeof await writers.get(key)!.ask(line) !== "number") return false;
      return true;
    }, 2);
    await succeed((key) => [`SREM ${key} eve`, `PERSIST ${key}`]);
    site.heal();
    await converge(site, keys);
    assertEquals(await askAll((key) => [`SISMEMBER ${key} eve`, `TTL ${key}`]), keys.flatMap(() => [0, -1]));
  },

  async "two SETs at once leave no hidden value, so all ports find the key absent when it has expired"(site) {
    const keys = keysOf(50);
    const [first, second, client] = [await site.redis(0), await site.redis(1), await site.client(2)];
    await site.until(async () => await first.ask("SET first 1 EX 100") === "OK");
    for (const key of keys) {
      await Promise.all([first.ask(`SET ${key} 10`), second.ask(`SET ${key} 20`)]);
      await first.ask(`INCR ${key}`);
      assertEquals(await first.ask(`PEXPIRE ${key} 100`), 1);
    }
    await site.until(async () => await first.ask(`EXISTS ${keys.join(" ")}`) === 0);
    for (const key of keys) {
      assertEquals((await client.get(key)).texts(), []);
      assert((await client.compareAndSet(key, "new")).isWritten);
    }
  },

  async "after a rolling restart, a GET does not undo the update of the key's only writer"(site) {
    const keys = keysOf(100);
    const creator = await site.client(0);
    for (const key of keys) await creator.compareAndSet(key, "old");
    await restartInTurn(site);
    await deleteBesideReads(site, keys);
  },
};

/** Deletes each key with `update` while a Redis client reads it, and demands that it stays deleted. */
export async function deleteBesideReads(site: Site, keys: string[]): Promise<void> {
  const [client, redis] = [await site.client(0), await site.redis(1)];
  for (const [n, key] of keys.entries()) {
    const read = redis.ask(`GET ${key}`);
    for (let trips = n % 4; trips > 0; trips--) await client.ping(); // so that the update meets each step of the read
    await Promise.all([read, client.update(key, () => null, { merge: String })]);
  }
  assertEquals((await client.getMany(keys, { r: 3 })).flatMap((found) => found.texts()), []);
}
