/**
 * Tests unmodified Redis libraries, such as rate limiters and locks, over concurrent connections to three real nodes
 * while one node is killed.
 *
 * Each library has a check, called a trial, such as sixteen concurrent requests against a limit of five. The trials run
 * before the kill, repeatedly during the failover, and afterwards. Before and afterwards, every call must succeed and
 * the result must be exact. During the failover a call may fail, but no limit may be exceeded, no lock may have two
 * holders, and no acknowledged write or invalidation may be lost.
 */

import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet, type FleetOptions } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, ROOT, Running, runs, Scratch, until } from "../../helpers/harness.ts";
import { buildJava, canBuildJava } from "../../helpers/redis_clients/drivers.ts";
import { NODE_PACKAGES, NODE_TRIALS } from "../../helpers/redis_clients/node_trials.ts";
import { PYTHON_IMPORTS, PYTHON_TRIALS } from "../../helpers/redis_clients/python_trials.ts";

/** Each sentinel names itself as the master, so the clients of a program use all nodes. */
const ZONE_PER_NODE: FleetOptions = { flags: (index) => ["--zone", `z${index}`] };
/**
 * All sentinels name the same master. Redisson needs that, because it keeps asking all of them. go-redis follows the
 * one that answers first, and might otherwise never use the node that is killed.
 */
const ONE_ZONE: FleetOptions = {};

/** Returns the number of the node that the first node reports as the master. */
async function findMaster({ redisPorts }: Fleet): Promise<number> {
  const sentinel = new Redis({ port: redisPorts[0]! });
  const address = await sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    .finally(() => sentinel.disconnect());
  return redisPorts.indexOf(Number((address as string[])[1]));
}

/** Returns the libraries from a registry that the page for Redis users lists as working. */
function listedAsWorking(registry: "npm" | "PyPI" | "Go" | "Maven"): string[] {
  const page = Deno.readTextFileSync(new URL("cli/docs/develop/redis-libraries.md", ROOT));
  const section = page.split("## Tested libraries")[1]!.split("\n## ")[0]!;
  const rows = section.split("\n").map((line) => line.split("|")).filter((row) =>
    row[2]?.trim() === registry
  );
  return rows.flatMap((row) => [...row[1]!.matchAll(/`(.+?)`/g)].map((match) => match[1]!)).sort();
}

/** Runs a program of trials, and kills a node that it is using. Returns the libraries that the program has tried. */
async function runTrials(
  program: string,
  args: readonly string[],
  cwd: string,
  zones: FleetOptions = ZONE_PER_NODE,
): Promise<string[]> {
  await using fleet = await Fleet.start({ hasRedis: true, ...zones });
  const ports = fleet.redisPorts;
  await using trials = new Running({ program, args: [...args, ...ports.map(String)], cwd });
  await trials.said(/^ready$/);
  const master = await findMaster(fleet);
  const probe = new Redis({ port: ports[master]! });
  const countCommands = async () =>
    Number(/total_commands_processed:(\d+)/.exec(await probe.info("stats"))![1]);
  let last = await countCommands();
  await until("commands at the node that will be killed", async () => {
    const before = last;
    return !trials.alive || (last = await countCommands()) > before + 1;
  }).finally(() => probe.disconnect());
  await fleet.kill(master);
  await trials.type("a node was killed").catch(() => {}); // the program has failed, and its error is shown below
  await until("the end of the trials", () => !trials.alive);
  assertEquals([await trials.ended, trials.err], [0, []]);
  return trials.out.at(-1)!.split(" ").sort();
}

Deno.test({
  name: "the libraries from npm that the page lists keep their limits and locks while a node is killed",
  ignore: !isInstalled("node") || !isInstalled("npm"),
  async fn() {
    using scratch = new Scratch();
    const cwd = scratch.path;
    Deno.writeTextFileSync(`${cwd}/package.json`, '{ "type": "module" }');
    Deno.writeTextFileSync(`${cwd}/trials.js`, NODE_TRIALS);
    const args = [
      "install",
      "--no-audit",
      "--no-fund",
      "--ignore-scripts",
      "--prefer-offline",
      ...NODE_PACKAGES,
    ];
    const { success, stderr } = await new Deno.Command("npm", { args, cwd }).output();
    assertEquals(success, true, new TextDecoder().decode(stderr));
    assertEquals(await runTrials("node", ["trials.js"], cwd), listedAsWorking("npm"));
  },
});

Deno.test({
  name:
    "the libraries from PyPI that the page lists keep their counts, limits and locks while a node is killed",
  ignore: !runs("python3", ["-c", PYTHON_IMPORTS]),
  async fn() {
    using scratch = new Scratch();
    assertEquals(await runTrials("python3", ["-c", PYTHON_TRIALS], scratch.path), listedAsWorking("PyPI"));
  },
});

Deno.test({
  name: "the job queue for Go that the page lists loses no task while a node is killed",
  ignore: !isInstalled("go"),
  async fn() {
    using scratch = new Scratch();
    const source = fileURLToPath(new URL("../../helpers/redis_clients/asynq", import.meta.url));
    const program = `${scratch.path}/asynq`;
    await outputOf(source, "go", "build", "-buildvcs=false", "-o", program, ".");
    assertEquals(await runTrials(program, [], scratch.path, ONE_ZONE), listedAsWorking("Go"));
  },
});

Deno.test({
  name:
    "the lock from Maven that the page lists has one holder, and wakes its waiters, while a node is killed",
  ignore: !canBuildJava(),
  async fn() {
    using scratch = new Scratch();
    const noWarnings = ["--enable-native-access=ALL-UNNAMED", "-Dslf4j.internal.verbosity=ERROR"];
    const args = [...noWarnings, ...await buildJava("redisson", scratch.path)];
    assertEquals(await runTrials("java", args, scratch.path, ONE_ZONE), listedAsWorking("Maven"));
  },
});
