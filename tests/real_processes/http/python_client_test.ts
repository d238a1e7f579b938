/**
 * Generates a Python client from the OpenAPI document, and runs the manual's recipes with it against nodes with a
 * cluster secret, users and TLS. The recipes must also work while two of five nodes are down.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, newSecret, outputOf, ROOT, runs, Scratch, until } from "../helpers/harness.ts";

const read = (path: string) => Deno.readTextFileSync(new URL(path, ROOT));
const PAGE = read("cli/docs/develop/python.md");

Deno.test("the manual names the version of the generator that the tests install", () => {
  assert(read(".ci/tools").includes(/pip install (\S+)/.exec(PAGE)![1]!));
});

Deno.test({
  name:
    "a generated Python client puts, gets, lists and increments, and adds to 30 of 30 carts with 2 of 5 nodes down; " +
    "after healing, no item is missing",
  ignore: !runs("python3", ["-c", "import openapi_python_client"]),
  async fn() {
    using scratch = new Scratch();
    const ports = freePorts(5);
    await using fleet = await Fleet.start({
      nodes: 5,
      isSecured: true,
      flags: (place) => ["--http-port", `${ports[place]}`, "--partitions", "16"],
    });
    const { ca, login } = fleet.security;
    const admin = { user: "admin", password: newSecret() };
    const change = {
      name: admin.user,
      password: admin.password,
      rights: { role: "admin", prefixes: [] },
    } as const;
    assertEquals((await (await fleet.door(0)).admin("changeUser", change, { timeoutMs: 30_000 })).ok, true);
    const urls = ports.map((port) => `https://127.0.0.1:${port}`);
    using client = Deno.createHttpClient({ caCerts: [ca] });
    const files = {
      "openapi.json": await (await fetch(`${urls[0]}/v1/openapi.json`, { client })).text(),
      "config.json": '{"post_hooks":[]}', // the default hooks only format the code, and need ruff on the PATH
      "recipes.py": Array.from(PAGE.matchAll(/^```python\n(.*?)^```$/gms), ([, code]) => code).join("\n"),
      "steps.py": read("tests/real_processes/helpers/python_client.py"),
    };
    for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(`${scratch.path}/${name}`, text);
    const python = (...args: string[]) => outputOf(scratch.path, "python3", ...args);
    const run = (step: string, { user, password }: typeof admin = login) =>
      python("steps.py", step, ca, user, password, ...urls);
    const generate = "generate --meta none --path openapi.json --config config.json --fail-on-warning";
    await python("-m", "openapi_python_client", ...generate.split(" "));

    await fleet.whole(({ moves, state }) => moves === null && state === "serving");
    await run("use_calls", admin);
    await run("use_board");
    await run("fill_carts");
    await Promise.all([fleet.kill(3), fleet.kill(4)]);
    await run("add_to_carts");
    await Promise.all([fleet.boot(3), fleet.boot(4)]);
    await fleet.whole(({ hints, state }) => hints.count === 0 && state === "serving");
    await until("carts with all their items", () => run("check_carts"));
    await run("order_once");
  },
});
