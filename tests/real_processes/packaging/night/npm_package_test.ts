/**
 * Builds the client's npm package, and installs it in an empty directory. The client must work in Node.js as ESM and as
 * CommonJS, bundled or not, and must fail over when a cluster node is killed.
 */

import { buildPackage } from "../../../../cli/tools/npm.ts";
import { assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import type { ConnectOptions } from "../../../../net/api/client_mod.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, newSecret, outputOf, ROOT, Running, Scratch } from "../../helpers/harness.ts";

const SECRET = newSecret().slice(0, 40);

/** Makes all calls. Then it writes keys, until it has written 100 since the test typed a line. */
const PROGRAM = `
import assert from "node:assert/strict";
import { Client, type ConnectOptions, DenamoError } from "@denamo/client";

/** Repeat a call until it succeeds: nodes may be slow on a busy machine, and one of them is killed. */
async function withRetries<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
    }
  }
}

const [addresses, options]: [string[], ConnectOptions] = JSON.parse(process.argv[2]!);
const client = await withRetries(() => Client.connect(addresses, options));

const megabyte = new Uint8Array(2 ** 20).map((_, at) => at % 251);
await withRetries(() => client.set("big", megabyte));
assert.deepEqual((await withRetries(() => client.get("big"))).bytes(), megabyte);
await withRetries(() => client.set("big", { name: "Ann" }));
const named = await withRetries(() => client.get<{ name: string }>("big"));
assert.equal(named.json(([latest]) => latest)?.name, "Ann");
await withRetries(() => client.delete("big"));
await withRetries(() => client.set("cart", "book"));
const addPen = (cart?: string) => cart!.slice(0, 4) + ", pen";
await withRetries(() => client.update<string>("cart", addPen, { merge: ([latest]) => latest }));
const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const found = await withRetries(() => client.get("cart", { trace }));
assert.equal(found.text(([latest]) => latest), "book, pen");
// @ts-expect-error: a text is not a number
const wrong: number | undefined = found.text(([latest]) => latest);
const keys = new Set<string>();
await withRetries(async () => {
  for await (const key of client.keys()) keys.add(key);
});
assert.deepEqual([...keys], ["cart"]);

{
  await using lock = await withRetries(() => client.lock("lock", { ttlMs: 20_000 }));
  assert.ok(lock.token >= 1 && !lock.signal.aborted);
  const taken = await withRetries(() => client.compareAndSet("cart", "mine"));
  assert.equal(taken.isWritten || taken.current.text(([latest]) => latest), "book, pen");
}

if (options.secrets) {
  const { authority } = await withRetries(() => client.admin("users", {}));
  const ann = { name: "ann", password: "Pz5uE0wNk8TbQ3rXh6LmV9cJ" };
  const rights = { role: "read", prefixes: [] } as const;
  const added = await client.admin("changeUser", { ...ann, rights }, { timeoutMs: 30_000 });
  assert.deepEqual(added, { ok: true });
  const user = { user: ann.name, password: ann.password, authority: authority! };
  const url = "denamo://ann:" + ann.password + "@" + addresses + "?authority=" + encodeURIComponent(authority!);
  const reader = await withRetries(() => Client.connect(url));
  assert.equal((await withRetries(() => reader.get("cart"))).text(([latest]) => latest), "book, pen");
  await assert.rejects(reader.set("cart", ""), { name: "DenamoError", code: "forbidden" });
  await reader.close();
  await assert.rejects(Client.connect(addresses, { ...user, password: "guess" }), /the password of user ann/);
}

console.log("ready");
let left = Infinity;
process.stdin.once("data", () => {
  left = 100;
  process.stdin.destroy();
});
for (let n = 0; left > 0; n++, left--) await withRetries(() => client.set("key " + n, "value"));
await client.close();
console.log("closed");
`;

/** For `tsc --module commonjs`, with the default target. Node would print a warning for the signal. */
const COMMON_JS = `
import { BatchError, Client, DenamoError } from "@denamo/client";

async function main() {
  const client = await Client.connect(process.argv[2]);
  const options = { signal: new AbortController().signal, timeoutMs: 30_000 };
  await Promise.all(Array.from({ length: 30 }, (_, n) => client.set("number " + n, { n }, options)));
  const [found] = await client.getMany<{ n: number }>(["number 7"], options);
  // @ts-expect-error: a number is not a text
  const wrong: string = found.json()!.n;
  console.log(wrong, BatchError.prototype instanceof DenamoError);
  await client.close();
}
main();
`;

/** Jest runs this with classes of its own, so the errors and buffers of Node are no instances of them. */
const JEST = `
const { Client, DenamoError } = require("@denamo/client");
const { once } = require("node:events");
const { createServer } = require("node:net");
const [addresses, options] = require("./input.json");

afterEach(() => jest.useRealTimers());

test("values come back", async () => {
  const client = await Client.connect(addresses, options);
  const longTimeout = { timeoutMs: 30_000 };
  await client.setMany([["json", { a: [1] }], [Buffer.from("bytes"), Buffer.of(255)]], longTimeout);
  const [json, bytes] = await client.getMany(["json", "bytes"], longTimeout);
  expect([json.json(), [...bytes.bytes()]]).toStrictEqual([{ a: [1] }, [255]]);
  await client.close();
}, 90_000);

test("a refused connection is an error of denamo", async () => {
  const error = await Client.connect(addresses[0], options).catch((error) => error);
  expect(error).toBeInstanceOf(DenamoError);
  expect(error.message).toMatch(/ECONNREFUSED/);
}, 90_000);

test("with fake timers, the client connects to a host name, makes calls and closes", async () => {
  jest.useFakeTimers();
  const named = addresses.map((address) => address.replace("127.0.0.1", "localhost"));
  const client = await Client.connect(named, options);
  await client.set("fake timers", "work", { timeoutMs: 30_000 });
  expect((await client.get("fake timers", { timeoutMs: 30_000 })).text()).toBe("work");
  await client.close();
}, 90_000);

test("with fake timers, a connection attempt to a silent server times out", async () => {
  jest.useFakeTimers();
  const server = createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
  await once(server.unref(), "listening");
  const connecting = Client.connect("127.0.0.1:" + server.address().port, { ...options, timeoutMs: 500 });
  await expect(connecting).rejects.toBeInstanceOf(DenamoError);
  server.close();
}, 90_000);

test("with fake timers, a call that cannot succeed times out", async () => {
  jest.useFakeTimers();
  const client = await Client.connect(addresses, options);
  const lock = await client.lock("held", { ttlMs: 60_000, timeoutMs: 30_000 });
  await expect(client.lock("held", { timeoutMs: 500 })).rejects.toBeInstanceOf(DenamoError);
  await lock.release();
  await client.close();
}, 90_000);
`;

/** Runs with and without a bundler. It both imports and requires the package, and must get the same classes. */
const MIXED = `
import { Client } from "@denamo/client";
import required from "./required.cjs";

Client.connect(...JSON.parse(process.argv[2])).then(async (client) => {
  const cart = await client.get("cart", { timeoutMs: 30_000 });
  console.log(cart.text(([latest]) => latest), client instanceof required.Client);
  await client.close();
});
`;

Deno.test({
  name:
    "npm: a program in Node uses the client as ESM and as CommonJS, bundled or not, and goes on when a node is killed",
  ignore: !isInstalled("node") || !isInstalled("npm"),
  async fn(t) {
    using scratch = new Scratch();
    const folder = scratch.path;
    await buildPackage(`${folder}/package`);
    const packed = (await outputOf(folder, "npm", "pack", "--silent", "./package")).trim();
    Deno.writeTextFileSync(`${folder}/package.json`, '{ "type": "module" }');
    const tools = ["typescript@7.1.2", "@types/node@26.6.13", "jest@30.5.2", "esbuild@0.28.2"];
    await outputOf(folder, "npm", "install", "--no-audit", "--no-fund", `./${packed}`, ...tools);
    Deno.writeTextFileSync(`${folder}/program.ts`, PROGRAM);
    const options = ["--strict", "--target", "es2022", "--module", "nodenext", "--types", "node"];
    // This leaves out only TypeScript's own declarations, whose check takes half of the time.
    const tsc = [`${folder}/node_modules/typescript/bin/tsc`, "--skipDefaultLibCheck"];
    await outputOf(folder, "node", ...tsc, ...options, "program.ts");
    const common = `${folder}/common`;
    Deno.mkdirSync(common);
    const files = { "package.json": "{}", "main.ts": COMMON_JS, "client.test.js": JEST };
    for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(`${common}/${name}`, text);
    await outputOf(common, "node", ...tsc, "--module", "commonjs", "--types", "node", "main.ts");
    // The declarations must also compile with TypeScript's defaults, which load no types of Node.
    Deno.writeTextFileSync(`${common}/bare.ts`, 'export { Client } from "@denamo/client";');
    await outputOf(common, "node", ...tsc, "--noEmit", "bare.ts");

    using bundles = new Scratch(); // has no node_modules
    Deno.writeTextFileSync(`${folder}/mixed.js`, MIXED);
    Deno.writeTextFileSync(`${folder}/required.cjs`, 'exports.Client = require("@denamo/client").Client;');
    const bundled = { esm: `${bundles.path}/mixed.mjs`, cjs: `${bundles.path}/mixed.cjs` };
    for (const [format, path] of Object.entries(bundled)) {
      const flags = ["--bundle", "--platform=node", `--format=${format}`, `--outfile=${path}`];
      await outputOf(folder, `${folder}/node_modules/.bin/esbuild`, "mixed.js", ...flags);
    }

    const secretPath = `${folder}/secret`;
    Deno.writeTextFileSync(secretPath, SECRET, { mode: 0o600 });
    const clusters: [string, string[], ConnectOptions][] = [
      ["without a secret", [], {}],
      ["with a secret", ["--secret-path", secretPath], { secrets: [SECRET] }],
    ];
    for (const [name, flags, connect] of clusters) {
      await t.step(`a cluster ${name}`, async () => {
        await using fleet = await Fleet.start({ flags: ["--partitions", "8", ...flags], connect });
        const input = JSON.stringify([fleet.addresses(), connect]);
        await using program = new Running({ program: "node", args: ["program.js", input], cwd: folder });
        await program.said(/^ready$/);
        await fleet.kill(0);
        await program.type("a node was killed");
        assertEquals([await program.ended, program.out, program.err], [0, ["ready", "closed"], []]);
        for (const path of ["mixed.js", ...Object.values(bundled)]) {
          assertEquals(await outputOf(folder, "node", path, input), "book, pen true\n");
        }

        if (connect.secrets) {
          Deno.writeTextFileSync(`${common}/input.json`, input);
          return void await outputOf(common, "node", "../node_modules/jest/bin/jest.js");
        }
        await using compiled = new Running({
          program: "node",
          args: ["main.js", fleet.address(1)],
          cwd: common,
        });
        assertEquals([await compiled.ended, compiled.out, compiled.err], [0, ["7 true"], []]);
        const readme = Deno.readTextFileSync(new URL("net/api/NPM.md", ROOT));
        const [, example] = /```js ignore\n([^]*?)```/.exec(readme)!;
        assertMatch(example!, /localhost/);
        Deno.writeTextFileSync(`${folder}/example.js`, example!.replace("localhost", fleet.address(1)));
        assertEquals(await outputOf(folder, "node", "example.js"), "{ user: 'ann' }\n");
      });
    }
  },
});
