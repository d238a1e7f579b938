/** Tests of the `storage` commands, on data directories that a real node has written. */

import { crc32c } from "../../storage/util/crc32c.ts";
import { removeDirectory, temporaryDirectory } from "../../net/sockets/real_environment.ts";
import { assert, assertEquals, assertMatch, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { realEnvironment } from "../../net/sockets/real_environment.ts";
import { Client } from "../../net/client/client.ts";
import { Node } from "../../net/server/node.ts";
import { ENGINES, storeDirectory } from "../../storage/engine/engines.ts";
import type { DiskFile, OpenOptions } from "../../storage/env/environment.ts";
import { RealDisk } from "../../storage/env/real/disk.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { openEngine } from "../../storage/open.ts";
import { run } from "../run.ts";
import { CliWorld, type WorldOptions } from "../testing/world.ts";

type Engine = (typeof ENGINES)[number];

/** Run a command line that ends with a path. */
async function denamo(
  line: string,
  path: string,
  options: WorldOptions = {},
): Promise<CliWorld & { code: number }> {
  const world = new CliWorld(options);
  const code = await run([...line.split(" "), path], world);
  return Object.assign(world, { code });
}

/** Real files without syncs and without work on threads, because a simulation cannot wait for a device. */
class UnsyncedDisk extends RealDisk {
  override open(path: string, options?: OpenOptions): DiskFile {
    return Object.assign(super.open(path, options), { sync: () => Promise.resolve() });
  }
  override prefetch(path: string, into: Uint8Array, position: number): Promise<number> {
    using file = this.open(path);
    return Promise.resolve(file.read(into, position));
  }
  override removeInBackground(path: string): Promise<void> {
    return Promise.try(() => this.remove(path));
  }
  override syncDirectory(): Promise<void> {
    return Promise.resolve();
  }
}

/** Each start has its own seed, because a node must not draw the ids of an earlier start. */
let startCount = 0;

/**
 * Start a node on a directory, run `task` with a client of the node, and stop the node. The clock and the network are
 * simulated, so that no call times out on a busy machine.
 */
async function withNode(
  path: string,
  engine: Engine,
  task: (client: Client, simulation: Simulation) => Promise<void>,
): Promise<void> {
  const simulation = new Simulation({ seed: ++startCount });
  const serve = async () => {
    await using node = await Node.start(
      { storage: { path, engine, reserveBytes: 0 }, logLevel: "silent", partitions: 8 },
      { ...simulation.environment("node"), disk: new UnsyncedDisk() },
    );
    await using client = await Client.connect(node.address, {
      environment: simulation.environment("client"),
    });
    await task(client, simulation);
  };
  await simulation.complete(serve());
}

/** Write keys of all kinds: plain ones, one with siblings, one that is not UTF-8, a deleted one, and more. */
async function fill(client: Client): Promise<void> {
  await client.put("plain", "bar");
  await client.put("siblings", "one");
  await client.put("siblings", "two");
  await client.put(Uint8Array.of(255, 1), Uint8Array.of(0, 254));
  await client.set("cart", "1");
  await client.set("elsewhere", "x", { database: 7 });
  await client.put("deleted", "gone");
  await client.delete("deleted", { context: (await client.get("deleted")).context });
  await Promise.all(Array.from({ length: 599 }, (_, n) => client.put(`k${n}`, `v${n}`)));
}

/** Every file below a directory, with the time of its last change and the CRC-32C of its contents. */
function contents(path: string): Map<string, string> {
  const files = new Map<string, string>();
  for (const { name, isDirectory } of Deno.readDirSync(path)) {
    const inner = `${path}/${name}`;
    if (isDirectory) { for (const entry of contents(inner)) files.set(...entry); }
    else files.set(inner, `${Deno.statSync(inner).mtime?.getTime()} ${crc32c(Deno.readFileSync(inner))}`);
  }
  return files;
}

function copyDirectory(from: string, to: string): void {
  Deno.mkdirSync(to);
  for (const { name, isDirectory } of Deno.readDirSync(from)) {
    if (isDirectory) copyDirectory(`${from}/${name}`, `${to}/${name}`);
    else Deno.copyFileSync(`${from}/${name}`, `${to}/${name}`);
  }
}

function flipBit(path: string, position: number): void {
  const bytes = Deno.readFileSync(path);
  bytes[position - position % 8]! ^= 4; // a byte at a multiple of 8 is never the padding of a record
  Deno.writeFileSync(path, bytes);
}

/** The largest file of a store. */
function largest(directory: string): string {
  const files = [...contents(directory).keys()];
  return files.sort((a, b) => Deno.statSync(b).size - Deno.statSync(a).size)[0]!;
}

/** Define a test for each engine. It gets a data directory that a node with this engine has filled. */
function withDirectory(
  name: string,
  test: (path: string, engine: Engine, scratch: string) => Promise<void>,
): void {
  for (const engine of ENGINES) {
    Deno.test(`the storage commands work with the engine ${engine}: ${name}`, async () => {
      const scratch = await temporaryDirectory("denamo-storage-");
      try {
        await withNode(`${scratch}/data`, engine, fill);
        await test(`${scratch}/data`, engine, scratch);
      } finally {
        await removeDirectory(scratch);
      }
    });
  }
}

withDirectory("verify finds no damage in an intact store, and changes no file", async (path) => {
  const before = contents(path);
  const json = await denamo("storage verify", path);
  assertEquals([json.code, json.stderr], [0, ""]);
  const said = JSON.parse(json.stdout);
  assertEquals([said.whole, said.damage, said.stores[0].keys], [true, [], 605]);
  const text = await denamo("storage verify", path, { interactive: true });
  assertEquals(text.code, 0);
  assertMatch(text.stdout, /605 keys.*\n● no corruption found\n$/);
  assertEquals(contents(path), before);
});

withDirectory(
  "after kill -9, verify, dump and stats change no file, although a start would",
  async (path, engine, scratch) => {
    const left = `${scratch}/left`;
    await withNode(path, engine, async (client) => {
      await client.put("last", "words");
      copyDirectory(path, left);
    });
    const before = contents(left);
    assertEquals((await denamo("storage verify", left)).code, 0);
    assertEquals((await denamo("storage dump", left)).code, 0);
    assertEquals((await denamo("storage stats", left)).code, 0);
    assertEquals(contents(left), before);
    const directory = storeDirectory(left, engine);
    const store = await openEngine(engine, { ...realEnvironment({ node: "n" }), directory, sync: "always" });
    await store.close();
    assertNotEquals(contents(left), before);
  },
);

withDirectory("verify finds a flipped bit, exits with 1, and repairs nothing", async (path, engine) => {
  const file = largest(storeDirectory(path, engine));
  flipBit(file, Math.floor(Deno.statSync(file).size / 2));
  const before = contents(path);
  const json = await denamo("storage verify", path);
  assertEquals(json.code, 1);
  const said = JSON.parse(json.stdout);
  assertEquals(said.whole, false);
  assertEquals([said.damage[0].kind, said.damage[0].path], ["corrupt", file]);
  const text = await denamo("storage verify", path, { interactive: true });
  assertEquals(text.code, 1);
  assertMatch(text.stdout, /✗ corrupt .* at \d+: .*\n(.*\n)*\d+ damaged places?\n$/);
  assertEquals(contents(path), before);
});

withDirectory("verify finds damage to the node's own journal", async (path) => {
  // Each segment has the identity, so it is lost only with both.
  flipBit(`${path}/node/0000000001.seg`, 90);
  assertEquals((await denamo("storage verify", path)).code, 1);
  flipBit(`${path}/node/0000000002.seg`, 90);
  const { code, stdout } = await denamo("storage verify", path);
  assertEquals(code, 1);
  const { path: damaged, detail } = JSON.parse(stdout).damage[0];
  assert(damaged.startsWith(`${path}/node`));
  assertMatch(detail, /lost the node's identity/);
  Deno.removeSync(`${path}/node`, { recursive: true });
  const missing = await denamo("storage verify", path);
  assertEquals(missing.code, 1);
  assertMatch(missing.stdout, /own journal is missing/);
  assertEquals(JSON.parse((await denamo("storage stats", path)).stdout).node, null);
});

withDirectory("a directory is refused if it is in use or has no node data", async (path, engine, scratch) => {
  const commands = ["verify", "stats", "compact", "dump"];
  await withNode(path, engine, async (_, simulation) => {
    for (const command of commands) {
      const { code, stdout, stderr } = await simulation.outside(() => denamo(`storage ${command}`, path));
      assertEquals([code, stdout], [2, ""]);
      assertEquals(
        stderr,
        `denamo storage ${command}: ${path} is in use: stop its node first\n`,
      );
    }
  });
  for (const command of commands) {
    for (const none of [`${scratch}/none`, scratch]) {
      const { code, stderr } = await denamo(`storage ${command}`, none);
      assertEquals(
        [code, stderr],
        [2, `denamo storage ${command}: ${none} is not the data directory of a node\n`],
      );
    }
  }
});

withDirectory("stats shows the node, its cluster, and the size of its store", async (path, engine) => {
  const { node, stores } = JSON.parse((await denamo("storage stats", path)).stdout);
  assertEquals([node.starts, node.members, node.whole, node.votes, node.moved], [1, 1, true, true, false]);
  assertEquals([stores.length, stores[0].engine, stores[0].keys], [1, engine, 605]);
  const text = await denamo("storage stats", path, { interactive: true });
  assertMatch(
    text.stdout,
    new RegExp(`^node +${node.node}, 1 start\ncluster +denamo, .*\nstore +${engine}, at most 605 keys`),
  );
});

withDirectory("dump prints every key with all its versions", async (path) => {
  const { code, stdout } = await denamo("storage dump", path);
  assertEquals(code, 0);
  const lines = stdout.trimEnd().split("\n").map((line) => JSON.parse(line));
  assertEquals(lines.length, 605);
  const of = (key: string) => lines.find((line) => line.key === key);
  assertEquals(of("siblings").siblings.map(({ value }: { value: string }) => value), ["one", "two"]);
  assertEquals(of("plain").siblings[0].crc32c, 179770161);
  assertEquals(of("plain").siblings[0].dot, of("plain").clock[0]);
  assertEquals([of("deleted").siblings.length, of("deleted").siblings[0].tombstone], [1, true]);
  const bytes = lines.find((line) => line.key_base64 === "/wE=");
  assertEquals(bytes.siblings[0].value_base64, "AP4=");
  assertEquals([of("elsewhere").database, of("plain").database], [7, undefined]);
  assertEquals(new Set(lines.map(({ partition }) => partition)).size, 8);
  const text = await denamo("storage dump", path, { interactive: true });
  assertMatch(
    text.stdout,
    /^"siblings" {2}partition \d\n {2}\w{8}:\d+ {2}"one" {2}3 B\n {2}\w{8}:\d+ {2}"two"/m,
  );
  assertMatch(text.stdout, /^"deleted".*\n {2}\w{8}:\d+ {2}deleted$/m);
  assertMatch(text.stdout, /^"elsewhere" {2}database 7, partition \d$/m);
  const { partition } = of("plain");
  const some = await denamo(`storage dump --partition ${partition}`, path);
  assertEquals(
    some.stdout,
    lines.filter((line) => line.partition === partition)
      .map((line) => `${JSON.stringify(line)}\n`).join(""),
  );
});

withDirectory("dump stops when the reader of its output has gone", async (path) => {
  const world = new CliWorld();
  Object.defineProperty(world, "abandoned", { get: () => world.stdout !== "" });
  assertEquals(await run(["storage", "dump", path], world), 0);
  const printed = world.stdout.split("\n").length - 1;
  assert(printed > 0 && printed < 605, `${printed}`);
});

withDirectory("compact frees the space of dead data, and keeps every key", async (path, engine) => {
  for (let run = 0; run < 3; run++) {
    await withNode(path, engine, async (client) => {
      await Promise.all(Array.from({ length: 200 }, async (_, n) => {
        await client.put(`fat${n}`, new Uint8Array(1000), { context: (await client.get(`fat${n}`)).context });
      }));
    });
  }
  const dump = (await denamo("storage dump", path)).stdout;
  const { code, stdout } = await denamo("storage compact", path);
  assertEquals(code, 0);
  const { stores: [{ before, after }], damage } = JSON.parse(stdout);
  assert(after.diskBytes < 350_000 && before.diskBytes > 1.5 * after.diskBytes, stdout);
  assert(after.deadBytes < 50_000, stdout);
  assertEquals(damage, []);
  assertEquals((await denamo("storage dump", path)).stdout, dump);
  assertEquals((await denamo("storage verify", path)).code, 0);
  const text = await denamo("storage compact", path, { interactive: true });
  assertMatch(text.stdout, new RegExp(`^${engine}: .* before, .* now, .* of it obsolete data\n$`));
});

withDirectory("compact reports that a store is damaged, and does not repair it", async (path, engine) => {
  const file = largest(storeDirectory(path, engine));
  flipBit(file, Math.floor(Deno.statSync(file).size / 2));
  const before = contents(`${path}/node`);
  const { code, stdout, stderr } = await denamo("storage compact", path);
  assertEquals(code, 1);
  // The damage is found when the store is opened, or only when the file is rewritten.
  if (stderr === "") assert(JSON.parse(stdout).damage.length > 0);
  else {
    assertMatch(
      stderr,
      new RegExp(`^denamo storage compact: (cannot compact )?${RegExp.escape(file)}\\b`),
    );
  }
  assertEquals((await denamo("storage verify", path)).code, 1);
  assertEquals(contents(`${path}/node`), before);
});
