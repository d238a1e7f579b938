import { Listings } from "../../../actors/replica_store/listings.ts";
import * as pagesModule from "../../../actors/key_lister/key_pages.ts";
import * as readingModule from "../../../actors/dynamo/atomic/reading.ts";
import type { KvCount, KvKeys } from "../../../actors/kv/kv_request.ts";
import { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { Slices } from "../../../actors/runtime/slices.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteIn,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { Cluster } from "../../test_cluster/cluster.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import type { Session } from "../connections/session.ts";
import { type Answer, RedisClient } from "../testing/redis_client.ts";
import { PORT, simulated } from "../testing/simulated.ts";
import { reservationOf } from "../../http/testing/api.ts";

type Connect = (index: number) => Promise<RedisClient>;

/** Runs a task with three nodes. They have few partitions, so that listings are cheap, and R is 1. */
async function withCluster(task: (connect: Connect, cluster: Cluster) => Promise<void>): Promise<void> {
  const node = { resp: { port: PORT }, partitions: 4, quorum: { r: 1 } };
  await using cluster = await Cluster.inProcess({ seed: 1, node });
  const { network } = cluster.simulation!.environment("redis");
  const hosts = cluster.addresses.map((address) => address.split(":")[0]!);
  await cluster.run(() =>
    task((index) => RedisClient.connect(network, { host: hosts[index]!, port: PORT }), cluster)
  );
}

const send = (client: RedisClient, commands: string) => client.pipeline(commands.split("|"));
const sorted = (keys: Answer) => (keys as string[]).toSorted();
const names = (prefix: string, length: number) => Array.from({ length }, (_, n) => `${prefix}${n}`).sort();

async function scanAll(client: RedisClient, options = "COUNT 3"): Promise<string[]> {
  const found: string[] = [];
  let cursor = "0";
  do {
    const [next, keys] = await client.ask(`SCAN ${cursor} ${options}`) as [string, string[]];
    found.push(...keys);
    cursor = next;
  } while (cursor !== "0");
  return found.sort();
}

/** Sends a command until it no longer fails, because nodes that have just started cannot serve. */
async function withRetries(
  cluster: Cluster,
  connect: Connect,
  index: number,
  command: string,
): Promise<Answer> {
  for (;; await cluster.sleep(200)) {
    const answer = await connect(index).then((client) => client.ask(command)).catch(() => "-closed");
    if (!String(answer).startsWith("-")) return answer;
  }
}

Deno.test("SELECT takes effect in the order of a pipeline, and each database has its own keys", () =>
  withCluster(async (connect) => {
    const [a, b] = [await connect(0), await connect(1)];
    assertEquals(
      await send(a, "SET k zero|SELECT 1|GET k|SET k one|INCR n|SELECT 15|SADD k x|SELECT 0|GET k|GET n"),
      ["OK", "OK", null, "OK", 1, "OK", 1, "OK", "zero", null],
    );
    const range = "-ERR DB index is out of range";
    assertEquals(
      await send(b, "SELECT 1|SELECT 16|SELECT -1|SELECT 01|GET k"),
      ["OK", range, range, "-ERR value is not an integer or out of range", "one"],
    );
    assertMatch(await b.ask("CLIENT INFO") as string, / db=1 /);
    assertEquals(await send(b, "RESET|GET k|CONFIG GET databases"), ["RESET", "zero", ["databases", "16"]]);
    assertMatch(await b.ask("SWAPDB 0 1") as string, /^-ERR SWAPDB is not supported: /);
    assertMatch((await b.pipeline([["SET", "", "v"]]))[0] as string, /^-ERR the key is empty/);
  }));

Deno.test("listings and FLUSHDB keep to their database, other ports see only database 0, and FLUSHALL empties all", () =>
  withCluster(async (connect, cluster) => {
    const client = await connect(0);
    await using native = await cluster.connect();
    const held = new Map([[0, names("a", 20)], [1, names("a", 7)], [2, names("b", 30)], [15, ["z"]]]);
    for (const [database, keys] of held) {
      await client.pipeline([`SELECT ${database}`, ...keys.map((key) => `SET ${key} v`)]);
    }
    const check = async () => {
      for (const database of [0, 1, 2, 3, 15]) {
        const keys = held.get(database) ?? [];
        const [, all, size, any] = await send(client, `SELECT ${database}|KEYS *|DBSIZE|RANDOMKEY`);
        assertEquals([sorted(all!), size, await scanAll(client)], [keys, keys.length, keys]);
        assert(any === null ? keys.length === 0 : keys.includes(any as string));
        assertEquals(await scanAll(client, "MATCH a1*"), keys.filter((key) => key.startsWith("a1")));
      }
      assertEquals(sorted(await Array.fromAsync(native.keys())), held.get(0) ?? []);
    };
    await check();
    assertEquals(await send(client, "SELECT 1|FLUSHDB NOW|FLUSHDB SYNC"), ["OK", "-ERR syntax error", "OK"]);
    held.delete(1);
    await check();
    assertEquals(await client.ask("FLUSHALL"), "OK");
    held.clear();
    await check();
  }));

Deno.test("the cursor of another database skips no key of its partition", () =>
  withCluster(async (connect) => {
    const client = await connect(0);
    const fill = (prefix: string) => names(prefix, 40).map((key) => `SET ${key} v`);
    await client.pipeline([...fill("a"), "SELECT 1", ...fill("z")]);
    const [cursor] = await client.ask("SCAN 0 COUNT 1") as [string];
    const [, page] = await send(client, `SELECT 0|SCAN ${cursor} COUNT 100`) as [string, [string, string[]]];
    assertEquals(sorted(page[1]), names("a", 40));
  }));

Deno.test("SCAN and RANDOMKEY in a pipeline see the earlier writes of their connection, and none of the later ones", () =>
  withCluster(async (connect) => {
    const client = await connect(0);
    for (const key of names("k", 10)) {
      assertEquals(
        await send(
          client,
          `SADD ${key} x|SCAN 0|DEL ${key}|SCAN 0|SADD ${key} x|RANDOMKEY|DEL ${key}|RANDOMKEY`,
        ),
        [1, ["0", [key]], 1, ["0", []], 1, key, 1, null],
      );
    }
  }));

Deno.test("SCAN filters by type, and lists no key that GET does not find", () =>
  withCluster(async (connect, cluster) => {
    const client = await connect(0);
    await send(client, "SET string v|HSET hash a 1|SADD set a|ZADD zset 1 a|RPUSH list a|SET brief v PX 500");
    await using native = await cluster.connect();
    const { context } = await native.put("hidden", "seen");
    await native.put("hidden", "not seen", { w: 3 });
    await native.delete("hidden", { context, w: 3 }); // the delete wins, and the other value stays as a sibling
    await cluster.sleep(500);
    const types = ["hash", "list", "set", "string", "zset"];
    assertEquals([await client.ask("EXISTS hidden brief"), await scanAll(client)], [0, types]);
    for (const type of types) assertEquals(await scanAll(client, `TYPE ${type.toUpperCase()}`), [type]);
    assertEquals(await send(client, "SCAN 0 TYPE stream|SCAN 0 TYPE items"), [
      ["0", []],
      "-ERR unknown type name 'items'",
    ]);
  }));

/** Stops the repair in the background, so that only requests make the replicas equal. */
async function pauseRepair(cluster: Cluster, indexes: readonly number[]): Promise<void> {
  for (const index of indexes) {
    await using client = await cluster.connect({ to: [index] });
    await client.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
  }
}

function listAtReturnedNode(): Promise<void> {
  return withCluster(async (connect, cluster) => {
    await send(await connect(1), "SET old v|SET kept v");
    await pauseRepair(cluster, [1, 2]);
    await cluster.stop(0);
    for (const command of ["DEL old", "HSET new a 1"]) await withRetries(cluster, connect, 1, command);
    await cluster.start(0);
    await pauseRepair(cluster, [0]);
    assertEquals(sorted(await withRetries(cluster, connect, 0, "KEYS *")), ["kept", "new"], "stale listing");
    assertEquals(await scanAll(await connect(0), "TYPE hash"), ["new"]);
  });
}

Deno.test("a node that was away lists what a majority holds, although R is 1", listAtReturnedNode);

testWithSubstitutes("planted bug is caught: a strict listing asks one owner", async () => {
  substituteIn("key_lister/partition_quorums.ts", readingModule, { majorityOf: () => 1 });
  await assertRejects(listAtReturnedNode, Error, "stale listing");
});

/** Node 0 alone has a delete. Node 1 has the deleted value, unless it `hasMissed` its write. */
function flushBesideHalfDelete(hasMissed = false): Promise<void> {
  return withCluster(async (connect, cluster) => {
    await using native = await cluster.connect({ to: [0], discover: false });
    await pauseRepair(cluster, [0, 2]);
    if (hasMissed) await cluster.stop(1);
    await native.set("key", "v", { w: hasMissed ? 2 : 3 });
    for (const index of hasMissed ? [2] : [1, 2]) await cluster.stop(index);
    await native.delete("key", { context: (await native.get("key")).context, w: 1 });
    await cluster.sleep(10_000);
    await cluster.start(1);
    await pauseRepair(cluster, [1]);
    assertEquals(await withRetries(cluster, connect, 0, "FLUSHDB"), "OK");
    cluster.kill(0);
    await cluster.start(2);
    assertEquals(await withRetries(cluster, connect, 1, "GET key"), null, "the key is back");
  });
}

Deno.test(
  "a key whose delete has reached only one owner does not return after FLUSHDB",
  async () => {
    for (const hasMissed of [false, true]) await flushBesideHalfDelete(hasMissed);
  },
);

testWithSubstitutes(
  "planted bug is caught: a strict listing trusts the tombstones of one owner",
  async () => {
    substitute(pagesModule, () => ({ agreeOnSkipped: () => true }));
    await assertRejects(() => flushBesideHalfDelete(true), Error, "the key is back");
  },
);

testWithSubstitutes(
  "planted bug is caught: a strict listing trusts the merge of different answers",
  async () => {
    substitute(pagesModule, ({ keepExisting }) => ({
      keepWinners: (part, wallMs) => keepExisting(part, () => wallMs),
    }));
    await assertRejects(() => flushBesideHalfDelete(), Error, "the key is back");
  },
);

Deno.test("FLUSHDB deletes more keys than a page has, and ends although other clients keep writing", () =>
  withCluster(async (connect) => {
    const [client, writer] = [await connect(0), await connect(1)];
    await client.pipeline(["SELECT 3", ...names("old", 1_100).map((key) => `SET ${key} v`)]);
    assertEquals(await send(client, "DBSIZE"), [1_100]);
    let isFlushed = false;
    const flushed = client.ask("FLUSHDB").finally(() => isFlushed = true);
    let rounds = 0;
    for (; !isFlushed; rounds++) {
      await send(writer, `SELECT 3|SET new${rounds} v|SELECT 0|SET safe${rounds} v`);
    }
    assertEquals(
      [await flushed, await client.ask("KEYS old*"), await writer.ask("DBSIZE")],
      ["OK", [], rounds],
    );
    assert(rounds > 1);
  }));

const NEVER_STALE = { watchForHangUp() {}, refuseIfStale() {} };

Deno.test("DBSIZE adds up all counts, and the listings of the disputed partitions", async () => {
  const keys = Array.from({ length: 1_000 }, () => ({ key: encodeUtf8("key"), agreed: {} }));
  const outcomes = [
    { count: 20_000, disputed: [1], unfinished: [2, 3] },
    { count: 30_000, disputed: [3], unfinished: [] },
    { keys, next: { partition: 3, after: null } },
    { keys, next: null },
  ];
  const asked: string[] = [];
  const ask = (_user: null, { kind, share }: KvCount | KvKeys) => {
    asked.push(`${kind} ${[...share ?? ["all"]]}`);
    return Promise.resolve({ ok: true, ...outcomes.shift() });
  };
  const client = { ...NEVER_STALE, server: { kv: { ask } }, user: null, database: 0 } as unknown as Session;
  assertEquals(await KEYSPACE["dbsize"]!.run(client, []), 52_000);
  assertEquals(asked, ["count all", "count 2,3", "keys 1,3", "keys 1,3"]);
});

Deno.test("KEYS builds one large reply at a time, and is refused as soon as the reply has 32 MiB", async () => {
  const keys = Array.from({ length: 1_024 }, () => ({ key: new Uint8Array(1_024), agreed: {} }));
  let asked = "";
  const ask = (user: string, { kind }: { kind: string }) => {
    if (kind === "notes") return Promise.resolve({ ok: true, keys: [], covers: "all", olderMembers: [] });
    asked += user;
    return Promise.resolve({ ok: true, keys, next: { partition: 0, after: null } });
  };
  const server = {
    kv: { ask },
    environment: { clock: new RealClock() },
    slices: new Slices(new RealClock(), Infinity),
  };
  const { account } = reservationOf(64 * 2 ** 20);
  await Promise.all(["a", "b"].map((user) => {
    const hold = new MemoryReservation(account);
    const client = { ...NEVER_STALE, server, user, reservationOf: () => hold } as unknown as Session;
    const list = async () => await KEYSPACE["keys"]!.run(client, [encodeUtf8("*")]);
    return assertRejects(list, Error, "too many keys match; use SCAN").then(() => hold.resize(0));
  }));
  // The second reply waits when it has the 12 MiB that a connection may take without the reserve.
  assertEquals([asked.length, /(a{20}|b{20})$/.test(asked)], [64, true]);
});

Deno.test("INFO counts hits, misses, expired keys, and the keys of each database", () =>
  withCluster(async (connect, cluster) => {
    const clients = [await connect(0), await connect(1), await connect(2)];
    const client = clients[0]!;
    await send(client, "SET a v|SET b v EX 1000|SET c v EX 3000|SET brief v PX 500|SELECT 9|HSET h f v");
    await cluster.sleep(5_000);
    const [, , , , stats] = await send(client, "HGET h other|GET a|EXISTS h x y|INCR n|INFO stats");
    assertMatch(stats as string, /keyspace_hits:2\r\nkeyspace_misses:3\r\n/);
    assertEquals(
      await client.ask("INFO keyspace"),
      "# Keyspace\r\ndb0:keys=3,expires=2,avg_ttl=0\r\ndb9:keys=2,expires=0,avg_ttl=0\r\n",
    );
    const texts = await Promise.all(clients.map((client) => client.ask("INFO stats")));
    assertEquals(texts.map((text) => /expired_keys:(\d+)/.exec(text as string)![1]).sort(), ["0", "0", "1"]);
  }));

Deno.test("without a majority DBSIZE fails, and INFO answers soon and leaves the keyspace out", () =>
  withCluster(async (connect, cluster) => {
    const client = await connect(0);
    await client.ask("SET a v");
    for (const index of [1, 2]) cluster.kill(index, { power: true });
    const { clock } = cluster.simulation!.environment("watch");
    const begunAt = clock.now();
    const text = await client.ask("INFO") as string;
    assert(text.includes("keyspace_hits:0") && !text.includes("# Keyspace") && clock.now() - begunAt < 300);
    assertMatch(await client.ask("DBSIZE") as string, /^-CLUSTERDOWN only 1 of 3 owners/);
  }));

testWithSubstitutes(
  "SCAN with a small COUNT passes many deleted keys in few reads",
  () =>
    withCluster(async (connect) => {
      const client = await connect(0);
      const [deleted, kept] = [names("old", 400), names("stays", 3)];
      await client.pipeline([...deleted, ...kept].map((key) => `SET ${key} v`));
      assertEquals(await client.ask(`DEL ${deleted.join(" ")}`), 400);
      let reads = 0;
      substitute(pagesModule, ({ mergePages }) => ({ mergePages: (pages) => (reads++, mergePages(pages)) }));
      assertEquals(await scanAll(client, "COUNT 2"), kept);
      assert(reads > 0 && reads < 50, `${reads} reads`);
    }),
);

Deno.test("no Redis command sees or deletes a lock, so the next holder gets the next token after FLUSHDB", () =>
  simulated(1, async (connect, cluster) => {
    const [redis, client] = [await connect(0), await cluster.connect()];
    for (const [index, command] of ["FLUSHDB", "FLUSHALL", "SET l 1", "DEL l", "DENAMO.DEL l"].entries()) {
      await using lock = await client.lock("l");
      assertEquals(lock.token, index + 1);
      await redis.ask(command);
    }
    assertEquals(await redis.pipeline(["GET l", "KEYS *", "DBSIZE", "RANDOMKEY"]), [null, [], 0, null]);
    assertEquals(await Array.fromAsync(client.keys()), []);
    for (const command of ["SELECT 16", "MOVE l 16", "COPY l l DB 16"]) {
      assertEquals(await redis.ask(command), "-ERR DB index is out of range");
    }
  }));

testWithSubstitutes(
  "SCAN and KEYS read only one partition if a whole tag stands before the first wildcard",
  () =>
    withCluster(async (connect) => {
      const client = await connect(0);
      const keys = names("t:{a*}:", 30);
      await client.pipeline([...keys, "t:{ab}:0"].map((key) => `SET ${key} v`));
      const read = new Set<number>();
      substituteMethod(Listings.prototype, "list", (original) =>
        function (this: Listings, request) {
          read.add(request.partition);
          return original.call(this, request);
        });
      assertEquals(sorted(await client.ask("KEYS t:\\{a\\*\\}:*")), keys);
      assertEquals([await scanAll(client, "MATCH t:{a\\*}:* COUNT 7"), read.size], [keys, 1]);
      assertEquals(sorted(await client.ask("KEYS t:{a*}:*")), [...keys, "t:{ab}:0"]);
    }),
);
