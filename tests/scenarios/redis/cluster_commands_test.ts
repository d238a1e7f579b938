/**
 * Tests the Redis port in Cluster mode: the slot map, `MOVED` redirections, and commands such as `SCAN` and `FLUSHDB`
 * that clients send to every master. The nodes must agree on the map and move the slots of a failed node. A change of
 * the map must neither reorder a pipeline nor make a listing silently miss keys.
 */

import type { NodeOptions } from "../../../actors/node/options.ts";
import { slotOf, SLOTS } from "../../../actors/dynamo/ring/slots.ts";
import { RECOVERY_MS } from "../../../actors/calls/timeouts.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { ReadAhead } from "../../../net/redis/connections/read_ahead.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT, simulated } from "../../../net/redis/testing/simulated.ts";

const KEYS = Array.from({ length: 90 }, (_, i) => `key${10 + i}`);
/** The map is stable after this time. */
const SETTLE_MS = 6_000;
const UNSTABLE = /^-ERR slots have just moved to other masters, or the nodes disagree/;

interface Scene {
  readonly cluster: Cluster;
  readonly clients: [RedisClient, RedisClient, RedisClient];
  /** For each node, the keys of its first share. They all have the value 0. */
  readonly keys: [string[], string[], string[]];
  /** Starts a node that is down, and replaces its client. */
  start(index: number, options?: NodeOptions): Promise<void>;
}

function inClusterMode(task: (scene: Scene) => Promise<void>): Promise<void> {
  return simulated(1, async (connect, cluster) => {
    await cluster.sleep(SETTLE_MS);
    const clients = await Promise.all([connect(0), connect(1), connect(2)]);
    const masters = await mastersAt(clients[0]);
    const keys = clients.map((_, index) =>
      KEYS.filter((key) => masters[slot(key)] === index)
    ) as Scene["keys"];
    assertEquals(await clients[0].ask(`MSET ${KEYS.join(" 0 ")} 0`), "OK");
    const start: Scene["start"] = async (index, options) => {
      await cluster.start(index, options);
      if (!options || options.resp) clients[index] = await connect(index);
    };
    await task({ cluster, clients, keys, start });
  }, { cluster: true });
}

const slot = (key: string) => slotOf(encodeUtf8(key));
const indexOf = (host: string) => Number(/^node(\d)/.exec(host)![1]) - 1;
const moved = ({ addresses }: Cluster, key: string, index: number) =>
  `-MOVED ${slot(key)} ${addresses[index]!.split(":")[0]}:${PORT}`;

/** Returns the index of each slot's master. Checks that the subcommands of CLUSTER agree. */
async function mastersAt(client: RedisClient): Promise<number[]> {
  const replies = await client.pipeline(["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "CLUSTER INFO"]);
  const [ranges, shards, nodes, info] = replies as [
    [number, number, [string, number, string]][],
    [string, number[], string, string[][]][],
    string,
    string,
  ];
  const byId = [...Map.groupBy(ranges, ([, , [, , id]]) => id)]
    .map(([id, own]) => [id, ...own.flatMap(([first, last]) => [first, last])].join(" "));
  assertEquals(shards.map(([, slots, , [node]]) => [node![1], ...slots].join(" ")), byId);
  assertEquals(nodes.trim().replaceAll(/ .*master - 0 0 1 connected |-/g, " ").split("\n"), byId);
  assertEquals(info.trimEnd().split("\r\n"), [
    "cluster_enabled:1",
    "cluster_state:ok",
    `cluster_slots_assigned:${SLOTS}`,
    `cluster_slots_ok:${SLOTS}`,
    "cluster_slots_pfail:0",
    "cluster_slots_fail:0",
    `cluster_known_nodes:${byId.length}`,
    `cluster_size:${byId.length}`,
    "cluster_current_epoch:1",
    "cluster_my_epoch:1",
  ]);
  assertEquals([...ranges.map(([first]) => first), SLOTS], [0, ...ranges.map(([, last]) => last + 1)]);
  return ranges.flatMap(([first, last, [host]]) => Array(last - first + 1).fill(indexOf(host)));
}

async function scan(client: RedisClient): Promise<string[]> {
  const keys = [];
  let cursor = "0";
  do {
    const page = await client.ask(`SCAN ${cursor} COUNT 7`) as [string, string[]];
    assert(Array.isArray(page), String(page));
    cursor = page[0];
    keys.push(...page[1]);
  } while (cursor !== "0");
  return keys.sort();
}

/** Lets the first node run for only a tenth of the time. */
async function slowDown(cluster: Cluster, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 500) {
    cluster.simulation!.pauseNode("node1");
    await cluster.sleep(450);
    cluster.simulation!.resumeNode("node1");
    await cluster.sleep(50);
  }
}

const scanAll = async (clients: RedisClient[]) => (await Promise.all(clients.map(scan))).flat().sort();

for (const mode of ["cluster", "standalone"]) {
  Deno.test(`a port in the mode ${mode} says so, and names the setting to the clients of the other mode`, () => {
    const cluster = mode === "cluster";
    return simulated(1, async (connect) => {
      const client = await connect(0);
      assertMatch(
        `${await client.ask("INFO")}`,
        new RegExp(`redis_mode:${mode}.*cluster_enabled:${+cluster}`, "s"),
      );
      assertMatch(`${await client.ask("HELLO 2")}`, new RegExp(`mode,${mode}`));
      assertMatch(
        `${await client.ask(cluster ? "SENTINEL MASTERS" : "CLUSTER SLOTS")}`,
        /^-ERR .*resp\.cluster/,
      );
    }, { cluster });
  });
}

Deno.test("CLUSTER KEYSLOT refuses a text that is too long for a key", () =>
  inClusterMode(async ({ clients: [client] }) => {
    assertEquals(await client.ask("CLUSTER KEYSLOT foo"), 12_182);
    assertMatch(`${await client.ask(`CLUSTER KEYSLOT ${"k".repeat(1_025)}`)}`, /^-ERR the key has/);
  }));

Deno.test("all nodes name the same masters, and only the slots of a killed node move, until it returns", () =>
  inClusterMode(async ({ cluster, clients, start }) => {
    const before = await mastersAt(clients[0]);
    for (const [index, client] of clients.entries()) {
      assertEquals(await mastersAt(client), before);
      assert(before.filter((master) => master === index).length > 0.3 * SLOTS);
    }
    cluster.kill(2);
    await cluster.sleep(1_500);
    const after = await mastersAt(clients[0]);
    assertEquals(await mastersAt(clients[1]), after);
    assert(after.every((master, slot) => before[slot] === 2 ? master !== 2 : master === before[slot]));
    await start(2);
    await cluster.sleep(SETTLE_MS);
    for (const client of clients) assertEquals(await mastersAt(client), before);
  }));

Deno.test("the map names two masters, even if one node leads all partitions", () =>
  inClusterMode(async ({ cluster, clients }) => {
    await slowDown(cluster, RECOVERY_MS + 30_000);
    assertEquals(new Set(await mastersAt(clients[2])), new Set([1, 2]));
    await cluster.stop(1);
    const masters = await mastersAt(clients[2]);
    assertEquals(new Set(masters), new Set([0, 2]));
    assertEquals(await mastersAt(clients[0]), masters);
  }));

Deno.test("a node that cannot serve is not named as a master", () =>
  inClusterMode(async ({ cluster, clients, start }) => {
    await cluster.stop(0);
    cluster.simulation!.network.partition(["node1"], ["node2", "node3"]);
    await start(0);
    const info = `${await clients[0].ask("CLUSTER INFO")}`;
    assertMatch(info, /cluster_state:fail\s+cluster_slots_assigned:0\s+cluster_slots_ok:0\s/);
    assertMatch(info, /cluster_known_nodes:1\s+cluster_size:0\s/);
    assertMatch(`${await clients[0].ask("CLUSTER SLOTS")}`, /^-CLUSTERDOWN/);
    assertEquals(new Set(await mastersAt(clients[1])), new Set([1, 2]));
  }));

Deno.test("a command for another master gets MOVED and has no effect, but one over several slots is served", () =>
  inClusterMode(async ({ cluster, clients, keys: [[own], [other, second]] }) => {
    const away = moved(cluster, other!, 1);
    assertEquals(
      await clients[0].pipeline([
        `INCR ${other}`,
        `INCR ${own}`,
        `DEL ${other} {${other}}x`,
        `WATCH ${other}`,
      ]),
      [away, 1, away, away],
    );
    assertEquals(await clients[0].ask(`MGET ${other} ${second}`), ["0", "0"]);
  }));

Deno.test("the first key of a transaction decides whether all of it runs here, or nothing", () =>
  inClusterMode(async ({ cluster, clients: [client], keys: [[own], [other]] }) => {
    const away = moved(cluster, other!, 1);
    const refused = await client.pipeline(["MULTI", "PING", `INCR ${other}`, `INCR ${own}`, "EXEC"]);
    assertMatch(`${refused.pop()}`, /^-EXECABORT/);
    assertEquals(refused, ["OK", "QUEUED", away, away]);
    assertEquals((await client.pipeline(["MULTI", `DEL ${own}`, `DEL ${other}`, "EXEC"])).at(-1), [1, 1]);
  }));

Deno.test("a node serves the slots of a returning master until the map is stable, and after WATCH until EXEC", () =>
  inClusterMode(async ({ cluster, clients, keys, start }) => {
    const [client] = clients;
    cluster.kill(2);
    await cluster.sleep(SETTLE_MS);
    const masters = await mastersAt(client);
    const key = keys[2].find((key) => masters[slot(key)] === 0)!;
    await start(2);
    while ((await mastersAt(client))[slot(key)] !== 2) await cluster.sleep(100);
    assertEquals(await client.ask(`GET ${keys[1][0]}`), moved(cluster, keys[1][0]!, 1));
    assertEquals(await client.pipeline([`INCR ${key}`, `WATCH ${key}`]), [1, "OK"]);
    await cluster.sleep(SETTLE_MS);
    assertEquals(await client.pipeline(["MULTI", `INCR ${key}`, "EXEC"]), ["OK", "QUEUED", [2]]);
    assertEquals(await client.ask(`GET ${key}`), moved(cluster, key, 2));
  }));

Deno.test("if the map changes during a pipeline, no command overtakes an earlier one that got MOVED", () =>
  inClusterMode(async ({ cluster, clients: [client], keys: [, , [key]] }) => {
    const away = moved(cluster, key!, 2);
    cluster.kill(2);
    await cluster.sleep(50); // the connections have broken, so DBSIZE finds out at once that the node is gone
    const [first, , last] = await client.pipeline([`SET ${key} 1`, "DBSIZE", `SET ${key} 2`]);
    assertEquals([first, last], [away, away]);
    assertEquals(await client.ask(`GET ${key}`), "0");
  }));

Deno.test("SCAN, KEYS, DBSIZE, INFO, RANDOMKEY and PUBSUB cover the share of their node", () =>
  inClusterMode(async ({ clients, keys }) => {
    for (const [index, client] of clients.entries()) {
      const own = keys[index]!;
      assertEquals([await scan(client), (await client.ask("KEYS *") as string[]).sort()], [own, own]);
      assert(own.includes(await client.ask("RANDOMKEY") as string));
      assertMatch(await client.ask("INFO keyspace") as string, new RegExp(`db0:keys=${own.length},`));
      assertEquals(await client.pipeline(["DBSIZE", `DEL ${own.join(" ")}`, "RANDOMKEY"]), [
        own.length,
        own.length,
        null,
      ]);
    }
    await clients[0].pipeline(["HELLO 3", "SUBSCRIBE c"]);
    assertEquals(await clients[0].ask("PUBSUB NUMSUB c"), ["c", 1]);
    assertEquals(await clients[1].pipeline(["PUBSUB NUMSUB c", "PUBLISH c m"]), [["c", 0], 1]);
  }));

Deno.test("a cursor fails at another node, and a change of the map fails a scan even between two masters", () =>
  inClusterMode(async ({ cluster, clients: [first, second] }) => {
    const [cursor] = await first.ask("SCAN 0 COUNT 5") as [string];
    assertMatch(`${await second.ask(`SCAN ${cursor}`)}`, /^-ERR invalid cursor/);
    cluster.kill(2);
    for (let waitedMs = 0; (await mastersAt(second)).includes(2); waitedMs += 10) {
      assert(waitedMs < SETTLE_MS, "the map does not change");
      await cluster.sleep(10);
    }
    assertMatch(`${await second.ask("SCAN 0")}`, UNSTABLE);
    await cluster.sleep(SETTLE_MS);
    assertEquals(await scanAll([first, second]), KEYS);
    assertMatch(`${await first.ask(`SCAN ${cursor}`)}`, /^-ERR invalid cursor/);
  }));

Deno.test("after a master has returned, listings fail until MOVED has had time to tell the clients of it", () =>
  inClusterMode(async ({ cluster, clients: [client], keys, start }) => {
    cluster.kill(2);
    await cluster.sleep(SETTLE_MS);
    await start(2);
    while (await client.ask(`GET ${keys[2][0]}`) !== moved(cluster, keys[2][0]!, 2)) await cluster.sleep(50);
    await cluster.sleep(500);
    assertMatch(`${await client.ask("DBSIZE")}`, UNSTABLE);
    await cluster.sleep(1_000);
    assertEquals(await client.ask("DBSIZE"), keys[0].length);
  }));

Deno.test("a client that has missed the return of a master cannot list keys until it is connected to that master", () =>
  simulated(1, async (connect, cluster) => {
    await cluster.stop(2);
    await cluster.sleep(SETTLE_MS);
    const old = await Promise.all([0, 1].map(connect));
    assertEquals(await old[0]!.ask(`MSET ${KEYS.join(" 0 ")} 0`), "OK");
    assertEquals(await scanAll(old), KEYS);
    await cluster.start(2);
    await cluster.sleep(SETTLE_MS);
    const assertRefused = async () => {
      for (const client of old) {
        for (const reply of await client.pipeline(["KEYS *", "SCAN 0", "DBSIZE", "KEYS *"])) {
          assertMatch(`${reply}`, /^-ERR this client may not know the new master node3.*reconnect/);
        }
      }
    };
    await assertRefused();
    // Neither a client with another name nor a new client with the same identity vouches for the old one.
    await (await connect(2)).ask("CLIENT SETNAME other");
    assertEquals(await scanAll(await Promise.all([0, 1, 2].map(connect))), KEYS);
    await assertRefused();
    const third = await connect(2);
    assertEquals(await scanAll([...old, third]), KEYS);
  }, { cluster: true }));

Deno.test("a connection that has fetched the map with a returned master can list keys", () =>
  simulated(1, async (connect, cluster) => {
    await cluster.stop(2);
    await cluster.sleep(SETTLE_MS);
    const client = await connect(0);
    await cluster.start(2);
    await cluster.sleep(SETTLE_MS);
    assertMatch(`${(await client.pipeline(["CLUSTER INFO", "DBSIZE"]))[1]}`, /may not know the new master/);
    await client.ask("CLUSTER SLOTS");
    assertEquals(await client.ask("DBSIZE"), 0);
  }, { cluster: true }));

for (const command of ["DBSIZE", "KEYS *"]) {
  Deno.test(`${command} fails if the map changes while it runs`, () =>
    inClusterMode(async ({ cluster, clients: [client] }) => {
      Object.assign(cluster.simulation!.network.faults, { delayMinMs: 80, delayMaxMs: 80 });
      await cluster.sleep(30_000);
      assert(!`${await client.ask(command)}`.startsWith("-"));
      const [reply] = await Promise.all([
        client.ask(command),
        cluster.sleep(200).then(() => cluster.stop(2)),
      ]);
      assertMatch(`${reply}`, UNSTABLE);
    }));
}

Deno.test("while two nodes do not reach each other, listings fail, and one MOVED leads to each key", () =>
  inClusterMode(async ({ cluster, clients, keys }) => {
    cluster.simulation!.network.partition(["node1"], ["node2"]);
    await cluster.sleep(SETTLE_MS);
    for (const client of clients) {
      assertMatch(`${await client.ask("DBSIZE")}`, UNSTABLE);
      for (const [key] of keys) {
        const reply = await client.ask(`GET ${key}`) as string;
        if (reply !== "0") assertEquals(await clients[indexOf(reply.split(" ")[2]!)]!.ask(`GET ${key}`), "0");
      }
    }
    cluster.simulation!.network.heal();
    await cluster.sleep(30_000);
    assertEquals(await scanAll(clients), KEYS);
  }));

for (const [lack, resp] of [["a Redis port", undefined], ["Cluster mode", { port: PORT }]] as const) {
  Deno.test(`other nodes take the slots of a member without ${lack}${resp ? ", and health reports it" : ""}`, () =>
    inClusterMode(async ({ cluster, clients, start }) => {
      cluster.kill(2);
      await start(2, { resp });
      await cluster.sleep(SETTLE_MS);
      assertEquals(new Set(await mastersAt(clients[0])), new Set([0, 1]));
      assertEquals(await scanAll(clients.slice(0, 2)), KEYS);
      const { problems } = await (await cluster.connect({ to: [0] })).admin("health", {});
      assertEquals(problems.map(({ code }) => code), resp ? ["settings-differ"] : []);
    }));
}

Deno.test("a member that is briefly slow keeps its slots", () =>
  inClusterMode(async ({ cluster, clients }) => {
    const before = await clients[2].ask("CLUSTER SLOTS");
    await slowDown(cluster, 10_000);
    for (let elapsedMs = 0; elapsedMs <= RECOVERY_MS; elapsedMs += 2_000) {
      for (const client of clients) assertEquals(await client.ask("CLUSTER SLOTS"), before);
      await cluster.sleep(2_000);
    }
  }));

Deno.test("a node that has restarted soon agrees that a member has been slow for long", () =>
  inClusterMode(async ({ cluster, clients, start }) => {
    await slowDown(cluster, RECOVERY_MS + 30_000);
    cluster.kill(1);
    await start(1);
    await slowDown(cluster, 10_000);
    assertEquals(new Set(await mastersAt(clients[1])), new Set([1, 2]));
    const map = await clients[1].ask("CLUSTER SLOTS");
    for (const client of clients) assertEquals(await client.ask("CLUSTER SLOTS"), map);
  }));

Deno.test("a flush at the masters that a client knows leaves no key, although another master has returned", () =>
  inClusterMode(async ({ cluster, clients, start }) => {
    await cluster.stop(2);
    await start(2);
    await cluster.sleep(SETTLE_MS);
    assertEquals(await Promise.all(clients.slice(0, 2).map((client) => client.ask("FLUSHALL"))), [
      "OK",
      "OK",
    ]);
    assertEquals(await scanAll(clients), []);
  }));

Deno.test("flushes at all masters at once succeed while the map changes, and delete nothing after their replies", () =>
  inClusterMode(async ({ cluster, clients, start }) => {
    await cluster.stop(2);
    await start(2);
    while (!(await mastersAt(clients[0])).includes(2)) await cluster.sleep(100);
    assertEquals(await Promise.all(clients.map((client) => client.ask("FLUSHDB"))), ["OK", "OK", "OK"]);
    const written = KEYS.slice(45);
    assertEquals(await clients[0].ask(`MSET ${written.join(" 1 ")} 1`), "OK");
    await cluster.sleep(SETTLE_MS);
    assertEquals(await scanAll(clients), written);
  }));

const abandonFlushes = () =>
  inClusterMode(async ({ cluster, clients: [alone, followed, other] }) => {
    Object.assign(cluster.simulation!.network.faults, { delayMinMs: 10, delayMaxMs: 10 });
    await alone.write(encodeUtf8("FLUSHALL\r\n"));
    await followed.write(encodeUtf8("FLUSHALL\r\nPING\r\n"));
    await cluster.sleep(15);
    await followed.write(encodeUtf8("PING\r\n"));
    alone.close();
    followed.close();
    await cluster.sleep(SETTLE_MS);
    assertEquals(await other.ask(`EXISTS ${KEYS.join(" ")}`), KEYS.length, "keys were deleted");
  });

Deno.test(
  "a flush begins no delete after its connection has closed, also if commands wait behind it",
  abandonFlushes,
);

testWithSubstitutes(
  "planted bug: a flush does not read ahead, and so deletes keys after the close",
  async () => {
    substituteMethod(ReadAhead.prototype, "start", () => () => {});
    await assertRejects(abandonFlushes, Error, "keys were deleted");
  },
);

Deno.test("the commands behind a flush all run in their order, however many it has read ahead", () =>
  inClusterMode(async ({ clients: [client] }) => {
    for (const count of [1, 40, 400, 0]) {
      const texts = Array.from({ length: count }, (_, i) => `${i}`.padEnd(200, "x"));
      assertEquals(await client.pipeline(["FLUSHDB", ...texts.map((text) => `ECHO ${text}`)]), [
        "OK",
        ...texts,
      ]);
    }
  }));
