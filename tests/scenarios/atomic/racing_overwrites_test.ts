/**
 * Tests races between an atomic change that depends on what it read and a plain `set` or `delete`, on a healthy cluster
 * whose links jitter. Each pair of calls has the same result in either order, so the overwrite must always prevail.
 */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { nodeName, onStage } from "../helpers/stage.ts";

const RACES = 300;
/** This many races run at a time, each on its own key and Redis connection. */
const LANES = 10;
const JITTER_MS = 5;
/** The overwrite begins up to this long after the change, so that it can arrive during any step of the change. */
const SPREAD_MS = 25;

/** The clients with which a change is made. */
interface Clients {
  readonly client: Client;
  readonly redis: RedisClient;
}

interface Race {
  /** Writes the key before the race. By default, the key is absent. */
  before?(key: string, clients: Clients): Promise<unknown>;
  /** Makes the change, and returns whether it came before the overwrite. */
  change(key: string, clients: Clients): Promise<boolean>;
  overwrite(key: string, client: Client): Promise<unknown>;
  /** The values that the key must have afterwards, given the result of `change`. */
  expected(wasFirst: boolean): readonly string[];
}

/** Runs the race many times, and checks the key's values after each. Both orders of the calls must occur. */
function assertOverwritePrevails(race: Race, nodes = 3): Promise<void> {
  return onStage({ nodes, node: { resp: { port: REDIS_PORT } } }, async ({ cluster, world, sleep }) => {
    const [client, other] = [await cluster.connect(), await cluster.connect()];
    Object.assign(world.network.faults, { delayMaxMs: JITTER_MS });
    const random = new SimulatedRandom("races");
    const wrong: string[] = [];
    const orders = new Set<boolean>();
    const runLane = async (lane: number) => {
      const { network } = world.environment("app");
      const redis = await RedisClient.connect(network, { host: nodeName(lane % nodes), port: REDIS_PORT });
      for (let number = lane; number < RACES; number += LANES) {
        const key = `key${number}`;
        await race.before?.(key, { client, redis });
        // A change ranks differently if the value that it has read is over a second old.
        if (number % 3 === 0) await sleep(1_100);
        const [wasFirst] = await Promise.all([
          sleep(SPREAD_MS / 2).then(() => race.change(key, { client, redis })),
          sleep(random.between(0, SPREAD_MS)).then(() => race.overwrite(key, other)),
        ]);
        orders.add(wasFirst);
        const texts = (await client.get(key)).texts();
        if (`${texts}` !== `${race.expected(wasFirst)}`) wrong.push(`${key}: ${texts}`);
      }
      redis.close();
    };
    await Promise.all(Array.from({ length: LANES }, (_, lane) => runLane(lane)));
    assertEquals(wrong, []);
    assert(orders.size === 2, "the calls always came in the same order");
  });
}

/** Counts a request in a session, if the session exists. Returns whether it has counted in the first session. */
async function countHit(key: string, { client }: Clients): Promise<boolean> {
  let isFirst = false;
  await client.updateAtomically<{ hits: number }>(key, (session) => {
    isFirst = session?.hits === 0;
    return session && { hits: session.hits + 1 };
  });
  return isFirst;
}

const LOGOUT: Race = {
  before: (key, { client }) => client.set(key, { hits: 0 }),
  change: countHit,
  overwrite: (key, client) => client.delete(key),
  expected: () => [],
};

for (const nodes of [1, 3, 5]) {
  Deno.test(`updateAtomically does not undo a racing delete, in a cluster of ${nodes}`, () =>
    assertOverwritePrevails(LOGOUT, nodes));
}

Deno.test("updateAtomically does not undo a racing set", () =>
  assertOverwritePrevails({
    before: (key, { client }) => client.compareAndSet(key, { hits: 0 }),
    change: countHit,
    overwrite: (key, client) => client.set(key, { hits: 100 }),
    expected: (wasFirst) => [JSON.stringify({ hits: wasFirst ? 100 : 101 })],
  }));

Deno.test("SET XX does not undo a racing delete", () =>
  assertOverwritePrevails({
    before: (key, { redis }) => redis.ask(`SET ${key} old`),
    change: async (key, { redis }) => await redis.ask(`SET ${key} new XX`) === "OK",
    overwrite: (key, client) => client.delete(key),
    expected: () => [],
  }));

Deno.test("a first increment does not undo a racing set", () =>
  assertOverwritePrevails({
    change: async (key, { client }) => await client.increment(key, 1) === 1,
    overwrite: (key, client) => client.set(key, 100),
    expected: (wasFirst) => [wasFirst ? "100" : "101"],
  }));

Deno.test("a script that deletes the value that it expects does not undo a racing set", () =>
  assertOverwritePrevails({
    before: (key, { redis }) => redis.ask(`SET ${key} old`),
    async change(key, { redis }) {
      const script = "return(redis.call('GET',KEYS[1])=='old')and(redis.call('DEL',KEYS[1]))or(0)";
      return await redis.ask(`EVAL ${script} 1 ${key}`) === 1;
    },
    overwrite: (key, client) => client.set(key, "new"),
    expected: () => ["new"],
  }));

Deno.test("a refused compareAndSet does not bring back a value that a delete with a context removes", () => {
  const contexts = new Map<string, Uint8Array>();
  return assertOverwritePrevails({
    before: async (key, { client }) => contexts.set(key, (await client.put(key, "old")).context),
    // This call expects an absent key. If it is refused, the leader writes the old value again to settle the key.
    change: async (key, { client }) => !(await client.compareAndSet(key, null)).isWritten,
    overwrite: (key, client) => client.delete(key, { context: contexts.get(key)! }),
    expected: () => [],
  });
});
