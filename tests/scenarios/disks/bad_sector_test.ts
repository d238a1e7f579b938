/**
 * One node has an unreadable disk sector, or a volume that fails temporarily (item 37 of `tests/FAULTS.md`). The node
 * must repair its data from the other replicas, and the fault must not block writes, hinted handoff or membership
 * changes.
 */

import { verifyDirectory } from "../../../actors/node/offline/inspect.ts";
import { DirectoryError } from "../../../actors/node/offline/directory.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import type { Client } from "../../../net/client/client.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";
import type { EngineName } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { answerOf, nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { BACKUP, backUp } from "../helpers/backups.ts";

const VICTIM = 2;
/** Without compaction, such a store refuses writes after about a hundred of them. */
const SIZES = {
  ...{ memtableBytes: 8_192, waitingBytes: 32_768, blockBytes: 1_024, cacheBytes: 0, compressFrom: Infinity },
  ...{ level0Tables: 2, level0MaxTables: 6, segmentBytes: 16_384 },
};
const KEYS = Array.from({ length: 40 }, (_, n) => `k${n}`);
const LONG_TIMEOUT = { timeoutMs: 40_000 };
const valueOf = (key: string) => `value of ${key} ${"x".repeat(1_000)}`;
const openSmall: typeof openEngine = (engine, options) => openEngine(engine, { ...options, ...SIZES });
const diskOf = ({ world }: Stage) => world.disk(nodeName(VICTIM));

/** Runs `test` on three members with data. With `hasHints`, a fourth one is down, and has missed the data. */
function withData(
  engine: EngineName,
  test: (stage: Stage, client: Client) => Promise<void>,
  hasHints = false,
) {
  const node = { partitions: 8, storage: { engine } };
  return onStageWithPast(
    { nodes: hasHints ? 4 : 3, node, internals: { openEngine: openSmall } },
    async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      if (hasHints) {
        stage.cluster.kill(3);
        await stage.sleep(12_000);
      }
      for (const key of KEYS) await client.put(key, valueOf(key), { w: 3 });
      if (hasHints) await fillHints(stage, client, 12); // too many for the memtable
      await stage.sleep(1_000);
      await test(stage, client);
    },
  );
}

/** Writes until the victim has `count` hints. Its share of the hints depends on the seed. */
async function fillHints(stage: Stage, client: Client, count: number): Promise<void> {
  for (let n = 0; (await statusOf(stage, VICTIM)).hints.count < count; n++) {
    assert(n < 1_000, "the victim takes no more hints");
    await client.put(`k${n} of ${count}`, valueOf("new"));
  }
}

/** Breaks a sector in the middle of the largest table or segment in a directory of the victim. */
function breakSector(stage: Stage, directory: string): void {
  const [path, bytes] = [...diskOf(stage).snapshot()]
    .filter(([path]) => new RegExp(`^${directory}/\\d+\\.(sst|seg)$`).test(path))
    .reduce((a, b) => a[1]!.length >= b[1]!.length ? a : b);
  diskOf(stage).breakSector(path, bytes!.length >> 1);
}

async function restart({ cluster }: Stage): Promise<void> {
  cluster.kill(VICTIM);
  await cluster.start(VICTIM);
}

/** Starts a fourth node, which joins or replaces a dead member. Returns a function that ends its pause, if any. */
async function beginChange({ cluster, sleep }: Stage, change: "join" | "replace", isPaused = false) {
  const known = cluster.node(0).address, old = cluster.node(1).id;
  if (change === "replace") {
    cluster.kill(1);
    await sleep(12_000);
  }
  await cluster.start(3);
  const empty = await cluster.connect({ to: [3] });
  const setPaused = (isPaused: boolean) =>
    empty.admin("background", { set: { maxBytesPerS: null, isPaused } });
  await setPaused(isPaused);
  const asked = change === "join"
    ? empty.admin("join", { known }, LONG_TIMEOUT)
    : empty.admin("replace", { known, old }, LONG_TIMEOUT);
  assert((await asked).ok);
  return () => setPaused(false);
}

/** Reads all keys at the victim until its bad sectors count as damage. */
async function findDamage(stage: Stage, client: Client): Promise<void> {
  for (let round = 0; round < 3; round++) {
    for (const key of KEYS) await answerOf(stage, client, VICTIM, key);
    await stage.sleep(7_000);
  }
}

/** Waits until all three owners answer with every value, and the victim's copy is complete. */
async function untilRepaired(stage: Stage, client: Client): Promise<void> {
  for (const key of KEYS) {
    await stage.until(() =>
      client.get(key, { r: 3 }).then((got) => got.texts()[0] === valueOf(key), () => false)
    );
  }
  await stage.until(async () => {
    const { engine, incomplete } = (await statusOf(stage, VICTIM)).store;
    return engine.damagedFiles + incomplete === 0;
  });
}

for (const engine of ["lsm", "bitcask"] as const) {
  for (const restarts of [false, true]) {
    const when = restarts ? "across a restart" : "while the node runs";
    Deno.test(`FAULTS 37: one bad sector fails no write after 30 s, and the data is repaired, ${when} (${engine})`, () =>
      withData(engine, async (stage, client) => {
        breakSector(stage, `data/${engine}`);
        if (restarts) await restart(stage);
        const deadline = stage.cluster.now() + 30_000;
        for (const key of KEYS) await answerOf(stage, client, VICTIM, key);
        const failed: string[] = [];
        for (let n = 0; n < 150; n++) {
          const onFailed = (error: Error) => stage.cluster.now() > deadline && failed.push(error.message);
          await client.compareAndSet(`k${n} new`, valueOf("new")).catch(onFailed);
          await stage.sleep(250);
        }
        assertEquals(failed, []);
        await untilRepaired(stage, client);
        for (const key of KEYS) assertEquals(await answerOf(stage, client, VICTIM, key), "found");
      }));
  }

  for (const change of ["join", "replace"] as const) {
    Deno.test(`FAULTS 37: a ${change} ends although another member has a bad sector (${engine})`, () =>
      withData(engine, async (stage, client) => {
        breakSector(stage, `data/${engine}`);
        await beginChange(stage, change);
        await stage.until(() => isAtRest(client, change === "join" ? 4 : 3));
        await untilRepaired(stage, client);
      }));
  }

  Deno.test(`FAULTS 37: a bad sector in the hint store does not stop handoff (${engine})`, () =>
    withData(engine, async (stage) => {
      breakSector(stage, `data/hints/${engine}`);
      await stage.cluster.start(3);
      await stage.until(async () => (await statusOf(stage, VICTIM)).hints.count === 0);
      const { damage, delivered } = (await statusOf(stage, VICTIM)).hints;
      assert(damage > 0 && delivered > 0);
    }, true));

  Deno.test(`FAULTS 37: a volume that fails behind the page cache loses no record and no hint (${engine})`, () =>
    withData(engine, async (stage, client) => {
      const { count } = (await statusOf(stage, VICTIM)).hints;
      Object.assign(diskOf(stage).faults, { readErrorRate: 1, cachedShare: 0.3 });
      await stage.cluster.start(3);
      await stage.sleep(30_000);
      for (const key of KEYS) assertEquals((await client.get(key)).texts(), [valueOf(key)]);
      assert((await statusOf(stage, VICTIM)).hints.count > 0);
      stage.world.heal();
      await stage.until(async () => (await statusOf(stage, VICTIM)).hints.count === 0);
      const { hints, store } = await statusOf(stage, VICTIM);
      assertEquals([hints.delivered, hints.damage, store.damage, store.incomplete], [count, 0, 0, 0]);
    }, true));
}

for (const change of ["join", "replace"] as const) {
  // No other owner has a term that could overwrite the unreadable one.
  Deno.test(`FAULTS 37: a ${change} ends although bad sectors hide whether a partition has a term`, () =>
    withData("lsm", async (stage, client) => {
      const resume = await beginChange(stage, change, true);
      await restart(stage); // forgets the footers of the tables
      for (const [path, bytes] of diskOf(stage).snapshot()) {
        if (/^data\/lsm\/\d+\.sst$/.test(path)) diskOf(stage).breakSector(path, bytes!.length - 1);
      }
      await findDamage(stage, client);
      await resume();
      await stage.until(() => isAtRest(client, change === "join" ? 4 : 3));
      await untilRepaired(stage, client);
    }));

  Deno.test(`FAULTS 37: the repair of a bad sector does not wait for the end of a long ${change}`, () =>
    withData("lsm", async (stage, client) => {
      await beginChange(stage, change, true);
      breakSector(stage, "data/lsm");
      await findDamage(stage, client);
      for (let n = 0; n < 150; n++) await client.put(`k${n} new`, valueOf("new"));
      const { moves, store: { engine, damage } } = await statusOf(stage, VICTIM);
      assert(moves !== null && damage > 0);
      assertEquals([engine.damagedFiles, engine.refusing], [0, null]);
      assertEquals(await answerOf(stage, client, VICTIM, "k149 new"), "found");
    }));
}

for (const restarts of [false, true]) {
  const when = restarts ? "across a restart" : "while it runs";
  Deno.test(`the only owner gets a damaged write back from the node that joins it, ${when}`, () =>
    onStageWithPast({ nodes: 1, internals: { openEngine: openSmall } }, async (stage) => {
      const { cluster, world } = stage;
      const client = await cluster.connect({ to: [0] });
      for (const key of KEYS) await client.put(`old ${key}`, valueOf("old"));
      await cluster.start(1);
      const joiner = await cluster.connect({ to: [1] });
      await joiner.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
      assert((await joiner.admin("join", { known: cluster.node(0).address }, LONG_TIMEOUT)).ok);
      for (const key of KEYS) await client.compareAndSet(key, valueOf(key));
      await stage.sleep(1_000);
      const disk = world.disk(nodeName(0));
      for (const [path, bytes] of disk.snapshot()) {
        if (!path.endsWith(".sst")) continue;
        const text = new TextDecoder("latin1").decode(bytes!);
        for (const { index } of text.matchAll(/value of k/g)) disk.flipBit(path, index, 1);
      }
      for (const key of KEYS) await answerOf(stage, client, 0, key);
      if (restarts) {
        cluster.kill(0);
        await cluster.start(0);
      }
      await stage.until(async () => {
        const { engine, incomplete, damage } = (await statusOf(stage, 0)).store;
        return damage > 0 && engine.damagedFiles + incomplete === 0;
      });
      for (const key of KEYS) assertEquals((await client.get(key)).texts(), [valueOf(key)]);
      assert(!await isAtRest(client, 2));
    }));
}

Deno.test("a copy does not become complete while the volume of one of its sources fails", () =>
  withData("lsm", async (stage, client) => {
    const { cluster } = stage;
    const request = { known: cluster.node(0).address, old: cluster.node(1).id };
    // Only the victim will have these keys. They fill several tables.
    cluster.kill(0);
    const writer = await cluster.connect({ to: [VICTIM] });
    for (const key of KEYS) await writer.put(`only ${key}`, valueOf(key));
    cluster.kill(1);
    diskOf(stage).faults.readErrorRate = 1;
    await cluster.start(0);
    await cluster.start(3);
    await stage.sleep(12_000);
    assert((await (await cluster.connect({ to: [3] })).admin("replace", request, LONG_TIMEOUT)).ok);
    await stage.sleep(30_000);
    assert(!await isAtRest(client, 3));
    stage.world.heal();
    await stage.until(() => isAtRest(client, 3));
    for (const key of KEYS) assertEquals(await answerOf(stage, client, 3, `only ${key}`), "found");
  }));

Deno.test("a node starts with a bad sector in its journal; if it cannot start, it names the file and says what to do", () =>
  withData("lsm", async (stage, client) => {
    const journal = () =>
      [...diskOf(stage).snapshot()].findLast(([path]) => /^data\/node\/.*seg$/.test(path))!;
    while (journal()[1]!.length < 5_000) await restart(stage);
    diskOf(stage).breakSector(journal()[0], 4_096);
    await restart(stage);
    await untilRepaired(stage, client);

    diskOf(stage).faults.readErrorRate = 1;
    const { message } = await assertRejects(() => restart(stage), Error);
    assertMatch(message, /^data\/node\/\d+\.seg: input.output error\. Check the disk.*denamo replace/);
    stage.world.heal();
    diskOf(stage).breakSector(journal()[0], 0);
    const lost = await assertRejects(() => stage.cluster.start(VICTIM), Error);
    assertMatch(lost.message, /restore it from a backup.*data\/node\/\d+\.seg at offset 0/);
  }));

Deno.test("a hint store keeps taking hints if only its compaction meets a bad sector", () =>
  withData("lsm", async (stage, client) => {
    breakSector(stage, "data/hints/lsm");
    const { hints } = await statusOf(stage, VICTIM);
    await fillHints(stage, client, hints.count + 24); // enough tables for a compaction
    await stage.sleep(15_000);
    assertEquals(diskOf(stage).brokenFiles().map((path) => path.split(".").at(-1)), ["damaged"]);
    const { count, damage } = (await statusOf(stage, VICTIM)).hints;
    for (const key of KEYS) await client.put(`later ${key}`, "v", { w: 3 });
    assert(damage > 0 && (await statusOf(stage, VICTIM)).hints.count > count);
  }, true));

Deno.test("a backup to another volume copies a bad sector as damage, which verify reports", () =>
  withData("lsm", async (stage) => {
    breakSector(stage, "data/lsm");
    const [table] = diskOf(stage).brokenFiles();
    diskOf(stage).beforeEach = (operation, path) => {
      if (operation === "link" && path.endsWith("probe")) {
        throw new DiskError("io", path, "cross-device link");
      }
    };
    await backUp(stage, VICTIM);
    assertEquals(diskOf(stage).brokenFiles(), [table]);
    const { damage } = await verifyDirectory(stage.world.environment(nodeName(VICTIM)), BACKUP, () => {});
    assertEquals([...new Set(damage.map(({ path }) => path))], [table!.replace("data", BACKUP)]);
  }));

Deno.test("a node whose volume fails only reads says so and gives up the lead, until the volume returns", () =>
  withData("lsm", async (stage, client) => {
    const problemsAt = async (index: number) =>
      (await statusOf(stage, index)).health.problems.map(({ code, message }) => `${code}: ${message}`)
        .join();
    diskOf(stage).faults.readErrorRate = 1;
    for (const key of KEYS) await client.get(key, { r: 3 }).catch(() => {});
    await stage.sleep(20_000);
    assertMatch(await problemsAt(VICTIM), /store-failing: in the store, reading fails: .*sst: input.output/);
    assertMatch(await problemsAt(0), /member-failing/);
    for (const key of KEYS) await client.set(key, "new");
    stage.world.heal();
    await stage.until(async () => await problemsAt(VICTIM) + await problemsAt(0) === "");
  }));

Deno.test("storage verify refuses a failing volume, and does not call it corrupt", () =>
  withData("lsm", async (stage) => {
    stage.cluster.kill(VICTIM);
    const tools = stage.world.environment(nodeName(VICTIM));
    const refuses = (onProgress: () => void) =>
      assertRejects(() => verifyDirectory(tools, "data", onProgress), DirectoryError, "input/output error");
    await refuses(() => diskOf(stage).faults.readErrorRate = 1);
    await refuses(() => {});
  }));
