/**
 * Operators move data with tools that leave stale files behind, or that drop empty ones. A directory or backup with all
 * its current data must open without a report, and a stale file must never bring a deleted key back.
 */

import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { parentOf } from "../../../storage/env/tree_disk.ts";
import * as segmentsModule from "../../../storage/journal/current_segments.ts";
import * as rangeModule from "../../../storage/journal/segment_range.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { BACKUP, backUp, lose, putBack } from "../helpers/backups.ts";
import {
  type Acknowledged,
  end,
  findWrongKeys,
  NODE,
  problemsOf,
  tryStart,
  without,
  withPast,
  writePast,
} from "../helpers/only_copy.ts";
import { onStage, type Stage, statusOf } from "../helpers/stage.ts";
// The commands load these modules when they run, and a simulation cannot wait for that.
import "../../../actors/node/offline/cluster_backup.ts";
import "../../../actors/node/offline/download.ts";

/** The files of a node at one moment, and what it had acknowledged by then. */
interface Moment {
  readonly files: DiskSnapshot;
  readonly acknowledged: Acknowledged;
}

const MOMENTS = 9;

const copyOver = (older: DiskSnapshot, newer: DiskSnapshot) => new Map([...older, ...newer]);
const dropEmpty = (files: DiskSnapshot) => new Map([...files].filter(([, bytes]) => bytes?.length !== 0));
/** Release 0.1.0 does not write the file `range`, so only the empty file has the range of its log. */
const dropRanges = (files: DiskSnapshot) =>
  new Map([...dropEmpty(files)].filter(([path]) => !path.endsWith("/range")));
const keepAll = (files: DiskSnapshot) => files;
const segmentsOf = (files: DiskSnapshot) => [...files.keys()].filter((path) => path.endsWith(".seg")).sort();

/**
 * Writes and deletes keys, and copies the node's files at several moments: after a clean stop, or after a kill. A new
 * zone changes the ring, which makes the node rewrite its own journal.
 */
async function recordMoments(stage: Stage, acknowledged: Acknowledged): Promise<Moment[]> {
  const moments: Moment[] = [];
  for (let round = 0; round < MOMENTS; round++) {
    const client = await stage.cluster.connect();
    if (round > 0) {
      await client.delete(`last of ${round - 1}`);
      acknowledged.set(`last of ${round - 1}`, null);
    }
    for (let n = 0; n < 5 + 35 * (round % 3); n++) {
      const value = `round ${round}`.padEnd(300, "x");
      await client.set(`k${n % 60}`, value);
      acknowledged.set(`k${n % 60}`, value);
    }
    await client.set(`last of ${round}`, "deleted in the next round");
    acknowledged.set(`last of ${round}`, "deleted in the next round");
    await client.close();
    await stage.sleep(1_000);
    const files = await end(stage, round % 4 === 3 ? "stop" : "kill");
    moments.push({ files, acknowledged: new Map(acknowledged) });
    await stage.cluster.start(0, { zone: `zone${round >> 1}` });
  }
  await end(stage);
  return moments;
}

/** Starts the node on each moment's files, copied over those of each earlier moment. Counts the outcomes. */
async function sweep(engine: EngineName, drop: typeof keepAll): Promise<{ opened: number; refused: number }> {
  const counts = { opened: 0, refused: 0 };
  await withPast({ engine }, async (stage, past) => {
    const disk = stage.world.disk(NODE);
    const moments = await recordMoments(stage, past);
    for (const [second, { files, acknowledged }] of moments.entries()) {
      for (const [first, older] of moments.slice(0, second).entries()) {
        const pair = `moment ${second} over moment ${first}`;
        const copy = copyOver(older.files, files);
        const stale = segmentsOf(copy).filter((path) => !files.has(path));
        disk.restore(drop(copy));
        const refusal = await tryStart(stage);
        if (refusal !== null) {
          // Only a log without a recorded range can be in doubt.
          assert(drop === dropRanges, `${pair}: ${refusal}`);
          const named = refusal.match(/may be stale.*: (.*)\. In that case/)![1]!.split(", ");
          assert(named.every((path) => stale.includes(path)), `${pair}: ${refusal}`);
          counts.refused++;
          continue;
        }
        assertEquals(await findWrongKeys(stage, acknowledged), [], `${pair} has wrong keys`);
        assertEquals(await problemsOf(stage), ["under-replicated"], `${pair} is reported`);
        assertEquals((await statusOf(stage, 0)).store.damage, 0, `${pair} counts as damaged`);
        const left = await end(stage, "kill");
        if (drop === keepAll) assertEquals(stale.filter((path) => left.has(path)), [], pair);
        counts.opened++;
      }
    }
  });
  return counts;
}

/** Copies the files of a node that was restored or emptied over a copy from before, whose log has gone further. */
function copyAcrossReset(engine: EngineName): Promise<void> {
  return withPast({ engine }, async (stage) => {
    const { cluster, world } = stage;
    const disk = world.disk(NODE);
    await backUp(stage, 0);
    const client = await cluster.connect();
    await writePast(client);
    await client.close();
    const older = await end(stage, "kill");
    await cluster.start(0);
    lose(stage, 0);
    await putBack(stage, 0, false);
    const newer: Record<string, DiskSnapshot> = { "restored": disk.snapshot() };
    for (const reset of ["restored", "emptied"]) {
      if (reset === "emptied") disk.restore(new Map());
      for (const how of ["kill", "stop"] as const) {
        await cluster.start(0);
        newer[`${reset}, then a ${how}`] = await end(stage, how);
      }
    }
    for (const [name, files] of Object.entries(newer)) {
      for (const drop of [keepAll, dropEmpty]) {
        disk.restore(drop(copyOver(older, files)));
        const refusal = await tryStart(stage) ?? "it starts";
        assertMatch(refusal, /unknown which are stale: .*\.seg.*rsync --delete/, `${name}: ${refusal}`);
      }
    }
  });
}

/**
 * Backs a node up, lets it run, restores it, and lets it run again. Then starts it on the files of each moment after
 * the restore, copied over those of each moment before. Returns the folders in which a refusal has named stale files.
 */
async function sweepAcrossRestore(engine: EngineName): Promise<string[]> {
  const folders = new Set<string>();
  const misleading: string[] = [];
  await withPast({ engine }, async (stage, past) => {
    const disk = stage.world.disk(NODE);
    await backUp(stage, 0);
    const before = await recordMoments(stage, new Map(past));
    await stage.cluster.start(0);
    lose(stage, 0);
    await putBack(stage, 0, false);
    const after: Moment[] = [{ files: disk.snapshot(), acknowledged: past }];
    await stage.cluster.start(0);
    after.push(...await recordMoments(stage, new Map(past)));
    for (const [second, { files, acknowledged }] of after.entries()) {
      for (const [first, older] of before.entries()) {
        const pair = `restored moment ${second} over moment ${first}`;
        const copy = copyOver(older.files, files);
        disk.restore(copy);
        const refusal = await tryStart(stage);
        if (refusal === null) {
          assertEquals(await findWrongKeys(stage, acknowledged), [], `${pair} has wrong keys`);
          assertEquals(await problemsOf(stage), ["under-replicated"], `${pair} is reported`);
          await end(stage, "kill");
          continue;
        }
        if (!/stale.*rsync --delete/.test(refusal)) misleading.push(`${pair}: ${refusal}`);
        const named = segmentsOf(copy).filter((path) => refusal.includes(path));
        assertEquals(named.filter((path) => files.has(path)), [], `${pair}: ${refusal}`);
        const left = disk.snapshot();
        assertEquals([...files.keys()].filter((path) => path.endsWith(".sst") && !left.has(path)), [], pair);
        for (const path of named) folders.add(parentOf(path));
      }
    }
  });
  assertEquals(misleading, []);
  return [...folders].sort();
}

for (const engine of ENGINES) {
  Deno.test(`a restored directory that was copied over an older copy has its own keys, or names the stale files (${engine})`, async () => {
    const folders = await sweepAcrossRestore(engine);
    for (const folder of ["data/node", engine === "lsm" ? "data/lsm/manifest" : `data/${engine}`]) {
      assert(folders.includes(folder), `no copy has stale files in ${folder}`);
    }
  });

  Deno.test(`a directory that was copied over an older copy opens with exactly its current keys (${engine})`, async () => {
    for (const drop of [keepAll, dropEmpty]) {
      assertEquals(await sweep(engine, drop), { opened: MOMENTS * (MOMENTS - 1) / 2, refused: 0 });
    }
  });

  Deno.test(`if such a copy has no record of its range, the node opens, or names the stale files (${engine})`, async (test) => {
    const counts = await sweep(engine, dropRanges);
    // The manifest of an LSM store says where its log begins.
    assertEquals([counts.opened > 0, counts.refused > 0], [true, engine !== "lsm"]);
    await test.step(JSON.stringify(counts), () => {});
  });

  Deno.test(`a node that was restored or emptied between two copies refuses the older copy's keys (${engine})`, () =>
    copyAcrossReset(engine));

  Deno.test(`a member opens a copy over an older copy of its hint store (${engine})`, () =>
    withPast({ engine, nodes: 4 }, async (stage) => {
      const { cluster, world } = stage;
      const older = world.disk(NODE).snapshot();
      await cluster.kill(1);
      await cluster.kill(2);
      const client = await cluster.connect({ to: [0] });
      const acknowledged = await writePast(client);
      await client.close();
      for (const index of [1, 2]) await cluster.start(index);
      await stage.sleep(60_000);
      const files = await end(stage);
      assert(segmentsOf(older).some((path) => path.startsWith("data/hints/") && !files.has(path)));
      world.disk(NODE).restore(copyOver(older, files));
      await cluster.start(0);
      await stage.until(async () => (await problemsOf(stage)).length === 0);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
      assertEquals((await statusOf(stage, 0)).store.damage, 0);
    }));

  Deno.test(`a backup that has lost its empty files is intact (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      const { world } = stage;
      await backUp(stage, 0);
      lose(stage, 0);
      world.disk(NODE).restore(dropEmpty(world.disk(NODE).snapshot()));
      for (const line of [`storage verify ${BACKUP}`, `restore --all ${BACKUP} data`]) {
        const cli = new CliWorld({ environment: world.environment(NODE) });
        assertEquals(await run(line.split(" "), cli), 0, cli.stdout + cli.stderr);
      }
      assert(world.disk(NODE).snapshot().keys().some((path) => /^data\/.*segments-/.test(path)));
      await stage.cluster.start(0);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
    }));

  Deno.test(`a node refuses the remains of a node, changes nothing, and says how to start empty (${engine})`, () =>
    onStage({ nodes: 1, node: { storage: { engine } } }, async (stage) => {
      const disk = stage.world.disk(NODE);
      const files = await end(stage);
      const remains = without(without(files, "data/node"), `data/${engine}`);
      disk.restore(remains);
      assertMatch(
        await tryStart(stage) ?? "",
        /remains of a node \(data\/hints.*move everything in data away/,
      );
      assertEquals([...disk.snapshot().keys()].sort(), [...remains.keys()].sort());
      // Empty folders, such as mount points, say nothing about an earlier node.
      disk.restore(new Map([...files].filter(([, bytes]) => bytes === null)));
      assertEquals(await tryStart(stage), null);
    }));
}

Deno.test("a node opens if its files `newest` are outdated, as a release that does not write them leaves them", () =>
  withPast({ engine: "lsm" }, async (stage, past) => {
    const notesOf = (files: DiskSnapshot) => new Map([...files].filter(([path]) => path.endsWith("/newest")));
    const outdated = notesOf(stage.world.disk(NODE).snapshot());
    const { files, acknowledged } = (await recordMoments(stage, past)).at(-1)!;
    for (const path of ["data/node/newest", "data/lsm/manifest/newest"]) {
      assert(!equalBytes(files.get(path)!, outdated.get(path)!), `${path} has not changed`);
    }
    stage.world.disk(NODE).restore(copyOver(files, outdated));
    assertEquals(await tryStart(stage), null);
    assertEquals(await findWrongKeys(stage, acknowledged), []);
  }));

testWithSubstitutes(
  "planted bug: the highest manifest always counts; a restored node opens older keys",
  async () => {
    substitute(rangeModule, (original) => ({
      readRangeNote: (disk, directory, name) =>
        directory.endsWith("/manifest") ? null : original.readRangeNote(disk, directory, name),
    }));
    await assertRejects(() => sweepAcrossRestore("lsm"), Error, "has wrong keys");
  },
);

testWithSubstitutes("planted bug: stale segments are replayed; the sweep finds it", async () => {
  substitute(segmentsModule, (original) => ({
    requireSegments: (place) => {
      const { numbers, stale, obsoleteFiles } = original.requireSegments(place);
      return { numbers: place.recordsRange ? [...stale, ...numbers] : numbers, stale: [], obsoleteFiles };
    },
  }));
  await assertRejects(() => sweep("memory", keepAll), Error, "over moment");
});

testWithSubstitutes(
  "planted bug: the highest range always counts; a restored node opens older keys",
  async () => {
    substitute(rangeModule, () => ({ readRangeNote: () => null }));
    await assertRejects(() => copyAcrossReset("bitcask"), Error, "it starts");
  },
);
