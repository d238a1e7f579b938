/** All engines remove their files on another thread, while the store goes on working. */

import type { Engine } from "./engine/engine.ts";
import type { Disk, DiskFile } from "./env/environment.ts";
import { sleep } from "./env/sleep.ts";
import { diskWith, fileWith } from "./env/wrapped_disk.ts";
import { openJournal } from "./journal/journal.ts";
import { isRangeFile } from "./journal/segment_range.ts";
import { ENGINES } from "./testing/engines.ts";
import type { EngineLocation, EngineSubject } from "./testing/subject.ts";
import { simulatedWorld } from "./testing/worlds.ts";
import { assert, assertEquals, assertRejects } from "./util/testing/assert.ts";

const REMOVE_MS = 40;
/** Times since the start of a removal: the name is there, it is gone, the space is free, the directory is synced. */
const STEPS_MS = [0, 0.75 * REMOVE_MS, REMOVE_MS + 0.05, REMOVE_MS + 1];
const KEYS = [0, 1, 2, 3, 4, 5];
const DELETED = [0, 2, 4];

const valueOf = (key: number) => new Uint8Array(700).fill(key);

function assertContents(engine: Engine): void {
  for (const key of KEYS) {
    const found = engine.get(0, Uint8Array.of(key));
    if (DELETED.includes(key)) assert(!found, "a deleted key is back");
    else assertEquals(found, valueOf(key), "a value is lost");
  }
}

/** Opens a store whose values and deletes are in different files, so that `compact` removes several of them. */
async function filled(
  subject: EngineSubject,
  seed: number,
  change: (place: EngineLocation) => Partial<Disk>,
) {
  const world = simulatedWorld(seed);
  world.faults.removeMs = REMOVE_MS;
  const place = world.place();
  const engine = await world.settle(subject.open({ ...place, disk: diskWith(place.disk, change(place)) }));
  for (const key of KEYS) {
    await world.settle(engine.write([{ partition: 0, key: Uint8Array.of(key), record: valueOf(key) }]));
  }
  for (const key of KEYS) engine.get(0, Uint8Array.of(key)); // opens the files
  await world.runFor(1_000);
  await world.settle(
    engine.write(DELETED.map((key) => ({ partition: 0, key: Uint8Array.of(key), record: null }))),
  );
  return { world, engine };
}

type Remove = (place: EngineLocation, path: string) => Promise<void>;
type Filled = Awaited<ReturnType<typeof filled>>;

/** For each step of each removal in a compaction: runs a new store up to that step, and calls `check`. */
async function atEachStep(
  subject: EngineSubject,
  check: (store: Filled, running: ReadonlySet<string>) => Promise<void>,
  remove: Remove = ({ disk }, path) => disk.removeInBackground(path),
): Promise<void> {
  for (let nth = 1;; nth++) {
    for (const [step, stepMs] of STEPS_MS.entries()) {
      const begun = Promise.withResolvers<void>();
      const running = new Set<string>();
      let left = Infinity;
      const store = await filled(subject, nth * STEPS_MS.length + step, (place) => ({
        async removeInBackground(path) {
          left--;
          if (left === 0) begun.resolve();
          running.add(path);
          await remove(place, path);
          running.delete(path);
        },
      }));
      left = nth;
      await store.world.settle(Promise.race([begun.promise, store.engine.compact()]));
      if (left > 0) return assert(nth > 2, "too few files were removed in the background");
      await store.world.runFor(stepMs);
      await check(store, running);
    }
  }
}

function cutPower(subject: EngineSubject, remove?: Remove): Promise<void> {
  return atEachStep(subject, async ({ world }) => {
    world.crash();
    assertContents(await world.settle(subject.open(world.place())));
  }, remove);
}

/** Notes in `blocking` each data file whose space the event loop would free, in `remove` or in the last `close`. */
function noteBlocking(disk: Disk, blocking: string[]): Partial<Disk> {
  const watch = (file: DiskFile) => {
    const close = () => {
      if (!file.path.endsWith(".tmp") && !disk.exists(file.path)) blocking.push(`close ${file.path}`);
      file.close();
    };
    return fileWith(file, { close, [Symbol.dispose]: close });
  };
  return {
    open: (path, options) => watch(disk.open(path, options)),
    remove(path) {
      if (/\.(seg|sst|hint)/.test(path)) blocking.push(`remove ${path}`);
      disk.remove(path);
    },
  };
}

for (const subject of Object.values(ENGINES)) {
  const { name } = subject;

  Deno.test(`${name}: compaction frees the space of no file on the event loop`, async () => {
    const blocking: string[] = [];
    const { world, engine } = await filled(subject, 1, ({ disk }) => noteBlocking(disk, blocking));
    await world.settle(engine.compact());
    await world.settle(engine.close());
    assertEquals(blocking, []);
  });

  Deno.test(`${name}: a power cut at each step of removing a file loses and revives nothing`, () =>
    cutPower(subject));

  Deno.test(`${name}: closing a store waits for its removals`, () =>
    atEachStep(subject, async ({ world, engine }, running) => {
      await world.settle(engine.close());
      assertEquals([...running], []);
    }));

  Deno.test(`${name}: at each step of removing a file, the store verifies and its backup is complete`, () =>
    atEachStep(subject, async ({ world, engine }) => {
      const [damage] = await world.settle(Promise.all([engine.verify(), engine.copyTo("backup")]));
      assertEquals(damage, []);
      await world.runFor(1_000);
      assertContents(await world.settle(subject.open({ ...world.place(), directory: "backup" })));
    }));
}

/** Waits for no removal, and takes longest to remove the oldest segment. */
const removeUnawaited: Remove = ({ disk, clock }, path) => {
  const delayMs = path.endsWith("01.seg") ? REMOVE_MS : 0;
  void sleep(clock, delayMs).then(() => disk.removeInBackground(path));
  return Promise.resolve();
};

for (const subject of [ENGINES.memory, ENGINES.bitcask]) {
  Deno.test(`${subject.name}, planted bug is caught: the directory is synced before the name is gone, and records no range`, async () => {
    const withoutRange: Remove = (place, path) => {
      const { disk, directory } = place;
      for (const name of disk.list(directory).filter((name) => isRangeFile(name) || name === "range")) {
        disk.remove(`${directory}/${name}`);
      }
      return removeUnawaited(place, path);
    };
    await assertRejects(() => cutPower(subject, withoutRange), Error, "02.seg is missing");
  });

  Deno.test(`${subject.name}: a segment that outlives its successor revives nothing, because it is outside the range`, () =>
    cutPower(subject, removeUnawaited));
}

for (const reader of ["verify", "copyTo"] as const) {
  Deno.test(`journal: a segment is removed only after ${reader} has closed it`, async () => {
    const world = simulatedWorld(1);
    const place = world.place();
    const blocking: string[] = [];
    const disk = diskWith(place.disk, noteBlocking(place.disk, blocking));
    const journal = await world.settle(openJournal({ ...place, disk, sync: "always" }, () => true));
    for (let i = 0; i < 8; i++) journal.append(16, [new Uint8Array(1 << 19)]);
    await world.settle(journal.sync());
    world.disk.readMs = 50;
    const begun = Promise.withResolvers<void>();
    const onProgress = () => begun.resolve();
    const reading = reader === "verify" ? journal.verify(onProgress) : journal.copyTo("backup", onProgress);
    await world.settle(begun.promise);
    journal.seal();
    journal.append(16, [new Uint8Array(1)]);
    await world.settle(journal.sync());
    await world.settle(Promise.all([journal.removeBefore(2), reading]));
    assertEquals([blocking, disk.exists(journal.pathOf(1))], [[], false]);
  });
}
