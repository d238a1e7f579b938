/**
 * Follows the tutorial in an empty directory outside the checkout. Its code and commands must work as written; only the
 * port numbers are replaced. The page on CRDTs, which begins with the tutorial's setup, is followed in the same way.
 */

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import toolsJson from "../../deno.json" with { type: "json" };
import { freePorts, outputOf, ROOT, Running, Scratch, until } from "../helpers/harness.ts";

const PAGE = Deno.readTextFileSync(new URL("cli/docs/start/tutorial.md", ROOT));
const FILES = filesOf(PAGE);

/** Maps each file that the page tells the reader to save to the next block of code. */
function filesOf(page: string): Map<string, string> {
  const matches = page.matchAll(/Save\s+this\s+as\s+`(.+?)`[^]*?^```.+\n([^]*?)^```/gm);
  return new Map(Array.from(matches, ([, name, code]) => [name!, code!]));
}

/** Replaces the ports of the tutorial's nodes with those that begin at `firstPort`. */
function withNodePorts(code: string, firstPort: number): string {
  return code.replaceAll(/:300(\d)/g, (_, n) => `:${firstPort + Number(n) - 1}`);
}

/** Creates the tutorial's project next to a link to this checkout, and returns its folder. */
function createProject(parent: string, edit = (code: string) => code): string {
  const folder = `${parent}/shop`;
  Deno.symlinkSync(fileURLToPath(ROOT), `${parent}/denamo`);
  Deno.mkdirSync(folder);
  for (const [name, code] of FILES) Deno.writeTextFileSync(`${folder}/${name}`, edit(code));
  return folder;
}

/** Starts `deno task cluster`. Disposal presses Ctrl-C, and waits until the nodes have stopped. */
async function startCluster(cwd: string, port: number) {
  const task = new Running({ args: ["task", "cluster", "--port", `${port}`], cwd });
  const stop = async () => {
    task.signal("SIGINT");
    await task.ended;
  };
  await task.said(/^Ctrl-C stops/).catch((error) => stop().then(() => Promise.reject(error)));
  return { out: task.out, [Symbol.asyncDispose]: stop };
}

Deno.test("the tutorial shows the code that the examples test", () => {
  assertEquals([...FILES.keys()], ["deno.json", "carts.ts", "shop.ts", "main.ts", "shop_test.ts"]);
  for (const name of ["carts.ts", "shop.ts"]) {
    assert(Deno.readTextFileSync(new URL(`tests/examples/${name}`, ROOT)).includes(FILES.get(name)!), name);
  }
});

Deno.test("the tutorial's tests pass in a project outside the checkout, with the sanitizers on", async () => {
  using scratch = new Scratch();
  const flags = ["-A", "--sanitize-ops", "--sanitize-resources"];
  assertMatch(await outputOf(createProject(scratch.path), Deno.execPath(), "test", ...flags), /2 passed/);
});

Deno.test("the tutorial's shop streams its cart while a node is killed, and outlives its cluster's restart", async () => {
  const [nodePort, shopPort] = freePorts(2) as [number, number];
  using scratch = new Scratch();
  const cwd = createProject(
    scratch.path,
    (code) => withNodePorts(code.replace("8000", `${shopPort}`), nodePort),
  );
  const url = `http://127.0.0.1:${shopPort}/carts/ann`;
  const add = (line: number, body: string) =>
    until("an addition", async () => {
      const response = await fetch(`${url}/${line}`, { method: "PUT", body });
      await response.body?.cancel();
      return response.ok;
    });
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await startCluster(cwd, nodePort));
  stack.use(new Running({ args: ["run", "-A", "main.ts"], cwd }));
  await add(1, "book");

  const events = (await fetch(`${url}/events`)).body!.pipeThrough(new TextDecoderStream()).getReader();
  stack.defer(() => events.cancel());
  assertEquals((await events.read()).value, `${/^data: .*/m.exec(PAGE)![0]}\n\n`);
  Deno.kill(Number(/kill -9 (\d+)/.exec(cluster.out.join("\n"))![1]), "SIGKILL");
  await add(2, "pen");
  assertEquals(JSON.parse((await events.read()).value!.slice("data:".length)), { 1: "book", 2: "pen" });

  await cluster[Symbol.asyncDispose]();
  stack.use(await startCluster(cwd, nodePort));
  await add(3, "ink");
  const cart = await until("the cart", async () => await (await fetch(url)).json());
  assertEquals(cart, { 1: "book", 2: "pen", 3: "ink" });
});

for (const hasTask of [true, false]) {
  Deno.test(`the hints of the cluster task work in a project ${hasTask ? "with" : "without"} a denamo task`, async () => {
    using scratch = new Scratch();
    const cwd = createProject(scratch.path);
    const tasks = { cluster: "deno run -A @denamo/denamo/cli cluster" };
    const manifest = { ...JSON.parse(FILES.get("deno.json")!), ...!hasTask && { tasks } };
    Deno.writeTextFileSync(`${cwd}/deno.json`, JSON.stringify(manifest));
    await using cluster = await startCluster(cwd, freePorts(1)[0]!);
    const hints = cluster.out.filter((line) => / [sg]et -p /.test(line));
    assertEquals(hints.map((hint) => hint.includes("task denamo")), [hasTask, hasTask]);
    const path = `PATH=${dirname(Deno.execPath())}:${Deno.env.get("PATH")}`;
    assertEquals(await outputOf(cwd, "env", path, "sh", "-ec", hints.join("\n")), "OK\nbar");
  });
}

Deno.test("the program on the page about CRDTs prints what its comments say", async () => {
  const files = filesOf(Deno.readTextFileSync(new URL("cli/docs/develop/crdts.md", ROOT)));
  const port = freePorts(1)[0]!;
  using scratch = new Scratch();
  const cwd = createProject(scratch.path);
  for (const [name, code] of files) Deno.writeTextFileSync(`${cwd}/${name}`, withNodePorts(code, port));
  await outputOf(cwd, Deno.execPath(), "add", toolsJson.imports.yjs);
  await using _cluster = await startCluster(cwd, port);
  const comments = files.get("try.ts")!.matchAll(/^console\.log.* \/\/ (.*)/gm);
  assertEquals(
    await outputOf(cwd, Deno.execPath(), "run", "--quiet", "--check", "-A", "try.ts"),
    Array.from(comments, ([, line]) => `${line}\n`).join(""),
  );
});
