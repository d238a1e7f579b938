/**
 * `import --if-absent` must restore missing keys without overwriting anything that the application has written, even if
 * the application writes concurrently.
 */

import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Stage } from "../helpers/stage.ts";
import { onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

const IMPORT = ["import", "keys", "--if-absent"];
const lineOf = (key: string, ...values: object[]) => JSON.stringify({ key, values });

async function denamo(stage: Stage, words: string[], lines: string[] = [], alter?: (client: Client) => void) {
  const cli = new CliWorld({
    files: { keys: lines.join("\n") },
    environment: stage.world.environment("cli"),
  });
  const client = await stage.cluster.connect({ to: [0] });
  alter?.(client);
  cli.connect = () => Promise.resolve(client);
  return Object.assign(cli, { code: await run(words, cli) });
}

Deno.test("import --if-absent keeps types and expiry, skips existing keys, lists siblings, and can be repeated", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    for (const key of ["deleted", "set", "resolved"]) await client.set(key, "new", { w: 3 });
    await client.put("put", "new", { w: 3 });
    await client.set("expired", "new", { ttlMs: 10 });
    await client.delete("deleted");
    await stage.sleep(100);
    const [old, nowMs] = [{ value: "old" }, Math.floor(stage.world.wall())];
    const missing = [
      lineOf("deleted", { value: "<p>", expiresMs: nowMs + 3_600_000, contentType: "text/html" }),
      lineOf("expired", { zset: [["ann", 1.5]] }),
      JSON.stringify({ database: 3, key: "set", values: [old] }),
      JSON.stringify({
        database: 16,
        key: "set",
        values: [{ value: '{"token":1,"holder":null,"endsMs":0}' }],
      }),
    ];
    const lines = [
      lineOf("siblings", old, { value: "other" }),
      lineOf("hidden", old, { deleted: true }),
      lineOf("over", { ...old, expiresMs: nowMs - 1_000 }),
      lineOf("resolved", old, { value: "other" }),
      lineOf("set", old),
      lineOf("put", old),
      ...missing,
    ];
    for (const keys of [4, 0]) {
      const { code, stdout, stderr } = await denamo(stage, IMPORT, lines);
      assertEquals(code, 8, stderr);
      assertEquals(JSON.parse(stdout), {
        lines: 10,
        keys,
        values: keys,
        expired: 1,
        skipped: 7 - keys,
        notCopied: 2,
      });
      const listed = stderr.trimEnd().split("\n").map((line) => JSON.parse(line).notCopied);
      assertEquals(listed.map(({ line, key }) => [line, key]), [[1, "siblings"], [2, "hidden"]]);
    }
    const kept = ["set", "put", "resolved"].map((key) => lineOf(key, { value: "new" }));
    const { stdout } = await denamo(stage, ["export"]);
    assertEquals(stdout.trimEnd().split("\n").sort(), [...missing, ...kept].sort());
  }));

/** Lets a `SET` or an increment race with the import of each key. Returns the number of writes that were lost. */
async function race(stage: Stage, prefix: string, plant?: (client: Client) => void): Promise<number> {
  const application = await stage.cluster.connect();
  const keys = Array.from({ length: 32 }, (_, n) => `${prefix}${n}`);
  const connections = await Promise.all(keys.map((_, n) => redisAt(stage, n % 3)));
  for (const key of keys) await application.compareAndSet(key, null); // the leaders take their terms
  const write = async (key: string, n: number) => {
    await stage.sleep(n / 2);
    if (n % 2) return String(await application.increment(key, 1));
    assertEquals(await connections[n]!.pipeline([`SET ${key} new`]), ["OK"]);
    return "new";
  };
  let writes: Promise<string>[] = [];
  const { code, stdout } = await denamo(
    stage,
    IMPORT,
    keys.map((key) => lineOf(key, { value: "100" })),
    (client) => {
      plant?.(client);
      writes = keys.map(write);
      const create = client.compareAndSet.bind(client);
      client.compareAndSet = (...call) => stage.sleep(8).then(() => create(...call));
    },
  );
  const { skipped } = JSON.parse(stdout);
  assert(code === 0 && skipped > 0 && skipped < keys.length, `there was no race: ${stdout}`);
  const written = await Promise.all(writes);
  const found = await Promise.all(keys.map((key) => application.get(key, { r: 3 })));
  return found.filter((result, n) => result.texts().join() !== written[n]).length;
}

Deno.test("import --if-absent overwrites no racing Redis or atomic write; a planted bug that reads and then writes is caught", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    assertEquals(await race(stage, "original"), 0);
    const lost = await race(stage, "planted", (client) =>
      Object.assign(client, {
        async compareAndSet(key: Uint8Array, value: Uint8Array) {
          const isWritten = (await client.get(key)).values.length === 0;
          if (isWritten) await client.set(key, value);
          return { isWritten };
        },
      }));
    assert(lost > 0);
  }));
