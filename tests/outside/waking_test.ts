/** A process is stopped with SIGSTOP. When it wakes, it must run nothing that its clients have sent meanwhile. */

import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import { Redis } from "ioredis";
import { newAuthority, signedBy } from "../../cli/common/certificates.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Fleet } from "./fleet.ts";
import { freePorts, type Running, runs, Scratch, ServerProcess, sleep, until } from "./harness.ts";

const host = "127.0.0.1";
/** Longer than a node needs to notice a stall. */
const STALL_MS = 3_000;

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

for (const hasTls of [false, true]) {
  const how = hasTls ? "with TLS" : "without TLS";
  Deno.test(`a node that wakes closes the Redis and HTTP connections with waiting input, and keeps the others, ${how}`, async () => {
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
      for (const [{ socket }, text] of waiting) await new Promise((sent) => socket.write(text, sent));
      await sleep(STALL_MS);
    });
    const clients = [...waiting.keys()];
    await until(
      "answers or closed connections",
      () => clients.every((one) => one.socket.closed || one.received),
    );
    assertEquals(new Set(clients.map(({ received }) => received.split("\r")[0])), new Set([""]));
    assertEquals(await askAt(resp, "EXISTS", "k"), 0);
    using client = Deno.createHttpClient({ caCerts: [authority.certificate] });
    const url = `${hasTls ? "https" : "http"}://localhost:${http}/healthz`;
    await until("an HTTP answer", () => fetch(url, { client, method: "HEAD" }));
    await idleHttp.ask(...PROBE);
    await idleRedis.ask("PUBLISH news awake\r\n", ":1\r\n");
    await until("the message", () => subscriber.received.includes("awake"));
    for (const { socket } of [subscriber, idleRedis, idleHttp]) socket.destroy();
  });
}
