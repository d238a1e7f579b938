/** Tests of `denamo backup` and `denamo restore` with real nodes. */

import { join } from "node:path";
import { removeDirectory, temporaryDirectory } from "../../net/sockets/real_environment.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { Client } from "../../net/client/client.ts";
import { Node } from "../../net/server/node.ts";
import { type EngineName, ENGINES } from "../../storage/engine/engines.ts";
import type { NodeClient } from "../common/node_client.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";

/** On a slow machine, many writes at once take longer than the default timeout. */
const LONG_TIMEOUT = { timeoutMs: 60_000 };

/** A world whose commands connect to real nodes. */
class Reaching extends CliWorld {
  override connect(addresses: string | string[]): Promise<NodeClient> {
    return Client.connect(addresses);
  }
}

async function denamo(words: string[], interactive = false): Promise<CliWorld & { code: number }> {
  const world = new Reaching({ interactive });
  return Object.assign(world, { code: await run(words, world) });
}

async function onNode(path: string, engine: EngineName, task: (node: Node, client: Client) => Promise<void>) {
  await using node = await Node.start({
    port: 0,
    storage: { path, engine, reserveBytes: 0 },
    logLevel: "silent",
  });
  await using client = await Client.connect(node.address);
  await task(node, client);
}

for (const engine of ENGINES) {
  Deno.test(`backup and restore: a restored node has the keys of the backup (${engine})`, async () => {
    const scratch = await temporaryDirectory("denamo-backup-");
    try {
      await thereAndBack(scratch, engine);
    } finally {
      await removeDirectory(scratch);
    }
  });
}

async function thereAndBack(scratch: string, engine: EngineName): Promise<void> {
  const backup = join(scratch, "deep/down/backup");
  await onNode(`${scratch}/data`, engine, async (node, client) => {
    const port = String(node.endpoint.port);
    await Promise.all(Array.from({ length: 100 }, (_, n) => client.put(`k${n}`, `v${n}`, LONG_TIMEOUT)));
    const made = await denamo(["backup", backup, "-p", port]);
    assertEquals([made.code, made.stderr], [0, ""]);
    const { directory, files, sizeBytes, keys } = JSON.parse(made.stdout);
    assertEquals([directory, keys], [backup, 100]);
    assert(files >= 2 && sizeBytes > 5_000);
    await client.put("k0", "later", { context: (await client.get("k0")).context });

    const twice = await denamo(["backup", backup, "-p", port]);
    assertEquals([twice.code, twice.stdout], [1, ""]);
    const { error } = JSON.parse(twice.stderr);
    assertEquals(error, { code: "not-empty", message: `${backup} is not empty`, definite: true });
    const inside = await denamo(["backup", `${scratch}/data/x`, "-p", port]);
    assertMatch(inside.stderr, /own data directory/);
    const text = await denamo(["backup", `${scratch}/second`, "-p", port], true);
    assertMatch(text.stdout, /^● backed up .*second: 100 keys, .* in \d+ files\n$/);
  });

  assertEquals((await denamo(["storage", "verify", backup])).code, 0);
  const restored = await denamo(["restore", backup, `${scratch}/again`]);
  assertEquals([restored.code, restored.stderr], [0, ""]);
  const said = JSON.parse(restored.stdout);
  assertEquals([said.restored, said.engine, said.keys, said.damage], [true, engine, 100, []]);
  assertEquals(said.risks, []);
  const trial = await denamo(["restore", "--trial", backup, `${scratch}/trial`]);
  assertEquals([trial.code, trial.stderr.includes("--trial needs --all")], [2, true]);
  const again = await denamo(["restore", backup, `${scratch}/again`]);
  assertEquals([again.code, again.stdout], [2, ""]);
  assertMatch(again.stderr, /^denamo restore: .*again is not empty/);
  const text = await denamo(["restore", backup, `${scratch}/third`], true);
  assertMatch(
    text.stdout,
    new RegExp(
      `^● restored .*100 keys.*\nstart it as before: .*denamo server -p \\d+ --storage-engine ${engine} `,
    ),
  );
  assertEquals((await denamo(["restore", scratch, `${scratch}/fourth`])).code, 2);

  await onNode(`${scratch}/again`, engine, async (node, client) => {
    assertEquals(node.id, said.node);
    for (let n = 0; n < 100; n++) assertEquals((await client.get(`k${n}`)).texts(), [`v${n}`]);
  });

  const listed = JSON.parse(Deno.readTextFileSync(`${backup}/backup.json`)).files as {
    path: string;
    sizeBytes: number;
  }[];
  const { path } = listed.filter(({ path }) => path.startsWith(engine)).sort((a, b) =>
    b.sizeBytes - a.sizeBytes
  )[0]!;
  const file = `${backup}/${path}`;
  const bytes = Deno.readFileSync(file);
  bytes[bytes.length >> 1]! ^= 1;
  Deno.removeSync(file); // the node may have a hard link to the same file
  Deno.writeFileSync(file, bytes);
  const damaged = await denamo(["restore", backup, `${scratch}/fifth`], true);
  assertEquals(damaged.code, 8);
  assertMatch(damaged.stdout, /✗ (.*\n)+● restored .*\n● the backup is damaged: .*\nstart it/);
}

/** Returns the names and the contents of all files below a directory. */
function contents(path: string): unknown {
  if (Deno.statSync(path).isFile) return Deno.readFileSync(path).toHex();
  return Object.fromEntries(
    [...Deno.readDirSync(path)].map(({ name }) => [name, contents(`${path}/${name}`)]),
  );
}

/** Define a test with a running node in `data`, and its backup in `all/one`. The test must not change the backup. */
function withBackup(name: string, test: (scratch: string, port: string) => Promise<void>): void {
  Deno.test(name, async () => {
    const scratch = await temporaryDirectory("denamo-backup-");
    try {
      await onNode(`${scratch}/data`, "lsm", async (node, client) => {
        const port = String(node.endpoint.port);
        for (const value of ["old", "new"]) await client.set("key", value);
        assertEquals((await denamo(["backup", `${scratch}/all/one`, "-p", port])).code, 0);
        const before = contents(`${scratch}/all`);
        await test(scratch, port);
        assertEquals(contents(`${scratch}/all`), before);
        assertEquals((await denamo(["restore", `${scratch}/all/one`, `${scratch}/again`])).code, 0);
      });
    } finally {
      await removeDirectory(scratch);
    }
  });
}

withBackup("storage compact refuses a backup, and the other tools only read it", async (scratch) => {
  const { code, stderr } = await denamo(["storage", "compact", `${scratch}/all/one`]);
  assertEquals(code, 2);
  assertMatch(stderr, /one is a backup.*denamo restore/);
  for (const tool of ["verify", "stats", "dump"]) {
    assertEquals((await denamo(["storage", tool, `${scratch}/all/one`])).code, 0);
  }
});

withBackup("a node does not start on a backup, within it, or on a directory of backups", async (scratch) => {
  for (const path of ["all/one", "all/one/lsm/x", "all"]) {
    const started = () => onNode(`${scratch}/${path}`, "lsm", () => Promise.resolve());
    await assertRejects(started, Error, "denamo restore");
  }
});

withBackup(
  "backup and restore write neither into a backup nor into a data directory",
  async (scratch, port) => {
    const backup = await denamo(["backup", `${scratch}/all/one/lsm/x`, "-p", port]);
    assertMatch(backup.stderr, /bad-path.*is within the backup/);
    for (const path of ["all/one/node/x", "data/snapshot"]) {
      const { code, stderr } = await denamo(["restore", `${scratch}/all/one`, `${scratch}/${path}`]);
      assertEquals(code, 2);
      assertMatch(stderr, /is within the (backup|data directory)/);
    }
    await onNode(`${scratch}/other`, "lsm", async () => {
      const { stderr } = await denamo(["backup", `${scratch}/other/snapshot`, "-p", port]);
      assertMatch(stderr, /bad-path.*is within the data directory/);
    });
  },
);

Deno.test("restore: the advised command starts the node with its address, its secret and its cluster's settings", async () => {
  const scratch = await temporaryDirectory("denamo-backup-");
  try {
    const flags = { "advertise": "node1.example:3001", "secret-path": "/etc/secret", "partitions": "4" };
    const storage = { path: `${scratch}/data`, engine: "memory", reserveBytes: 0 } as const;
    await using node = await Node.start({ port: 0, partitions: 4, storage, logLevel: "silent", flags });
    assertEquals((await denamo(["backup", `${scratch}/backup`, "-p", `${node.endpoint.port}`])).code, 0);
    const { stdout } = await denamo(["restore", `${scratch}/backup`, `${scratch}/my data`], true);
    const command =
      "server -p 3001 --storage-engine memory --advertise node1.example:3001 --secret-path /etc/secret " +
      `--partitions 4 --storage-path "${scratch}/my data"\n`;
    assert(stdout.includes(command), stdout);
  } finally {
    Deno.removeSync(scratch, { recursive: true });
  }
});

Deno.test("restore: a node that had a configuration file gets a denamo server command only for a trial", async () => {
  const scratch = await temporaryDirectory("denamo-backup-");
  try {
    const storage = { path: `${scratch}/data`, reserveBytes: 0 };
    const flags = { "config-path": "/etc/denamo.json" };
    await using node = await Node.start({ port: 0, partitions: 4, storage, logLevel: "silent", flags });
    await denamo(["backup", `${scratch}/backup`, "-p", `${node.endpoint.port}`]);
    const restore = async (...words: string[]) =>
      (await denamo(["restore", `${scratch}/backup`, ...words], true)).stdout;
    assertMatch(await restore(`${scratch}/again`), /as a service, with \/etc\/denamo.json; .*again\n/);
    assertMatch(await restore(`${scratch}/trial`, "--all", "--trial"), /USR1.* server (?!.*config-path)/);
  } finally {
    await removeDirectory(scratch);
  }
});

withBackup(
  "of two backups into one directory at the same time, one is refused, and the other is intact",
  async (scratch, port) => {
    await onNode(`${scratch}/other`, "lsm", async (other) => {
      await using first = await Client.connect(`127.0.0.1:${port}`);
      await using second = await Client.connect(other.address);
      const directory = `${scratch}/deep/down/both`;
      const outcomes = await Promise.all([first, second].map(async (client) => {
        const begun = await client.admin("backup", { directory });
        assert(begun.ok);
        while (true) {
          const state = await client.admin("backupProgress", { number: begun.number });
          assert(state.ok);
          if (state.outcome !== null) return state.outcome.ok ? "made" : state.outcome.code;
        }
      }));
      assertEquals(outcomes.sort(), ["made", "not-empty"]);
      assertEquals((await denamo(["storage", "verify", directory])).code, 0);
    });
  },
);

Deno.test("restore --trial: the advice has other ports than production, and names no node of production", async () => {
  const scratch = await temporaryDirectory("denamo-backup-");
  try {
    const start = (name: string, flags: Record<string, string>) => {
      const storage = { path: `${scratch}/${name}`, engine: "memory", reserveBytes: 0 } as const;
      return Node.start({ port: 0, partitions: 4, storage, logLevel: "silent", flags });
    };
    await using other = await start("other", {});
    const outward = { "resp-port": "6379", "http-port": "9001", "tracing-endpoint": "http://traces:4318/" };
    await using node = await start("data", { seeds: other.address, zone: "rack1", ...outward });
    const port = String(node.endpoint.port);
    const joined = await denamo([
      "join-cluster",
      "-p",
      port,
      "--known-cluster-node",
      other.address,
      "--wait",
    ]);
    assertEquals(joined.code, 0);
    assertEquals((await denamo(["backup", "--alone", `${scratch}/all/one`, "-p", port])).code, 0);

    const { stdout } = await denamo(
      ["restore", "--all", "--trial", `${scratch}/all`, `${scratch}/trial`],
      true,
    );
    const commands = stdout.split("\n").filter((line) => /denamo (server|replace)/.test(line));
    assertEquals(commands.length, 1, stdout);
    const words = commands[0]!.split(" ");
    const value = (flag: string) => words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined;
    const seeds = value("--seeds")!.split(",");
    assertEquals([seeds.length, seeds.includes(`127.0.0.1:${value("-p")}`)], [2, true]);
    assertEquals(seeds.filter((seed) => seed === node.address || seed === other.address), []);
    assertEquals(Object.keys(outward).filter((name) => words.includes(`--${name}`)), []);
    assertEquals(value("--zone"), "rack1");
  } finally {
    await removeDirectory(scratch);
  }
});

withBackup(
  "restore and storage verify reject a manifest that lists a file outside the node's folders",
  async (scratch, port) => {
    const backup = `${scratch}/forged/one`;
    assertEquals((await denamo(["backup", backup, "-p", port])).code, 0);
    const manifest = JSON.parse(Deno.readTextFileSync(`${backup}/backup.json`));
    for (
      const path of ["override.conf", "../.profile", "lsm/../../.profile", "lsm/a\\..\\..\\..\\.profile"]
    ) {
      Deno.writeTextFileSync(`${backup}/${path}`, "x");
      const files = [...manifest.files, { path, sizeBytes: 1 }];
      Deno.writeTextFileSync(`${backup}/backup.json`, JSON.stringify({ ...manifest, files }));
      for (const source of [backup, `${scratch}/forged`]) {
        assertEquals((await denamo(["storage", "verify", source])).code, 1, path);
        const { code, stderr } = await denamo([
          "restore",
          "--all",
          "--trial",
          source,
          `${scratch}/user/trial`,
        ]);
        assertEquals(code, 2, path);
        assertMatch(stderr, /outside the node's folders/);
      }
      await assertRejects(() => Deno.stat(`${scratch}/user`));
    }
  },
);
