/** Counts the costs that must not grow with the size of a store. */

import { counted } from "../testing/counted.ts";
import { simulatedWorld } from "../testing/worlds.ts";
import { DiskError } from "../env/environment.ts";
import { encodeUtf8, toHex } from "../util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../util/testing/assert.ts";
import { LsmEngine, openLsmEngine } from "./engine.ts";
import { COMPRESSION, compressionAt } from "./format.ts";
import { openTree } from "./open.ts";
import { tablePath } from "./table.ts";
import { makeTable } from "./testing/make_table.ts";
import { TINY } from "./testing/tiny.ts";

const NOT_TABLES = /(?<!\.sst)$/;
const keyOf = (n: number) => encodeUtf8(`key ${n}`);

/** A store with one small table for each of `tables` partitions. */
async function storeWith(tables: number) {
  const world = simulatedWorld(1);
  const options = { ...world.place(), sync: "always", tableBytes: 100, level0Tables: 100 } as const;
  const counts = counted(options.disk, NOT_TABLES);
  const writer = await world.settle(openLsmEngine({ ...options, memtableBytes: 1 }));
  const changes = Array.from(
    { length: tables },
    (_, n) => ({ partition: n, key: keyOf(n), record: new Uint8Array(200) }),
  );
  for (let i = 0; i < 2; i++) await world.settle(writer.write(changes).then(() => writer.compact()));
  await world.settle(writer.close());
  const readsOf = async (work: () => unknown) => {
    const before = counts.reads;
    await world.settle(Promise.resolve(work()));
    return counts.reads - before;
  };
  const before = counts.reads;
  const { tree } = await world.settle(openTree(options));
  assertEquals(tree.version.tableCount, tables);
  return { world, tree, engine: new LsmEngine(tree, []), readsOf, readsAtOpen: counts.reads - before };
}

Deno.test("lsm: a start reads only the footers, and later a get reads one block, also with more than 512 tables", async () => {
  const { engine, readsOf, readsAtOpen } = await storeWith(600);
  const getAll = () => Array.from({ length: 600 }, (_, n) => assert(engine.get(n, keyOf(n))));
  getAll();
  assertEquals([readsAtOpen, await readsOf(getAll)], [600, 600]);
});

Deno.test("lsm: statistics, counts and a scan do not visit every table", async () => {
  const { engine, tree } = await storeWith(200);
  const visited = new Set<object>();
  for (const table of tree.version.tables()) {
    for (const [name, value] of Object.entries(table)) {
      Object.defineProperty(table, name, { get: () => visited.add(table) && value });
    }
  }
  engine.stats();
  visited.clear();
  assertEquals(
    [engine.stats().keys, engine.count(7), engine.partitions().length, engine.damaged()],
    [200, 1, 200, []],
  );
  assertEquals(visited.size, 0);
  assertEquals(engine.scan({ partition: 77, limit: 9, limitBytes: 999 }).entries.length, 1);
  assert(visited.size <= 10, `${visited.size}`);
});

Deno.test("lsm: a search for dead data reads a bounded part of the store, goes on in the next call, and then rests", async () => {
  const { world, engine, tree, readsOf } = await storeWith(100);
  await world.settle(engine.write([{ partition: 0, key: keyOf(0), record: Uint8Array.of(1) }]));
  const first = tree.version.levels[1]![0]!;
  const options = { deadShare: 1 / 8, deadBytes: 0, searchBytes: tree.version.sizeBytes / 10 };
  const reads: number[] = [];
  while (reads.at(-1) !== 0 && reads.length < 30) reads.push(await readsOf(() => engine.reclaim(options)));
  assert(Math.max(...reads) < 50 && reads.at(-1) === 0, `${reads}`);
  assert(!tree.version.has(first.number));
});

Deno.test("lsm: the scrub leaves the caches as they are", async () => {
  const { world, engine, tree } = await storeWith(3);
  for (const { number } of [...engine.filesToScrub(), ...engine.filesToScrub()]) {
    assertEquals(await world.settle(engine.scrub(number, () => Promise.resolve())), []);
  }
  assertEquals([tree.tables.cache.sizeBytes, tree.tables.neededBytes], [0, 0]);
});

Deno.test("lsm: indexes and filters take under 6 bytes for each value of 1 kB, and under 4 in compressed levels", async () => {
  for (const [compressFrom, maxBytes] of [[9, 6], [0, 4]] as const) {
    const world = simulatedWorld(1);
    const place = world.place();
    const engine = await world.settle(openLsmEngine({ ...place, sync: "never", compressFrom }));
    const record = new Uint8Array(1_100);
    const keys = Array.from(
      { length: 4_000 },
      () => encodeUtf8(`shop/sessions/${toHex(place.random.bytes(16))}`),
    );
    await world.settle(engine.write(keys.map((key) => ({ partition: 1, key, record }))));
    await world.settle(engine.compact());
    engine.get(1, keys[0]!);
    const eachBytes = engine.stats().indexes!.neededBytes / keys.length;
    assert(eachBytes > 2 && eachBytes < maxBytes, `${eachBytes}`);
  }
});

Deno.test("lsm: after a few gets or a short scan, the memory for all indexes is estimated to within a fifth", async () => {
  for (
    const [valueBytes, firstRead] of [[20, "get"], [20, "scan"], [1_000, "get"], [1_000, "scan"]] as const
  ) {
    const world = simulatedWorld(1);
    const place = world.place();
    let reportedBytes = 0;
    const onIndexLoaded = (neededBytes: number) => void (reportedBytes = neededBytes);
    const options = { ...place, sync: "never", tableBytes: 300 * (valueBytes + 30), onIndexLoaded } as const;
    const record = new Uint8Array(valueBytes);
    const keys = Array.from({ length: 6_000 }, () => encodeUtf8(toHex(place.random.bytes(16))));
    const writer = await world.settle(openLsmEngine({ ...options, compressFrom: 9 }));
    for (const half of [keys.slice(0, 3_000), keys.slice(3_000)]) {
      await world.settle(writer.write(half.map((key) => ({ partition: 1, key, record }))));
      await world.settle(writer.compact());
    }
    await world.settle(writer.close());
    const engine = await world.settle(openLsmEngine(options));
    if (firstRead === "get") engine.get(1, keys[0]!);
    else engine.scan({ partition: 1, limit: 1, limitBytes: 1 });
    const early = engine.stats().indexes!;
    for (const key of keys) engine.get(1, key);
    const { neededBytes } = engine.stats().indexes!;
    assertEquals(reportedBytes, neededBytes);
    assert(early.neededBytes < neededBytes / 5, `${early.neededBytes} of ${neededBytes}`);
    assert(Math.abs(early.totalBytes / neededBytes - 1) < 0.2, `${early.totalBytes} for ${neededBytes}`);
  }
});

Deno.test("lsm: the writer seldom tries data that has not compressed, but notices when the data changes", () => {
  const { random } = simulatedWorld(1).place();
  const entries = Array.from({ length: 250 }, (_, n) => ({
    partition: 0,
    key: Uint8Array.of(n),
    record: n < 100 ? random.bytes(TINY.blockBytes) : new Uint8Array(TINY.blockBytes),
  }));
  const table = makeTable(entries, { compress: true }).open();
  const file = new Uint8Array(table.meta.sizeBytes);
  table.read(file, 0);
  const isPlain = entries.map((_, block) =>
    compressionAt(file, table.index.offset(block)) === COMPRESSION.none
  );
  const untried = isPlain.indexOf(false) - 100;
  assert(untried > 0 && untried <= 32 && isPlain.lastIndexOf(true) < 100 + untried, `${untried}`);
});

Deno.test("lsm: a table that cannot be read fails its scrub and its purge, and the other tables are purged", async () => {
  const { world, engine, tree } = await storeWith(5);
  const [tables, { disk, directory }] = [tree.version.levels[1]!, tree.options];
  await world.settle(engine.write(tables.map((_, n) => ({ partition: n, key: keyOf(n), record: null }))));
  const [bad, { open }] = [tables.at(-1)!, disk];
  disk.open = (path, options) => {
    if (path === tablePath(directory, bad.number)) throw new DiskError("denied", path, "denied");
    return open.call(disk, path, options);
  };
  const purge = () => world.settle(engine.reclaim({ deadShare: 1 / 8, deadBytes: 0 }));
  await assertRejects(purge, Error, "denied");
  assertEquals(tables.filter(({ number }) => tree.version.has(number)), [bad]);
  await assertRejects(() => world.settle(engine.scrub(bad.number, () => Promise.resolve())), Error, "denied");
  disk.open = open;
  await purge();
  assert(!tree.version.has(bad.number));
});

Deno.test("lsm: the search for dead data reaches the last table, although each process makes only one call", async () => {
  const { world, engine, tree } = await storeWith(8);
  const { number, sizeBytes } = tree.version.levels[1]![0]!;
  await world.settle(engine.write([{ partition: 0, key: keyOf(0), record: Uint8Array.of(1) }]));
  for (let starts = 0; starts < 30; starts++) {
    await world.settle(
      new LsmEngine(tree, []).reclaim({ deadShare: 1 / 8, deadBytes: 0, searchBytes: 3 * sizeBytes }),
    );
  }
  assert(!tree.version.has(number));
});
