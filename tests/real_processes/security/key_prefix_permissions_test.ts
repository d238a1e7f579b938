/**
 * Tests users whose permissions are limited to key prefixes. They must learn nothing about other keys through any port,
 * and changed permissions must apply to open connections.
 */

import { Pauses } from "../../../actors/dynamo/transaction/pauses.ts";
import { AtomicFileWriter } from "../../../cli/common/text_files.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { formatCursor } from "../../../net/http/scan_route.ts";
import { Node } from "../../../net/server/node.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { freePorts, newSecret, Scratch, until } from "../helpers/harness.ts";

/** Start a node with all ports and one partition, and add the user `shop` with the prefixes `cart:` and `session:`. */
async function shopNode() {
  const stack = new AsyncDisposableStack();
  const [http, resp] = freePorts(2) as [number, number];
  const [secrets, password] = [[newSecret()], newSecret()];
  const node = stack.use(
    await Node.start({
      ...{ secrets, port: 0, partitions: 1, logLevel: "silent", http: { port: http }, resp: { port: resp } },
      storage: { path: stack.use(new Scratch()).path, reserveBytes: 0, sync: "never" },
    }),
  );
  const root = stack.use(await Client.connect(node.address, { secrets }));
  const rights = { role: "write", prefixes: ["cart:", "session:"] } as const;
  await root.admin("changeUser", { name: "shop", rights, password }, { timeoutMs: 30_000 });
  const authority = (await root.admin("users", {})).authority!;
  const shop = stack.use(await Client.connect(node.address, { user: "shop", password, authority }));
  const boss = { name: "boss", rights: { role: "admin", prefixes: [] }, password } as const;
  await root.admin("changeUser", boss, { timeoutMs: 30_000 });
  const logIn = async (name: string) => {
    const redis = await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port: resp });
    stack.defer(() => redis.close());
    await redis.ask(`AUTH ${name} ${password}`);
    return redis;
  };
  const [redis, admin] = [await logIn("shop"), await logIn("boss")];
  const get = async (path: string, method = "GET") => {
    const headers = { authorization: `Basic ${btoa(`shop:${password}`)}` };
    const response = await fetch(`http://127.0.0.1:${http}${path}`, { headers, method });
    return { status: response.status, text: await response.text() };
  };
  return {
    root,
    shop,
    redis,
    admin,
    get,
    logIn,
    password,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

Deno.test("limited users: pages and cursors are the same with and without forbidden keys, at every port", async () => {
  await using node = await shopNode();
  const { root, shop, redis, admin, get } = node;
  const timeoutMs = 30_000;
  const observe = async () => {
    const seen: unknown[] = [];
    for (const guess of ["", "a", "cart:1", "cart:2", "reset:7e", "reset:80", "session:1", "token:0", "z"]) {
      const place = { partition: 0, after: guess === "" ? null : encodeUtf8(guess) };
      for (const limit of [1, 2, 3]) {
        for (const prefix of ["", "cart:"]) {
          const query = `limit=${limit}&cursor=${formatCursor(place)}&prefix=${prefix}&timeout=${timeoutMs}`;
          const request = { place, prefix: encodeUtf8(prefix), limit, timeoutMs };
          seen.push(query, await get(`/v1/keys?${query}`), await shop.admin("keys", request, { timeoutMs }));
        }
      }
    }
    let cursor = "0";
    do {
      const [next, keys] = await redis.ask(`SCAN ${cursor} COUNT 1`) as [string, string[]];
      seen.push(keys);
      cursor = next;
    } while (cursor !== "0");
    const inEach = ["DBSIZE", "KEYS *", "GET token:5"];
    seen.push(await redis.ask("INFO keyspace"));
    return [...seen, ...await redis.pipeline([...inEach, "SELECT 5", ...inEach, "SELECT 0"])];
  };
  const own = ["cart:1", "cart:2", "session:1"];
  for (const key of own) await root.set(key, "mine", { timeoutMs });
  await root.set("cart:9", "mine", { timeoutMs, database: 5 });
  const alone = await observe();
  for (const key of ["admin", "cart", "reset:7f", "token:5"]) await root.set(key, "hidden", { timeoutMs });
  await root.set("{orders}:one", "hidden", { timeoutMs });
  for (const database of [5, 6]) await root.set("token:5", "hidden", { timeoutMs, database });
  assertEquals(await observe(), alone);
  assertEquals(alone.slice(-4, -1), [1, ["cart:9"], "-NOPERM user shop may not read this key"]);
  assertMatch(
    await redis.ask("INFO keyspace") as string,
    /^# Keyspace\s+db0:keys=3,\S+\s+db5:keys=1,\S+\s+$/,
  );
  assertMatch(await admin.ask("INFO") as string, /expired_keys/);
  assert(!/keys=|expired_keys/.test(await redis.ask("INFO") as string));
  assertEquals(await Array.fromAsync(shop.keys()), own);
});

Deno.test("limited users: they cannot see the traces of requests, which concern the keys of others", async () => {
  await using node = await shopNode();
  for (const path of ["/v1/slow-requests", "/v1/slowest"]) assertEquals((await node.get(path)).status, 403);
  await assertRejects(() => node.shop.admin("trace", { id: "0".repeat(32) }), Error, "forbidden");
});

Deno.test("limited users: top needs an admin, and shows their forbidden calls at every port", async () => {
  await using node = await shopNode();
  assertEquals((await node.get("/v1/top")).status, 403);
  await assertRejects(() => node.shop.admin("top", {}), Error, "forbidden");
  const stranger = await node.logIn("nobody");
  let isSampling = true;
  const sample = node.root.admin("top", {}, { timeoutMs: 30_000 }).finally(() => isSampling = false);
  await node.root.admin("status", {});
  await stranger.ask("GET anonymous");
  await until("the sample", async () => {
    await Promise.all([
      assertRejects(() => node.shop.get("native"), Error, "forbidden"),
      node.get("/v1/keys/http", "PUT"),
      node.redis.ask("MGET redis1 redis2"),
    ]);
    return !isSampling;
  });
  const { keys, users } = await sample;
  assertEquals([...keys, ...users].map(({ name }) => name).sort(), [
    "http",
    "native",
    "redis1",
    "redis2",
    "shop",
  ]);
  assert([...keys, ...users].every((row) => row.failedPerS === row.callsPerS));
});

Deno.test("limited users: new rights apply to open connections, at every port", async () => {
  await using node = await shopNode();
  const { root, shop, redis, get, logIn } = node;
  await shop.set("cart:1", "5");
  assertEquals([await redis.ask("GET cart:1"), (await get("/v1/keys/cart:1")).status], ["5", 200]);
  const rights = { role: "read", prefixes: ["session:"] } as const;
  assertEquals(await root.admin("changeUser", { name: "shop", rights, password: null }), { ok: true });
  assertEquals((await get("/v1/keys/cart:1")).status, 403);
  await assertRejects(() => redis.ask("GET cart:1"));
  assertMatch(String(await (await logIn("shop")).ask("GET cart:1")), /^-NOPERM/);
  await until(
    "it is refused",
    () => shop.get("cart:1").then(() => false, ({ code }) => code === "forbidden"),
  );
  await shop.get("session:1");
});

Deno.test("limited users: the very next request at the native port has the new rights", async () => {
  await using node = await shopNode();
  const { root, shop } = node;
  const options = { timeoutMs: 30_000 };
  const give = (prefix: string) => {
    const rights = { role: "write", prefixes: [prefix] } as const;
    return root.admin("changeUser", { name: "shop", rights, password: null }, options);
  };
  const calls: (() => Promise<unknown>)[] = [
    () => shop.get("cart:1", options),
    () => shop.set("cart:1", 5, options),
    () => shop.increment("cart:1", 1, options),
    () => shop.list({ prefix: "cart:{1}", ...options }).next(),
  ];
  for (const call of calls) {
    await give("cart:");
    await until("it is allowed", () => call().then(() => true, () => false));
    await give("session:");
    await assertRejects(call, Error);
  }
});

Deno.test("limited users: a script has the rights of its user", async () => {
  await using node = await shopNode();
  const { root, redis, admin, logIn, password } = node;
  const rights = { role: "read", prefixes: [] } as const;
  await root.admin("changeUser", { name: "reader", rights, password }, { timeoutMs: 30_000 });
  const reader = await logIn("reader");
  const run = async (client: RedisClient, call: string, key: string, name = "EVAL") =>
    String((await client.pipeline([[name, `return redis.call(${call})`, "1", key]]))[0]);
  await admin.pipeline(["SET cart:1 5", "SET secret 7"]);
  assertEquals(await run(redis, "'incr', KEYS[1]", "cart:1"), "6");
  assertMatch(await run(redis, "'get', KEYS[1]", "secret"), /^-NOPERM/);
  assertMatch(await run(redis, "'get', KEYS[1]", "secret", "EVAL_RO"), /^-NOPERM/);
  assertMatch(await run(redis, "'get', 'secret'", "cart:1"), /^-NOPERM/);
  assertEquals(await run(redis, "'get', 'cart:1'", "cart:2"), "6");
  assertEquals(await run(reader, "'get', KEYS[1]", "cart:1", "EVAL_RO"), "6");
  assertMatch(
    await run(reader, "'del', KEYS[1]", "cart:1", "EVAL_RO"),
    /^-ERR Write commands are not allowed/,
  );
  assertMatch(await run(reader, "'del', KEYS[1]", "cart:1"), /^-NOPERM/);
  assertEquals(await admin.ask("GET cart:1"), "6");
});

Deno.test("limited users: an export has whole transactions, and notes and pauses cover no other key", async () => {
  await using node = await shopNode();
  const { root, shop } = node;
  const patient = { timeoutMs: 30_000 };
  const move = (prefix: string) =>
    root.atomic().increment(`${prefix}a`, -1).increment(`${prefix}b`, 1).commit(patient);
  const all = { prefix: new Uint8Array(0), position: null };
  const first = await shop.admin("notes", all, patient);
  assert(first.ok);
  await Promise.all([move("cart:"), move("token:")]);
  using _ = replacementScope();
  const scopes: string[] = [];
  replaceMethod(Pauses.prototype, "set", (set) =>
    function (this: Pauses, id, scope) {
      scopes.push(...scope.prefixes.map((prefix) => decodeUtf8(prefix)));
      set.call(this, id, scope);
    });
  const pause = { id: 1, step: "await" } as const;
  const second = await shop.admin("notes", { ...all, position: first.position, pause }, patient);
  assertEquals(second.ok && second.keys.map((key) => decodeUtf8(key)).sort(), ["cart:a", "cart:b"]);
  const refused = await shop.admin("notes", { ...all, prefix: encodeUtf8("token:"), pause }, patient);
  assertEquals([refused.ok || refused.code, scopes], ["forbidden", ["cart:", "session:"]]);

  // A transfer commits between the export's reads of its two keys.
  const get = shop.get.bind(shop);
  let moved: Promise<unknown> | undefined;
  const getThenMove: Client["get"] = async (...given) => {
    const found = await get(...given);
    await (moved ??= move("cart:"));
    return found as never;
  };
  using scratch = new Scratch();
  const cli = new CliWorld({});
  cli.connect = () => Promise.resolve(Object.assign(shop, { get: getThenMove }));
  cli.createFile = (path) => new AtomicFileWriter(path);
  assertEquals(await run(["export", `${scratch.path}/keys`], cli), 0, cli.stderr);
  const lines = Deno.readTextFileSync(`${scratch.path}/keys`).trimEnd().split("\n");
  assertEquals(lines.map((line) => JSON.parse(line).values[0].value).sort(), ["-2", "2"]);
});
