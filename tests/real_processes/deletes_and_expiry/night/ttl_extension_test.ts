/**
 * Extends the TTLs of keys while one member is down or paused. When that member returns with the old TTLs, it must not
 * expire the keys (item 76 of `tests/FAULTS.md`).
 */

import { Redis } from "ioredis";
import { Client } from "../../../../mod.ts";
import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { until } from "../../helpers/harness.ts";

const KEYS = Array.from({ length: 120 }, (_, n) => `session:${n}`);
/** Longer than the time after which members close their connections to a paused node, and drop what waits in them. */
const TTL_MS = 20_000;
const LONG_S = 1_000;

const EXTENSIONS: readonly ((redis: Redis, key: string) => Promise<unknown>)[] = [
  (redis, key) => redis.persist(key),
  (redis, key) => redis.expire(key, LONG_S),
  (redis, key) => redis.getex(key, "EX", LONG_S),
];

async function isAwayFor(how: "restart" | "pause"): Promise<void> {
  await using fleet = await Fleet.start({ hasRedis: true });
  const ports = fleet.redisPorts;
  await using client = await Client.connect(fleet.addresses(2), { discover: false });
  const redis = new Redis({ port: ports[0]! });
  using _ = { [Symbol.dispose]: () => redis.disconnect() };
  const write = (key: string, value: string) => client.set(key, value, { ttlMs: TTL_MS, w: 3 });
  await until("a cluster that knows the time", () => write("first", "v"));
  await Promise.all(KEYS.map(async (key, n) => {
    await write(key, n % 2 === 0 ? "7" : "3");
    if (n % 2 === 1) await client.increment(key, 4);
  }));
  // These keys are not extended. When all are deleted, every member has looked for expired values.
  const witnesses = KEYS.map((key) => `witness of ${key}`);
  await Promise.all(witnesses.map((key) => write(key, "v")));

  if (how === "pause") fleet.servers[2]!.signal("SIGSTOP");
  else await fleet.kill(2);
  await until("a member that is down", async () => (await client.admin("status", {})).alive === 2);
  await until(
    "its closed connection",
    async () => (await client.admin("status", {})).connections.peers === 1,
  );
  await Promise.all(KEYS.map((key, n) => EXTENSIONS[n % 3]!(redis, key)));
  await until("the end of the old time to live", async () => await redis.exists(witnesses) === 0);
  if (how === "pause") fleet.servers[2]!.signal("SIGCONT");
  else await fleet.boot(2);
  await fleet.whole();
  await until("the tombstones of all keys that have expired", async () => {
    await using returned = await Client.connect(fleet.address(2), { discover: false });
    return (await returned.admin("status", {})).store.tombstones.known > witnesses.length;
  });

  for (const key of KEYS) {
    assertEquals([await redis.get(key), (await client.get(key)).texts()], ["7", ["7"]], key);
    assertEquals(await redis.incr(key), 8, key);
  }
}

Deno.test("FAULTS 76: on real processes, a restart or a pause of a member undoes no PERSIST, EXPIRE or GETEX", async () => {
  const outcomes = await Promise.allSettled([isAwayFor("restart"), isAwayFor("pause")]);
  assertEquals(outcomes.map((outcome) => outcome.status === "rejected" ? `${outcome.reason}` : "kept"), [
    "kept",
    "kept",
  ]);
});
