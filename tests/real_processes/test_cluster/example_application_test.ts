/**
 * Tests that an ordinary application survives a killed node and a network partition in the test cluster, on the real
 * clock. The application uses real timers, `crypto.subtle`, `fetch` and ioredis, none of which a simulation supports.
 * Set `APPLICATION_RUNS=20` to repeat the test.
 */

import { Redis } from "ioredis";
import { type Client, Cluster } from "../../../mod.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { shop } from "../../examples/shop.ts";
import { until } from "../helpers/harness.ts";

const RUNS = Number(Deno.env.get("APPLICATION_RUNS") ?? 2);
const SANITIZED = { sanitizeOps: true, sanitizeResources: true };

/** Serves the shop behind a signature check and a visit counter in Redis, and writes a heartbeat on a timer. */
async function startApplication(client: Client, redis: Redis, stack: AsyncDisposableStack) {
  const key = await crypto.subtle.generateKey({ name: "HMAC", hash: "SHA-256" }, false, ["sign", "verify"]);
  const pathOf = (url: string) => new Uint8Array(encodeUtf8(new URL(url).pathname));
  const handle = shop(client);
  const server = stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const signature = Uint8Array.fromHex(request.headers.get("signature")!);
    assert(await crypto.subtle.verify("HMAC", key, signature, pathOf(request.url)));
    await redis.incr("visits").catch(() => {}); // a visit that is not counted must not fail the request
    return await handle(request);
  }));
  const heartbeat = setInterval(() => client.set("heartbeat", Date.now()).catch(() => {}), 20);
  stack.defer(() => clearInterval(heartbeat));
  return async (method: string, path: string, body: string | null = null) => {
    const url = `http://127.0.0.1:${server.addr.port}${path}`;
    const signature = new Uint8Array(await crypto.subtle.sign("HMAC", key, pathOf(url))).toHex();
    const response = await fetch(url, { method, body, headers: { signature } });
    return { status: response.status, text: await response.text() };
  };
}

for (let run = 1; run <= RUNS; run++) {
  Deno.test(`an ordinary application survives a kill and a partition, run ${run}`, SANITIZED, async () => {
    await using stack = new AsyncDisposableStack();
    const cluster = stack.use(await Cluster.inProcess({ node: { resp: { port: 0 }, http: { port: 0 } } }));
    const [killed, isolated] = [run % 3, (run + 1) % 3];
    // The Redis client talks to the node that is killed.
    const redis = new Redis(`redis://${cluster.addressOf(killed, "resp")}`, { enableOfflineQueue: false });
    redis.on("error", () => {});
    stack.defer(async () => {
      const ended = new Promise((resolve) => redis.once("end", resolve));
      redis.disconnect();
      await ended;
    });
    const untilRedisIsReady = () => until("ioredis to connect", () => redis.status === "ready");
    await untilRedisIsReady();
    const send = await startApplication(await cluster.connect(), redis, stack);
    const expected: Record<string, string> = {};
    const addItems = async () => {
      for (let count = 0; count < 5; count++) {
        const line = crypto.randomUUID();
        assertEquals(await send("PUT", `/carts/ann/${line}`, "book"), { status: 204, text: "" });
        expected[line] = "book";
      }
    };

    await addItems();
    cluster.kill(killed);
    await addItems();
    await cluster.start(killed);
    await cluster.heal();
    await untilRedisIsReady();
    assertEquals(await redis.get("visits"), "5", "only the visits before the kill are counted");

    cluster.cutOff(isolated);
    await addItems();
    const rejected = await fetch(`http://${cluster.addressOf(isolated, "http")}/v1/keys/cart:ann`);
    assert(rejected.status >= 503, await rejected.text());
    await cluster.heal();
    await untilRedisIsReady();
    assertEquals(JSON.parse((await send("GET", "/carts/ann")).text), expected);
    assertEquals(Object.keys(expected).length, 15);
  });
}
