/**
 * Tests that unauthenticated connections are strictly limited in how long they stay open and how much they may send.
 * Also tests TLS on the Redis port, and when that port accepts a password without TLS.
 */

import { Redis } from "ioredis";
import { once } from "node:events";
import { createServer } from "node:http";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { Access } from "../../../actors/admin/access.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { Client } from "../../../net/client/client.ts";
import { LoginGuard } from "../../../net/http/login_guard.ts";
import { ParserFeed } from "../../../net/http/parser_feed.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { freePorts, newSecret, Scratch, sleep } from "../helpers/harness.ts";

const secrets = [newSecret()];
const password = newSecret();
const authority = await newAuthority();
/** An address of this machine that is not a loopback address; undefined if it has none. */
const OUTER = Deno.networkInterfaces().find(({ family, address }) =>
  family === "IPv4" && !/^127\./.test(address)
)
  ?.address;
const certified = await signedBy(authority, ["127.0.0.1", OUTER ?? "localhost"], 1);

/** Start a node with a secret and the user `ann`. */
async function start(options: NodeOptions) {
  await using stack = new AsyncDisposableStack();
  const storage = { path: stack.use(new Scratch()).path, reserveBytes: 0, sync: "never" } as const;
  const node = stack.use(
    await Node.start({ secrets, port: 0, partitions: 1, logLevel: "silent", storage, ...options }),
  );
  await using root = await Client.connect(node.address, { secrets });
  const rights = { role: "write", prefixes: [] } as const;
  await root.admin("changeUser", { name: "ann", rights, password }, { timeoutMs: 30_000 });
  return Object.assign(stack.move(), { node });
}

function connect(port: number, usesTls: boolean): Promise<Deno.Conn> {
  const endpoint = { hostname: "127.0.0.1", port };
  return usesTls
    ? Deno.connectTls({ ...endpoint, caCerts: [authority.certificate] })
    : Deno.connect(endpoint);
}

/** Send a text, and return all that arrives until the node closes the connection. */
async function exchange(port: number, text: string, usesTls = false): Promise<string> {
  const connection = await connect(port, usesTls);
  const send = async (bytes: Uint8Array) => {
    for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
  };
  const sent = send(encodeUtf8(text)).catch(() => {});
  let received = "";
  const buffer = new Uint8Array(65_536);
  for (let count; (count = await connection.read(buffer).catch(() => null)) !== null;) {
    received += decodeUtf8(buffer.subarray(0, count));
  }
  connection.close();
  await sent;
  return received;
}

/** Connect with TLS, trusting only the authority `trusted`. */
async function connectWithTls(host: string, port: number, trusted = authority): Promise<RedisClient> {
  const network = new RealNetwork((socket) =>
    Deno.startTls(socket, { hostname: host, caCerts: [trusted.certificate] })
  );
  return new RedisClient(await network.connect({ host, port }, 30_000));
}

Deno.test("connections that do not log in are closed after a few seconds, at every port", async () => {
  const [http, https, resp] = freePorts(3) as [number, number, number];
  await using plain = await start({ http: { port: http } });
  await using _secure = await start({ http: { port: https, ...certified }, resp: { port: resp } });
  const closed = [
    // Most of these connections have to wait for their handshake.
    ...Array.from({ length: 6 * LIMITS.handshakesPerAddress }, () => exchange(plain.node.endpoint.port, "")),
    exchange(http, ""),
    exchange(http, "GET /healthz HTTP/1.1\r\n"),
    exchange(https, ""),
    exchange(https, "", true),
    exchange(resp, ""),
    exchange(resp, "\x16\x03\x01"),
  ];
  let timer;
  const late = new Promise((resolve) => timer = setTimeout(resolve, 4 * LIMITS.handshakeMs, "late"));
  const outcomes = await Promise.all(closed.map((closing) => Promise.race([closing, late])));
  clearTimeout(timer);
  assertEquals(outcomes.flatMap((outcome, at) => outcome === "late" ? at : []), []);
});

for (const usesTls of [false, true]) {
  const scheme = usesTls ? "HTTPS" : "HTTP";
  Deno.test(`before the login, an ${scheme} connection gets one answer and may send a few KiB`, async () => {
    const [port] = freePorts(1) as [number];
    await using _ = await start({ http: { port, ...(usesTls && certified) } });
    const login = `Authorization: Basic ${btoa(`ann:${password}`)}\r\n`;
    const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`;
    const statuses = async (text: string) =>
      (await exchange(port, text, usesTls)).match(/(?<=HTTP\/1\.1 )\d+/g);
    const last = get("/healthz", "Connection: close\r\n");
    assertEquals(await statuses(get("/v1/openapi.json").repeat(10) + last), ["200"]);
    assertEquals(await statuses(get("/v1/status") + last), ["401"]);
    assertEquals(await statuses(get("/metrics")), [usesTls ? "401" : "200"]);
    const large = `X-Large: ${"x".repeat(30_000)}\r\n`;
    assertMatch(
      await exchange(port, `GET / HTTP/1.1\r\n${large}`, usesTls),
      /^HTTP\/1\.1 400.*at most 16384 bytes/s,
    );

    const put = `PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n${login}Content-Length: 1000000\r\n\r\n`;
    assertEquals(
      await statuses(put + "v".repeat(1_000_000) + get("/v1/keys/k", login + large) + last),
      ["204", "200", "200"],
      "a user's connection has none of these limits",
    );
  });

  Deno.test(`${scheme}: a proxy that is still sending a refused body gets the answer, and no broken pipe`, async () => {
    const [port] = freePorts(1) as [number];
    await using _ = await start({ http: { port, ...(usesTls && certified) } });
    /** Send a body of 30 MB as nginx does. Returns how many bytes the node took before it closed the connection. */
    const upload = async (headers: string, status: number) => {
      using connection = await connect(port, usesTls);
      const head = `PUT /v1/keys/k HTTP/1.0\r\nHost: localhost\r\n${headers}Content-Length: 30000000\r\n\r\n`;
      const startedAt = performance.now();
      await connection.write(encodeUtf8(head));
      const answer = new Uint8Array(4_096);
      await connection.read(answer);
      assertMatch(decodeUtf8(answer), new RegExp(`^HTTP/1.1 ${status}`));
      const part = new Uint8Array(100_000);
      let sentBytes = 0;
      try {
        while (sentBytes < 30e6) sentBytes += await connection.write(part.subarray(0, 30e6 - sentBytes));
      } catch {
        // The node has closed the connection.
      }
      return { sentBytes, openMs: performance.now() - startedAt };
    };
    const user = await upload(`Authorization: Basic ${btoa(`ann:${password}`)}\r\n`, 413);
    assertEquals(user.sentBytes, 30e6);
    const unauthenticated = await upload("", 401);
    assert(unauthenticated.openMs > 900, `the connection was closed after ${unauthenticated.openMs} ms`);
    assert(unauthenticated.sentBytes < 30e6, "the node has read the whole body of an unauthenticated client");
  });
}

testWithSubstitutes("an HTTP request with a body waits while the node synchronizes its users", async () => {
  const [port] = freePorts(1) as [number];
  await using _ = await start({ http: { port } });
  substituteMethod(Access.prototype, "untilUsersSynced", () => () => sleep(500));
  const headers = `Host: localhost\r\nAuthorization: Basic ${
    btoa(`ann:${password}`)
  }\r\nConnection: close\r\n`;
  await Promise.all([10, 2_000, 1_000_000].map(async (length) => {
    const put = `PUT /v1/keys/${length} HTTP/1.1\r\n${headers}Content-Length: ${length}\r\n\r\n`;
    assertMatch(await exchange(port, put + "v".repeat(length)), /^HTTP\/1\.1 204/);
  }));
});

Deno.test("before the login, the node does not parse the thousands of chunks in the body of an unauthenticated client", async () => {
  let parsedBytes = 0;
  const server = createServer().on("connection", (socket) => {
    const loginGuard = new LoginGuard(socket, () => socket.destroy());
    new ParserFeed(socket, { take: ({ length }) => loginGuard.allow(length), isDiscarding: () => false });
    server.on("request", (request) => {
      loginGuard.onRequest();
      request.on("data", ({ length }) => parsedBytes += length).on("error", () => {});
    });
  });
  const [port] = freePorts(1) as [number];
  await once(server.listen(port, "127.0.0.1"), "listening");
  await exchange(
    port,
    `PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n${"1\r\na\r\n".repeat(10_000)}`,
  );
  await once(server.close(), "close");
  assert(parsedBytes > 0 && parsedBytes < 500, `${parsedBytes} chunks were parsed`);
});

Deno.test("rediss: the Redis port uses the certificate of the HTTP port, also through Sentinel and after a renewal", async () => {
  const [httpPort, port] = freePorts(2) as [number, number];
  await using running = await start({ http: { port: httpPort, ...certified }, resp: { port } });
  const client = await connectWithTls("127.0.0.1", port);
  running.defer(() => client.close());
  const value = "v".repeat(1_000_000);
  const replies = await client.pipeline([`AUTH ann ${password}`, `SET k ${value}`, "GET k", "QUIT"]);
  assert(replies.join() === `OK,OK,${value},OK`, replies.join().slice(0, 200));

  const tls = { ca: authority.certificate };
  const redis = new Redis({
    ...{ sentinels: [{ host: "127.0.0.1", port }], name: "mymaster", username: "ann", password, tls },
    ...{
      sentinelUsername: "ann",
      sentinelPassword: password,
      sentinelTLS: tls,
      enableTLSForSentinelMode: true,
    },
  });
  running.defer(() => redis.disconnect());
  assertEquals(await redis.strlen("k"), value.length);

  const other = await newAuthority();
  await running.node.renew({ http: { port: httpPort, ...await signedBy(other, ["127.0.0.1"], 1) } });
  const later = await connectWithTls("127.0.0.1", port, other);
  running.defer(() => later.close());
  assertEquals(await later.ask(`AUTH ann ${password}`), "OK");
});

Deno.test("rediss: a Redis port that other machines can reach needs a certificate, or resp.plaintext", async () => {
  const resp = { port: freePorts(1)[0]!, host: "0.0.0.0" };
  const tryToStart = async (options: NodeOptions) => await (await start(options)).disposeAsync();
  await assertRejects(() => tryToStart({ resp }), RangeError, "resp.plaintext");
  await tryToStart({ resp: { ...resp, plaintext: true } });
});

Deno.test({
  name:
    "rediss: a password in plain text is accepted from loopback, and from elsewhere only with resp.plaintext",
  ignore: OUTER === undefined,
  async fn() {
    const [httpPort, port] = freePorts(2) as [number, number];
    const logIn = async (host: string, usesTls = false) => {
      const client =
        await (usesTls ? connectWithTls(host, port) : RedisClient.connect(new RealNetwork(), { host, port }));
      return await client.ask(`AUTH ann ${password}`).finally(() => client.close()) as string;
    };
    for (const plaintext of [false, true]) {
      const resp = { port, host: "0.0.0.0", plaintext };
      await using _ = await start({ http: { port: httpPort, ...certified }, resp });
      assertMatch(await logIn(OUTER!), plaintext ? /^OK$/ : /^-DENIED other machines must use TLS/);
      assertEquals([await logIn("127.0.0.1"), await logIn(OUTER!, true)], ["OK", "OK"]);
    }
  },
});

Deno.test("rediss: a node survives a broken handshake, and limits the input of a client that reads nothing", async () => {
  const [port] = freePorts(1) as [number];
  await using running = await start({ resp: { port, ...certified } });
  await exchange(port, "\x16\x03\x01\x00\x05\x01\x02\x03\x04\x05");
  const client = await connectWithTls("127.0.0.1", port);
  running.defer(() => client.close());
  await client.ask(`AUTH ann ${password}`);
  const command = encodeCommand(["ECHO", "x".repeat(1_000_000)]);
  const count = 150;
  for (let sent = 0; sent < count; sent++) await client.write(command);
  for (let read = 1; read < count; read++) await client.read();
  assertMatch(String(await client.read()), /^-ERR this command has not run/);
});
