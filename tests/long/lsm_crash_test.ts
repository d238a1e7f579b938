import type { Disk, DiskFile } from "../../storage/env/environment.ts";
import { assert, assertRejects } from "../../storage/util/testing/assert.ts";
import type { HistoryOperation } from "../../storage/testing/operation.ts";
import { play } from "../../storage/testing/histories.ts";
import type { EngineLocation, EngineSubject } from "../../storage/testing/subject.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { openLsmEngine } from "../../storage/lsm/engine.ts";
import { Manifest } from "../../storage/lsm/manifest.ts";
import type { Memtable } from "../../storage/lsm/memtable.ts";
import { planted } from "../../storage/lsm/testing/planted.ts";
import { TINY } from "../../storage/lsm/testing/tiny.ts";
import { LsmTree } from "../../storage/lsm/lsm_tree.ts";
import type { VersionChanges } from "../../storage/lsm/version.ts";

/** Writes, removals and dropped partitions. They are so many that several levels are compacted. */
const WORKLOAD: readonly HistoryOperation[] = Array.from({ length: 90 }, (_, i): HistoryOperation[] => {
  const size = i % 5 === 4 ? null : 40 + 7 * (i % 13);
  const changes = [{ p: i % 2, k: i % 6, size }, { p: 1, k: (i * 5) % 9, size: 60 }];
  const operations: HistoryOperation[] = [{ kind: "write", changes }, { kind: "pause" }];
  // The first tables do not overlap, so compaction moves one.
  if (i < 4) operations[0] = { kind: "write", changes: [{ p: 0, k: i, size: TINY.memtableBytes }] };
  if (i % 40 === 30) operations.push({ kind: "drop", p: i % 3 });
  return operations;
}).flat();

/** Crash at every `stride`-th change of the disk. No acknowledged record may be lost, and no removed one may return. */
async function crashes(subject: EngineSubject, stride: number): Promise<void> {
  const calm = simulatedWorld(0);
  await play(subject, calm, WORKLOAD);
  for (let at = 1; at <= calm.changes(); at += stride) {
    await play(subject, simulatedWorld(at), [
      { kind: "power", change: at },
      ...WORKLOAD,
      { kind: "power", change: 0 },
      ...WORKLOAD.slice(0, 9),
    ]);
  }
}

/** Tests an engine on a disk that `change` has modified. */
function subject(change: (disk: Disk) => Disk): EngineSubject {
  return {
    name: "lsm",
    exactCounts: false,
    open: (place: EngineLocation) => openLsmEngine({ ...place, disk: change(place.disk), ...TINY }),
  };
}

const asIs = subject((disk) => disk);

/** Returns a disk or a file with some of its methods replaced by `parts`. */
function exchange<T extends object>(whole: T, parts: Partial<T>): T {
  return new Proxy(whole, {
    get(target, name) {
      const part = Reflect.get(parts, name) ?? Reflect.get(target, name);
      return typeof part === "function" ? part.bind(target) : part;
    },
  });
}

Deno.test("FAULTS 44: crashes in flushes, compactions and manifest rewrites lose no acknowledged record", () =>
  crashes(asIs, 13));

async function isNoticed(subject: EngineSubject): Promise<void> {
  await assertRejects(() => crashes(subject, 1));
}

Deno.test("FAULTS 44, planted bug is caught: the manifest names a table before the table is durable", () => {
  const tablesUnsynced = subject((disk) =>
    exchange(disk, {
      open: (path, options) => {
        const file = disk.open(path, options);
        return path.endsWith(".sst") ? exchange<DiskFile>(file, { sync: () => Promise.resolve() }) : file;
      },
    })
  );
  return isNoticed(tablesUnsynced);
});

Deno.test("FAULTS 44, planted bug is caught: the file names of tables are not made durable", () =>
  isNoticed(subject((disk) =>
    exchange(disk, {
      syncDirectory: (directory) =>
        directory.endsWith("store") ? Promise.resolve() : disk.syncDirectory(directory),
    })
  )));

const { commit } = LsmTree.prototype;

Deno.test("FAULTS 44, planted bug is caught: tables are removed before the edit that replaces them is durable", () =>
  planted(
    LsmTree.prototype,
    "commit",
    async function (changes: VersionChanges, flushed: readonly Memtable[] = []) {
      const added = new Set(changes.added?.map(({ table }) => table.number));
      for (const number of changes.removed ?? []) if (!added.has(number)) await this.tables.remove(number);
      return commit.call(this, changes, flushed);
    },
    () => isNoticed(asIs),
  ));

Deno.test("FAULTS 44, planted bug is caught: the log is shortened before its records are durable in tables", () =>
  planted(
    LsmTree.prototype,
    "commit",
    async function (changes: VersionChanges, flushed: readonly Memtable[] = []) {
      await this.wal.removeBefore(changes.walFrom ?? 0);
      await commit.call(this, changes, flushed);
    },
    () => isNoticed(asIs),
  ));

Deno.test("FAULTS 44: the crash tests cover flushes, compactions, table moves and manifest rewrites", async () => {
  const seen = { flushes: 0, compactions: 0, moves: 0, rewritings: 0 };
  const whole = Manifest.prototype.commit;
  await planted(
    Manifest.prototype,
    "commit",
    async function (changes: VersionChanges, onChanged: () => void = () => {}) {
      await whole.call(this, changes, onChanged);
      const removed = new Set(changes.removed);
      if (changes.walFrom !== undefined) seen.flushes++;
      else if (changes.added?.some(({ table }) => removed.has(table.number))) seen.moves++;
      else if (removed.size > 0) seen.compactions++;
      if (this.version.edit.isSnapshot) seen.rewritings++;
    },
    () => play(asIs, simulatedWorld(0), WORKLOAD),
  );
  for (const [what, count] of Object.entries(seen)) assert(count > 0, `no ${what}`);
});
