/** The engines that read files, when they prefetch first (`storage/engine/prefetch.ts`). */

import * as fc from "fast-check";
import { EngineError } from "../../storage/engine/engine.ts";
import { Prefetch, PrefetchMemory } from "../../storage/engine/prefetch.ts";
import { openEngine } from "../../storage/open.ts";
import { ENGINES } from "../../storage/testing/engines.ts";
import {
  alwaysSlow,
  prefetchAndGet,
  prefetchAndScan,
  prefetching,
} from "../../storage/testing/prefetching.ts";
import { anyOperation, calmOperation, mortalOperation, recordOf } from "../../storage/testing/operation.ts";
import { histories } from "../../storage/testing/histories.ts";
import { onRealDisk, simulatedWorld } from "../../storage/testing/worlds.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../../storage/util/testing/assert.ts";

const KEYS = 300;
const LARGE = 50;
const PAGE = { partition: 0, limit: KEYS, limitBytes: Infinity };
const keyOf = (k: number) => Uint8Array.of(k >> 8, k);
const heldOf = (k: number) => recordOf(k, k % 100 === LARGE ? 100_000 : 400);

/** A store that has just been opened, so that it has no record, index or filter in memory. */
async function coldStore(name: "lsm" | "bitcask") {
  const world = simulatedWorld(1);
  const options = { ...alwaysSlow(world.place()), sync: "always", compressFrom: Infinity } as const;
  const first = await world.settle(openEngine(name, options));
  const changes = Array.from(
    { length: KEYS },
    (_, k) => ({ partition: 0, key: keyOf(k), record: heldOf(k) }),
  );
  await world.settle(first.write(changes).then(() => first.close()));
  const engine = await world.settle(openEngine(name, options));
  await world.runFor(1_000);
  const counts = { read: 0, prefetch: 0 };
  world.disk.readMs = 5;
  world.disk.beforeEach = (operation) => {
    if (operation === "read" || operation === "prefetch") counts[operation]++;
  };
  const get = (k: number) => prefetchAndGet(engine, 0, keyOf(k));
  return { world, engine, counts, get };
}

for (const name of ["lsm", "bitcask"] as const) {
  const subject = prefetching(ENGINES[name]);

  Deno.test(`${name} prefetches: writes, compactions, crashes and disk faults meanwhile make no answer wrong`, async () => {
    const slowWorld = (seed: number) => {
      const world = simulatedWorld(seed);
      Object.assign(world.disk, { readMs: 1, missRate: 0.5 });
      return world;
    };
    for (const operation of [mortalOperation, anyOperation]) {
      await fc.assert(histories(subject, slowWorld, operation), { numRuns: 30 });
    }
  });

  Deno.test(`${name} prefetches: the answers are right on the real disk`, () =>
    onRealDisk((newWorld) => fc.assert(histories(subject, newWorld, calmOperation), { numRuns: 3 })));

  Deno.test(`${name} prefetches: gets share each piece, and read nothing in place, not even an index or a large record`, async () => {
    const { world, counts, get } = await coldStore(name);
    const keys = [1, 1, LARGE, LARGE, 200];
    assertEquals(await world.settle(Promise.all(keys.map(get))), keys.map(heldOf));
    // A table also has a footer, a filter, an index, and a head for the large record.
    assertEquals(counts, { read: 0, prefetch: name === "lsm" ? 7 : 3 });
    await world.settle(get(LARGE));
    assertEquals(counts, { read: 0, prefetch: name === "lsm" ? 9 : 4 }, "released pieces are forgotten");
  });

  Deno.test(`${name} prefetches: one load brings a whole page into memory, in both directions`, async () => {
    for (const more of [{}, { reverse: true }, { headsOnly: true }, { limitBytes: 30_000 }]) {
      const { world, engine, counts } = await coldStore(name);
      const prefetch = new Prefetch();
      assertThrows(() => engine.scan({ ...PAGE, ...more, prefetch }));
      await world.settle(prefetch.load());
      const page = engine.scan({ ...PAGE, ...more, prefetch });
      prefetch.release();
      assertEquals(counts.read, 0);
      assertEquals(page, engine.scan({ ...PAGE, ...more }));
      assert(counts.prefetch <= 1.5 * counts.read + 3, JSON.stringify(counts));
    }
  });

  Deno.test(`${name} prefetches: a prefetch that fails or brings wrong bytes is neither an absent key nor damage`, async () => {
    for (const fault of ["readErrorRate", "exhaustedRate", "bitFlipRate", "misdirectedReadRate"] as const) {
      for (let good = 0; good < 5; good++) {
        const { world, engine, get } = await coldStore(name);
        let prefetches = 0;
        world.disk.beforeEach = (operation) => {
          world.faults[fault] = Number(operation === "prefetch" && prefetches++ >= good);
        };
        assertEquals(await world.settle(get(1)), heldOf(1));
        assertEquals((await world.settle(prefetchAndScan(engine, PAGE))).entries.length, KEYS);
        await world.runFor(1_000);
        assertEquals(engine.stats().damagedFiles, 0);
      }
    }
  });

  Deno.test(`${name} prefetches: a disk that cannot be read fails the get`, async () => {
    const { world, get } = await coldStore(name);
    world.faults.readErrorRate = 1;
    assertEquals((await assertRejects(() => world.settle(get(1)), EngineError)).code, "io");
  });

  Deno.test(`${name} prefetches: a key is found although its file was compacted away before the prefetch`, async () => {
    const { world, engine, get } = await coldStore(name);
    await world.settle(get(200)); // otherwise the prefetch wants the footer, which the compaction prefetches too
    const prefetch = new Prefetch();
    engine.prefetching!.prefetchKey(prefetch, 0, keyOf(1));
    await world.settle(engine.write([{ partition: 0, key: keyOf(2), record: null }]));
    await world.settle(engine.compact());
    let isGone = false;
    world.disk.beforeEach = (_, path) => isGone ||= !world.disk.snapshot().has(path);
    await world.settle(prefetch.load());
    assertEquals([isGone, engine.get(0, keyOf(1)), engine.stats().damagedFiles], [true, heldOf(1), 0]);
  });
}

Deno.test("prefetches wait for memory, but one may exceed it, and a small one passes large ones", async () => {
  const { world, engine } = await coldStore("bitcask");
  const memory = new PrefetchMemory(50_000);
  const loaded: number[] = [];
  const [first] = [50, 150, 250, 1].map((k) => {
    const prefetch = new Prefetch(memory);
    engine.prefetching!.prefetchKey(prefetch, 0, keyOf(k));
    prefetch.load().then(() => loaded.push(k));
    return prefetch;
  });
  await world.runFor(100);
  assertEquals(loaded, [50, 1]);
  first!.release();
  await world.runFor(100);
  assertEquals(loaded, [50, 1, 150]);
});
