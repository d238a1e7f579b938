/**
 * Tests that the cluster secret and TLS certificates can be rotated while nodes serve requests, and that the old secret
 * is refused afterwards.
 */

import { X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import { createCredentials } from "../../../net/sockets/credentials.ts";
import { followKeys, type NodeKeys, secretsFrom } from "../../../cli/common/keys.ts";
import type { Terminal } from "../../../cli/common/terminal.ts";
import { Client } from "../../../net/client/client.ts";
import { showStatus } from "../../../cli/commands/status.ts";
import { paint } from "../../../cli/common/paint.ts";
import { IS_DAY } from "../../day.ts";
import { denamo, freePorts, newSecret, Scratch, ServerProcess, until } from "../helpers/harness.ts";

const [OLD, NEW] = [
  "Zq4vT8mKx1RbN7cWy3HdF6sLp0GaJ9eUo2XiC5nB",
  "h7Ys2PwE9kDu4MzA1rVf6TjQ0xLc8NgB3oSi5KmW",
] as const;

if (!IS_DAY) {
  Deno.test("a cluster's secret can be changed while clients write, and the old secret is refused afterwards", async () => {
    using scratch = new Scratch();
    const ports = freePorts(2) as [number, number];
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    const at = (name: string) => `${scratch.path}/${name}`;
    for (
      const [name, text] of Object.entries({
        secret0: OLD,
        secret1: OLD,
        old: OLD,
        new: NEW,
        both: `${OLD} ${NEW}`,
      })
    ) {
      Deno.writeTextFileSync(at(name), text, { mode: 0o600 });
    }
    const start = (index: number) => {
      const flags = ["--port", `${ports[index]}`, "--storage-path", at(`${index}`), "--partitions", "4"];
      return new ServerProcess([
        ...flags,
        "--secret-path",
        at(`secret${index}`),
        "--seeds",
        addresses[0]!,
        "--log-level",
        "debug",
      ]);
    };
    const servers = [start(0), start(1)];
    // The operator's own copy of the secret stays the old one, as on a machine without a node.
    Deno.writeTextFileSync(at("config"), JSON.stringify({ port: ports[0], secret: { path: at("old") } }));
    const command = (step: string, file = "new") =>
      denamo(["secret", step, at(file), "--config-path", at("config")]);
    const take = async (step: string) => {
      const { code, out, err } = await command(step);
      assertEquals(code, 0, err);
      assertMatch(out, /by 2 members/);
    };
    try {
      for (const server of servers) await server.serving();
      await using client = await Client.connect(addresses, { secrets: [NEW, OLD] });
      await until("two members", async () => (await client.admin("status", {})).alive === 2);
      const shown = (wanted: RegExp, by = client) =>
        until(`${wanted}`, async () => wanted.test(showStatus(await by.admin("status", {}), paint(false))));

      const password = newSecret();
      await client.admin("changeUser", { name: "boss", rights: { role: "admin", prefixes: [] }, password });
      const login = { user: "boss", password, authority: (await client.admin("users", {})).authority! };
      await using boss = await Client.connect(addresses, login);
      await assertRejects(() => boss.admin("changeSecret", { step: "add", secret: NEW }), Error, "forbidden");
      assertMatch((await command("add", "both")).err, /expected one random secret/);
      assertMatch((await command("finish")).err, /the previous step is missing/);

      let isOver = false;
      const failures: unknown[] = [];
      const writing = (async () => {
        for (let n = 0; !isOver; n++) {
          await client.set(`${n % 10}`, `${n}`).catch((error) => failures.push(error));
        }
      })();
      await take("add");
      await shown(/^secret +uses \w{16}, accepts \w{16}: all members$/m);
      const { context } = await client.get("0");
      await take("use");
      await client.put("0", "v", { context });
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
      await take("finish");
      await assertRejects(() => Client.connect(addresses, { secrets: [OLD] }));
      await assertRejects(() => Client.connect(addresses, login));
      await servers[1]!.kill();
      servers.push(start(1));
      await servers[2]!.serving();
      await using later = await Client.connect(addresses, { secrets: [NEW] });
      await until("the members reach each other", async () => (await later.admin("status", {})).alive === 2);
      await shown(/^secret +only \w{16}: all members$/m, later);
      await later.set("k", "v", { sloppy: false });
      await assertRejects(() => later.put("0", "v", { context }), Error, "bad-context");
      const logged = servers.flatMap(({ out, err }) => [...out, ...err]).join("\n");
      assertMatch(logged, /changeSecret.*finish/);
      assert(!logged.includes(NEW) && !logged.includes(OLD));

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
}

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

Deno.test("HTTPS: without a secret everybody gets the metrics; a node uses a new certificate without a restart", async () => {
  using scratch = new Scratch();
  const at = (name: string) => `${scratch.path}/${name}`;
  const make = async (host: string) =>
    assertEquals((await denamo(["certificate", "new", host, "--directory", scratch.path])).code, 0);
  await make("127.0.0.1,localhost");
  const [port, httpPort] = freePorts(2) as [number, number];
  const server = new ServerProcess([
    ...["--port", `${port}`, "--http-port", `${httpPort}`, "--storage-path", at("data"), "--partitions", "4"],
    ...["--http-certificate", at("127.0.0.1.pem"), "--http-key", at("127.0.0.1.key")],
  ]);
  try {
    await server.serving();
    const authority = Deno.readTextFileSync(at("authority.pem"));
    await using client = await Client.connect(`127.0.0.1:${port}`);
    await client.set("k", "v", { w: 1 });

    const ask = async (path: string) => {
      using http = Deno.createHttpClient({ caCerts: [authority] });
      const response = await fetch(`https://127.0.0.1:${httpPort}${path}`, { client: http });
      return { status: response.status, text: await response.text() };
    };
    assertEquals((await ask("/readyz")).status, 200);
    assertMatch((await ask("/metrics")).text, /^denamo_keys 1$/m);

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
