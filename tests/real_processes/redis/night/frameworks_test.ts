/**
 * Tests cache and session libraries for Redis (Keyv, cache-manager, connect-redis, unstorage and Django's) against
 * three real nodes, without special options. The JavaScript libraries must also keep their data when a node is killed.
 */

import { assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, Running, runs, Scratch } from "../../helpers/harness.ts";

/** The libraries, in the versions that these tests are written for. */
const PACKAGES = [
  "@keyv/redis@5.1.6",
  "@keyv/test-suite@2.1.2",
  "cache-manager@7.2.9",
  "connect-redis@11.0.0",
  "express@5.3.0",
  "express-session@1.19.0",
  "ioredis@5.11.1",
  "keyv@5.6.0",
  "redis@6.4.0",
  "unstorage@1.17.6",
];

/** The tests that every store for Keyv must pass. */
const KEYV_SUITE = `
import * as vitest from "vitest";
import { Keyv } from "keyv";
import KeyvRedis from "@keyv/redis";
import suite, { keyvIteratorTests } from "@keyv/test-suite";
const store = () => new KeyvRedis("redis://127.0.0.1:" + process.env.REDIS_PORT);
suite(vitest, Keyv, store);
keyvIteratorTests(vitest, Keyv, store);
`;

/**
 * A web server with sessions, and two caches. They find a living node through Sentinel. The test kills the node that
 * they use when the program is ready.
 */
const PROGRAM = `
import assert from "node:assert/strict";
import { once } from "node:events";
import { createCache } from "cache-manager";
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { Keyv } from "keyv";
import KeyvRedis from "@keyv/redis";
import { createSentinel } from "redis";
import { createStorage } from "unstorage";
import redisDriver from "unstorage/drivers/redis";

const sentinels = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const options = { name: "mymaster", sentinelRootNodes: sentinels };
const client = createSentinel(options).on("error", () => {}); // the client connects again
await client.connect();
const storage = createStorage({ driver: redisDriver({ base: "pages", sentinels, name: "mymaster" }) });
const store = new KeyvRedis(options);
store.on("error", () => {});
const cache = createCache({ stores: [new Keyv({ store })] });

const app = express();
const rules = { secret: "for tests", resave: false, saveUninitialized: false };
app.use(session({ ...rules, store: new RedisStore({ client }) }));
app.get("/login", (request, reply) => reply.send(request.session.user = "ann"));
app.get("/user", (request, reply) => reply.send(request.session.user ?? "nobody"));
app.get("/logout", (request, reply) => request.session.destroy((error) => reply.send(error ?? "bye")));
app.use((error, request, reply, next) => reply.status(503).send(error.message));
const server = app.listen(0, "127.0.0.1");
await once(server, "listening");

let cookie = "";
async function visit(path) {
  const reply = await fetch("http://127.0.0.1:" + server.address().port + path, { headers: { cookie } });
  cookie = reply.headers.get("set-cookie")?.split(";")[0] ?? cookie;
  return await reply.text();
}

assert.equal(await visit("/user"), "nobody");
assert.equal(await visit("/login"), "ann");
await storage.setItem("a:b", { html: "<p>" });
await cache.set("price", 7, 60_000);

console.log("ready");
await once(process.stdin, "data");
process.stdin.destroy();

/** Requests that were under way when the node died may fail. */
async function withRetries(wanted, call) {
  for (let tries = 1;; tries++) {
    try {
      return assert.deepEqual(await call(), wanted);
    } catch (error) {
      if (tries === 100) throw error;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}
await withRetries("ann", () => visit("/user"));
await withRetries({ html: "<p>" }, () => storage.getItem("a:b"));
await withRetries(7, () => cache.get("price"));

assert.equal(await visit("/logout"), "bye");
assert.equal(await visit("/user"), "nobody");
await storage.setItem("a:c", "text");
assert.deepEqual((await storage.getKeys("a")).sort(), ["a:b", "a:c"]);
await storage.clear();
assert.deepEqual(await storage.getKeys(), []);
assert.equal(await cache.wrap("rate", () => 8, 60_000), 8);
assert.equal(await cache.wrap("rate", () => 9, 60_000), 8);
await cache.del("price");
assert.deepEqual(await cache.mget(["price", "rate"]), [undefined, 8]);
console.log("done");
process.exit();
`;

/** A cluster whose nodes have Redis ports. */
async function started() {
  // Each node has its own zone, so each sentinel names itself.
  const fleet = await Fleet.start({ hasRedis: true, flags: (index) => ["--zone", `z${index}`] });
  const ports = fleet.redisPorts.map(String);
  return { fleet, ports };
}

Deno.test({
  name: "Keyv, cache-manager, connect-redis with Express, and unstorage work, also when their node is killed",
  ignore: !isInstalled("node") || !isInstalled("npm"),
  async fn(t) {
    using scratch = new Scratch();
    const cwd = scratch.path;
    Deno.writeTextFileSync(`${cwd}/package.json`, '{ "type": "module" }');
    Deno.writeTextFileSync(`${cwd}/keyv.test.js`, KEYV_SUITE);
    Deno.writeTextFileSync(`${cwd}/program.js`, PROGRAM);
    const run = async (program: string, args: readonly string[], env: Record<string, string> = {}) => {
      const { code, stdout, stderr } = await new Deno.Command(program, { args: [...args], cwd, env })
        .output();
      const [out, err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
      assertEquals(code, 0, `${program} ${args}: ${out}${err}`);
      return out!;
    };
    await run("npm", ["install", "--no-audit", "--no-fund", "--ignore-scripts", ...PACKAGES]);
    const { fleet, ports } = await started();
    await using _ = fleet;

    await t.step("the tests of @keyv/test-suite pass over @keyv/redis", async () => {
      const args = ["node_modules/vitest/vitest.mjs", "run", "--testTimeout=60000", "--reporter=tap-flat"];
      assertMatch(await run("node", args, { REDIS_PORT: ports[1]! }), /^ok \d+ - /m);
    });

    await t.step("a user stays logged in, and caches keep their values, when a node is killed", async () => {
      await using program = new Running({ program: "node", args: ["program.js", ...ports], cwd });
      await program.said(/^ready$/);
      await fleet.kill(0);
      await program.type("a node was killed");
      assertEquals([await program.ended, program.out, program.err], [0, ["ready", "done"], []]);
    });
  },
});

/** The cache of Django writes to the first node, and reads from any of them. */
const DJANGO = `
import sys
import django
from django.conf import settings
nodes = ["redis://127.0.0.1:" + port for port in sys.argv[1:]]
cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": nodes}
settings.configure(CACHES={"default": cache}, SESSION_ENGINE="django.contrib.sessions.backends.cache")
django.setup()

from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

cache.set("page", {"html": "<p>"}, 60)
assert cache.get("page") == {"html": "<p>"}
assert not cache.add("page", 1) and cache.add("count", 1)
assert cache.incr("count", 4) == 5 and cache.decr("count") == 4
assert cache.touch("count", 60) and not cache.touch("none")
cache.set_many({"a": 1, "b": b"2"})
assert cache.get_many(["a", "b", "none"]) == {"a": 1, "b": b"2"}
assert cache.delete("a") and not cache.delete("a") and cache.get("a", "gone") == "gone"
session = SessionStore()
session["user"] = "ann"
session.save()
assert SessionStore(session.session_key)["user"] == "ann"
session.delete()
assert SessionStore(session.session_key).get("user") is None
cache.clear()
assert cache.get("page") is None
`;

Deno.test({
  name: "the cache and the sessions of Django work",
  ignore: !runs("python3", ["-c", "import django, redis"]),
  async fn() {
    const { fleet, ports } = await started();
    await using _ = fleet;
    await using program = new Running({ program: "python3", args: ["-c", DJANGO, ...ports] });
    assertEquals([await program.ended, program.err], [0, []]);
  },
});
