/** Work on a whole store prefetches its input in large pieces, so that the event loop does not wait for a slow disk. */

import type { Engine } from "./engine/engine.ts";
import { openEngine } from "./open.ts";
import { simulatedWorld } from "./testing/worlds.ts";
import { encodeUtf8, equalBytes } from "./util/bytes.ts";
import { assert, assertEquals } from "./util/testing/assert.ts";

const KEYS = 1_500;
const keyOf = (n: number) => encodeUtf8(`key ${n}`);
/** Two records in a row are longer than a piece. */
const recordOf = (n: number, round: number) =>
  new Uint8Array(n === 701 || n === 702 ? 1_100_000 : 1_500).fill(n + round);

const WORK: Record<string, (engine: Engine) => Promise<unknown>> = {
  "a compaction": (engine) => engine.compact(),
  "a purge": (engine) => engine.reclaim({ deadShare: 1 / 8, deadBytes: 0 }),
  "a check": async (engine) => assertEquals(await engine.verify(), []),
  "a backup": (engine) => engine.copyTo("data/copy"),
};

/** A store of some 6 MB in which every second key was overwritten, on a disk that is known to be slow. */
async function slowStore(name: "lsm" | "bitcask") {
  const world = simulatedWorld(1);
  const options = { ...world.place(), sync: "never" } as const;
  const engine = await world.settle(openEngine(name, options));
  for (const round of [0, 1]) {
    for (let n = 0; n < KEYS; n += 1 + round) {
      engine.write([{ partition: 0, key: keyOf(n), record: recordOf(n, round) }]);
    }
    await world.settle(round === 0 ? engine.compact() : engine.sync());
  }
  world.disk.readMs = 5;
  for (let n = 1; n < 100; n += 10) engine.get(0, keyOf(n));
  const check = () => {
    world.disk.readMs = 0;
    for (let n = 0; n < KEYS; n++) {
      assert(equalBytes(engine.get(0, keyOf(n))!, recordOf(n, 1 - n % 2)), `${n}`);
    }
  };
  return { world, engine, check };
}

for (const name of ["lsm", "bitcask"] as const) {
  for (const [what, work] of Object.entries(WORK)) {
    Deno.test(`${name}: ${what} reads at most the beginning of a log in place`, async () => {
      const { world, engine, check } = await slowStore(name);
      const counts = { read: 0, prefetch: 0 };
      world.disk.beforeEach = (operation) =>
        void ((operation === "read" || operation === "prefetch") && counts[operation]++);
      await world.settle(work(engine));
      // A purge of a table also looks its keys up in the newer tables.
      const maxPrefetches = name === "lsm" && what === "a purge" ? KEYS : 24;
      const onlyLinks = name === "bitcask" && what === "a backup";
      assert(
        counts.read <= 4 && (onlyLinks || counts.prefetch > 0) && counts.prefetch <= maxPrefetches,
        JSON.stringify(counts),
      );
      check();
    });
  }

  for (const fault of ["readErrorRate", "misdirectedReadRate"] as const) {
    Deno.test(`${name}: spoiled prefetches do not count as damage, and a compaction loses nothing (${fault})`, async () => {
      const { world, engine, check } = await slowStore(name);
      world.disk.beforeEach = (operation) => void (world.faults[fault] = Number(operation === "prefetch"));
      assertEquals(await world.settle(engine.verify()), []);
      await world.settle(engine.compact());
      assertEquals(engine.stats().damagedFiles, 0);
      check();
    });
  }
}
