/** After a clean stop no write was in flight, so a log that has become shorter has lost data, and the node says so. */

import * as cleanStopModule from "../../../actors/node/clean_stop.ts";
import { verifyDirectory } from "../../../actors/node/offline/inspect.ts";
import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { backUp, lose, putBack } from "../helpers/backups.ts";
import {
  type Acknowledged,
  end,
  findWrongKeys,
  listLog,
  NODE,
  problemsOf,
  tryStart,
  without,
  withPast,
} from "../helpers/only_copy.ts";
import { onStage, type Stage, statusOf } from "../helpers/stage.ts";

const KEYS = 12;

async function write({ cluster }: Stage, acknowledged: Acknowledged, version: string): Promise<void> {
  await using client = await cluster.connect();
  for (let n = 0; n < KEYS; n++) {
    const value = `${version} of k${n}`.padEnd(300, "x");
    await client.set(`k${n}`, value);
    acknowledged.set(`k${n}`, value);
  }
}

/** Runs `play` with a node whose log is so short that a clean stop does not move its records to a table. */
function withShortLog(
  engine: EngineName,
  play: (stage: Stage, acknowledged: Acknowledged) => Promise<void>,
  nodes = 1,
): Promise<void> {
  return onStage({ nodes, node: { partitions: 4, storage: { engine } } }, async (stage) => {
    const acknowledged: Acknowledged = new Map();
    await write(stage, acknowledged, "first");
    await play(stage, acknowledged);
  });
}

/** Cuts the newest segment that has records, and removes the hint files, with which bitcask would notice the cut. */
function cutLog(files: DiskSnapshot, engine: EngineName, cutBytes: number): DiskSnapshot {
  const path = listLog(files, engine).findLast((path) => files.get(path)!.length > 1024)!;
  const rest = [...files].filter(([other]) => !other.endsWith(".hint"));
  return new Map(rest).set(path, files.get(path)!.slice(0, -cutBytes));
}

async function assertIntact(stage: Stage, acknowledged: Acknowledged): Promise<void> {
  assertEquals(await findWrongKeys(stage, acknowledged), []);
  assertEquals(await problemsOf(stage), ["under-replicated"]);
}

/** Cuts the log by every multiple of 8 bytes up to more than a record, and so also exactly between two records. */
function sweepCuts(engine: EngineName): Promise<void> {
  return withShortLog(engine, async (stage, acknowledged) => {
    const files = await end(stage);
    const outcomes = new Set<boolean>();
    for (const cutBytes of [...Array.from({ length: 70 }, (_, step) => 8 * (step + 1)), 4096]) {
      stage.world.disk(NODE).restore(cutLog(files, engine, cutBytes));
      await stage.cluster.start(0);
      const isLost = (await findWrongKeys(stage, acknowledged)).length > 0;
      const isReported = (await problemsOf(stage)).includes("data-lost");
      assert(isReported || !isLost, `a cut of ${cutBytes} bytes is silent`);
      assert(isLost || !isReported, `a cut of ${cutBytes} bytes is reported, although it loses nothing`);
      outcomes.add(isLost);
      await end(stage, "kill");
    }
    assertEquals(outcomes.size, 2);
  });
}

for (const engine of ENGINES) {
  Deno.test(`a log that is cut after a clean stop is reported exactly if a record is lost (${engine})`, () =>
    sweepCuts(engine));

  Deno.test(`a cut log is reported after a run without writes, and not again once it is accepted (${engine})`, () =>
    withShortLog(engine, async (stage) => {
      const { cluster, world } = stage;
      await end(stage, "kill");
      await cluster.start(0);
      world.disk(NODE).restore(cutLog(await end(stage), engine, 1024));
      const { damage } = await verifyDirectory(world.environment(NODE), "data", () => {});
      assertEquals(damage[0]?.kind, "corrupt");
      await cluster.start(0);
      assertEquals(await problemsOf(stage), ["data-lost", "under-replicated"]);
      world.environment(NODE).disk.remove("data/lost-data");
      for (const how of ["kill", "stop"] as const) {
        await end(stage, how);
        await cluster.start(0);
        assertEquals(await problemsOf(stage), ["under-replicated"]);
      }
    }));

  Deno.test(`a member of three repairs a log that was cut after a clean stop (${engine})`, () =>
    withShortLog(engine, async (stage, acknowledged) => {
      stage.world.disk(NODE).restore(cutLog(await end(stage), engine, 1024));
      await stage.cluster.start(0);
      assert((await statusOf(stage, 0)).store.damage > 0);
      await stage.until(async () => (await problemsOf(stage)).length === 0);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
    }, 3));

  Deno.test(`a segment that is lost together with the file of the range is noticed (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      const files = await end(stage);
      const segments = listLog(files, engine);
      const rest = new Map([...files].filter(([path]) => !/\/segments-|\.hint$/.test(path)));
      for (const path of [segments[0]!, segments.at(-1)!]) {
        stage.world.disk(NODE).restore(without(rest, path));
        for (const _attempt of [1, 2]) {
          assertMatch(await tryStart(stage) ?? "", new RegExp(`${path} is missing`));
        }
      }
      stage.world.disk(NODE).restore(rest);
      await stage.cluster.start(0);
      await assertIntact(stage, acknowledged);
    }));

  Deno.test(`a single node reports an older copy of its store that replaces it after a clean stop (${engine})`, () =>
    withShortLog(engine, async (stage, acknowledged) => {
      const store = `data/${engine}`;
      const older = [...stage.world.disk(NODE).snapshot()].filter(([path]) => path.startsWith(store));
      await write(stage, acknowledged, "second");
      stage.world.disk(NODE).restore(new Map([...without(await end(stage), store), ...older]));
      await stage.cluster.start(0);
      assertEquals(await problemsOf(stage), ["data-lost", "under-replicated"]);
    }));

  Deno.test(`a clean stop causes no report after a later kill, power failure or restore (${engine})`, () =>
    withShortLog(engine, async (stage, acknowledged) => {
      const { cluster } = stage;
      for (const power of [false, true]) {
        await end(stage);
        await cluster.start(0);
        await write(stage, acknowledged, `before power ${power}`);
        void cluster.kill(0, { power });
        await cluster.start(0);
        await assertIntact(stage, acknowledged);
      }
      await end(stage);
      await cluster.start(0);
      await backUp(stage, 0);
      lose(stage, 0);
      await putBack(stage, 0, true);
      await cluster.start(0);
      await stage.sleep(10_000);
      await assertIntact(stage, acknowledged);
    }));

  Deno.test(`a power failure at any step of a clean stop and the next start causes no report (${engine})`, () =>
    withShortLog(engine, async (stage, acknowledged) => {
      const { cluster, world, sleep } = stage;
      const disk = world.disk(NODE);
      const cutPower = () => void cluster.kill(0, { power: true });
      for (let steps = 0, wasCut = true; wasCut; steps++) {
        await write(stage, acknowledged, `step ${steps}`);
        let left = steps;
        disk.beforeEach = (operation) => {
          if (operation.startsWith("sync") && left-- === 0) void sleep(0).then(cutPower);
        };
        const restart = async () => {
          await cluster.stop(0);
          await cluster.start(0);
          disk.beforeEach = null;
        };
        restart().catch(() => {});
        await sleep(500);
        disk.beforeEach = null;
        wasCut = left < 0;
        if (!wasCut) cutPower();
        await cluster.start(0);
        await assertIntact(stage, acknowledged);
      }
    }));

  testWithSubstitutes(
    `a release that neither erases nor renews the record of a clean stop causes no report (${engine})`,
    () =>
      withShortLog(engine, async (stage, acknowledged) => {
        await end(stage);
        substitute(cleanStopModule, () => ({
          saveCleanStop: () => Promise.resolve(),
          forgetCleanStop: () => Promise.resolve(),
        }));
        for (const how of ["stop", "kill", "kill", "stop"] as const) {
          await stage.cluster.start(0);
          await assertIntact(stage, acknowledged);
          await write(stage, acknowledged, how);
          await end(stage, how);
        }
      }),
  );
}

testWithSubstitutes("planted bug: a clean stop is not recorded; the sweep finds a silent cut", async () => {
  substitute(cleanStopModule, () => ({ saveCleanStop: () => Promise.resolve() }));
  await assertRejects(() => sweepCuts("lsm"), Error, "is silent");
});
