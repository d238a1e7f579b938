/**
 * Backups and data directories are damaged after the cluster has garbage-collected its tombstones. `restore` and the
 * other offline commands must report the damage, keep all readable data, and resurrect no deleted key.
 */

import { examineSurvivor } from "../../../actors/node/offline/recover.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { answerOf, nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";
import { BACKUP, backUp, lose, putBack } from "../helpers/backups.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/cluster_backup.ts";
import "../../../actors/node/offline/dump.ts";

/** Tables are not compacted, so the deleted values stay below their removals. */
const SIZES = {
  memtableBytes: 16_384,
  segmentBytes: 16_384,
  blockBytes: 1_024,
  compressFrom: Infinity,
  level0Tables: 100,
  level0MaxTables: 200,
};
const KEPT = Array.from({ length: 40 }, (_, n) => `kept${n}`);
const DELETED = Array.from({ length: 10 }, (_, n) => `deleted${n}`);
const HARMS = ["a flipped bit", "a bad sector", "a truncated file", "a missing file"] as const;
const valueOf = (key: string) => `value of ${key}.${"x".repeat(1_000)}`;
const openSmall: typeof openEngine = (engine, options) => openEngine(engine, { ...options, ...SIZES });

function withPast(nodes: number, engine: EngineName, play: (stage: Stage) => Promise<void>) {
  const internals = { openEngine: openSmall, tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
  return onStage({ nodes, node: { partitions: 8, storage: { engine } }, internals }, async (stage) => {
    const client = await stage.cluster.connect();
    for (const key of [...DELETED, ...KEPT.slice(20)]) await client.put(key, valueOf(key));
    for (const key of DELETED) await client.delete(key, { context: (await client.get(key)).context });
    for (const key of DELETED) {
      for (const index of others(nodes)) {
        await stage.until(async () => await answerOf(stage, client, index, key) === "missing");
      }
    }
    for (const key of KEPT.slice(0, 20)) await client.put(key, valueOf(key));
    await stage.sleep(1_000);
    await client.close();
    await play(stage);
  });
}

/** Damages the file of the first node that has the first write after the removals. Returns its path. */
function damage({ world }: Stage, directory: string, harm: typeof HARMS[number]): string {
  const disk = world.disk(nodeName(0)), files = new Map(disk.snapshot());
  const find = (bytes: Uint8Array) => new TextDecoder("latin1").decode(bytes).indexOf("value of kept0.");
  const [path, bytes] = [...files].find(([path, bytes]) =>
    path.startsWith(directory) && bytes && find(bytes) >= 0
  )!;
  if (harm === "a missing file") files.delete(path);
  if (harm === "a truncated file") files.set(path, bytes!.slice(0, 64)); // a log still has its header
  disk.restore(files);
  if (harm === "a flipped bit") disk.flipBit(path, find(bytes!));
  if (harm === "a bad sector") disk.breakSector(path, find(bytes!));
  return path;
}

async function denamo({ world }: Stage, line: string) {
  const cli = new CliWorld({ environment: world.environment(nodeName(0)) });
  return { code: await run(line.split(" "), cli), output: cli.stdout + cli.stderr };
}

/** Starts nodes, and lets the first one repair itself without any read of a client. */
async function start(stage: Stage, indexes: number[]): Promise<void> {
  await Promise.all(indexes.map((index) => stage.cluster.start(index)));
  await stage.sleep(30_000);
  const { engine, incomplete } = (await statusOf(stage, 0)).store;
  assertEquals([engine.damagedFiles, incomplete], [0, 0]);
}

/** Returns those of the keys that the first node has. It must be able to read all of them. */
async function found(stage: Stage, keys: readonly string[]): Promise<string[]> {
  await using client = await stage.cluster.connect({ to: [0] });
  const answers = await Promise.all(keys.map((key) => answerOf(stage, client, 0, key)));
  assertEquals(answers.filter((answer) => answer !== "found" && answer !== "missing"), []);
  return keys.filter((_, at) => answers[at] === "found");
}

for (const engine of ENGINES) {
  for (const harm of HARMS) {
    Deno.test(`a single node's backup with ${harm} is restored with exit code 8, and serves the rest (${engine})`, () =>
      withPast(1, engine, async (stage) => {
        await backUp(stage, 0);
        lose(stage, 0);
        const path = damage(stage, "backup", harm);
        const { code, output } = await denamo(stage, `restore ${BACKUP} data`);
        assertEquals([code, output.includes(path)], [8, true], output);
        assertMatch(output, /serves what is left; writes may be lost/);
        await start(stage, [0]);
        assert((await found(stage, KEPT)).length >= (harm === "a flipped bit" ? 38 : 20));
        if (engine === "bitcask") assertEquals(await found(stage, DELETED), []);
        assertMatch(
          output,
          engine === "bitcask" ? /brings no deleted key back/ : /deleted keys .* may return/,
        );
      }));

    for (const command of harm === "a missing file" ? ["restore", "restore --all"] : ["restore --all"]) {
      Deno.test(`after ${command} of a backup with ${harm}, no key is lost and none returns (${engine})`, () =>
        withPast(3, engine, async (stage) => {
          const restored = command === "restore" ? [0] : others(3);
          for (const index of restored) await backUp(stage, index);
          for (const index of restored) lose(stage, index);
          damage(stage, "backup", harm);
          const { code, output } = await denamo(stage, `${command} ${BACKUP} data`);
          assertEquals(code, 8, output);
          assertMatch(output, /writes may be lost if no other owner has them/);
          for (const index of restored.slice(1)) await putBack(stage, index, true);
          await start(stage, restored);
          assertEquals(await found(stage, [...KEPT, ...DELETED]), KEPT);
        }));
    }

    Deno.test(`the offline commands report ${harm}, and the node still repairs it afterwards (${engine})`, () =>
      withPast(3, engine, async (stage) => {
        await stage.cluster.stop(0);
        stage.world.killNode(nodeName(0));
        const path = damage(stage, "data", harm);
        for (const command of ["verify", "dump", "compact"]) {
          const { code, output } = await denamo(stage, `storage ${command} data`);
          assertEquals([code, output.includes(path)], [1, true], `${command}: ${output.slice(-500)}`);
          assert(engine !== "bitcask" && path.endsWith(".seg") || !output.includes("value of deleted"));
        }
        if (harm === "a missing file" && path.endsWith(".seg")) return; // the node refuses to start
        if (harm.endsWith("file")) {
          assert(!(await examineSurvivor(stage.world.environment(nodeName(0)), "data")).isIntact);
        }
        await start(stage, [0]);
        if (engine === "bitcask" && harm === "a bad sector") {
          // The start has read the sector's neighbours before their whole page counted as bad.
          const client = await stage.cluster.connect();
          for (const key of KEPT) assertEquals((await client.get(key)).texts(), [valueOf(key)]);
          await stage.sleep(10_000);
        }
        assertEquals(await found(stage, [...KEPT, ...DELETED]), KEPT);
      }));
  }
}

Deno.test("restore --all does not merge a copy that was outdated when its backup was made", () =>
  withPast(3, "memory", async (stage) => {
    for (const index of [1, 2]) await backUp(stage, index);
    for (const index of [1, 2]) lose(stage, index);
    stage.cluster.kill(0);
    damage(stage, "data", "a truncated file");
    await stage.cluster.start(0);
    await backUp(stage, 0);
    await restoreAll(stage);
    assertEquals(await found(stage, [...KEPT, ...DELETED]), KEPT);
  }));

Deno.test("restore --all keeps a write that is only in the backup of an incomplete member", () =>
  withPast(3, "bitcask", async (stage) => {
    for (const index of [1, 2]) await backUp(stage, index);
    const client = await stage.cluster.connect({ to: [1] });
    await client.put("late", "v", { w: 3 });
    for (const index of [1, 2]) lose(stage, index);
    stage.cluster.kill(0);
    const { disk } = stage.world.environment(nodeName(0));
    const newest = disk.list("data/bitcask").findLast((name) => name.endsWith(".seg"));
    const file = disk.open(`data/bitcask/${newest}`, { write: true });
    file.write(new Uint8Array(16), file.size()); // a torn write
    file.close();
    await stage.cluster.start(0);
    assert((await statusOf(stage, 0)).store.incomplete > 0);
    await backUp(stage, 0);
    await restoreAll(stage);
    assertEquals(await found(stage, ["late", ...KEPT, ...DELETED]), ["late", ...KEPT]);
  }));

/** Loses the first node, after the others, and restores the cluster. */
async function restoreAll(stage: Stage): Promise<void> {
  lose(stage, 0);
  await denamo(stage, `restore --all ${BACKUP} data`);
  for (const index of [1, 2]) await putBack(stage, index, true);
  await start(stage, others(3));
}
