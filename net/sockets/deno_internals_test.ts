/**
 * Fails when Deno changes one of the undocumented parts that denamo uses.
 * `tests/real_processes/security/tls_attacks_test.ts` attacks whole nodes, and
 * `tests/real_processes/command_line/pipes_test.ts` tests the effect of `setBlocking`.
 *
 * @module
 */

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, type Server, Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertThrows } from "../../storage/util/testing/assert.ts";
import { createCredentials } from "./credentials.ts";
import * as internals from "./deno_internals.ts";
import { SocketConnection } from "./socket_connection.ts";
import { flood, receive, send } from "./testing/connections.ts";
import { tlsGarbageBytes } from "./tls_garbage.ts";

const { authorities, certificates } = await createCredentials({ secrets: [btoa("ours".padEnd(32))] });
const { name: hostname, certificate: cert, key } = certificates[0]!;

/** Make one TCP connection to a server. `prepare` gets the server's end as soon as it is accepted. */
async function connectTo<T>(server: Server, prepare: (tcp: Socket) => T) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const accepted = new Promise<[Socket, T]>((resolve) =>
    server.on("connection", (tcp) => resolve([tcp, prepare(tcp)]))
  );
  const client = await Deno.connect({ port: (server.address() as AddressInfo).port });
  const [tcp, prepared] = await accepted;
  const close = async () => {
    tcp.destroy();
    await once(server.close(), "close");
  };
  return { client, tcp, prepared, [Symbol.asyncDispose]: close };
}

function guardTls(tcp: Socket): TLSSocket {
  const socket = internals.tlsSocketOver(tcp).on("error", () => {});
  internals.closeOnInvalidTls(socket);
  internals.addBackpressure(socket);
  return socket;
}

Deno.test("Deno shows a server its TLS socket before the handshake, and a client the certificate after it", async () => {
  const server = createServer({ cert, key });
  const secured = once(server, "secureConnection");
  await using ends = await connectTo(server, guardTls);
  using client = await Deno.startTls(ends.client, { hostname, caCerts: [...authorities] });
  await client.handshake();
  assert((await secured)[0] === ends.prepared);
  assertEquals([...internals.peerCertificateOf(client)], [...new X509Certificate(cert).raw]);
});

Deno.test("a TLS socket closes after a few records of an oversized handshake message", async () => {
  await using ends = await connectTo(createServer({ cert, key }), guardTls);
  using client = ends.client;
  const record = new Uint8Array(5 + 0x4000);
  record.set([22, 3, 3, 0x40, 0, 1, 0, 0xff, 0]);
  assertEquals(await flood(client, record), "closed");
  assertMatch(String(ends.prepared.errored), /records carry no data/);
});

Deno.test("a closed TLS socket counts as garbage by what it has written, up to a limit", async () => {
  for (const [writtenKib, minKib, maxKib] of [[0, 4, 8], [30, 34, 38], [1_000, 64, 64]] as const) {
    const server = createServer({ cert, key });
    await using ends = await connectTo(server, guardTls);
    const secured = once(server, "secureConnection");
    using client = await Deno.startTls(ends.client, { hostname, caCerts: [...authorities] });
    await Promise.all([client.handshake(), secured]);
    const socket = ends.prepared;
    let addedKib = 0;
    socket.prependOnceListener("close", () => addedKib -= tlsGarbageBytes() / 1024);
    socket.once("close", () => addedKib += tlsGarbageBytes() / 1024);
    socket.write(new Uint8Array(writtenKib * 1024));
    await once(socket.destroy(), "close");
    assert(minKib <= addedKib && addedKib <= maxKib, `${addedKib} KiB after ${writtenKib}`);
  }
});

Deno.test("a TLS socket takes input only as fast as it is read, and large reads do not enlarge its buffer", async () => {
  await using ends = await connectTo(createServer({ cert, key }), guardTls);
  using client = await Deno.startTls(ends.client, { hostname, caCerts: [...authorities] });
  const socket = ends.prepared;
  const connection = new SocketConnection({ host: "", port: 0 }, socket);
  const markBytes = socket.readableHighWaterMark;
  const bytes = new Uint8Array(1_000_000).map((_, at) => at % 251);
  await send(client, bytes.subarray(0, 1_000));
  await receive(connection, 1);
  assertEquals(await flood(client, bytes, 300), "stalled");
  assertEquals((await receive(connection, 999 + 900_000)).subarray(999), bytes.subarray(0, 900_000));
  assertEquals(socket.readableHighWaterMark, markBytes);
});

Deno.test("a detached HTTP parser gets only the bytes that it is given, and tells when answers are unread", async () => {
  const paths: unknown[] = [];
  const server = createHttpServer((request, response) => {
    paths.push(request.url);
    response.end(new Uint8Array(16_000_000));
  });
  await using ends = await connectTo(server, internals.detachHttpParser);
  using client = ends.client;
  const { tcp, prepared: parse } = ends;
  const arrived = once(tcp, "data");
  await send(client, encodeUtf8("GET /a HTTP/1.1\r\nHost: a\r\n\r\n"));
  const [request] = await arrived;
  assertEquals([paths, internals.isPausedByHttp(tcp)], [[], false]);
  for (let count = 0; count < 3; count++) parse(request);
  assertEquals([paths, internals.isPausedByHttp(tcp)], [["/a", "/a", "/a"], true]);
});

Deno.test("an HTTP server reads a deferred connection only after it is handed over", async () => {
  const server = createHttpServer();
  const serve = internals.deferConnections(server);
  await using ends = await connectTo(server, () => {});
  using client = ends.client;
  await send(client, encodeUtf8("GET /a HTTP/1.1\r\nHost: a\r\n\r\n"));
  assertEquals([ends.tcp.isPaused(), ends.tcp.listenerCount("data")], [true, 0]);
  serve(ends.tcp);
  ends.tcp.resume();
  assertEquals((await once(server, "request"))[0].url, "/a");
});

Deno.test("every use of an undocumented part throws a clear error if the part is missing", () => {
  const { MissingPartError, ...uses } = internals;
  for (const use of Object.values(uses)) {
    const changed = Object.assign(new Socket(), { _handle: {} });
    assertThrows(
      () => use(changed as never),
      MissingPartError,
      `Deno ${Deno.version.deno} lacks the internal part`,
    );
  }
});
