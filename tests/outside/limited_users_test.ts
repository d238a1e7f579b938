/** A user with prefixes learns nothing about other keys, at any port. */

import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { RealNetwork } from "../../net/sockets/network.ts";
import { assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { Client } from "../../net/client/client.ts";
import { formatCursor } from "../../net/http/list_route.ts";
import { Node } from "../../net/server/node.ts";
import { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { freePorts, newSecret, Scratch } from "./harness.ts";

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
  const redis = await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port: resp });
  stack.defer(() => redis.close());
  await redis.ask(`AUTH shop ${password}`);
  const get = async (path: string) => {
    const headers = { authorization: `Basic ${btoa(`shop:${password}`)}` };
    const response = await fetch(`http://127.0.0.1:${http}${path}`, { headers });
    return { status: response.status, text: await response.text() };
  };
  return { root, shop, redis, get, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

Deno.test("limited users: pages and cursors are the same with and without forbidden keys, at every port", async () => {
  await using node = await shopNode();
  const { root, shop, redis, get } = node;
  const timeoutMs = 30_000;
  const look = async () => {
    const seen: unknown[] = [];
    for (const guess of ["", "a", "cart:1", "cart:2", "reset:7e", "reset:80", "session:1", "token:0", "z"]) {
      const place = { partition: 0, after: guess === "" ? null : encodeUtf8(guess) };
      for (const most of [1, 2, 3]) {
        for (const prefix of ["", "cart:"]) {
          const query = `limit=${most}&cursor=${formatCursor(place)}&prefix=${prefix}&timeout=${timeoutMs}`;
          const request = { place, prefix: encodeUtf8(prefix), most, timeoutMs };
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
    return [...seen, await redis.ask("DBSIZE"), await redis.ask("KEYS *")];
  };
  const own = ["cart:1", "cart:2", "session:1"];
  for (const key of own) await root.set(key, "mine", { timeoutMs });
  const alone = await look();
  for (const key of ["admin", "cart", "reset:7f", "token:5"]) await root.set(key, "hidden", { timeoutMs });
  await root.items("orders").set("one", "hidden", { timeoutMs });
  assertEquals(await look(), alone);
  assertEquals(await Array.fromAsync(shop.keys(), decodeUtf8), own);
});

Deno.test("limited users: they cannot see the traces of requests, which concern the keys of others", async () => {
  await using node = await shopNode();
  assertEquals((await node.get("/v1/slow-requests")).status, 403);
  await assertRejects(() => node.shop.admin("trace", { id: "0".repeat(32) }), Error, "forbidden");
});
