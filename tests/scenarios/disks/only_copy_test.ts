/**
 * A node that loses records without another replica must say so until the operator has dealt with the loss, and a
 * cluster of one must not start without files that may turn up again. `only_copy_sweep_test.ts` tries every file.
 */

import { type EngineName, ENGINES } from "../../../storage/engine/engines.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { BACKUP, backUp, lose, parts, putBack } from "../helpers/backups.ts";
import { denamo, MARKER } from "../helpers/lost_copies.ts";
import {
  DISK_ENGINES,
  end,
  findWrongKeys,
  listLog,
  NODE,
  problemsOf,
  tryStart,
  without,
  withPast,
  writePast,
} from "../helpers/only_copy.ts";
import { onStage, type Stage, statusOf } from "../helpers/stage.ts";

const LOSS = ["data-lost", "under-replicated"];

/** Flips a bit in a current value of the stopped first node, in a table or in a segment. Returns the file's path. */
function damageValue({ world }: Stage, suffix: ".sst" | ".seg"): string {
  const disk = world.disk(NODE);
  for (const [path, bytes] of disk.snapshot()) {
    const position = path.endsWith(suffix)
      ? new TextDecoder("latin1").decode(bytes!).search(/value 3 of k\d*[1-9]\./)
      : -1;
    if (position < 0) continue;
    disk.flipBit(path, position);
    return path;
  }
  throw new Error(`no ${suffix} file has a current value`);
}

const SUFFIX = { lsm: ".sst", bitcask: ".seg" } as const;
const pathsIn = (files: DiskSnapshot, pattern: RegExp) =>
  [...files.keys()].filter((path) => pattern.test(path)).sort();
const untilLoss = (stage: Stage) => stage.until(async () => (await problemsOf(stage))[0] === "data-lost");

for (const engine of DISK_ENGINES) {
  Deno.test(`a loss that a read finds is reported across restarts, until the operator accepts it (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      await end(stage);
      const path = damageValue(stage, SUFFIX[engine]);
      await stage.cluster.start(0);
      await findWrongKeys(stage, acknowledged);
      await untilLoss(stage);
      await stage.sleep(1_000);
      for (const power of [false, true]) {
        void stage.cluster.kill(0, { power });
        await stage.cluster.start(0);
        assertEquals(await problemsOf(stage), LOSS);
      }
      const wrongKeys = await findWrongKeys(stage, acknowledged);
      assert(wrongKeys.length > 0 && wrongKeys.length < 5, wrongKeys.join());
      assert(stage.world.disk(NODE).snapshot().has(`${path}.damaged`));
      assertMatch((await denamo(stage, "health")).output, /^degraded: data was lost/);
      assertMatch(
        (await denamo(stage, "status")).output,
        /restore --all BACKUP.*accept the loss.*rm data\/lost-data/s,
      );
      for (const line of ["backup /one", "backup --all /all"]) {
        const { code, output } = await denamo(stage, line);
        assertEquals(code, 8, output);
        assertMatch(output, /has lost data that had no other replica/);
      }
      // A bitcask backup still contains the damaged segment.
      for (const backup of ["/one", "/all"]) {
        assertEquals((await denamo(stage, `storage verify ${backup}`)).code, engine === "lsm" ? 8 : 1);
      }
      stage.world.environment(NODE).disk.remove(MARKER);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
      await end(stage);
      await stage.cluster.start(0);
      assertEquals(await findWrongKeys(stage, acknowledged), wrongKeys);
      await stage.sleep(10_000);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
      assertEquals((await denamo(stage, "backup --all /later")).code, 0);
    }));

  Deno.test(`no damaged record is discarded while the loss cannot be marked (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      await end(stage);
      damageValue(stage, SUFFIX[engine]);
      stage.world.disk(NODE).beforeEach = (operation, path) => {
        if (operation === "open" && path.endsWith(MARKER)) throw new DiskError("io", path, "injected");
      };
      await stage.cluster.start(0);
      await findWrongKeys(stage, acknowledged);
      await stage.sleep(20_000);
      assertEquals((await statusOf(stage, 0)).store.engine.damagedFiles, 1);
      assertEquals((await denamo(stage, "backup --all /all")).code, 8);
      stage.world.disk(NODE).beforeEach = null;
      await untilLoss(stage);
    }));

  Deno.test(`damage in the log is reported, at whichever step the power fails during the start (${engine})`, () =>
    withPast({ engine }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const disk = world.disk(NODE);
      // Without hint files, bitcask reads its segments when it starts.
      disk.restore(new Map([...await end(stage, "kill")].filter(([path]) => !path.endsWith(".hint"))));
      damageValue(stage, ".seg");
      const files = disk.snapshot();
      for (let steps = 0, wasCut = true; wasCut; steps++) {
        disk.restore(files);
        let left = steps;
        disk.beforeEach = (operation) => {
          if (operation.startsWith("sync") && left-- === 0) world.killNode(NODE);
        };
        cluster.start(0).then(() => disk.beforeEach = null, () => {});
        await sleep(200);
        disk.beforeEach = null;
        wasCut = left < 0;
        if (cluster.nodes.length > 0) void cluster.kill(0);
        disk.crash();
        await cluster.start(0);
        await untilLoss(stage);
        await end(stage, "kill");
      }
    }));

  Deno.test(`the restore of an intact backup ends the report, and is no loss itself (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      await backUp(stage, 0);
      stage.world.environment(NODE).disk.open(MARKER, { write: true, create: true }).close();
      for (const wholeCluster of [false, true]) {
        lose(stage, 0);
        await putBack(stage, 0, wholeCluster);
        await stage.cluster.start(0);
        await stage.sleep(10_000);
        assertEquals(await findWrongKeys(stage, acknowledged), []);
        assert(!(await problemsOf(stage)).includes("data-lost"));
      }
    }));

  for (const suffix of new Set([".seg", SUFFIX[engine]] as const)) {
    Deno.test(`a cluster of three that repairs a member's damaged ${suffix} file reports no loss (${engine})`, () =>
      withPast({ engine, nodes: 3 }, async (stage, acknowledged) => {
        await end(stage, "kill");
        damageValue(stage, suffix);
        await stage.cluster.start(0);
        await stage.sleep(2_000);
        assertEquals(await findWrongKeys(stage, acknowledged), []);
        await stage.sleep(10_000);
        assert((await statusOf(stage, 0)).store.damage > 0);
        for (const index of [0, 1, 2]) {
          await stage.until(async () => (await problemsOf(stage, index)).length === 0);
        }
      }));
  }

  for (const where of ["a value", "the whole store"]) {
    Deno.test(`with a replication factor of 1, a member of three reports that it has lost ${where} (${engine})`, () =>
      withPast({ engine, nodes: 3, n: 1 }, async (stage, acknowledged) => {
        const files = await end(stage);
        if (where === "a value") damageValue(stage, SUFFIX[engine]);
        else stage.world.disk(NODE).restore(without(files, `data/${engine}`));
        await stage.cluster.start(0);
        await stage.sleep(2_000);
        await findWrongKeys(stage, acknowledged);
        await untilLoss(stage);
      }));
  }

  Deno.test(`a single node that first meets its damage while a second member copies its data reports the loss (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      await end(stage);
      damageValue(stage, SUFFIX[engine]);
      await stage.cluster.start(0);
      await stage.cluster.start(1, { seeds: [stage.cluster.addressOf(0)] });
      await stage.sleep(30_000);
      assertEquals((await statusOf(stage, 0)).members, 2);
      assert((await findWrongKeys(stage, acknowledged)).length > 0);
      // The second member has a marker too, because it has copied a partition of which no intact copy is left.
      assertEquals(await problemsOf(stage), ["data-lost", ...LOSS]);
    }));

  Deno.test(`a member whose other owner is gone reports the records that it discards (${engine})`, () =>
    withPast({ engine, nodes: 3, n: 2 }, async (stage, acknowledged) => {
      const { cluster } = stage;
      const { id } = cluster.node(1);
      await end(stage);
      // Damage a value of every partition, because only some of them are shared with the lost member.
      for (let n = 0; n < 15; n++) damageValue(stage, SUFFIX[engine]);
      await cluster.kill(1);
      await cluster.start(0);
      await stage.sleep(20_000);
      await using client = await cluster.connect({ to: [0] });
      const outcome = await client.admin("forceRemove", { ids: [id] });
      assert(outcome.ok, JSON.stringify(outcome));
      await findWrongKeys(stage, acknowledged);
      await untilLoss(stage);
    }));
}

Deno.test("a loss that only the scrub finds is reported", () =>
  withPast({ engine: "lsm", scrubEveryMs: 5_000 }, async (stage) => {
    damageValue(stage, ".sst");
    await untilLoss(stage);
  }));

Deno.test("damage to a hint file, or to a table's footer or index, is no loss", async () => {
  for (const engine of DISK_ENGINES) {
    await withPast({ engine, scrubEveryMs: 2_000 }, async (stage, acknowledged) => {
      const files = await end(stage);
      const paths = pathsIn(files, /^data\/\w+\/\d+\.(sst|hint)$/);
      for (const [index, path] of paths.entries()) {
        stage.world.disk(NODE).flipBit(path, files.get(path)!.length - (index % 2 === 0 ? 10 : 66));
      }
      await stage.cluster.start(0);
      await stage.sleep(20_000);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
    });
  }
});

const MISSING = [
  ["lsm", "a table", /^data\/lsm\/\d+\.sst$/, 0],
  ["lsm", "its oldest segment", /^data\/lsm\/wal\/\d+\.seg$/, 0],
  ["lsm", "its newest segment", /^data\/lsm\/wal\/\d+\.seg$/, -1],
  ["bitcask", "its oldest segment", /^data\/bitcask\/\d+\.seg$/, 0],
  ["bitcask", "its newest segment", /^data\/bitcask\/\d+\.seg$/, -1],
  ["memory", "its oldest segment", /^data\/memory\/\d+\.seg$/, 0],
] as const;

/**
 * Puts the original of a file back after the node has given it up: at once, and after the store has moved on. The node
 * must start, and not even a compaction may delete the file.
 */
async function putBackLate(
  stage: Stage,
  engine: EngineName,
  path: string,
  original: Uint8Array,
): Promise<void> {
  const disk = stage.world.disk(NODE);
  const givenUp = await end(stage);
  const stopAndCompact = async () => {
    await end(stage);
    await denamo(stage, "storage compact data");
    stage.world.killNode(NODE);
  };
  for (const hasMovedOn of [false, true]) {
    disk.restore(givenUp);
    if (hasMovedOn) {
      await stage.cluster.start(0);
      const client = await stage.cluster.connect();
      await writePast(client);
      await client.close();
      await stopAndCompact();
      assert(!listLog(disk.snapshot(), engine).includes(path));
    }
    disk.restore(new Map(disk.snapshot()).set(path, original));
    await stage.cluster.start(0);
    await stopAndCompact();
    const copies = [...disk.snapshot()].filter(([name]) => name.startsWith(path));
    // A start cuts the end records off the newest segment.
    const isOriginal = (bytes: Uint8Array | null) =>
      equalBytes(bytes!.subarray(0, original.length - 64), original.subarray(0, -64));
    assert(copies.some(([, bytes]) => isOriginal(bytes)), `the file was deleted (moved on: ${hasMovedOn})`);
  }
}

for (const engine of DISK_ENGINES) {
  Deno.test(`the original of a truncated segment is never deleted once it is put back (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      const files = await end(stage, "kill");
      const path = listLog(files, engine).at(-2)!;
      const original = files.get(path)!;
      stage.world.disk(NODE).restore(new Map(files).set(path, original.slice(0, original.length >> 2)));
      await stage.cluster.start(0);
      await findWrongKeys(stage, acknowledged);
      await untilLoss(stage);
      await putBackLate(stage, engine, path, original);
    }));

  for (const flaw of ["a truncated log", "a loss that was not accepted"]) {
    Deno.test(`a node that is restored from a backup with ${flaw} serves, and reports the loss (${engine})`, () =>
      withPast({ engine }, async (stage, acknowledged) => {
        const disk = stage.world.disk(NODE);
        if (flaw !== "a truncated log") {
          stage.world.environment(NODE).disk.open(MARKER, { write: true, create: true }).close();
        }
        await denamo(stage, `backup ${BACKUP}`);
        lose(stage, 0);
        if (flaw === "a truncated log") {
          const files = disk.snapshot();
          const hasValue = (path: string) =>
            new TextDecoder("latin1").decode(files.get(path)!).includes("value 3");
          const path = pathsIn(files, /\.seg$/).findLast(hasValue)!;
          disk.restore(new Map(files).set(path, files.get(path)!.slice(0, 200)));
        }
        await denamo(stage, `restore --all ${BACKUP} data`);
        await stage.cluster.start(0);
        assert((await findWrongKeys(stage, acknowledged)).length < acknowledged.size / 2);
        await untilLoss(stage);
      }));
  }
}

for (const [engine, what, pattern, index] of MISSING) {
  Deno.test(`a single node does not start without ${what}, until it is put back or given up (${engine})`, () =>
    withPast({ engine }, async (stage, acknowledged) => {
      const disk = stage.world.disk(NODE);
      const files = await end(stage, "kill");
      const path = pathsIn(files, pattern).at(index)!;
      disk.restore(without(without(files, path), path.replace(".seg", ".hint")));
      assertMatch(await tryStart(stage) ?? "", new RegExp(`${path} is missing.*create an empty file`));
      const refused = disk.snapshot();
      assertMatch((await denamo(stage, "storage verify data")).output, /is missing/);
      stage.world.killNode(NODE);

      disk.restore(new Map(refused).set(path, files.get(path)!));
      await stage.cluster.start(0);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
      assertEquals(await problemsOf(stage), ["under-replicated"]);
      await end(stage);

      disk.restore(new Map(refused).set(path, new Uint8Array(0)));
      await stage.cluster.start(0);
      await untilLoss(stage);
      await stage.sleep(2_000);
      assert((await findWrongKeys(stage, acknowledged)).length < acknowledged.size / 2);

      await putBackLate(stage, engine, path, files.get(path)!);
    }));

  if (what === "a table") continue;
  Deno.test(`a member of three notices that ${what} is missing, and is repaired without it (${engine})`, () =>
    withPast({ engine, nodes: 3 }, async (stage, acknowledged) => {
      const disk = stage.world.disk(NODE);
      const files = await end(stage, "kill");
      const path = pathsIn(files, pattern).at(index)!;
      disk.restore(without(without(files, path), path.replace(".seg", ".hint")));
      assertMatch(await tryStart(stage) ?? "", new RegExp(`${path} is missing`));
      disk.restore(new Map(disk.snapshot()).set(path, new Uint8Array(0)));
      await stage.cluster.start(0);
      await stage.until(async () => (await problemsOf(stage)).length === 0);
      await stage.cluster.kill(1);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
    }));
}

for (const engine of ENGINES) {
  Deno.test(`a single node does not start if its store's folder is missing or empty (${engine})`, () =>
    withPast({ engine }, async (stage) => {
      const disk = stage.world.disk(NODE);
      const store = `data/${engine}`;
      const rest = without(await end(stage), store);
      for (const files of [new Map(rest).set(store, null), rest]) {
        disk.restore(files);
        assertMatch(
          await tryStart(stage) ?? "",
          new RegExp(`${store} is missing or has no data files.*move data away`),
        );
        assertEquals(parts(disk.snapshot(), store)[0], parts(files, store)[0]);
      }
      const { code, output } = await denamo(stage, "storage verify data");
      assertEquals([code, output.includes("the folder of the store is missing")], [1, true], output);
    }));
}

Deno.test("an empty single node may change its engine back and forth, and reports no loss", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const storages = [
      { engine: "bitcask" },
      { engine: "lsm" },
      { engine: "memory", persist: false },
      {},
    ] as const;
    for (const storage of storages) {
      await end(stage);
      await stage.cluster.start(0, { storage });
      assertEquals(await problemsOf(stage), ["under-replicated"]);
    }
  }));

Deno.test("storage verify finds that the node's journal is missing, also after a refused start", () =>
  withPast({ engine: "lsm" }, async (stage) => {
    stage.world.disk(NODE).restore(without(await end(stage), "data/node"));
    assertMatch(await tryStart(stage) ?? "", /does not say to which node it belongs/);
    assertEquals((await denamo(stage, "storage verify data")).code, 1);
  }));
