/**
 * Tests attacks on the TLS layer, on a node's native, HTTP and Redis ports and on denamo's outgoing connections. A peer
 * must be unable to make denamo buffer unbounded input, or to obtain credentials with an untrusted certificate.
 */

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, Socket } from "node:net";
import { Duplex } from "node:stream";
import { connect, createServer } from "node:tls";
import { CALL_HIT_BUG } from "../../../actors/calls/bugs.ts";
import { newAuthority, type Signed, signedBy } from "../../../cli/common/certificates.ts";
import { ownHeap } from "../../../cli/common/garbage.ts";
import { parseRedisUrl, RedisSource } from "../../../cli/common/redis_source.ts";
import { Client, Node } from "../../../mod.ts";
import { encodeCommand } from "../../../net/redis/testing/redis_client.ts";
import { createCredentials, credentialsOfUser } from "../../../net/sockets/credentials.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { realEnvironment } from "../../../net/sockets/real_environment.ts";
import { SecureNetwork } from "../../../net/sockets/secure_network.ts";
import { flood, receive, send } from "../../../net/sockets/testing/connections.ts";
import { tlsGarbageBytes } from "../../../net/sockets/tls_garbage.ts";
import { FrameWriter } from "../../../net/wire/frames/frame_writer.ts";
import { HELLO } from "../../../net/wire/messages/handshake_messages.ts";
import { GET } from "../../../net/wire/messages/key_messages.ts";
import { writeMessage } from "../../../net/wire/messages/message.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { denamo, denoRun, freePorts, newSecret, Scratch, ServerProcess, until } from "../helpers/harness.ts";
import { connectToRedis, createSecurity, tlsNetwork } from "../helpers/security.ts";

const TIMEOUT_MS = 60_000;
const [HANDSHAKE, DATA] = [22, 23];
const [CLIENT_HELLO, SERVER_HELLO] = [1, 2];

const at = (port: number) => ({ host: "127.0.0.1", port });
const dial = (port: number) => new RealNetwork().connect(at(port), TIMEOUT_MS);
const sized = (bytes: readonly number[]) => [bytes.length >> 8, bytes.length & 255, ...bytes];
const zeros = (count: number): number[] => Array(count).fill(0);
const record = (type: number, bytes: readonly number[]) => Uint8Array.from([type, 3, 3, ...sized(bytes)]);

/** A hello of TLS 1.3 without a key share. The server asks for a second hello. */
const KEYLESS_HELLO = record(HANDSHAKE, [
  CLIENT_HELLO,
  0,
  ...sized([
    ...[3, 3, ...zeros(32), 0, ...sized([0x13, 1]), 1, 0],
    ...sized([
      ...[0, 43, ...sized([2, 3, 4])], // versions
      ...[0, 10, ...sized(sized([0, 29]))], // groups
      ...[0, 13, ...sized(sized([4, 3]))], // signatures
      ...[0, 51, ...sized(sized([]))], // key shares
    ]),
  ]),
]);

/** Announce a handshake message of 65,280 bytes. Its small records fill the buffer of TLS before it is complete. */
async function floodHandshake(connection: Connection, type: number): Promise<string> {
  await send(connection, record(HANDSHAKE, [type, 0, 0xff, 0]));
  const records = concatBytes(...Array(600).fill(record(HANDSHAKE, zeros(100))));
  return await flood(connection, records).finally(() => connection.close());
}

/** Do a handshake, send `login`, and wait for an answer. The caller can go on below TLS, on `raw`. */
async function logIn(port: number, login: Uint8Array) {
  const raw = await dial(port);
  const stream = new Duplex({
    read() {},
    write: (bytes, _, done) => void send(raw, bytes).then(() => done(), done),
  });
  const socket = connect({ socket: stream, servername: "denamo", rejectUnauthorized: false }).on(
    "error",
    () => {},
  );
  const write = async (bytes: Uint8Array) => {
    await new Promise((resolve) => socket.write(bytes, resolve));
    await new Promise((resolve) => stream.write(new Uint8Array(0), resolve)); // until `raw` has sent the bytes
    if (stream.destroyed) throw new Error("the connection is closed");
    return bytes.length;
  };
  const session = {
    raw,
    socket,
    isReading: true,
    isClosed: false,
    write,
    [Symbol.dispose]: () => (socket.destroy(), raw.close()),
  };
  void (async () => {
    const buffer = new Uint8Array(65_536);
    for (let count; (count = await raw.read(buffer).catch(() => null)) !== null;) {
      if (!session.isReading) return;
      stream.push(buffer.slice(0, count));
    }
    session.isClosed = true;
  })();
  await once(socket, "secureConnect");
  socket.write(login);
  await once(socket, "data");
  return session;
}

Deno.test("under TLS, no client can make a node keep its input", async (t) => {
  const [httpPort] = freePorts(1) as [number];
  const flags = ["--http-port", `${httpPort}`, "--partitions", "4"];
  await using fleet = await Fleet.start({ nodes: 1, isSecured: true, hasRedis: true, flags });
  const { login, authorization } = fleet.security;
  await using client = await Client.connect(fleet.addresses(), login);
  await client.set("k", "v".repeat(4_000_000), { timeoutMs: TIMEOUT_MS });
  const credentials = credentialsOfUser(login.authority, { name: login.user, password: login.password });
  const head = (line: string, more = "") =>
    encodeUtf8(`${line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${authorization}\r\n${more}\r\n`);
  const frames = new FrameWriter(LIMITS.frameBytes);
  writeMessage(frames, HELLO, { number: 0 }, { version: PROTOCOL_VERSION, nodeInfo: null });
  const ports = [
    ["native", fleet.ports[0]!, concatBytes(credentials.tokens[0]!, ...frames.take())],
    ["HTTP", httpPort, head("GET /v1/keys/absent")],
    ["Redis", fleet.redisPorts[0]!, encodeCommand(["AUTH", login.user, login.password])],
  ] as const;

  for (const [name, port, greeting] of ports) {
    await t.step(`the ${name} port closes a connection with an oversized handshake message`, async () => {
      assertEquals(await floodHandshake(await dial(port), CLIENT_HELLO), "closed");
      const connection = await dial(port);
      await send(connection, KEYLESS_HELLO);
      assertEquals(await receive(connection, 1), Uint8Array.of(HANDSHAKE));
      assertEquals(await floodHandshake(connection, CLIENT_HELLO), "closed");
    });

    await t.step(`the ${name} port closes a user's connection at the first invalid record`, async () => {
      using session = await logIn(port, greeting);
      await send(session.raw, record(DATA, zeros(100)));
      await until("the end of the connection", () => session.isClosed);
      assertEquals(await flood(session.raw, record(DATA, zeros(16_000))), "closed");
    });

    await t.step(`the ${name} port keeps no bytes that follow the end of a TLS session`, async () => {
      using session = await logIn(port, greeting);
      await once(session.socket.end(), "finish");
      assertMatch(await flood(session.raw, record(DATA, zeros(16_000)), 1_000), /closed|stalled/);
    });
  }

  await t.step(
    "the native port stops reading from a user who reads no answers, and notices when it leaves",
    async () => {
      const clients = async () => (await fleet.status(0))!.connections.clients;
      const before = await clients();
      using session = await logIn(ports[0][1], ports[0][2]);
      session.isReading = false;
      for (let number = 1; number <= 2_000; number++) {
        writeMessage(frames, GET, { number, remainingMs: 30_000 }, { key: encodeUtf8("k"), r: 1 });
      }
      assertEquals(await flood(session, concatBytes(...frames.take()), 1_000), "stalled");
      session.raw.close();
      await until("the end of the session", async () => await clients() <= before);
    },
  );

  await t.step("the HTTP port stops reading from a user who reads no answers", async () => {
    const connection = await tlsNetwork(fleet.security).connect(at(httpPort), TIMEOUT_MS);
    for (let count = 0; count < 8; count++) await send(connection, head("GET /v1/keys/k"));
    await send(connection, head("PUT /v1/keys/k", "Content-Length: 1000000000\r\n"));
    assertEquals(
      await flood(connection, new Uint8Array(65_536), 1_000).finally(() => connection.close()),
      "stalled",
    );
  });

  assertEquals((await client.get("k", { timeoutMs: TIMEOUT_MS })).text()!.length, 4_000_000);
});

Deno.test("nodes, clients, the importer and the export of traces hang up on a server with an oversized handshake", async () => {
  const listener = await new RealNetwork().listen(at(0));
  using _ = { [Symbol.dispose]: () => listener.close() };
  const address = `127.0.0.1:${listener.endpoint.port}`;
  const network = new SecureNetwork(await createCredentials({ secrets: [newSecret()] }));
  using source = new RedisSource(parseRedisUrl(`rediss://${address}`));
  const request = { method: "POST", headers: {}, body: "" };
  for (
    const call of [
      () => network.connect(listener.endpoint, TIMEOUT_MS),
      () => realEnvironment({ node: "n" }).fetch(`https://${address}`, request, TIMEOUT_MS),
      () => source.open(),
    ]
  ) {
    const failed = assertRejects(call);
    assertEquals(await floodHandshake(await listener.accept(), SERVER_HELLO), "closed", String(call));
    await failed;
  }
});

/** A server with TLS that notes the first bytes of each client, and hangs up. */
async function impostor({ certificate: cert, key }: Signed) {
  const received: string[] = [];
  const server = createServer({ cert, key }, (socket) => {
    socket.on("error", () => {}).on("data", (bytes) => {
      received.push(String(bytes));
      socket.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    received,
    port: (server.address() as AddressInfo).port,
    [Symbol.dispose]: () => void server.close(),
  };
}

Deno.test("neither the pass nor a password goes to a server whose authority only the process trusts", async () => {
  using scratch = new Scratch();
  const { operator, login, variables } = await createSecurity(scratch.path);
  const { certificates } = await createCredentials(operator);
  const [other, otherPath, userPath] = [
    await newAuthority(),
    `${scratch.path}/other`,
    `${scratch.path}/user`,
  ];
  Deno.writeTextFileSync(otherPath, other.certificate);
  Deno.writeTextFileSync(userPath, JSON.stringify(login), { mode: 0o600 });
  using server = await impostor(await signedBy(other, [certificates[0]!.name, "denamo"], 1));
  for (
    const environment of [
      { ...variables, DENO_CERT: otherPath },
      { DENAMO_USER_PATH: userPath, DENO_TLS_CA_STORE: "system", SSL_CERT_FILE: otherPath },
    ]
  ) {
    const { err } = await denamo(["get", "k", "-p", `${server.port}`], "", environment);
    assertEquals(server.received, []);
    assertMatch(err, /its certificate was signed by a different CA/);
  }
});

Deno.test("the pass does not go to a server with a forged certificate of version 1", async () => {
  const [trusted, namesake] = [await newAuthority(), await newAuthority()];
  const { certificate, key } = await signedBy(namesake, ["denamo"], 1);
  const { raw } = new X509Certificate(certificate);
  raw[raw.indexOf(Uint8Array.of(0xa0, 3, 2, 1, 2)) + 4] = 0; // the version
  const forged = `-----BEGIN CERTIFICATE-----\n${raw.toString("base64")}\n-----END CERTIFICATE-----\n`;
  using server = await impostor({ certificate: forged, key });
  const credentials = await createCredentials({ secrets: [newSecret()] });
  const network = new SecureNetwork({ ...credentials, certificates: [], authorities: [trusted.certificate] });
  await assertRejects(() => network.connect(at(server.port), TIMEOUT_MS), Error, "invalid peer certificate");
  assertEquals(server.received, []);
});

/** Starts a node in this process, with TLS at its native, HTTP and Redis ports. */
async function startNode(path: string, ports: readonly number[]): Promise<Node> {
  return Node.start({
    secrets: [newSecret()],
    port: ports[0]!,
    http: { port: ports[1]!, ...await signedBy(await newAuthority(), ["127.0.0.1"], 1) },
    resp: { port: ports[2]! },
    partitions: 1,
    logLevel: "silent",
    storage: { path, reserveBytes: 0 },
  });
}

Deno.test("at all ports, a closed TLS socket counts as garbage until it is collected", async () => {
  using scratch = new Scratch();
  const ports = freePorts(3);
  await using _ = await startNode(scratch.path, ports);
  const { collect } = ownHeap();
  const minBytes = 20_000; // more than the node's probes of its own ports leave
  const collectAll = () =>
    until("the sockets to be collected", () => {
      collect();
      return tlsGarbageBytes() < minBytes;
    });
  await collectAll();
  for (const port of ports) {
    // After a slow collection, the node refuses connections for a moment.
    await until("a handshake that begins", async () => {
      const connection = await dial(port);
      using _ = { [Symbol.dispose]: () => connection.close() };
      await send(connection, KEYLESS_HELLO);
      await receive(connection, 1);
      return await floodHandshake(connection, CLIENT_HELLO);
    });
    await until("a closed socket that counts", () => tlsGarbageBytes() >= minBytes);
    await collectAll();
  }
});

Deno.test("all ports free the sockets of connections that end before a valid hello", async () => {
  using scratch = new Scratch();
  const ports = freePorts(3);
  await using _ = await startNode(scratch.path, ports);
  const sockets: WeakRef<Socket>[] = [];
  const { destroy } = Socket.prototype;
  using stack = new DisposableStack();
  stack.defer(() => void (Socket.prototype.destroy = destroy));
  Socket.prototype.destroy = function (error) {
    sockets.push(new WeakRef(this));
    return destroy.call(this, error);
  };
  const inputs = [
    new Uint8Array(0),
    KEYLESS_HELLO.subarray(0, 9),
    record(HANDSHAKE, [CLIENT_HELLO, 0, 0xff, 0]),
    record(DATA, [0]),
    new Uint8Array(300_000).fill(HANDSHAKE), // the node reads these bytes in several parts at once
  ];
  for (const [port, bytes] of ports.flatMap((port) => inputs.map((bytes) => [port, bytes] as const))) {
    const connection = await dial(port);
    await send(connection, bytes).catch(() => {});
    connection.closeWrite();
    while (await connection.read(new Uint8Array(100)).catch(() => null) !== null);
    connection.close();
  }
  const { collect } = ownHeap();
  await until("all sockets to be collected", () => {
    collect();
    return sockets.length >= inputs.length && sockets.every((socket) => socket.deref() === undefined);
  });
});

Deno.test("a node or a client whose Deno lacks an undocumented part refuses TLS connections, and says why", async () => {
  using scratch = new Scratch();
  const security = await createSecurity(scratch.path);
  const preload = `${scratch.path}/other_deno.js`;
  Deno.writeTextFileSync(
    preload,
    `import { TLSSocket } from "node:tls";
    delete Object.getPrototypeOf(new TLSSocket()._handle).readBuffer;
    delete Deno[Deno.internal].getPeerCertificate;`,
  );
  const [port, httpPort, redisPort] = freePorts(3) as [number, number, number];
  await using node = new ServerProcess([
    ...["-p", `${port}`, "--http-port", `${httpPort}`, "--resp-port", `${redisPort}`, "--partitions", "4"],
    ...["--storage-path", `${scratch.path}/data`, ...security.secretFlags, ...security.certificateFlags],
  ], { runtimeFlags: ["--preload", preload] });
  await node.serving();
  using client = Deno.createHttpClient({ caCerts: [security.ca] });
  await assertRejects(() => Client.connect(`127.0.0.1:${port}`, security.operator));
  await assertRejects(() => fetch(`https://127.0.0.1:${httpPort}/healthz`, { client }));
  await assertRejects(() => connectToRedis(security, redisPort));
  for (const event of ["refused a connection", "refused an HTTP connection", CALL_HIT_BUG]) {
    const line = new RegExp(`${event}.*lacks the internal part readBuffer`);
    await until(event, () => (assertMatch(node.err.join("\n"), line), true));
  }
  assert(node.alive);

  const program = [...denoRun().toSpliced(1, 0, "--preload", preload), "get", "k", "-p"];
  using server = await impostor((await createCredentials(security.operator)).certificates[0]!);
  const { stderr } = await new Deno.Command(Deno.execPath(), {
    args: [...program, `${server.port}`],
    env: security.variables,
  }).output();
  assertEquals(server.received, []);
  assertMatch(decodeUtf8(stderr), /lacks the internal part getPeerCertificate/);
});
