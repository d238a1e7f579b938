/**
 * Checks the section "Data centres" of `cli/docs/operate/zones.md`: how many round trips between zones each call costs,
 * and what each side of a network partition serves. `tests/scenarios/client/latency_aware_routing_test.ts` covers a
 * zone that is much farther away than the others.
 */

import { hostOf } from "../../../storage/env/simulated/network.ts";
import type { Client } from "../../../net/client/client.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT, RedisStrings } from "../../sim/redis_strings.ts";
import { nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const ROUND_TRIP_MS = 80;
const LAYOUT = { zones: ["a", "b", "c"], roundTripMs: ROUND_TRIP_MS, node: { resp: { port: REDIS_PORT } } };

const CALLS: Record<string, (key: string, client: Client, redis: RedisStrings) => Promise<unknown>> = {
  "`get`": (key, client) => client.get(key),
  "`get` with `r: 1`": (key, client) => client.get(key, { r: 1 }),
  "`put`": (key, client) => client.put(key, "1"),
  "`put` with `w: 1`": (key, client) => client.put(key, "1", { w: 1 }),
  "`put` with `sloppy: false`": (key, client) => client.put(key, "1", { sloppy: false }),
  "`set`": (key, client) => client.set(key, "1"),
  "`delete`": (key, client) => client.delete(key),
  "linearizable `get`": (key, client) => client.get(key, { linearizable: true }),
  "`increment`": (key, client) => client.increment(key),
  "Redis `GET`": (key, _, redis) => redis.get(key),
  "Redis `SET`": (key, _, redis) => redis.set(key, "1"),
};
const NAMES = Object.keys(CALLS);

/** The cells of the section's table, without its head. */
const ROWS = Deno.readTextFileSync(new URL("../../../cli/docs/operate/zones.md", import.meta.url))
  .split("\n## Data centres\n")[1]!.split("\n## ")[0]!.match(/^\|.*/gm)!.slice(2)
  .map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));

/** An application in a zone. Each kind of call has keys of its own, which hold values. */
async function application({ cluster, world }: Stage, zone: string) {
  const client = await cluster.connect({ zone });
  world.network.place(`app-${zone}`, zone);
  const hosts = () => [hostOf(nodeName(LAYOUT.zones.indexOf(zone)))];
  const keysOf = (name: string) => others(12).map((n) => `${zone}${NAMES.indexOf(name)}:${n}`);
  await Promise.all(NAMES.flatMap(keysOf).map((key) => client.put(key, "1", { w: 3 })));
  /** Makes a call with each of its keys. Returns the round trips of each; null for a failure. */
  const call = (name: string) =>
    Promise.all(
      keysOf(name).map(async (key) => {
        const redis = new RedisStrings(world.environment(`app-${zone}`), hosts, 0);
        const startMs = world.now();
        return await CALLS[name]!(key, client, redis)
          .then(() => Math.round((world.now() - startMs) / ROUND_TRIP_MS), () => null).finally(() =>
            redis.close()
          );
      }),
    );
  /** Makes all calls at once. Returns the kinds of which some have failed, and those of which all have. */
  const failing = async () => {
    const results = await Promise.all(NAMES.map(call));
    return {
      some: NAMES.filter((_, at) => results[at]!.includes(null)),
      all: NAMES.filter((_, at) => results[at]!.every((trips) => trips === null)),
    };
  };
  return { client, call, failing };
}

for (const nodes of [3, 6]) {
  Deno.test(`with ${nodes} nodes in three zones, each call costs the round trips that the guide names`, () =>
    onStage({ nodes, ...LAYOUT }, async (stage) => {
      await stage.sleep(5_000);
      const { call } = await application(stage, "a");
      assertEquals(ROWS.map(([name]) => name), NAMES);
      for (const [name = "", trips = ""] of ROWS) {
        if (trips.includes("or")) await call(name), await call(name); // the leaders take their terms
        assertEquals([...new Set(await call(name))].sort().join(" or "), trips, name);
      }
    }));

  Deno.test(`with ${nodes} nodes, each side of a cut serves what the guide says, and the latest set wins`, () =>
    onStage({ nodes, ...LAYOUT }, async (stage) => {
      const { cluster, sleep, until } = stage;
      await sleep(5_000);
      const inside = await application(stage, "a"), outside = await application(stage, "b");
      await inside.client.put("cart", "old", { w: 3 });
      assertEquals((await outside.failing()).some, []);

      cluster.cutOff("a");
      const early = outside.failing();
      await sleep(5_000);
      assertEquals((await early).some.filter((name) => !/increment|SET/.test(name)), []);
      assertEquals((await outside.failing()).some, []);
      // A single isolated node can only serve a quorum of 1. Two can also accept sloppy writes.
      const fails = NAMES.filter((name) =>
        nodes === 3 ? !name.endsWith(": 1`") : /`get`$|sloppy|increment|Redis/.test(name)
      );
      await sleep(15_000);
      assertEquals(await inside.failing(), { some: fails, all: fails });
      assertEquals((await outside.failing()).some, []);
      const cartOf = async ({ client }: typeof inside) =>
        (await client.get("cart", { r: 1 })).texts().sort().join();
      await outside.client.set("cart", "outside");
      if (nodes === 6) {
        assertEquals(await cartOf(inside), "old");
        await inside.client.set("cart", "inside");
        assertEquals((await inside.client.get("cart")).texts(), ["inside"]);
        assertEquals(await cartOf(outside), "outside");
      }

      cluster.reconnect("a");
      for (const side of [inside, outside]) {
        await until(async () => (await side.failing()).some.length === 0);
        await until(async () => await cartOf(side) === (nodes === 6 ? "inside" : "outside"));
      }
    }));
}
