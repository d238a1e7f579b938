/** Tests of secrets and certificates that change while nodes serve. */

import { X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import { assert, assertEquals, assertMatch, assertThrows } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { createCredentials } from "../../net/sockets/credentials.ts";
import { followKeys, type NodeKeys, secretsFrom } from "../../cli/common/keys.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { Client } from "../../net/client/client.ts";
import { denamo, freePorts, Scratch, ServerProcess, until } from "./harness.ts";

const [OLD, NEW] = [
  "Zq4vT8mKx1RbN7cWy3HdF6sLp0GaJ9eUo2XiC5nB",
  "h7Ys2PwE9kDu4MzA1rVf6TjQ0xLc8NgB3oSi5KmW",
] as const;

Deno.test("a cluster's secret can be changed while clients write, and the old secret is refused afterwards", async () => {
  using scratch = new Scratch();
  const ports = freePorts(2) as [number, number];
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const servers = ports.map((port, index) => {
    const secretPath = `${scratch.path}/secret${index}`;
    Deno.writeTextFileSync(secretPath, OLD, { mode: 0o600 });
    const flags = ["--port", `${port}`, "--storage-path", `${scratch.path}/${index}`, "--partitions", "4"];
    const seeds = index === 0 ? [] : ["--seeds", addresses[0]!];
    return new ServerProcess([...flags, "--secret-path", secretPath, ...seeds]);
  });
  try {
    for (const server of servers) await server.serving();
    await using client = await Client.connect(addresses, { secrets: [NEW, OLD] });
    await until("two members", async () => (await client.admin("status", {})).alive === 2);
    let isOver = false;
    const failures: unknown[] = [];
    const writing = (async () => {
      for (let n = 0; !isOver; n++) {
        await client.set(`${n % 10}`, `${n}`).catch((error) => failures.push(error));
      }
    })();
    for (const [step, secrets] of [`${OLD}\n${NEW}`, `${NEW}\n${OLD}`].entries()) {
      for (const [index, server] of servers.entries()) {
        Deno.writeTextFileSync(`${scratch.path}/secret${index}`, secrets);
        const line = /uses the new secrets/;
        await until("it has read its file", () => server.err.filter((said) => line.test(said)).length > step);
      }
    }
    const { authority } = await client.admin("users", {});
    const { authorities: [ofNew] } = await createCredentials({ secrets: [NEW] });
    assertEquals(
      new X509Certificate(authority!).subject,
      new X509Certificate(ofNew!).subject,
      "files of users that are written now must work after the change",
    );
    isOver = true;
    await writing;
    assertEquals(failures, []);
    for (const index of servers.keys()) Deno.writeTextFileSync(`${scratch.path}/secret${index}`, NEW);
    await until(
      "the old secret opens nothing",
      () => Client.connect(addresses[0]!, { secrets: [OLD] }).then((client) => client.close(), () => true),
    );
    await using later = await Client.connect(addresses, { secrets: [NEW] });
    await until("the members reach each other", async () => (await later.admin("status", {})).alive === 2);
    await later.set("k", "v", { sloppy: false });

    Deno.writeTextFileSync(`${scratch.path}/secret0`, "short");
    await until(
      "it says what is wrong",
      () => servers[0]!.err.some((said) => /at least 32 characters/.test(said)),
    );
    await later.ping();
  } finally {
    for (const server of servers) await server.kill();
  }
});

Deno.test("if a secret is given instead of the name of a file, the error does not show the secret", () => {
  const terminal = { variables: () => ({}), hasFile: () => false } as unknown as Terminal;
  const error = assertThrows(() => secretsFrom(terminal, NEW), Error, "expected the name of a file");
  assert(!error.message.includes(NEW));
});

Deno.test("a node does not use a file of secrets that is only half written", async () => {
  const used: NodeKeys[] = [];
  const node = { renew: (keys: NodeKeys) => Promise.resolve(void used.push(keys)) };
  const readings = [{ secrets: [NEW] }, { secrets: [NEW, OLD] }];
  const read = () => readings.length > 1 ? readings.shift()! : readings[0]!;
  const end = followKeys(node as never, { secrets: [OLD] }, read, fake().environment.log);
  await until("it uses new secrets", () => used.length > 0);
  end();
  assertEquals(used, [{ secrets: [NEW, OLD] }]);
});

Deno.test("HTTPS: only clients with a certificate get the metrics; a node uses a new certificate without a restart", async () => {
  using scratch = new Scratch();
  const at = (name: string) => `${scratch.path}/${name}`;
  const make = async (host: string) =>
    assertEquals((await denamo(["certificate", "new", host, "--directory", scratch.path])).code, 0);
  await make("127.0.0.1,localhost");
  await make("prometheus");
  const [port, httpPort] = freePorts(2) as [number, number];
  const server = new ServerProcess([
    ...["--port", `${port}`, "--http-port", `${httpPort}`, "--storage-path", at("data"), "--partitions", "4"],
    ...["--http-certificate", at("127.0.0.1.pem"), "--http-key", at("127.0.0.1.key")],
    ...["--http-authority", at("authority.pem")],
  ]);
  try {
    await server.serving();
    const authority = Deno.readTextFileSync(at("authority.pem"));
    await using client = await Client.connect(`127.0.0.1:${port}`);
    await client.set("k", "v", { w: 1 });

    const ask = async (path: string, shown?: { cert: string; key: string }) => {
      using http = Deno.createHttpClient({ caCerts: [authority], ...shown });
      const response = await fetch(`https://127.0.0.1:${httpPort}${path}`, { client: http });
      return { status: response.status, text: await response.text() };
    };
    assertEquals((await ask("/readyz")).status, 200);
    assertEquals((await ask("/metrics")).status, 403);
    const tool = {
      cert: Deno.readTextFileSync(at("prometheus.pem")),
      key: Deno.readTextFileSync(at("prometheus.key")),
    };
    assertMatch((await ask("/metrics", tool)).text, /^denamo_keys 1$/m);

    const before = await serialOf(httpPort, authority);
    for (const end of ["pem", "key"]) Deno.removeSync(at(`127.0.0.1.${end}`));
    await make("127.0.0.1,localhost");
    await until("the new certificate", async () => await serialOf(httpPort, authority) !== before);
  } finally {
    await server.kill();
  }
});

/** The serial number of the certificate that a port presents. */
function serialOf(port: number, ca: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: "127.0.0.1", port, ca }, () => {
      resolve(socket.getPeerCertificate().serialNumber);
      socket.destroy();
    });
    socket.on("error", reject);
  });
}
