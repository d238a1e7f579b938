/**
 * Tests that the commands that a new user runs first work with Deno's Windows build, under Wine. NTFS and the socket
 * implementation of Windows are not covered, because Wine has neither.
 */

import { existsSync } from "node:fs";
import { Client } from "../../../../mod.ts";
import { type EngineName, ENGINES } from "../../../../storage/engine/engines.ts";
import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { freePorts, type Running, until } from "../../helpers/harness.ts";
import { lockCpu, lockDemoPorts } from "../../helpers/locks.ts";
import { HAS_WINE, windowsPath, Wine } from "../../helpers/wine.ts";

/** The arguments of `deno` that run denamo without the task runner, so that signals reach denamo itself. */
const DENAMO = ["run", "-q", "-P", "--no-prompt", "cli/main.ts"];
const LONG_TIMEOUT = { timeoutMs: 60_000 };
const KEYS = Array.from({ length: 16 }, (_, index) => `key ${index}`);
const VALUE_BYTES = 512 * 1024;
/** Every engine compacts before the keys have been overwritten this often. */
const MAX_ROUNDS = 60;

Deno.test("denamo works on Windows, with spaces in its paths", { ignore: !HAS_WINE }, async (t) => {
  await using wine = new Wine();
  await wine.install();

  await t.step("the release's smoke test passes: learn, demo, and three ports with TLS", async () => {
    const denamo = ["deno", "run", "-A", windowsPath(`${wine.checkout}/cli/main.ts`)];
    const smoke = ["run", "-A", "--config", "deno.json", "tests/real_processes/helpers/smoke.ts"];
    using _lock = await lockDemoPorts();
    assertMatch(await wine.deno(...smoke, ...denamo), /has passed the smoke test/);
    assertEquals(await wine.countProcesses(), 0);
  });

  await t.step("the tasks learn and playground work", async () => {
    assertMatch(await wine.deno("task", "learn"), /conflict/);
    const [, page] = /^Open (.*) in a browser/.exec(await wine.deno("task", "playground"))!;
    assertMatch(Deno.readTextFileSync(wine.linuxPath(page!)), /id="worker">var Deno/);
  });

  await t.step(
    "five nodes start, and Ctrl-C stops them gracefully and removes the data",
    async () => {
      using _lock = await lockCpu();
      await using cluster = wine.start(
        ...DENAMO,
        "cluster",
        "-n",
        "5",
        "-p",
        "22001",
        "--log-level",
        "debug",
      );
      for (const node of [1, 2, 3, 4, 5]) {
        await cluster.said(new RegExp(`^127.0.0.1:2200${node} │ denamo: serving`));
      }
      const [, directory] = await cluster.said(/data in (.*Ann Lee.*), removed by Ctrl-C/);
      const state = async () => [await wine.countProcesses(), existsSync(wine.linuxPath(directory!))];
      assertEquals(await state(), [6, true]);
      cluster.signal("SIGINT");
      assertEquals([await cluster.ended, cluster.err], [0, []]);
      await cluster.said(/this node is stopping/);
      assertEquals(await state(), [0, false]);
    },
  );

  await t.step("a killed task cluster leaves no node behind, and its backup can be restored", async () => {
    await using cluster = wine.start("task", "cluster", "-n", "2", "-p", "22101", "--data", "old data");
    const [, port] = await cluster.said(/ set -p (\d+)/);
    await wine.deno("task", "denamo", "set", "-p", port!, "--timeout", "60000", "cart", "a book");
    await wine.deno("task", "denamo", "backup", "--all", "my backups\\all", "-p", port!);
    cluster.signal("SIGKILL");
    await until("the end of all processes", async () => await wine.countProcesses() === 0);

    Deno.removeSync(`${wine.checkout}/old data`, { recursive: true });
    await wine.deno("task", "denamo", "restore", "--all", "my backups\\all");
    await using restored = wine.start("task", "cluster", "-n", "2", "-p", "22101", "--data", "old data");
    const [, newPort] = await restored.said(/ get -p (\d+)/);
    assertEquals(
      await until("a read", () => wine.deno(...DENAMO, "get", "-p", newPort!, "cart")),
      "a book",
    );
  });

  for (const engine of ENGINES) {
    await t.step(
      `${engine} keeps its data through compactions, a kill and a restore`,
      () => tryEngine(wine, engine),
    );
  }
});

async function tryEngine(wine: Wine, engine: EngineName): Promise<void> {
  const [data, backup, restored] = [`${engine} data`, `${engine} backup`, `${engine} restored`];
  const port = String(freePorts(1)[0]);
  const flags = ["--stop-with-input", "-p", port, "--storage-engine", engine, "--memory", "320"];
  const withNode = async <T>(path: string, task: (client: Client, node: Running) => Promise<T>) => {
    await using node = wine.start(...DENAMO, "server", ...flags, "--storage-path", path);
    await node.said(/serving on/);
    await using client = await Client.connect(`127.0.0.1:${port}`);
    const result = await task(client, node);
    const errors = node.err.filter((line) => / ERROR |os error/.test(line));
    assertEquals(errors, []);
    return result; // the node is killed
  };

  const last = await withNode(data, async (client, node) => {
    const value = await overwriteUntilCompacted(client, `${wine.checkout}/${data}/${engine}`, engine);
    await wine.deno(...DENAMO, "backup", backup, "-p", port);
    const writes = KEYS.map((key) => client.set(`another ${key}`, value, LONG_TIMEOUT));
    await Promise.any(writes);
    await node.kill();
    return value;
  });
  const assertKept = async (client: Client) => {
    for (const key of KEYS) assert((await client.get(key, LONG_TIMEOUT)).text() === last, key);
  };
  await withNode(data, assertKept);
  await wine.deno(...DENAMO, "restore", backup, restored);
  await wine.deno(...DENAMO, "storage", "compact", restored);
  await withNode(restored, assertKept);
}

/** Overwrites all keys until the engine has removed a file of data from `directory`. Returns the last value. */
async function overwriteUntilCompacted(
  client: Client,
  directory: string,
  engine: EngineName,
): Promise<string> {
  const suffix = engine === "lsm" ? ".sst" : ".seg";
  const seen = new Set<string>();
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const value = `${round}`.padEnd(VALUE_BYTES, ".");
    for (const key of KEYS) await client.set(key, value, LONG_TIMEOUT);
    for (const { name } of Deno.readDirSync(directory)) if (name.endsWith(suffix)) seen.add(name);
    if (seen.values().some((name) => !existsSync(`${directory}/${name}`))) return value;
  }
  throw new Error(`no compaction has removed any of ${[...seen]}`);
}
