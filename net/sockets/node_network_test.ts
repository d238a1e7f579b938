/**
 * Tests the network of the npm package against the listeners of nodes. Deno runs these tests;
 * `tests/real_processes/packaging/night/npm_package_test.ts` uses the network in Node.
 *
 * @module
 */

import { NetworkError } from "../../storage/env/environment.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../storage/util/testing/assert.ts";
import { createCredentials, credentialsOfUser } from "./credentials.ts";
import { RealNetwork } from "./network.ts";
import { NodeNetwork, SecureNetwork as PackagedNetwork } from "./node_network.ts";
import { SecureNetwork } from "./secure_network.ts";
import { pair, receive, send, TIMEOUT_MS } from "./testing/connections.ts";

const LOCAL = { host: "127.0.0.1", port: 0 };
const OURS = await createCredentials({ secrets: [btoa("ours".padEnd(32))] });
const THEIRS = await createCredentials({ secrets: [btoa("theirs".padEnd(32))] });

const MEGABYTES = new Uint8Array(3_000_000).map((_, at) => at % 251);

for (
  const [name, client, server] of [
    ["without TLS", new NodeNetwork(), new RealNetwork()],
    ["with TLS", new NodeNetwork(OURS), new SecureNetwork(OURS)],
  ] as const
) {
  Deno.test(`node network, ${name}: both sides can send megabytes, and notice when the other one closes`, async () => {
    const listener = await server.listen(LOCAL);
    const [a, b] = await pair(client, listener);
    for (const [from, to] of [[a, b], [b, a]] as const) {
      const [received] = await Promise.all([receive(to, MEGABYTES.length), send(from, MEGABYTES)]);
      assertEquals(received, MEGABYTES);
    }
    b.close();
    assertEquals(await a.read(new Uint8Array(1)), null);
    const [c, d] = await pair(client, listener);
    const reading = c.read(new Uint8Array(1));
    c.close();
    assertEquals([await reading, await d.read(new Uint8Array(1))], [null, null]);
    assertEquals((await assertRejects(() => c.write(new Uint8Array(1)), NetworkError)).code, "closed");
    for (const connection of [a, d]) connection.close();
    listener.close();
  });

  Deno.test(`node network, ${name}: a write waits while the other side does not read`, async () => {
    const listener = await server.listen(LOCAL);
    const [a, b] = await pair(client, listener);
    let sentBytes = 0;
    const sending = (async () => {
      while (sentBytes < 100_000_000) sentBytes += await a.write(MEGABYTES);
    })().catch(() => {});
    await receive(b, 1_000_000);
    a.close();
    await sending;
    assert(sentBytes < 50_000_000, `${sentBytes} bytes were taken`);
    b.close();
    listener.close();
  });
}

Deno.test("node network: errors say whether nobody listens, nobody answers, or the secret is wrong", async () => {
  const failure = (network: NodeNetwork, port: number, timeoutMs = TIMEOUT_MS) =>
    assertRejects(() => network.connect({ host: "127.0.0.1", port }, timeoutMs), NetworkError);
  const listener = await new SecureNetwork(OURS).listen(LOCAL);
  const { port } = listener.endpoint;
  assertMatch((await failure(new NodeNetwork(THEIRS), port)).message, /does not know this cluster's secret/);
  listener.close();
  assertEquals((await failure(new NodeNetwork(), port)).code, "refused");

  const silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  assertEquals((await failure(new NodeNetwork(OURS), silent.addr.port, 200)).code, "timeout");
  silent.close();
});

Deno.test("node network: the npm package refuses TLS in Deno, whose node:tls accepts forged certificates", () => {
  assertThrows(() => new PackagedNetwork(OURS), Error, "import jsr:@denamo/denamo/client");
});

Deno.test("node network: a user logs in with a password", async () => {
  const server = new SecureNetwork(OURS);
  const ann = { name: "ann", password: "secret" };
  server.logIn = ({ name, password }) => name + password === "annsecret" ? ann : null;
  const listener = await server.listen(LOCAL);
  const [a, b] = await pair(new NodeNetwork(credentialsOfUser(OURS.authorities[0]!, ann)), listener);
  assertEquals(b.user, ann);
  for (const connection of [a, b]) connection.close();
  listener.close();
});
