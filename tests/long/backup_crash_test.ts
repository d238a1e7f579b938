/**
 * Tests of backup and restore on one simulated machine, without a cluster: refusals, damage, other file systems,
 * full disks, and a crash at every step.
 */

import { type Disk, DiskError, type Environment } from "../../storage/env/environment.ts";
import { encodeUtf8, fromHex } from "../../storage/util/bytes.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { type EngineName, ENGINES, storeDirectory } from "../../storage/engine/engines.ts";
import { openEngine } from "../../storage/open.ts";
import type { NodeJournal } from "../../actors/node/node_journal.ts";
import { backUp, clearSnapshot } from "../../actors/node/backup.ts";
import { missingFrom, readManifest } from "../../actors/node/backup_manifest.ts";
import { copyFiles, filesBelow, removeTree } from "../../actors/node/directories.ts";
import { loadOrCreateRing, loadVote, openJournal } from "../../actors/node/data_directory.ts";
import { backupProblem } from "../../actors/node/path_guard.ts";
import { resolveSettings, type Settings } from "../../actors/node/settings.ts";
import { DirectoryError } from "../../actors/node/offline/directory.ts";
import { planRestore, restore } from "../../actors/node/offline/restore.ts";
import { verifyDirectory } from "../../actors/node/offline/inspect.ts";
import { hadStoreOnDisk } from "../../actors/node/store_ids.ts";
import { FULL_TRUST, NO_TRUST } from "../../actors/dynamo/recovery/trust.ts";
import { savedTrust } from "../../actors/node/trust_record.ts";

const NODE = "n1";
const LIMIT_MS = 100_000;
const KEYS = 300;
const ignore = () => {};

/** A simulated machine with the data of a node, and the parts of a node that a backup needs. */
class Machine {
  readonly simulation: Simulation;
  readonly settings: Settings;

  constructor(engine: EngineName, seed = 1) {
    this.simulation = new Simulation({ seed });
    this.settings = resolveSettings({ storage: { path: "data", engine }, partitions: 8 });
    this.environment = this.simulation.environment(NODE);
  }

  /** The environment of the current process. The environment of a process that has ended does nothing any more. */
  environment: Environment;

  /** Start a new process after the last one has ended. */
  restart(): void {
    this.environment = this.simulation.environment(NODE);
  }

  get disk() {
    return this.simulation.disk(NODE);
  }

  settle<T>(task: Promise<T>): Promise<T> {
    return this.simulation.complete(task, LIMIT_MS);
  }

  /** Open the journal and the store, as a node does. */
  async open(path = "data"): Promise<{ journal: NodeJournal; store: Engine }> {
    const { settings, environment } = this;
    const journal = await openJournal({ path }, environment);
    await loadOrCreateRing(settings, environment, journal, "127.0.0.1:3001");
    const directory = storeDirectory(path, settings.engine);
    const store = await openEngine(settings.engine, { ...environment, directory, sync: "always" });
    if (!hadStoreOnDisk(journal)) await journal.setAll([["store", fromHex(store.storeId!)!]]);
    return { journal, store };
  }

  /** Make a backup of an open node. */
  async backUp({ journal, store }: { journal: NodeJournal; store: Engine }, directory: string, disk?: Disk) {
    const copyStore = async (to: string) => {
      const stats = store.stats();
      await store.copyTo(to);
      return stats;
    };
    const describe = () => ({ denamo: "0", node: journal.identity, address: "a:1", cluster: "c", flags: [] });
    const environment = { ...this.environment, ...(disk && { disk }) };
    return await backUp(
      {
        settings: this.settings,
        environment,
        journal,
        copyStore,
        describe,
      },
      directory,
      ignore,
    );
  }

  /** Write keys, make a backup in `/backup`, and write more keys. Returns the id of the node. */
  async withBackup(): Promise<string> {
    const open = await this.open();
    await write(open.store, 0, KEYS);
    assertEquals((await this.backUp(open, "/backup")).ok, true);
    await write(open.store, KEYS, 2 * KEYS);
    await open.store.close();
    await open.journal.close();
    return open.journal.identity;
  }
}

async function write(store: Engine, from: number, to: number): Promise<void> {
  const changes = Array.from({ length: to - from }, (_, n) => {
    return { partition: n % 8, key: encodeUtf8(`k${from + n}`), record: encodeUtf8(`v${from + n}`) };
  });
  await store.write(changes);
}

function perEngine(name: string, test: (engine: EngineName) => Promise<void>): void {
  for (const engine of ENGINES) Deno.test(`backups work with ${engine}: ${name}`, () => test(engine));
}

perEngine("a restored node has all keys, but may vote only if all nodes were restored", async (engine) => {
  const machine = new Machine(engine);
  await machine.settle((async () => {
    const identity = await machine.withBackup();
    const { environment } = machine;
    assertEquals(await verifyDirectory(environment, "/backup", ignore).then(({ damage }) => damage), []);
    const options = { backup: "/backup", path: "again", wholeCluster: false };
    const { manifest, damage } = await restore(environment, options, ignore);
    assertEquals([manifest.node, manifest.keys, damage], [identity, KEYS, []]);
    const { journal, store } = await machine.open("again");
    assertEquals(journal.identity, identity);
    const { missing, remembersVotes } = savedTrust(journal);
    assertEquals([journal.isCopy, missing, remembersVotes], [true, "any", false]);
    assertEquals(store.stats().keys, KEYS);
    await store.close();
    await journal.close();
    await restore(environment, { ...options, path: "third", wholeCluster: true }, ignore);
    const third = await machine.open("third");
    assertEquals(third.journal.isCopy, false);
    assertEquals(savedTrust(third.journal), FULL_TRUST);
  })());
});

perEngine("a backup or restore is refused if its source or its target cannot be used", async (engine) => {
  const machine = new Machine(engine);
  await machine.settle((async () => {
    const open = await machine.open();
    const { disk } = machine.environment;
    disk.makeDirectory("/full/of/something");
    disk.open("/file", { write: true, create: true }).close();
    const cases = [
      ["backup", "bad-path", /expected an absolute path/],
      [`${Deno.cwd()}/data`, "bad-path", /own data directory/],
      [`${Deno.cwd()}/data/node/../x`, "bad-path", /own data directory/],
      ["/full/of", "not-empty", /is not empty/],
      ["/file", "bad-path", /is a file/],
      ["/file/x", "disk", /\/file/],
    ] as const;
    for (const [directory, code, says] of cases) {
      const outcome = await machine.backUp(open, directory);
      assert(!outcome.ok, directory);
      assertEquals(outcome.code, code, directory);
      assertMatch(outcome.message, says);
    }
    assertEquals((await machine.backUp(open, `${Deno.cwd()}/data-backup`)).ok, true);
    const volatile = { ...machine.settings, "storage.persist": false };
    const source = { settings: volatile, environment: machine.environment, journal: open.journal };
    const outcome = await backUp(
      { ...source, copyStore: () => assertRejects, describe: () => assertRejects } as never,
      "/b",
      ignore,
    );
    assert(!outcome.ok && outcome.code === "volatile");

    const again = (backup: string, path: string) =>
      assertRejects(
        () => restore(machine.environment, { backup, path, wholeCluster: false }, ignore),
        DirectoryError,
      );
    assertEquals((await machine.backUp(open, "/backup")).ok, true);
    assertMatch((await again("/backup", "/full")).message, /not empty/);
    assertMatch((await again("/backup", "/file")).message, /is a file/);
    assertMatch((await again("/none", "/new")).message, /is not a backup/);
    assertMatch((await again("data", "/new")).message, /is not a backup/);
    disk.open("/backup/backup.json", { write: true }).truncate(20);
    assertMatch((await again("/backup", "/new")).message, /damaged/);
    disk.open("/backup/backup.json", { write: true }).write(encodeUtf8(`{"format":2}        `), 0);
    assertMatch((await again("/backup", "/new")).message, /newer release.*format 2/);
    assertEquals(disk.exists("/new"), false);
  })());
});

perEngine("a volume that has only lost+found in it counts as empty", async (engine) => {
  const machine = new Machine(engine);
  await machine.settle((async () => {
    const open = await machine.open();
    const { disk } = machine.environment;
    for (const volume of ["/backups", "/data2"]) {
      disk.makeDirectory(`${volume}/lost+found`);
      disk.open(`${volume}/lost+found/#1`, { write: true, create: true }).close();
    }
    const outcome = await machine.backUp(open, "/backups");
    assert(outcome.ok, JSON.stringify(outcome));
    const options = { backup: "/backups", path: "/data2", wholeCluster: false };
    const { damage, manifest } = await restore(machine.environment, options, ignore);
    assertEquals([damage, manifest.files.filter(({ path }) => path.includes("lost"))], [[], []]);
    assertEquals(disk.exists("/data2/node"), true);
  })());
});

perEngine(
  "restore names a flipped bit and a cut or missing file, and needs only the journal and the manifest",
  async (engine) => {
    const machine = new Machine(engine);
    await machine.settle((async () => {
      await machine.withBackup();
      const whole = machine.disk.snapshot();
      const files = [...whole].filter(([path, bytes]) =>
        path.startsWith("backup/") && bytes && bytes.length > 200
      );
      assert(files.length >= 3);
      const harms = ["flip", "cut", "remove"] as const;
      for (const [path, bytes] of files) {
        if (path.endsWith("backup.json")) continue;
        // A zero may be the padding of a log's record, which no checksum covers and nobody reads.
        const middle = bytes!.findLastIndex((byte, at) => byte !== 0 && at <= bytes!.length / 2);
        for (const harm of harms) {
          const { disk } = machine.environment;
          if (harm === "flip") machine.disk.flipBit(path, middle);
          else if (harm === "remove") disk.remove(path);
          else {
            const file = disk.open(path, { write: true });
            file.truncate(bytes!.length - 1);
            file.close();
          }
          const options = { backup: "/backup", path: "again", wholeCluster: false };
          const { damage, isRestored } = await restore(machine.environment, options, ignore);
          // The journal's second segment has all values twice, so the content of the first is never read.
          const isHarmless = harm === "flip" && path === "backup/node/0000000001.seg";
          const isNamed = damage.some((place) => `${place.path} ${place.detail}`.includes(path));
          assertEquals(isNamed, !isHarmless, `${harm} ${path}`);
          // The manifest has each edit twice.
          const isVital = path.includes("/node/") && !isHarmless ||
            path.includes("/manifest/") && harm === "remove";
          assertEquals([isRestored, disk.exists("again")], [!isVital, !isVital], `${harm} ${path}`);
          assertEquals((await verifyDirectory(machine.environment, "/backup", ignore)).whole, isHarmless);
          machine.simulation.killNode(NODE);
          machine.disk.restore(whole);
          machine.restart();
        }
      }
    })());
  },
);

/** A disk on which `/far` is a separate file system, so that files cannot be linked to it or from it. */
function twoFileSystems(disk: Disk): Disk {
  return new Proxy(disk, {
    get(target, name) {
      if (name !== "link") return Reflect.get(target, name).bind(target);
      return (from: string, to: string) => {
        if (from.startsWith("/far") !== to.startsWith("/far")) {
          throw new DiskError("io", to, "cross-device link");
        }
        target.link(from, to);
      };
    },
  });
}

Deno.test("a backup does not link the open lock file, whose second name Windows may not remove", async () => {
  const machine = new Machine("memory");
  await machine.settle((async () => {
    const open = await machine.open();
    const linked: string[] = [];
    machine.disk.beforeEach = (operation, path) => void (operation === "link" && linked.push(path));
    assert((await machine.backUp(open, "/backup")).ok);
    assertEquals(linked.filter((path) => !path.endsWith(".seg")), ["data/snapshot.denamo/probe"]);
    assertEquals(machine.environment.disk.exists("data/snapshot.denamo"), false);
  })());
});

perEngine("a backup to another file system is copied, and leaves no temporary files", async (engine) => {
  const machine = new Machine(engine);
  await machine.settle((async () => {
    const open = await machine.open();
    await write(open.store, 0, KEYS);
    const { disk } = machine.environment;
    const outcome = await machine.backUp(open, "/far/backup", twoFileSystems(disk));
    assert(outcome.ok);
    assertEquals(filesBelow(disk, "data/snapshot.denamo"), []);
    assertEquals(disk.exists("data/snapshot.denamo"), false);
    const { whole, stores } = await verifyDirectory(machine.environment, "/far/backup", ignore);
    assertEquals([whole, stores[0]!.keys], [true, KEYS]);
  })());
});

/**
 * Run `task` again and again, each time on a new machine. The power is cut at the first change of the disk, then at
 * the second one, and so on, until `task` is done before the cut. After each run `judge` checks what is left. Returns
 * the number of runs.
 */
async function atEveryStep(
  engine: EngineName,
  prepare: (machine: Machine) => Promise<void>,
  task: (machine: Machine) => Promise<unknown>,
  judge: (machine: Machine, isDone: boolean) => Promise<void>,
): Promise<number> {
  for (let crashAt = 1;; crashAt++) {
    const machine = new Machine(engine, crashAt);
    await machine.settle(prepare(machine));
    let changes = 0;
    machine.disk.beforeEach = (operation) => {
      if (["read", "prefetch", "list", "exists"].includes(operation)) return;
      if (++changes === crashAt) machine.simulation.crashNode(NODE);
    };
    let isDone = false;
    // After a crash, the task may resolve or reject. Its outcome does not matter, because its process has ended.
    void task(machine).then(() => isDone = machine.simulation.isAlive(NODE), ignore);
    await machine.simulation.runUntil(() => isDone || !machine.simulation.isAlive(NODE), LIMIT_MS);
    machine.disk.beforeEach = null;
    if (isDone) machine.simulation.killNode(NODE);
    machine.restart();
    await machine.settle(judge(machine, isDone));
    if (isDone) return crashAt;
  }
}

perEngine(
  "a crash at any step of a backup leaves a complete backup or none, and the node starts again",
  async (engine) => {
    for (const far of [false, true]) {
      const directory = far ? "/far/backup" : "/backup";
      const steps = await atEveryStep(
        engine,
        async (machine) => {
          const open = await machine.open();
          await write(open.store, 0, 20);
          await open.store.close();
          await open.journal.close();
        },
        async (machine) => {
          const disk = far ? twoFileSystems(machine.environment.disk) : machine.environment.disk;
          return await machine.backUp(await machine.open(), directory, disk);
        },
        async (machine, isDone) => {
          const { environment, settings } = machine;
          const { disk } = environment;
          const isThere = disk.exists(`${directory}/backup.json`);
          if (isDone) assert(isThere);
          if (isThere) {
            const { whole, stores } = await verifyDirectory(environment, directory, ignore);
            assertEquals([whole, stores[0]!.keys], [true, 20]);
          }
          await clearSnapshot({ settings, environment });
          assertEquals(disk.exists("data/snapshot.denamo"), false);
          const open = await machine.open();
          assertEquals(open.store.stats().keys, 20);
          await open.store.close();
          await open.journal.close();
        },
      );
      assert(steps > 40, `${steps}`);
    }
  },
);

perEngine(
  "a crash at any step of a restore leaves all data, or a directory on which no node starts",
  async (engine) => {
    const steps = await atEveryStep(
      engine,
      async (machine) => void await machine.withBackup(),
      (machine) =>
        restore(machine.environment, { backup: "/backup", path: "again", wholeCluster: false }, ignore),
      async (machine, isDone) => {
        const { environment } = machine;
        const { disk } = environment;
        const isUsable = filesBelow(disk, "again").length > 0 && backupProblem(disk, "again") === null;
        if (isDone) assert(isUsable);
        if (!isUsable) return;
        const { journal, store } = await machine.open("again");
        assertEquals([savedTrust(journal), store.stats().keys], [NO_TRUST, KEYS]);
        await store.close();
        await journal.close();
      },
    );
    assert(steps > 10, `${steps}`);
  },
);

Deno.test("restore: no node starts on an interrupted trial, which is still a production member, and it can be repeated", async () => {
  const trial = { backup: "/backup", path: "again", wholeCluster: true, isTrial: true };
  await atEveryStep(
    "lsm",
    async (machine) => void await machine.withBackup(),
    (machine) => restore(machine.environment, trial, ignore),
    async (machine, isDone) => {
      const { environment } = machine;
      const isRefused = backupProblem(environment.disk, "again") !== null;
      assert(!(isDone && isRefused));
      if (isRefused || filesBelow(environment.disk, "again").length === 0) {
        await restore(environment, trial, ignore);
      }
      await using production = await openJournal({ path: "data" }, environment);
      const { journal, store } = await machine.open("again");
      assert(loadVote(journal).ring.clusterId !== loadVote(production).ring.clusterId);
      assertEquals([savedTrust(journal), store.stats().keys], [FULL_TRUST, KEYS]);
      await store.close();
      await journal.close();
    },
  );
});

Deno.test("restore: a restore that finds no space leaves no files, and succeeds when there is room", async () => {
  const machine = new Machine("lsm");
  await machine.settle((async () => {
    await machine.withBackup();
    const options = { backup: "/backup", path: "again", wholeCluster: false };
    machine.disk.faults.capacityBytes = machine.disk.usedBytes + 3_000;
    await assertRejects(() => restore(machine.environment, options, ignore), DiskError);
    assertEquals(machine.environment.disk.list("again"), []);
    machine.disk.faults.capacityBytes = Infinity;
    assertEquals((await restore(machine.environment, options, ignore)).damage, []);
  })());
});

Deno.test("restore: the second of two restores into one directory is refused, and the first stays complete", async () => {
  const machine = new Machine("lsm");
  await machine.settle((async () => {
    await machine.withBackup();
    const { environment } = machine;
    await copyFiles(environment, filesBelow(environment.disk, "/backup"), "/backup", "/copy", ignore);
    const attempt = (backup: string) =>
      restore(environment, { backup, path: "again", wholeCluster: false }, ignore).catch((error) => error);
    const outcomes = await Promise.all([attempt("/backup"), attempt("/copy")]);
    const errors = outcomes.filter((outcome) => outcome instanceof Error);
    assertEquals(errors.map(({ name }) => name), ["Refused"]);
    const { whole, stores } = await verifyDirectory(machine.environment, "again", ignore);
    assertEquals([whole, stores[0]!.keys], [true, KEYS]);
  })());
});

perEngine("a backup that finds no space fails, and leaves no files", async (engine) => {
  const machine = new Machine(engine);
  await machine.settle((async () => {
    const open = await machine.open();
    await write(open.store, 0, KEYS);
    machine.disk.faults.capacityBytes = machine.disk.usedBytes + 1_000;
    for (const disk of [machine.environment.disk, twoFileSystems(machine.environment.disk)]) {
      const outcome = await machine.backUp(open, "/far/backup", disk);
      assert(!outcome.ok && outcome.code === "disk");
      assertMatch(outcome.message, /no space/);
      assertEquals(machine.environment.disk.exists("/far/backup"), false);
      assertEquals(machine.environment.disk.exists("data/snapshot.denamo"), false);
    }
    machine.disk.faults.capacityBytes = Infinity;
    assertEquals((await machine.backUp(open, "/far/backup")).ok, true);
  })());
});

Deno.test("restore: the backups of several nodes are restored to one directory each, below the target directory", async () => {
  const machine = new Machine("memory");
  await machine.settle((async () => {
    const open = await machine.open();
    for (const name of ["a", "b"]) assertEquals((await machine.backUp(open, `/all/${name}`)).ok, true);
    await open.store.close();
    await open.journal.close();
    const plan = (backup: string, target?: string) =>
      planRestore(machine.environment, { backup, target, wholeCluster: true }).map(({ path }) => path);
    assertEquals(plan("/all", "/new"), ["/new/a", "/new/b"]);
    assertEquals(plan("/all/a", "/new"), ["/new"]);
    assertThrows(() => plan("/all/a"), DirectoryError, "data is not empty");
    await removeTree(machine.environment.disk, "data");
    assertEquals(plan("/all/a"), ["data"]);
    assertThrows(() => plan("/all"), DirectoryError, "/all/a and /all/b are backups of data on two machines");
    assertThrows(() => plan("/new"), DirectoryError, "/new contains no backups of members");
  })());
});

Deno.test("FORMAT.md: the worked example of a backup's file list can be read", () => {
  const page = Deno.readTextFileSync(new URL("../../storage/FORMAT.md", import.meta.url));
  const { disk } = new Machine("memory").environment;
  disk.makeDirectory("backup");
  const example = encodeUtf8(/```backup\n([^`]+)```/.exec(page)![1]!);
  disk.open("backup/backup.json", { write: true, create: true }).write(example, 0);
  const { engine, keys, files } = readManifest(disk, "backup");
  assertEquals([engine, keys, files.map(({ sizeBytes }) => sizeBytes)], ["memory", 3, [424, 1976]]);
  const missing = missingFrom(disk, "backup");
  assertEquals(missing.map(({ path }) => path), [
    "backup/memory/0000000001.seg",
    "backup/node/0000000001.seg",
  ]);
});
