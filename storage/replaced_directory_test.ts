/**
 * Somebody replaces the directory of an open store by a copy. The store must acknowledge no further write, and must not
 * harm the copy, although its own paths now lead there.
 */

import { dirname } from "node:path";
import { filesBelow } from "../actors/node/directories.ts";
import { openBitcaskEngine } from "./bitcask/engine.ts";
import type { Engine } from "./engine/engine.ts";
import { writeAll } from "./engine/files.ts";
import type { Disk } from "./env/environment.ts";
import { diskWith } from "./env/wrapped_disk.ts";
import { LsmEngine } from "./lsm/engine.ts";
import { openTree } from "./lsm/open.ts";
import { TINY } from "./lsm/testing/tiny.ts";
import { ENGINES } from "./testing/engines.ts";
import type { EngineSubject } from "./testing/subject.ts";
import { onRealDisk, simulatedWorld } from "./testing/worlds.ts";
import { assert, assertEquals, assertRejects } from "./util/testing/assert.ts";

const KEYS = Array.from({ length: 12 }, (_, key) => key);

const valueOf = (version: number) => new Uint8Array(300).fill(version);

async function writeKeys(engine: Engine, version: number): Promise<void> {
  for (const key of KEYS) {
    await engine.write([{ partition: 0, key: Uint8Array.of(key), record: valueOf(version) }]);
  }
}

/** Replaces the files in `to` by copies of those in `from`, without letting the store run in between. */
function copy(disk: Disk, from: string, to: string): void {
  for (const { path } of filesBelow(disk, to)) disk.remove(`${to}/${path}`);
  for (const { path, sizeBytes } of filesBelow(disk, from)) {
    disk.makeDirectory(dirname(`${to}/${path}`));
    using source = disk.open(`${from}/${path}`);
    using target = disk.open(`${to}/${path}`, { write: true, create: true });
    const bytes = new Uint8Array(sizeBytes);
    source.read(bytes, 0);
    writeAll(target, [bytes], 0);
  }
}

function assertFirstVersion(engine: Engine, label?: string): void {
  assertEquals(engine.damageAtOpen, [], label);
  assertEquals(KEYS.map((key) => engine.get(0, Uint8Array.of(key))), KEYS.map(() => valueOf(1)), label);
}

/**
 * Copies a store, and then overwrites its keys, compacts it and closes it. The copy replaces the store during the `nth`
 * sync of this work. Returns false if the work has fewer syncs.
 */
async function replaceDuringSync(subject: EngineSubject, nth: number): Promise<boolean> {
  const world = simulatedWorld(nth);
  const place = world.place(), { disk, directory } = place;
  let removals = 0;
  const removeInBackground = (path: string) => {
    removals++;
    return disk.removeInBackground(path).finally(() => removals--);
  };
  const engine = await world.settle(subject.open({ ...place, disk: diskWith(disk, { removeInBackground }) }));
  await world.settle(writeKeys(engine, 1));
  await world.runFor(1_000);
  copy(disk, directory, "copy");
  let syncs = 0;
  world.disk.beforeEach = (operation) => {
    if (operation !== "sync") return;
    place.clock.after(0, () => {
      // A removal that the store has already handed to the system cannot be cancelled.
      if (removals === 0 && ++syncs === nth) copy(disk, "copy", directory);
    });
  };
  for (const step of [() => writeKeys(engine, 2), () => engine.compact(), () => engine.close()]) {
    await world.settle(step().catch(() => {}));
  }
  world.disk.beforeEach = null;
  if (syncs < nth) return false;
  assertFirstVersion(await world.settle(subject.open(place)), `sync ${nth}`);
  return true;
}

for (const subject of Object.values(ENGINES)) {
  Deno.test(`${subject.name}: a copy that replaces an open store stays intact, whatever the store is doing`, async () => {
    let nth = 1;
    while (await replaceDuringSync(subject, nth)) nth++;
    assert(nth > KEYS.length);
  });

  Deno.test({
    name:
      `${subject.name}: on a real disk, a store that was moved away and copied back acknowledges no write`,
    ignore: Deno.build.os === "windows", // which does not rename a directory with open files
    fn: () =>
      onRealDisk(async (newWorld) => {
        const place = newWorld().place(), { disk, directory } = place;
        const first = await subject.open(place);
        await writeKeys(first, 1);
        await first.close(); // so that no background work is in flight while the files are copied
        const engine = await subject.open(place);
        Deno.renameSync(directory, `${directory}-old`);
        copy(disk, `${directory}-old`, directory);
        await assertRejects(() => writeKeys(engine, 2), Error, "removed or replaced");
        await engine.close().catch(() => {});
        const reopened = await subject.open(place);
        assertFirstVersion(reopened);
        await reopened.close();
      }),
  });
}

Deno.test("bitcask: cleaning removes no segment from a copy, even if it has nothing to write first", async () => {
  const world = simulatedWorld(1);
  const place = world.place(), { disk, directory } = place;
  const open = () => world.settle(openBitcaskEngine({ ...place, segmentBytes: 2048, sync: "always" }));
  const engine = await open();
  // Clean the first segment, because it holds the store's id, which stays live and would have to be written again.
  await world.settle(engine.write([{ partition: 0, key: Uint8Array.of(0), record: valueOf(0) }]));
  await world.settle(writeKeys(engine, 1).then(() => engine.compact()));
  await world.runFor(1_000);
  copy(disk, directory, "copy");
  await world.settle(writeKeys(engine, 2));
  await world.runFor(60_000);
  copy(disk, "copy", directory);
  await assertRejects(() => world.settle(engine.compact()), Error, "removed or replaced");
  await world.settle(engine.close().catch(() => {}));
  assertFirstVersion(await open());
});

Deno.test("lsm: the tables that a reader has kept beyond a compaction are not removed from a copy", async () => {
  const world = simulatedWorld(1);
  const place = world.place(), { disk, directory } = place;
  const { tree, damage } = await world.settle(openTree({ ...place, ...TINY }));
  const engine = new LsmEngine(tree, damage);
  await world.settle(writeKeys(engine, 1).then(() => engine.compact()));
  await world.runFor(1_000);
  copy(disk, directory, "copy");
  void tree.hold(() => new Promise(() => {}));
  await world.settle(writeKeys(engine, 2).then(() => engine.compact()));
  await world.runFor(1_000);
  copy(disk, "copy", directory);
  await world.settle(engine.close().catch(() => {}));
  assertFirstVersion(await world.settle(ENGINES.lsm.open(place)));
});
