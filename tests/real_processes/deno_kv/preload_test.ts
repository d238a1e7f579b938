/** Runs programs that know nothing of denamo through the preload, in a project that links the checkout. */

import { fileURLToPath } from "node:url";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { denamo, freePorts, ROOT, Running, Scratch } from "../helpers/harness.ts";

const GUEST_BOOK = `
const kv = await Deno.openKv();
const guest = await kv.get(["guests", Deno.args[0]]);
await kv.atomic().check(guest).set(guest.key, { at: new Date() }).sum(["visits"], 1n).commit();
const guests = await Array.fromAsync(kv.list({ prefix: ["guests"] }), ({ key }) => key[1]);
for await (const [visits] of kv.watch([["visits"]])) {
  console.log(guests.join(), "visits:", Number(visits.value.value));
  break;
}
kv.set(["last"], Deno.args[0]); // not awaited, and the database is never closed
`;
const INSPECTION = `
const kv = await Deno.openKv();
console.log((await kv.get(["last"])).value);
console.log(["DENO_KV_ACCESS_TOKEN", "NO_PROXY"].map((name) => Deno.env.get(name)).join());
using file = await Deno.openKv("file.sqlite3");
console.log((await file.get(["last"])).value, Deno.statSync("file.sqlite3").isFile);
await Deno.serve({ port: 0, onListen: ({ port }) => console.log(port) }, () => new Response()).shutdown();
kv.close();
`;
const WORKERS = `
if (!("postMessage" in self)) {
  for (const name of ["without", "with"]) {
    const worker = new Worker(import.meta.url, { type: "module", name });
    console.log((await new Promise((resolve) => worker.onmessage = resolve)).data);
    worker.terminate();
  }
} else {
  if (self.name === "with") await import("@denamo/denamo/kv/preload");
  postMessage(await Deno.openKv().then((kv) => kv.get(["last"])).then(({ value }) => value, String));
}
`;

Deno.test("unmodified programs run through the preload, with a secret, TLS and a restricted user", async (test) => {
  using scratch = new Scratch();
  await using fleet = await Fleet.start({ nodes: 1, isSecured: true });
  const userPath = `${scratch.path}/shop.user`;
  const add = ["user", "add", "shop", userPath, "--prefix", "kv:shop:", "-p", `${fleet.ports[0]}`];
  assertEquals((await denamo(add, "", fleet.security.variables)).code, 0);
  const manifest = { links: [fileURLToPath(ROOT)], imports: { "@denamo/denamo": "jsr:@denamo/denamo" } };
  Deno.writeTextFileSync(`${scratch.path}/deno.json`, JSON.stringify(manifest));
  const command = /deno (run .*--preload \S+) main\.ts/.exec(
    Deno.readTextFileSync(new URL("README.md", ROOT)),
  )![1]!;

  async function run(source: string, more: Record<string, string> = {}, ...args: string[]) {
    Deno.writeTextFileSync(`${scratch.path}/main.ts`, source);
    const variables = {
      DENAMO_KV_URL: fleet.address(0),
      DENAMO_KV_DATABASE: "shop",
      DENAMO_USER_PATH: userPath,
    };
    await using program = new Running({
      args: [...command.split(" "), "main.ts", ...args],
      cwd: scratch.path,
      variables: { ...variables, ...more },
    });
    const code = await program.ended;
    return code === 0 ? program.out : [program.err.join("\n")];
  }

  await test.step("a program keeps its data, and ends without close", async () => {
    assertEquals(await run(GUEST_BOOK, {}, "bob"), ["bob visits: 1"]);
    assertEquals(await run(GUEST_BOOK, {}, "ann"), ["ann,bob visits: 2"]);
  });

  await test.step("the user cannot use another database", async () => {
    assertMatch((await run(GUEST_BOOK, { DENAMO_KV_DATABASE: "shop2" }, "eve"))[0]!, /forbidden/);
  });

  await test.step("no proxy is used, the program keeps its variables, and a path opens a file", async () => {
    using proxy = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const proxied = proxy.accept().then(() => ["the proxy was used"], () => []);
    const url = `http://127.0.0.1:${proxy.addr.port}`;
    const [port] = freePorts(1);
    const variables = {
      HTTP_PROXY: url,
      ALL_PROXY: url,
      NO_PROXY: "other.example",
      DENO_KV_ACCESS_TOKEN: "own",
      DENO_SERVE_ADDRESS: `tcp:127.0.0.1:${port}`,
    };
    const output = await Promise.race([run(INSPECTION, variables), proxied]);
    assertEquals(output, ["ann", "own,other.example", "null true", `${port}`]);
  });

  await test.step("a worker never opens a local file by mistake", async () => {
    const [without, withImport] = await run(WORKERS);
    assertMatch(without!, /import the preload module of denamo/);
    assertEquals(withImport, "ann");
  });
});
