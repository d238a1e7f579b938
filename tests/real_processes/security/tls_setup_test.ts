/**
 * Tests common TLS setups and mistakes against a real node. A combined PEM file must be accepted, and a client that
 * uses the wrong port or an unneeded secret must get an error that names the cause.
 */

import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { freePorts, Scratch } from "../helpers/harness.ts";

const secrets = [btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(32))))];
const authority = await newAuthority();
const signed = await signedBy(authority, ["127.0.0.1"], 1);

/** Starts a node, and calls `check` for its HTTP port and its Redis port. */
async function atBothPorts(
  tls: { certificate?: string; key?: string },
  check: (port: number) => Promise<void>,
): Promise<void> {
  using scratch = new Scratch();
  const ports = freePorts(2);
  await using _node = await Node.start({
    port: 0,
    partitions: 4,
    logLevel: "silent",
    secrets,
    storage: { path: scratch.path, reserveBytes: 0 },
    http: { port: ports[0]!, ...tls },
    resp: { port: ports[1]! },
  });
  for (const port of ports) await check(port);
}

Deno.test("one PEM file may hold the key and the chain of certificates, in either order and with comments", async () => {
  const chain = signed.certificate + authority.certificate;
  for (const pem of [chain + signed.key, `Bag Attributes\n${signed.key}${chain}`.replaceAll("\n", "\r\n")]) {
    await atBothPorts({ certificate: pem, key: pem }, async (port) => {
      using connection = await Deno.connectTls({
        hostname: "127.0.0.1",
        port,
        caCerts: [authority.certificate],
      });
      await connection.handshake();
    });
  }
});

Deno.test("a client with the right secret at the HTTP or Redis port is told to check the port", async () => {
  for (const tls of [{}, signed]) {
    await atBothPorts(tls, async (port) => {
      const { message } = await assertRejects(() => Client.connect(`127.0.0.1:${port}`, { secrets }), Error);
      assertMatch(message, /HTTP or Redis port/);
    });
  }
});

Deno.test("a client with a secret at the native port of a node without one is told about the secret", async () => {
  using scratch = new Scratch();
  const storage = { path: scratch.path, reserveBytes: 0 };
  await using node = await Node.start({ port: 0, partitions: 4, logLevel: "silent", storage });
  await assertRejects(() => Client.connect(node.address, { secrets }), Error, "has no secret");
});
