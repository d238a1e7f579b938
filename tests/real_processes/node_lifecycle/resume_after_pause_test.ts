/**
 * Pauses a node with SIGSTOP, or briefly partitions it from the network. Afterwards the node must reply to the commands
 * that it has executed, and must not execute stale ones, which their clients may have retried on another node.
 */

import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { Redis } from "ioredis";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, type Running, runs, Scratch, ServerProcess, sleep, until } from "../helpers/harness.ts";
import { CLIENTS, Wires } from "../helpers/partition_proxies.ts";

const host = "127.0.0.1";
/** Longer than a node needs to notice a stall. */
const STALL_MS = 3_000;
/** How often the node under load is stopped. */
const PAUSES = Number(Deno.env.get("PAUSES") ?? 2);

/** Runs `work` while the process is stopped. */
async function whileStopped(server: Running, work: () => Promise<void>): Promise<void> {
  server.signal("SIGSTOP");
  try {
    await until("a stopped process", () => runs("sh", ["-c", `ps -o stat= -p ${server.pid} | grep -q T`]));
    await work();
  } finally {
    server.signal("SIGCONT");
  }
}

/** Opens a connection, with TLS if `ca` is given, and gathers what it receives. */
async function open(port: number, ca?: string) {
  const socket = ca ? connectTls({ host, port, ca, servername: "localhost" }) : connect(port, host);
  const client = {
    socket,
    received: "",
    /** Sends `text`, and waits for an answer that ends with `end`. */
    async ask(text: string, end: string) {
      socket.write(text);
      await until(`the answer to ${text}`, () => client.received.endsWith(end));
      client.received = "";
      return client;
    },
  };
  socket.on("data", (bytes) => client.received += bytes).on("error", () => {});
  await once(socket, ca ? "secureConnect" : "connect");
  return client;
}

/** Resolves to the reply of a command, as soon as the node gives one. */
function askAt(port: number, command: string, ...words: string[]): Promise<unknown> {
  return until(`the reply to ${command}`, () => {
    const redis = new Redis({ host, port, retryStrategy: () => null }).on("error", () => {});
    return redis.call(command, ...words).finally(() => redis.disconnect());
  });
}

Deno.test("a node that wakes does not run the SET that ioredis has meanwhile sent to another node", async () => {
  await using fleet = await Fleet.start({ hasRedis: true });
  const ports = fleet.redisPorts;
  const sentinels = ports.map((port) => ({ host, port }));
  const timeouts = { socketTimeout: STALL_MS, sentinelCommandTimeout: 1_000 };
  const redis = new Redis({ sentinels, name: "mymaster", ...timeouts }).on("error", () => {});
  using _ = { [Symbol.dispose]: () => redis.disconnect() };
  const set = (value: string) => until(`the value ${value}`, () => redis.set("order", value));
  await set("new");
  const index = ports.indexOf(redis.stream.remotePort!);
  await whileStopped(fleet.servers[index]!, async () => {
    await set("paid");
    await set("shipped");
  });
  await fleet.whole();
  await askAt(ports[index]!, "SET", "other", "1");
  assertEquals(await askAt(ports[index]!, "GET", "order"), "shipped");
});

Deno.test("a node does not run the writes of ioredis and HTTP that a short cut has held back", async () => {
  const httpPorts = freePorts(3);
  const flags = (place: number) => ["--http-port", `${httpPorts[place]}`];
  await using fleet = await Fleet.start({ hasRedis: true, hasWires: true, flags });
  const ports = fleet.redisPorts;
  using wires = new Wires(ports);
  const sentinels = wires.addresses.map((address) => ({ host, port: Number(address.split(":")[1]) }));
  const natMap = Object.fromEntries(ports.map((port, place) => [`${host}:${port}`, sentinels[place]!]));
  const timeouts = { socketTimeout: STALL_MS, sentinelCommandTimeout: 1_000 };
  const redis = new Redis({ sentinels, natMap, name: "mymaster", ...timeouts }).on("error", () => {});
  using _ = { [Symbol.dispose]: () => redis.disconnect() };
  const set = (value: string) => until(`the value ${value}`, () => redis.set("order", value));
  await set("new");
  const index = sentinels.findIndex(({ port }) => port === redis.stream.remotePort);
  const used = async (text: string) => (await open(httpPorts[index]!)).ask(text, "\r\n\r\n");
  const probe = "HEAD /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
  const put = "PUT /v1/keys/order HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n";
  const [idle, sending] = [await used(probe), await used(`${put}Expect: 100-continue\r\n\r\n`)];

  for (
    const [links, other] of [
      [wires, CLIENTS],
      ...fleet.places.map((at) => [fleet.wires!, at] as const),
    ] as const
  ) {
    links.cut(index, other);
    links.cut(other, index);
  }
  await set("paid");
  await set("shipped");
  await until("the end of the idle connection", () => idle.socket.closed);
  const health = `http://${host}:${httpPorts[index]}/healthz`;
  await until("health on a new connection", async () => (await fetch(health, { method: "HEAD" })).ok);

  // TCP backs off, so the bytes of the clients may come when the node is well again.
  fleet.wires!.heal();
  await askAt(ports[index]!, "SET", "{order}other", "1");
  wires.heal();
  sending.socket.write("paid");
  await until("the end of the PUT", () => sending.socket.closed);
  assertMatch(sending.received, /^HTTP\/1.1 503/);
  await askAt(ports[index]!, "SET", "{order}other", "2");
  assertEquals(await askAt(ports[index]!, "GET", "order"), "shipped");
});

Deno.test("ioredis with its defaults runs no command twice when its node pauses under 12 callers", async () => {
  await using fleet = await Fleet.start({ hasRedis: true });
  const port = fleet.redisPorts[0]!;
  const redis = new Redis({ host, port }).on("error", () => {});
  let [isOver, replies] = [false, 0];
  using _ = { [Symbol.dispose]: () => (isOver = true, redis.disconnect()) };
  const wrong: string[] = [];
  const callers = Array.from({ length: 12 }, async (_, caller) => {
    for (let round = 0; !isOver; round++) {
      // Each key is new, so a command that has run twice gives another reply, whatever became of failed commands.
      const key = `${caller} ${round}`;
      const [call, expected] = ([
        [() => redis.incr(key), 1],
        [() => redis.set(key, "mine", "NX"), "OK"],
        [async () => `${await redis.rpush(key, "job")} ${await redis.lpop(key)}`, "1 job"],
      ] as const)[caller % 3]!;
      const reply = await call().catch((error: Error) => error);
      if (reply instanceof Error) continue;
      replies++;
      if (reply !== expected) wrong.push(`${key}: ${reply} instead of ${expected}`);
    }
  });
  const goOn = (goal = replies + 200) => until("200 more replies", () => replies >= goal);
  await goOn();
  for (let pause = 0; pause < PAUSES; pause++) {
    await whileStopped(fleet.servers[0]!, () => sleep(2_500));
    await goOn();
  }
  isOver = true;
  await Promise.all(callers);
  assertEquals(wrong, []);
  assert(fleet.servers[0]!.err.some((line) => line.includes("has stalled")));
});

for (const hasTls of [false, true]) {
  const how = hasTls ? "with TLS" : "without TLS";
  Deno.test(`a single node that wakes closes its HTTP connections, and those of Redis clients that have left, ${how}`, async () => {
    using scratch = new Scratch();
    const [port, resp, http] = freePorts(3) as [number, number, number];
    const flags = [
      "--port",
      port,
      "--resp-port",
      resp,
      "--http-port",
      http,
      "--storage-path",
      `${scratch.path}/data`,
    ];
    const authority = await newAuthority();
    const ca = hasTls ? authority.certificate : undefined;
    const files = await signedBy(authority, ["localhost"], 1);
    for (const name of hasTls ? ["certificate", "key"] as const : []) {
      Deno.writeTextFileSync(`${scratch.path}/${name}`, files[name], { mode: 0o600 });
      flags.push(`--http-${name}`, `${scratch.path}/${name}`);
    }
    await using server = new ServerProcess(flags.map(String));
    await server.serving();
    const PUT = "PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n";
    const PROBE = ["HEAD /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", "\r\n\r\n"] as const;
    const PING = ["PING\r\n", "+PONG\r\n"] as const;
    const used = async (port: number, text: string, end: string) => (await open(port, ca)).ask(text, end);
    const subscriber = await used(resp, "SUBSCRIBE news\r\n", ":1\r\n");
    const [idleRedis, idleHttp] = [await used(resp, ...PING), await used(http, ...PROBE)];
    const beforeHandshake = connect(http, host).on("error", () => {});
    const waiting = new Map([
      [await used(resp, ...PING), "SET k paid\r\n"],
      [await used(http, ...PROBE), `${PUT}\r\npaid`],
      [await used(http, `${PUT}Expect: 100-continue\r\n\r\n`, "Continue\r\n\r\n"), "paid"],
    ]);
    await whileStopped(server, async () => {
      // A client of TLS can send nothing before the node has accepted its connection.
      for (let count = 0; !hasTls && count < 100; count++) {
        waiting.set(await open(resp), "SET k paid\r\n").set(await open(http), `${PUT}\r\npaid`);
      }
      for (const [{ socket }, text] of waiting) {
        await new Promise((sent) => socket.write(text, sent));
        if (socket.remotePort === resp) socket.end();
      }
      await sleep(STALL_MS);
    });
    const clients = [...waiting.keys()];
    await until("closed connections", () => clients.every(({ socket }) => socket.closed));
    const answers = clients.map(({ received }) => received.slice(0, 12));
    assertEquals(answers.splice(1, 2), ["HTTP/1.1 503", "HTTP/1.1 503"]);
    assertEquals(new Set(answers), new Set([""]));
    assertEquals(await askAt(resp, "EXISTS", "k"), 0);
    using client = Deno.createHttpClient({ caCerts: [authority.certificate] });
    const url = `${hasTls ? "https" : "http"}://localhost:${http}/healthz`;
    await until("an HTTP answer", () => fetch(url, { client, method: "HEAD" }));
    const late = ca ? connectTls({ socket: beforeHandshake, ca, servername: "localhost" }) : beforeHandshake;
    late.on("error", () => {}).on("data", () => late.destroy()).write(`${PUT}\r\npaid`);
    await until("the end of the connection with a late handshake", () => late.destroyed);
    assertEquals(await askAt(resp, "EXISTS", "k"), 0);
    await until("the end of the idle connection", () => idleHttp.socket.closed);
    (await idleRedis.ask(...PING)).socket.destroy();
    assertEquals(await askAt(resp, "PUBLISH", "news", "awake"), 1);
    await until("the message", () => subscriber.received.includes("awake"));
    subscriber.socket.destroy();
  });
}
