/**
 * Tests the tasks that a new user runs first: `deno task cluster`, `learn`, `install` and `compile`. They must report
 * failures clearly, and `cluster` must leave no node running, however it is terminated.
 */

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { LocalNode } from "../../../cli/common/local_node.ts";
import { HAS_JSR_STD } from "../../../cli/tools/jsr_std.ts";
import {
  denamo,
  denoDir,
  denoRun,
  freePorts,
  isInstalled,
  ROOT,
  Running,
  runs,
  Scratch,
  ServerProcess,
  until,
  VARIABLES,
} from "../helpers/harness.ts";
import { assertServes } from "../helpers/smoke.ts";

/** Run `deno task` with these arguments and additional environment variables. */
async function task(args: string[], variables: Record<string, string> = {}) {
  const { DENORT_BIN: _, ...inherited } = Deno.env.toObject();
  const output = await new Deno.Command(Deno.execPath(), {
    args: ["task", ...args],
    cwd: ROOT,
    env: { ...inherited, ...VARIABLES, ...variables },
    clearEnv: true,
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { code: output.code, said: decoder.decode(output.stdout) + decoder.decode(output.stderr) };
}

/** The ids of the processes whose command line contains the directory, or the directory of one node in it. */
async function processesOf(directory: string, node = ""): Promise<number[]> {
  // Deno reads /proc only if it has all permissions, so a shell does it. The directory is passed as input. As an
  // argument it would be in the command line of the search, which would then find itself.
  const search = new Deno.Command("sh", {
    args: ["-c", "grep -lsF -f - /proc/[0-9]*/cmdline"],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  const input = search.stdin.getWriter();
  await input.write(new TextEncoder().encode(`${directory}/${node}\n`));
  await input.close();
  const { stdout } = await search.output();
  return new TextDecoder().decode(stdout).match(/\d+/g)?.map(Number) ?? [];
}

/** The welcome comes first, and the nodes add only warnings, which a busy machine may cause. */
function assertQuiet({ out }: Running): void {
  assertMatch(out.join("\n"), /^\s*\d nodes are ready/);
  assertEquals(out.filter((line) => /^\S+ │ (?!\S+ WARN )/.test(line)), []);
}

Deno.test("deno task cluster: if no node starts, it shows what the nodes have said", async () => {
  const { code, said } = await task(["cluster", "-n", "1"], { DENAMO_WEIGHT: "0" });
  assertMatch(said, /^127\.0\.0\.1:\d+ │ denamo server: DENAMO_WEIGHT: expected .* no node has started/s);
  assertEquals(code, 1);
});

Deno.test("deno task cluster: if a node's port is taken by another node, waiting for the new node fails with an error", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1) as [number];
  await using other = new ServerProcess(["--port", String(port), "--storage-path", `${scratch.path}/other`]);
  await other.serving();
  const lines: string[] = [];
  const onLine = (line: string) => void lines.push(line);
  const own = new LocalNode({ name: "n1", port, directory: `${scratch.path}/own`, onLine });
  const error = await assertRejects(() => own.ready());
  assertMatch(error.message, /n1 exited with code 1/);
  assertMatch(lines.join(), /the port is in use/);
});

Deno.test("deno task cluster: it starts three nodes that serve, and prints its welcome and no routine lines; Ctrl-C ends them all with exit code 0", async () => {
  await using cluster = new Running({ args: ["task", "cluster"], cwd: ROOT });
  await cluster.said(/3 nodes are ready/);
  const ports = await until("the nodes' addresses", () => {
    const found = cluster.out.map((line) => /^ {2}[ABC] {2}127\.0\.0\.1:(\d+) {2}pid \d+$/.exec(line)?.[1]);
    const known = found.filter((port) => port !== undefined);
    return known.length === 3 ? known.sort() : null;
  });
  const [, directory] = await cluster.said(/data in (\S+), removed by Ctrl-C/);
  assertEquals((await denamo(["set", "-p", ports[0]!, "foo", "bar"])).code, 0);
  assertEquals((await denamo(["get", "-p", ports[2]!, "foo"])).out, "bar");
  await cluster.said(
    new RegExp(` server -p ${ports[2]} --seeds 127.0.0.1:${ports[0]},127.0.0.1:${ports[1]} `),
  );
  assertEquals((await processesOf(directory!)).length, 3);

  cluster.signal("SIGINT");
  assertEquals(await cluster.ended, 0, cluster.err.join("\n"));
  assertEquals(await processesOf(directory!), []);
  assertQuiet(cluster);
  await until("the data to be gone", () => {
    try {
      Deno.statSync(directory!);
      return false;
    } catch (error) {
      return error instanceof Deno.errors.NotFound;
    }
  });
});

Deno.test("deno task cluster: if it is killed, its nodes end, even while they start", async () => {
  using scratch = new Scratch();
  const flags = ["-n", "2", "-p", "21201", "--data", scratch.path];
  await using cluster = new Running({ args: [...denoRun(), "cluster", ...flags] });
  await until("two nodes", async () => (await processesOf(scratch.path)).length === 2);
  await cluster.kill();
  await until("the end of the nodes", async () => (await processesOf(scratch.path)).length === 0);
});

/** The README's way to run Deno. npm may not yet have the version that runs this test. */
const NPX = /npx -y deno@[\d.]+/.exec(Deno.readTextFileSync(new URL("README.md", ROOT)))![0].split(" ");
const NEEDS_NPX = { ignore: !isInstalled("npx") || !isInstalled("ps") };

/** Starts a cluster of one node in a process group of its own. Disposing kills the whole group. */
async function clusterUnder(runner: readonly string[], port: number) {
  const args = [...runner, "task", "cluster", "-n", "1", "-p", `${port}`];
  const running = new Running({ program: "setsid", args, cwd: ROOT });
  const [, directory] = await running.said(/data in (\S+), removed by Ctrl-C/);
  return {
    running,
    async assertStops() {
      await until("the data to be gone", () => !existsSync(directory!));
      assertEquals(await processesOf(directory!), []);
    },
    async [Symbol.asyncDispose]() {
      runs("sh", ["-c", `kill -9 -${running.pid}`]);
      await running.ended;
    },
  };
}

const STOPS = [["deno task", "SIGKILL"], ["npx", "SIGTERM"], ["npx", "SIGKILL"]] as const;
for (const [name, signal] of STOPS) {
  Deno.test(`deno task cluster: ${signal} to ${name} stops the nodes`, NEEDS_NPX, async () => {
    await using cluster = await clusterUnder(name === "npx" ? NPX : [Deno.execPath()], 21401);
    cluster.running.signal(signal);
    await cluster.assertStops();
  });
}

Deno.test(
  "deno task cluster: without a terminal, it outlives a hangup that ends npx",
  NEEDS_NPX,
  async () => {
    await using kept = await clusterUnder(NPX, 21401);
    const [, port] = await kept.running.said(/ set -p (\d+)/);
    Deno.kill(-kept.running.pid, "SIGHUP");
    await until("the end of npx", () => !kept.running.alive);
    // Another cluster starts and notices the end of its npx. By then the first one would have noticed, too.
    await using other = await clusterUnder(NPX, 21411);
    other.running.signal("SIGTERM");
    await other.assertStops();
    assertEquals((await denamo(["set", "-p", port!, "foo", "bar"])).code, 0);
    Deno.kill(-kept.running.pid, "SIGTERM");
    await kept.assertStops();
  },
);

Deno.test("deno task cluster: after a hangup, it still stops with deno task", NEEDS_NPX, async () => {
  await using cluster = await clusterUnder([Deno.execPath()], 21401);
  const [, port] = await cluster.running.said(/ set -p (\d+)/);
  Deno.kill(-cluster.running.pid, "SIGHUP");
  assertEquals((await denamo(["set", "-p", port!, "foo", "bar"])).code, 0);
  cluster.running.signal("SIGKILL");
  await cluster.assertStops();
});

Deno.test("deno task cluster: it names a frozen node for which it waits, and ends well without its directory", async () => {
  await using cluster = new Running({ args: ["task", "cluster", "-n", "1", "-p", "21301"], cwd: ROOT });
  const [, directory] = await cluster.said(/data in (\S+), removed by Ctrl-C/);
  const [, pid] = await cluster.said(/kill -9 (\d+)/);
  Deno.kill(Number(pid), "SIGSTOP");
  Deno.removeSync(directory!, { recursive: true });
  cluster.signal("SIGINT");
  await cluster.said(/^Waiting for 127\.0\.0\.1:\d+ to stop/);
  cluster.signal("SIGINT");
  assertEquals(await cluster.ended, 0, cluster.err.join("\n"));
  assertEquals(await processesOf(directory!), []);
});

Deno.test("deno task learn: its list ends with commands that work in a checkout", async () => {
  const { code, said } = await task(["learn"]);
  assertEquals(code, 0, said);
  assertMatch(said, /^(npx -y deno\S+|deno) task denamo learn quorum +runs one of them$/m);
});

Deno.test("cluster and demo say so if the system's temporary directory is missing", async () => {
  for (const name of ["cluster", "demo"]) {
    const { code, said } = await task([name], { TMPDIR: "/nonexistent" });
    assertEquals(code, 1, said);
    assertMatch(said, /cannot write to the temporary directory, so check TMPDIR: .*\n$/);
  }
});

Deno.test("deno task cluster: its temporary directory is not deleted while another node still uses it", async () => {
  const [port] = freePorts(1) as [number];
  using _taken = Deno.listen({ hostname: "127.0.0.1", port });
  const args = ["task", "cluster", "--nodes", "1", "--port", String(port)];
  await using cluster = new Running({ args, cwd: ROOT });
  const [, directory] = await cluster.said(/data in (\S+), removed by Ctrl-C/);
  await using own = new ServerProcess(["--port", "0", "--storage-path", `${directory}/own`]);
  await own.serving();
  cluster.signal("SIGINT");
  assertEquals(await cluster.ended, 0, cluster.err.join("\n"));
  await cluster.said(
    new RegExp(`^These ports were skipped .* in use, perhaps by another cluster: ${port}\\b`),
  );
  assertMatch(cluster.err.join("\n"), /another node still uses .* so its data is kept/);
  assert(Deno.statSync(`${directory}/own`).isDirectory);
  own.signal("SIGTERM");
  await own.ended;
  Deno.removeSync(directory!, { recursive: true });
});

Deno.test("deno task cluster: --port shifts the Redis and HTTP ports by the same offset as the node's own port", async () => {
  await using cluster = new Running({ args: ["task", "cluster", "-n", "1", "-p", "21001"], cwd: ROOT });
  // The launcher skips ports that are in use, so the last digit may differ.
  const [, redis] = await cluster.said(/ports for Redis clients: (\d+)/);
  const [, dashboard] = await cluster.said(/dashboard at (\S+)/);
  const health = await fetch(`${dashboard}/healthz`);
  await health.body?.cancel();
  cluster.signal("SIGINT");
  assertEquals([await cluster.ended, health.status], [0, 200]);
  assertMatch(`${redis} ${dashboard}`, /^2438\d http:.*:2608\d$/);
});

Deno.test("deno task cluster: it exits when its last node has died, and prints a command that restarts the cluster with the same data", async () => {
  await using cluster = new Running({ args: ["task", "cluster", "-n", "2", "-p", "21101"], cwd: ROOT });
  const [, directory] = await cluster.said(/data in (\S+), removed/);
  const [, port] = await cluster.said(/ set -p (\d+)/);
  assertEquals((await denamo(["put", "-p", port!, "-k", "foo", "-v", "bar"])).code, 0);
  const [first, second] = await processesOf(directory!);
  Deno.kill(first!, "SIGKILL");
  await until("the end of one node", () => /:\d+ exited with code 137/.test(cluster.err.join()));
  assertEquals([cluster.alive, await processesOf(directory!)], [true, [second]]);
  Deno.kill(second!, "SIGKILL");
  await until("the end of the launcher", () => !cluster.alive);
  assertEquals(await cluster.ended, 1);

  const [, flags] = /all its nodes have exited; .* cluster (.*)/.exec(cluster.err.join("\n"))!;
  await using again = new Running({ args: ["task", "cluster", ...flags!.split(" ")], cwd: ROOT });
  const [, newPort] = await again.said(/ get -p (\d+)/);
  await until(
    "the value",
    async () => (await denamo(["get", "-p", newPort!, "foo"])).out === "bar",
  );
  again.signal("SIGINT");
  assertEquals(await again.ended, 0);
  assert(!again.err.join().includes("have exited"));
  assertQuiet(again);
  Deno.removeSync(directory!, { recursive: true });
});

Deno.test("deno task cluster: if one node was removed from the cluster, the others keep running", async () => {
  using scratch = new Scratch();
  const args = ["task", "cluster", "-p", "23201", "--data", scratch.path];
  await using first = new Running({ args, cwd: ROOT });
  const [, port] = await first.said(/ set -p (\d+)/);
  const [, removed] = await first.said(/To kill ([\d.:]+)/);
  const [, pid] = await first.said(new RegExp(`^ {2}[BC] {2}${removed} {2}pid (\\d+)$`));
  await first.said(new RegExp(`^ {2}kill -9 ${pid}$`));
  assertEquals(await processesOf(scratch.path, "n3"), [Number(pid)]);
  Deno.kill(Number(pid), "SIGKILL");
  const removal = ["force-remove", removed!, "--alive", "--yes", "--wait", "-p", port!];
  await until("the removal", async () => (await denamo(removal)).code === 0);
  first.signal("SIGINT");
  await first.ended;

  await using again = new Running({ args, cwd: ROOT });
  await again.said(/2 nodes are ready/);
  await again.said(/--storage-path \S+\/n2\b/);
  await again.said(/^127\.0\.0\.1:\d+ │ .* was removed/); // the lines of a node begin with its name
  await until("the reason", () => /:\d+ exited with code 9: this node was removed/.test(again.err.join()));
  const [, newPort] = await again.said(/ set -p (\d+)/);
  assertEquals((await denamo(["put", "-p", newPort!, "-k", "foo", "-v", "bar"])).code, 0);
  again.signal("SIGINT");
  await again.ended;
});

Deno.test("deno task cluster: it warns if it uses ephemeral ports (32768 and above), and quotes the data directory in the commands that it prints", async () => {
  using scratch = new Scratch();
  const directory = `${scratch.path}/my data`;
  const args = ["task", "cluster", "-n", "1", "-p", "29500", "--data", directory];
  await using cluster = new Running({ args, cwd: ROOT });
  await cluster.said(/ports from 32768 up/);
  await cluster.said(/--storage-path "\S+my data\/n1" /);
  Deno.kill((await processesOf(directory))[0]!, "SIGKILL");
  await cluster.ended;
  assertMatch(cluster.err.join("\n"), /To start them again: .* --data "\S+my data"$/m);
});

Deno.test("deno task install: its denamo serves all three ports for a user with an empty home and no network", async () => {
  using scratch = new Scratch();
  const installed = await task(["install"], { DENO_INSTALL_ROOT: scratch.path });
  assertEquals(installed.code, 0, installed.said);
  assertMatch(installed.said, /^Installed denamo in /m);
  const variables = {
    ...VARIABLES,
    HOME: scratch.path,
    PATH: dirname(Deno.execPath()), // the installed script starts `deno`
    HTTPS_PROXY: "http://127.0.0.1:9",
    // After `deno task jsr-std`, the command needs Deno's cache: the task stores only npm packages.
    ...HAS_JSR_STD && { DENO_DIR: await denoDir(), JSR_URL: Deno.env.get("JSR_URL") ?? "" },
  };
  const env = ["env", "-i", ...Object.entries(variables).map((pair) => pair.join("="))];
  await assertServes([...env, `${scratch.path}/bin/denamo`]);
});

Deno.test("deno task compile: if the runtime cannot be downloaded, it fails and says what to do", async () => {
  // The cache has no runtimes, and no proxy runs at the given address.
  using scratch = new Scratch();
  const cache = await denoDir();
  for (const { name } of Deno.readDirSync(cache)) {
    if (name !== "dl") Deno.symlinkSync(`${cache}/${name}`, `${scratch.path}/${name}`);
  }
  const nowhere = "http://127.0.0.1:9";
  const variables = { HTTP_PROXY: nowhere, HTTPS_PROXY: nowhere, https_proxy: nowhere, NO_PROXY: "" };
  const { code, said } = await task(["compile"], { ...variables, DENO_DIR: scratch.path });
  assert(code !== 0);
  assertMatch(said, /dist\/denamo was not made: \S+denort-\S+\.zip could not be downloaded/);
  assertMatch(said, /DENORT_BIN=\/path\/to\/denort/);
});
