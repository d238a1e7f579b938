import { equalBytes } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { openBitcaskEngine } from "../bitcask/engine.ts";
import { type Engine, EngineError, type SyncPolicy } from "../engine/engine.ts";
import { openMemoryEngine } from "../memory/engine.ts";
import { simulatedWorld } from "../testing/worlds.ts";
import { Journal } from "./journal.ts";

const ENGINES = { memory: openMemoryEngine, bitcask: openBitcaskEngine };

/** With this many keys, a segment is read in several slices. */
const KEYS = 60;

/** Create a store. Its log is one segment, unless it grows longer than `segmentBytes`. */
async function storeOf(name: keyof typeof ENGINES, sync: SyncPolicy, segmentBytes = 1 << 23) {
  const world = simulatedWorld(1);
  const open = (): Promise<Engine> => world.settle(ENGINES[name]({ ...world.place(), sync, segmentBytes }));
  let engine = await open();
  const versions = new Map<number, number>();
  const valueOf = (n: number) => new Uint8Array(n % 3 === 0 ? 90_000 : 9_000).fill(versions.get(n)!);
  const put = (n: number): Promise<void> => {
    versions.set(n, 1 + (versions.get(n) ?? 0));
    return engine.write([{ partition: 0, key: Uint8Array.of(n), record: valueOf(n) }]);
  };
  for (let n = 0; n < KEYS; n++) await world.settle(put(n));
  await world.settle(put(0));
  return {
    world,
    put,
    engine,
    async assertLatest() {
      for (const n of versions.keys()) {
        const found = await engine.get(0, Uint8Array.of(n));
        assert(found !== null && equalBytes(found, valueOf(n)), `key ${n} shows ${found?.[0]}`);
      }
    },
    async cutPower() {
      world.crash();
      engine = await open();
    },
    close: () => world.settle(engine.close()),
  };
}

for (const name of ["memory", "bitcask"] as const) {
  Deno.test(`${name}: cleaning a segment loses neither its values nor those that are written meanwhile`, async () => {
    const { world, engine, put, assertLatest, cutPower, close } = await storeOf(name, "always");
    let isOver = false;
    const compacting = engine.compact().finally(() => isOver = true);
    compacting.catch(() => {}); // it is awaited below
    let durable = Promise.resolve();
    // Write every key once. The cleaner has copied some of them already, and comes to the others later.
    let writes = 0;
    while (!isOver) {
      if (writes < KEYS) durable = put(writes++ * 7 % KEYS);
      await world.runFor(0.1);
    }
    await world.settle(compacting);
    await world.settle(durable);
    assert(writes > 10, `only ${writes} writes while it was cleaned`);
    await assertLatest();
    await cutPower();
    await assertLatest();
    await close();
  });

  Deno.test(`${name}: with periodic syncing, a power cut after segment cleaning loses no synced value`, async () => {
    for (const segmentBytes of [1 << 18, 1 << 23]) {
      const store = await storeOf(name, { intervalMs: 60_000 }, segmentBytes);
      const { world, engine, put, assertLatest, cutPower, close } = store;
      // Clean several times, so that copied records are copied again.
      for (let n = 0; n < 3; n++) {
        void put(n);
        await world.settle(engine.sync());
        await world.settle(engine.compact());
      }
      await cutPower();
      await assertLatest();
      await close();
    }
  });

  Deno.test(`${name}: all bytes that cleaning copies are counted against the budget for background work`, async () => {
    const world = simulatedWorld(1);
    let spentBytes = 0;
    const pace = { trySpend: (sizeBytes: number) => (spentBytes += sizeBytes) > 0 };
    const options = { ...world.place(), sync: "always" as const, deadBytes: 1 << 20, pace };
    const engine = await world.settle(ENGINES[name](options));
    const record = new Uint8Array(90_000);
    const put = (n: number) => engine.write([{ partition: 0, key: Uint8Array.of(n), record }]);
    for (let n = 0; n < 20; n++) await world.settle(put(n));
    while (spentBytes === 0) await world.settle(put(0));
    await world.runFor(1000);
    assert(spentBytes >= 19 * record.length, `it asked for only ${spentBytes} bytes`);
    await world.settle(engine.close());
  });
}

Deno.test("a bug in cleaning makes the engine refuse writes, and a disk error does not", async () => {
  const { removeBefore } = Journal.prototype;
  using _ = { [Symbol.dispose]: () => void (Journal.prototype.removeBefore = removeBefore) };
  for (const error of [new EngineError("io", "planted"), new TypeError("planted")]) {
    const world = simulatedWorld(1);
    const engine = await world.settle(
      openMemoryEngine({ ...world.place(), sync: "always", segmentBytes: 2048, deadBytes: 1024 }),
    );
    Journal.prototype.removeBefore = () => Promise.reject(error);
    for (let n = 0; n < 20 && engine.stats().refusing === null; n++) {
      await world.settle(
        engine.write([{ partition: 0, key: Uint8Array.of(1), record: new Uint8Array(500) }]),
      );
      await world.runFor(100);
    }
    assertEquals(engine.stats().refusing, error instanceof TypeError ? "poisoned: TypeError: planted" : null);
  }
});
