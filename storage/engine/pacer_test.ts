import { assert, assertEquals, assertThrows } from "../util/testing/assert.ts";
import { sleep } from "../env/sleep.ts";
import { DiskError } from "../env/environment.ts";
import { openEngine } from "../open.ts";
import { simulatedWorld } from "../testing/worlds.ts";
import { EngineError } from "./engine.ts";
import { type EngineName, ENGINES } from "./engines.ts";
import { Pacer } from "./pacer.ts";

const KIB = 1024;
const KEYS = 1_000;
const RECORD = new Uint8Array(500);
const LIVE_BYTES = KEYS * RECORD.length;
const NO_BUDGET = { trySpend: () => false };
const SIZES = {
  segmentBytes: 128 * KIB,
  deadBytes: 64 * KIB,
  memtableBytes: 16 * KIB,
  waitingBytes: 64 * KIB,
  tableBytes: 32 * KIB,
  levelBytes: 64 * KIB,
  sliceBytes: 2 * KIB,
  compressFrom: Infinity,
};

/** Opens a store whose compaction never gets any budget. `overwrite` writes random keys, and waits for the answers. */
async function storeOf(name: EngineName, sizes: Record<string, number> = {}) {
  const world = simulatedWorld(1);
  const place = world.place();
  const options = { ...place, ...SIZES, ...sizes, sync: "always", pace: NO_BUDGET } as const;
  const engine = await world.settle(openEngine(name, options));
  const write = (n: number) =>
    engine.write([{ partition: n % 4, key: Uint8Array.of(n >> 8, n), record: RECORD }]);
  const overwrite = (count: number) =>
    Promise.all(Array.from({ length: count }, () => write(place.random.integer(KEYS))));
  for (let n = 0; n < KEYS; n++) await world.settle(write(n));
  return { world, clock: place.clock, engine, overwrite };
}

/** Overwrites all data `times` times. Returns the largest debt, size and wait for an answer. */
async function load(store: Awaited<ReturnType<typeof storeOf>>, clients: number, times: number) {
  const { world, clock, engine, overwrite } = store;
  const peak = { debtBytes: 0, diskBytes: 0, waitMs: 0 };
  for (let written = 0; written < times * KEYS; written += clients) {
    const beganMs = clock.now();
    await world.settle(Promise.all(Array.from({ length: clients }, async () => {
      while (!await Promise.try(overwrite, 1).catch(() => false)) await sleep(clock, 10);
    })));
    const { compactionDebtBytes, diskBytes } = engine.stats();
    peak.debtBytes = Math.max(peak.debtBytes, compactionDebtBytes);
    peak.diskBytes = Math.max(peak.diskBytes, diskBytes);
    peak.waitMs = Math.max(peak.waitMs, clock.now() - beganMs);
  }
  return peak;
}

for (const name of ENGINES) {
  Deno.test(`${name}: under steady overwrites without any budget, debt and disk space level off`, async () => {
    // The writes of one round give the cleaner more work than one slice.
    const clients = name === "lsm" ? 8 : 400;
    const store = await storeOf(name, { owedBytes: 2048 * KIB });
    const [early, late] = [await load(store, clients, 8), await load(store, clients, 16)];
    const said = JSON.stringify({ early, late });
    assert(early.debtBytes > 0 && late.debtBytes <= 1.25 * early.debtBytes, said);
    assert(late.diskBytes <= 1.25 * early.diskBytes && late.diskBytes < 5 * LIVE_BYTES, said);
    assert(late.waitMs < 50, said);
    await store.world.settle(store.engine.close());
  });

  Deno.test(`${name}: a few writes pay for compaction, so the debt stays below the size at which writes wait`, async () => {
    const store = await storeOf(name, { segmentBytes: 16 * KIB });
    const peak = await load(store, 2, 5);
    // A log is urgent at four times its live size. Levels 0 and 1 are urgent at twice their limits.
    if (name === "lsm") assert(peak.debtBytes < 3 * SIZES.levelBytes, `${peak.debtBytes}`);
    else assert(peak.diskBytes < 3.7 * LIVE_BYTES, `${peak.diskBytes}`);
    await store.world.settle(store.engine.close());
  });
}

for (const name of ["memory", "bitcask"] as const) {
  Deno.test(`${name}: writes that do not wait are refused at the limit of the debt, until cleaning catches up`, async () => {
    const { world, engine, overwrite } = await storeOf(name, { owedBytes: 256 * KIB });
    await world.settle(overwrite(3 * KEYS));
    const error = assertThrows(() => overwrite(10 * KEYS), EngineError);
    assertEquals(error.code, "overloaded");
    await world.runFor(1000);
    await world.settle(overwrite(1));
    await world.settle(engine.close());
  });

  Deno.test(`${name}: if cleaning fails, writes owe nothing and go on`, async () => {
    const store = await storeOf(name, { owedBytes: 256 * KIB });
    const { world, engine, overwrite } = store;
    await world.settle(overwrite(3 * KEYS));
    assertThrows(() => overwrite(10 * KEYS), EngineError);
    world.disk.beforeEach = (operation, path) => {
      if (operation === "remove") throw new DiskError("io", path, "input/output error");
    };
    await world.runFor(1000);
    assert((await load(store, 100, 2)).waitMs < 10);
    await world.settle(engine.close());
  });
}

Deno.test("pacer: owed work takes up to eight slices in a turn, and other work waits for the budget", async () => {
  const world = simulatedWorld(1);
  const { clock } = world.place();
  const work = { maxPerByte: 10, fullness: () => 1.625, isAwaited: () => isStopped };
  const pacer = new Pacer({ clock, pace: NO_BUDGET }, work);
  let [isStopped, slices, pauses] = [false, 0, 0];
  const pause = () => (pauses++, sleep(clock, 0));
  const working = (async () => {
    for (; !isStopped; slices++) await pacer.endSlice(100, 100, pause);
  })();
  await world.runFor(1000);
  assertEquals([slices, pauses], [0, 1]);
  pacer.charge([{ partition: 0, key: new Uint8Array(1), record: new Uint8Array(399) }]);
  await world.runFor(1000);
  assertEquals([slices, pauses], [20, 4]); // halfway to urgent, 400 bytes owe 2,000
  isStopped = true;
  await world.settle(working);
});
