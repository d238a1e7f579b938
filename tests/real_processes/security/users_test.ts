/**
 * Tests users, who authenticate with a password instead of the cluster secret. Every node must allow a user exactly
 * what the user's role permits, until the user is removed.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import type { ConnectOptions } from "../../../net/client/client_options.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { denamo, denoRun, freePorts, Running, Scratch, until } from "../helpers/harness.ts";

Deno.test("users: a user can do what the role allows, at every node, until the user is removed", async () => {
  using scratch = new Scratch();
  const secretPath = `${scratch.path}/secret`;
  assertEquals((await denamo(["secret", "new", secretPath])).code, 0);
  const secrets = [Deno.readTextFileSync(secretPath).trim()];
  const ports = freePorts(2) as [number, number];
  const nodes = ports.map((port, index) => {
    const seeds = index === 0 ? [] : ["--seeds", `127.0.0.1:${ports[0]}`];
    const flags = [
      "-p",
      `${port}`,
      "--storage-path",
      `${scratch.path}/${index}`,
      "--partitions",
      "4",
      ...seeds,
    ];
    return new Running({
      args: [...denoRun(), "server", "--stop-with-input", "--secret-path", secretPath, ...flags],
    });
  });
  const [address, other] = ports.map((port) => `127.0.0.1:${port}`) as [string, string];
  /** Run a command of the administrator, who knows the secret. */
  const admin = async (...args: string[]) => {
    const variables = { DENAMO_SECRET_PATH: secretPath };
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: [...denoRun(), ...args, "-p", `${ports[0]}`],
      env: { ...variables, DENO_NO_UPDATE_CHECK: "1", NO_COLOR: "1" },
    }).output();
    const text = new TextDecoder();
    return { code, out: text.decode(stdout), err: text.decode(stderr) };
  };
  try {
    for (const node of nodes) await node.said(/serving on/);
    await using root = await Client.connect(address, { secrets, discover: false });
    await until("two members", async () => (await root.admin("status", {})).alive === 2);

    const withoutSecret = await new Deno.Command(Deno.execPath(), {
      args: [...denoRun(), "status", "-p", `${ports[0]}`],
    }).output();
    assertMatch(new TextDecoder().decode(withoutSecret.stderr), /has a secret .* with --config-path/);

    const file = `${scratch.path}/shop.user`;
    const added = await admin("user", "add", "shop", file, "--role", "write", "--prefix", "cart:");
    assertEquals([added.code, added.err], [0, ""]);
    const credentials: ConnectOptions = JSON.parse(Deno.readTextFileSync(file));
    const shop = await Client.connect(address, credentials);
    await shop.set("cart:7", "book", { w: 1 });
    assertEquals((await shop.get("cart:7", { r: 1 })).text(), "book");
    const { context } = await shop.get("cart:7", { r: 1 });
    const madeUp = context.subarray(0, -8); // a context without the seal of a node
    const forged = await assertRejects(
      () => shop.put("cart:7", "pen", { context: madeUp, w: 1 }),
      DenamoError,
    );
    assertEquals(forged.code, "bad-context");
    await shop.put("cart:7", "pen", { context, w: 1 });
    assertEquals((await shop.get("cart:7", { r: 1 })).texts(), ["pen"]);
    for (const database of [0, 1]) {
      await root.set("{cart}8", "book", { database, w: 2 });
      const [entry] = await Array.fromAsync(root.list({ prefix: "{cart}", database }));
      await root.put("{cart}8", "pen", { context: entry!.context, database, w: 2 });
      assertEquals((await root.get("{cart}8", { database })).texts(), ["pen"]);
      await root.delete("{cart}8", { database });
    }
    const refusal = async (call: Promise<unknown>) => (await assertRejects(() => call, DenamoError)).message;
    assertMatch(await refusal(shop.get("session:7")), /^forbidden: user shop may not read this key/);
    assertMatch(await refusal(shop.delete("session:7")), /^forbidden: user shop may not write this key/);
    assertMatch(await refusal(shop.admin("leave", {})), /forbidden: user shop may not do this/);
    assertEquals((await shop.admin("status", {})).members, 2);
    await root.set("session:7", "ann");
    const keysOf = (client: Client, prefix = "") => Array.fromAsync(client.keys({ prefix }));
    assertEquals((await keysOf(root)).sort(), ["cart:7", "session:7"]);
    assertEquals(await keysOf(shop), ["cart:7"]);
    const exported = await new Deno.Command(Deno.execPath(), {
      args: [...denoRun(), "export", "-p", `${ports[0]}`],
      env: { DENAMO_USER_PATH: file },
    }).output();
    assertEquals([exported.code, JSON.parse(new TextDecoder().decode(exported.stdout)).key], [0, "cart:7"]);
    assertMatch(
      await refusal(keysOf(shop, "session:")),
      /^forbidden: user shop may not read keys with this prefix/,
    );

    await until(
      "the other node knows the user",
      () =>
        Client.connect(other, { ...credentials, discover: false }).then((client) =>
          client.close().then(() => true)
        ),
    );
    const wrong = await assertRejects(() => Client.connect(address, { ...credentials, password: "guess" }));
    assertMatch(wrong.message, /check the name and the password of user shop/);

    const renewed = `${scratch.path}/new.user`;
    assertEquals((await admin("user", "add", "shop", renewed)).code, 1, "the user exists");
    assertEquals((await admin("user", "password", "shop", renewed)).code, 0);
    await until(
      "the old password opens nothing",
      () => Client.connect(address, credentials).then(() => false, () => true),
    );
    await using again = await Client.connect(address, JSON.parse(Deno.readTextFileSync(renewed)));
    await again.set("cart:8", "pen", { w: 1 });

    const listed = JSON.parse((await admin("user", "list")).out);
    assertEquals(listed.users, [{ name: "shop", role: "write", prefixes: ["cart:"] }]);
    assertEquals((await admin("user", "remove", "nobody")).code, 1);
    assertEquals((await admin("user", "remove", "shop")).code, 0);
    await until(
      "the user is out",
      () => shop.get("cart:7", { timeoutMs: 500 }).then(() => false, () => true),
    );
    await assertRejects(() => Client.connect(address, credentials));
    await shop.close();
    const log = nodes[0]!.err.join("\n");
    assert(log.includes("wrong password, or no such user"), log);
    assert(!log.includes(credentials.password!) && !log.includes(secrets[0]!), "the log has a secret");
  } finally {
    for (const node of nodes) await node.kill();
  }
});
