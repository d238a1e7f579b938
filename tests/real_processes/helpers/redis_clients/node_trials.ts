/**
 * The source of a program that checks Redis libraries from npm, such as rate limiters and locks, during a failover.
 * `tests/real_processes/redis/night/libraries_during_failover_test.ts` runs it, and defines the term "trial".
 */

/** The libraries, in the versions that the trials are written for. */
export const NODE_PACKAGES: readonly string[] = [
  "@keyv/redis@5.1.6",
  "@socket.io/redis-adapter@8.3.0",
  "cache-manager@7.2.9",
  "connect-redis@11.0.0",
  "express@5.3.0",
  "express-rate-limit@8.7.6",
  "express-session@1.19.0",
  "ioredis@5.11.1",
  "keyv@5.6.0",
  "rate-limit-redis@6.0.1",
  "rate-limiter-flexible@11.7.1",
  "ratelimiter@3.4.1",
  "redis@6.4.0",
  "redlock@4.2.0",
  "socket.io@4.8.4",
  "socket.io-client@4.8.4",
  "unstorage@1.17.6",
];

export const NODE_TRIALS = `
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import KeyvRedis from "@keyv/redis";
import { createAdapter } from "@socket.io/redis-adapter";
import { createCache } from "cache-manager";
import { RedisStore as SessionStore } from "connect-redis";
import express from "express";
import { rateLimit } from "express-rate-limit";
import Redis from "ioredis";
import { Keyv } from "keyv";
import { RedisStore as LimitStore } from "rate-limit-redis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import Limiter from "ratelimiter";
import { createSentinel } from "redis";
import Redlock from "redlock";
import { Server } from "socket.io";
import { io } from "socket.io-client";
import { createStorage } from "unstorage";
import redisDriver from "unstorage/drivers/redis";

const [LIMIT, REQUESTS, HOUR_MS] = [5, 16, 3_600_000];
const ports = process.argv.slice(2).map(Number);
const ignore = () => {}; // after an error, a client connects again

/** A client uses the first sentinel that answers. So these lists spread the clients over the nodes. */
const lists = ports.map((_, first) => ports.map((_, at) => ({ host: "127.0.0.1", port: ports[(first + at) % 3] })));
const connect = (sentinels) => new Redis({ sentinels, name: "mymaster" }).on("error", ignore);
const clients = [...lists, ...lists].map(connect);
const rootsOf = (sentinelRootNodes) => ({ name: "mymaster", sentinelRootNodes });

async function listening(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return "http://127.0.0.1:" + server.address().port;
}

/** Runs calls at the same time. Returns the results of those that succeed. */
async function together(count, isExact, call) {
  const outcomes = await Promise.allSettled(Array.from({ length: count }, (_, index) => call(index)));
  for (const { reason } of outcomes) if (reason && (isExact || reason.code === "ERR_ASSERTION")) throw reason;
  return outcomes.filter(({ status }) => status === "fulfilled").map(({ value }) => value);
}

/** Of many requests at once, only so many may be admitted. */
const admitting = (limit, isAdmitted) => async (name, isExact) => {
  const answers = await together(REQUESTS, isExact, (index) => isAdmitted(name, index % clients.length));
  const count = answers.filter(Boolean).length;
  assert(isExact ? count === limit : count <= limit, count + " requests were admitted, and the limit is " + limit);
};

/** A value that was written at one node must be found at the next node. */
const storing = (stores, set, get) => (name, isExact) =>
  together(6, isExact, async (index) => {
    const [key, value] = [name + ":" + index, { cookie: {}, index }];
    const isSet = await set(stores[index % 3], key, value) !== false;
    const found = await get(stores[(index + 1) % 3], key);
    // Caches report an error as a miss.
    if (isExact || isSet && found) assert.deepEqual(found, value);
  });

const flexible = clients.map((storeClient) => new RateLimiterRedis({ storeClient, points: LIMIT, duration: 3_600 }));

const limited = await Promise.all(clients.map((client) => {
  const store = new LimitStore({ sendCommand: (...words) => client.call(...words) });
  const keyGenerator = (request) => request.path;
  const app = express().use(rateLimit({ store, limit: LIMIT, windowMs: HOUR_MS, keyGenerator }));
  app.use((request, reply) => reply.send("ok")).use((error, request, reply, next) => reply.status(503).end());
  return listening(createServer(app));
}));

const locks = clients.map((client) => new Redlock([client], { retryCount: 0 }));
const lockOnce = admitting(1, (name, index) => locks[index].lock(name, HOUR_MS).then(Boolean, () => false));

async function lockInTurn(name, isExact) {
  await lockOnce(name, isExact);
  if (!isExact) return;
  let holders = 0;
  await together(clients.length, true, async (index) => {
    const lock = await new Redlock([clients[index]], { retryCount: -1, retryDelay: 10, retryJitter: 5 })
      .lock(name + ":turn", HOUR_MS);
    assert.equal(++holders, 1);
    await lock.extend(HOUR_MS);
    holders--;
    await lock.unlock();
  });
}

// Two servers, whose subscriptions are at different nodes. Each has one visitor.
const chats = await Promise.all([0, 1].map(async (index) => {
  const [publisher, subscriber] = [connect(lists[index]), connect(lists[index])];
  const http = createServer();
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: 20_000 }) });
  const visitor = io(await listening(http), { transports: ["websocket"] });
  await once(visitor, "connect");
  return { server, visitor, publisher, subscriber };
}));

async function chat(name, isExact) {
  const heard = chats.map(({ visitor }) => {
    const numbers = [];
    visitor.on(name, (number) => numbers.push(number));
    return numbers;
  });
  const sent = Array.from({ length: 10 }, (_, number) => number);
  for (const number of sent) chats.forEach(({ server }, index) => server.emit(name, 100 * index + number));
  const deadline = Date.now() + (isExact ? 30_000 : 200);
  while (heard.some(({ length }) => length < 2 * sent.length) && Date.now() < deadline) await sleep(10);
  if (!isExact) return;
  for (const numbers of heard) {
    assert.deepEqual(numbers.filter((number) => number < 100), sent);
    assert.deepEqual(numbers.filter((number) => number >= 100), sent.map((number) => 100 + number));
  }
  for (const { server } of chats) assert.equal((await server.fetchSockets()).length, 2);
}

const keyvs = lists.map((list) => new KeyvRedis(rootsOf(list)).on("error", ignore))
  .map((store) => new Keyv({ store }).on("error", ignore));
const caches = keyvs.map((keyv) => createCache({ stores: [keyv] }));
const storages = lists.map((sentinels) => createStorage({ driver: redisDriver({ sentinels, name: "mymaster" }) }));
for (const storage of storages) storage.getMount().driver.getInstance().on("error", ignore);
const nodeClients = await Promise.all(lists.map((list) => createSentinel(rootsOf(list)).on("error", ignore).connect()));
const sessions = nodeClients.map((client) => new SessionStore({ client }));
const [set, get] = [(store, key, value) => store.set(key, value), (store, key) => store.get(key)];

const TRIALS = {
  "ratelimiter": admitting(LIMIT, async (id, index) => {
    const limiter = new Limiter({ id, db: clients[index], max: LIMIT, duration: HOUR_MS });
    return (await promisify(limiter.get).call(limiter)).remaining > 0;
  }),
  "rate-limiter-flexible": admitting(LIMIT, (name, index) =>
    flexible[index].consume(name).then(Boolean, (refusal) => refusal instanceof Error && Promise.reject(refusal))),
  "rate-limit-redis": admitting(LIMIT, async (name, index) => {
    const reply = await fetch(limited[index] + "/" + name);
    await reply.text();
    if (reply.status === 503) throw new Error("the store has failed");
    return reply.ok;
  }),
  "redlock": lockInTurn,
  "@socket.io/redis-adapter": chat,
  "@keyv/redis": storing(keyvs, set, get),
  "cache-manager": storing(caches, set, get),
  "unstorage": storing(storages, set, get),
  "connect-redis": storing(sessions, set, get),
};

let rounds = 0;
const round = (isExact) =>
  Promise.all(Object.entries(TRIALS).map(async ([library, trial]) => {
    await trial("key" + rounds++, isExact).catch((error) => {
      console.error(library, error);
      process.exit(1);
    });
  }));

/** Whether all clients have a node again, and both servers have subscribed there. */
async function isConnected() {
  const others = chats.flatMap(({ publisher, subscriber }) => [publisher, subscriber]);
  const all = [...clients, ...others, ...nodeClients];
  const counts = await Promise.all(chats.map(({ server }) => server.of("/").adapter.serverCount()));
  await Promise.all(all.map((client) => client.ping()));
  const found = await Promise.all(keyvs.map(async (keyv) => await keyv.set("probe", 1) && keyv.get("probe")));
  return counts.every((count) => count === 2) && found.every(Boolean);
}

// The Socket.IO adapter does not await its PUBLISH, and leaves a failure to the application.
process.on("unhandledRejection", (error) => assert.match(String(error), /Connection is closed|retries|TIMEOUT/));

while (!await isConnected()) await sleep(50);
await round(true);
let isKilled = false;
process.stdin.once("data", () => isKilled = true);
console.log("ready");
do await round(false); while (!isKilled || !await isConnected().catch(() => false));
await round(true);
console.log(Object.keys(TRIALS).join(" "));
process.exit();
`;
