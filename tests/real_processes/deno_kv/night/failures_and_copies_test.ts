/** Deno KV databases on real nodes that are killed, exported and restored. */

import { fileURLToPath } from "node:url";
import { openKv } from "../../../../net/deno_kv/runtime/mod.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { denamo, denoRun, ROOT, Running, Scratch, until } from "../../helpers/harness.ts";
import { ACCOUNTS, BALANCE, type BankReport } from "./bank_program.ts";

const NAMES = ["ann", "bob"];

Deno.test("two programs race while each node is killed in turn, and all totals are right", async (test) => {
  await using fleet = await Fleet.start();
  await using stack = new AsyncDisposableStack();
  await using kv = await openKv(fleet.addresses());
  const setUp = kv.atomic().sum(["sums"], 0n).sum(["transfers"], 0n);
  for (let at = 0; at < ACCOUNTS; at++) setUp.set(["accounts", at], BALANCE);
  for (const name of NAMES) setUp.sum(["ownSums", name], 0n).set(["ownUpdates", name], 0);
  await setUp.commit();
  const count = async (...key: string[]) => Number((await kv.get(key)).value!.valueOf());
  const preload = fileURLToPath(new URL("net/deno_kv/runtime/preload.ts", ROOT));
  const args = denoRun(import.meta.resolve("./bank_program.ts")).toSpliced(
    1,
    0,
    "--unstable-kv",
    "--preload",
    preload,
  );
  const variables = { DENAMO_KV_URL: fleet.addresses().join() };
  const programs = NAMES.map((name) => stack.use(new Running({ args: [...args, name], variables })));

  async function awaitProgress(): Promise<void> {
    for (const key of [["transfers"], ["sums"], ...NAMES.map((name) => ["ownUpdates", name])]) {
      const goal = await count(...key) + 10;
      await until(
        `${key} to grow`,
        async () => programs.some(({ alive }) => !alive) || await count(...key) >= goal,
      );
    }
    assert(programs.every(({ alive }) => alive), programs.flatMap(({ err }) => err).join("\n"));
  }

  for (const place of [0, 1, 2]) {
    await awaitProgress();
    await fleet.kill(place);
    await awaitProgress();
    await fleet.boot(place);
    await fleet.whole();
  }
  const reports = await Promise.all(programs.map(async (program): Promise<BankReport> => {
    await program.type("");
    assertEquals(await program.ended, 0, program.err.join("\n"));
    return JSON.parse(program.out[0]!);
  }));
  await test.step(JSON.stringify(reports), async () => {
    for (const kind of ["transfers", "sums"] as const) {
      const extra = await count(kind) - reports[0]![kind].done - reports[1]![kind].done;
      assert(
        extra >= 0 && extra <= reports[0]![kind].unknown + reports[1]![kind].unknown,
        `${kind}: ${extra}`,
      );
    }
    for (const [at, name] of NAMES.entries()) {
      for (const kind of ["ownSums", "ownUpdates"] as const) {
        assertEquals(reports[at]![kind], { done: await count(kind, name), unknown: 0 });
      }
    }
    const balances = await Array.fromAsync(kv.list<number>({ prefix: ["accounts"] }), ({ value }) => value);
    assertEquals(balances.reduce((a, b) => a + b), ACCOUNTS * BALANCE);
  });
});

/** Returns all entries with their versionstamps, and the expiry times. */
async function contentsOf(fleet: Fleet): Promise<unknown[]> {
  await using client = await fleet.connect(0);
  await using kv = await openKv(client);
  return [
    await Array.fromAsync(kv.list({ prefix: [] }), (entry) => Deno.inspect(entry)),
    await Array.fromAsync(client.list({ prefix: "kv:default:" }), ({ expiresMs }) => expiresMs),
  ];
}

Deno.test("an export and a backup keep a database whole, with its versionstamps and expiry times", async () => {
  using scratch = new Scratch();
  await using source = await Fleet.start({ nodes: 1 });
  await using kv = await openKv(source.addresses());
  for (const first of ["a}", "a\0", Uint8Array.of(0xff, 0), -1n, 0.5, true]) {
    const commit = kv.atomic().sum([first], 7n).set([first, "bytes"], Uint8Array.of(0xff), {
      expireIn: 3_600_000,
    });
    for (let at = 0; at < 100; at++) commit.set([first, at], { at, on: new Date(at) });
    await commit.delete([first, 5]).commit();
  }
  const contents = await contentsOf(source);
  await source.command(0, ["export", `${scratch.path}/keys.jsonl`, "--prefix", "kv:default:"]);
  await source.command(0, ["backup", "--all", `${scratch.path}/backup`]);

  await using imported = await Fleet.start({ nodes: 1 });
  await imported.command(0, ["import", `${scratch.path}/keys.jsonl`]);
  assertEquals(await contentsOf(imported), contents);

  await using restored = new Fleet(1, {});
  assertEquals(
    (await denamo(["restore", "--all", `${scratch.path}/backup`, `${scratch.path}/restored`])).code,
    0,
  );
  const [directory] = Deno.readDirSync(`${scratch.path}/restored`).filter(({ isDirectory }) => isDirectory);
  Deno.renameSync(`${scratch.path}/restored/${directory!.name}`, restored.directory(0));
  await restored.boot(0);
  assertEquals(await contentsOf(restored), contents);
});
