import { FORMAT_VERSION as JOURNAL_VERSION } from "../journal/format.ts";
import { salvageOwner } from "../testing/salvage_owner.ts";
import { DiskError } from "../env/environment.ts";
import { LIMITS } from "../util/limits.ts";
import {
  assert,
  assertEquals,
  assertNotEquals,
  assertRejects,
  assertThrows,
} from "../util/testing/assert.ts";
import { EngineError } from "../engine/engine.ts";
import { segmentPath } from "../journal/segments.ts";
import { scanAll } from "../testing/contract.ts";
import { counted } from "../testing/counted.ts";
import { withMethod } from "../testing/with_method.ts";
import { writePatiently } from "../testing/patient_write.ts";
import { type SimulatedWorld, simulatedWorld, turnsWithReads } from "../testing/worlds.ts";
import { LsmEngine, openLsmEngine } from "./engine.ts";
import { openTree } from "./open.ts";
import type { LsmOptions } from "./options.ts";
import { tablePath } from "./table.ts";
import { TINY } from "./testing/tiny.ts";
import { equalBytes } from "../util/bytes.ts";

const DIRECTORY = "data/store";
const SCAN = { limit: 10_000, limitBytes: Infinity };

function open(world: SimulatedWorld, options: Partial<LsmOptions> = {}): Promise<LsmEngine> {
  return world.settle(openLsmEngine({ ...world.place(), ...TINY, ...options }));
}

const key = (n: number) => Uint8Array.of(n >> 8, n & 255);
const record = (n: number, size = 60) => new Uint8Array(size).fill(n);

async function put(
  world: SimulatedWorld,
  engine: LsmEngine,
  from: number,
  to: number,
  size?: number,
): Promise<void> {
  for (let n = from; n < to; n++) {
    await world.settle(
      writePatiently(engine, world.place().clock, [{
        partition: n % 3,
        key: key(n),
        record: record(n, size),
      }]),
    );
  }
}

function names(world: SimulatedWorld, ending: string): string[] {
  const { disk } = world.place();
  return disk.list(DIRECTORY).filter((name) => name.endsWith(ending)).map((name) => `${DIRECTORY}/${name}`);
}

async function files(world: SimulatedWorld, ending = ".sst"): Promise<string[]> {
  await world.runFor(1000);
  return names(world, ending);
}

Deno.test("lsm: opening does not replay flushed records, and reads almost nothing", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { memtableBytes: 1 << 20 });
  await put(world, engine, 0, 3000, 100);
  await world.settle(engine.close());
  let readBytes = 0;
  world.disk.beforeEach = (operation) => void (operation === "read" && readBytes++);
  const again = await open(world, { memtableBytes: 1 << 20 });
  world.disk.beforeEach = null;
  assert(readBytes < 30, `${readBytes} reads to open`);
  assertEquals(again.get(0, key(2997)), record(2997, 100));
  await world.settle(again.close());
});

Deno.test("lsm: close() flushes the memtable only if the log has reached the size of a full memtable", async () => {
  const sizesAtClose = async (memtableBytes: number) => {
    const world = simulatedWorld(1);
    const engine = await open(world, { memtableBytes });
    await put(world, engine, 0, 1);
    assertEquals(await files(world), []);
    const logBytes = world.disk.snapshot().get(segmentPath(`${DIRECTORY}/wal`, 1))!.length;
    await world.settle(engine.close());
    return { logBytes, tables: names(world, ".sst").length };
  };
  const { logBytes } = await sizesAtClose(1 << 20);
  assertEquals(await sizesAtClose(logBytes + 1), { logBytes, tables: 0 });
  assertEquals(await sizesAtClose(logBytes), { logBytes, tables: 1 });
});

Deno.test("lsm: partitions() finds the partitions that have keys without reading large values", async () => {
  const world = simulatedWorld(1);
  const options = { memtableBytes: 1 << 17, tableBytes: 1 << 17, levelBytes: 1 << 22, level0Tables: 100 };
  let engine = await open(world, options);
  await put(world, engine, 0, 30, 1 << 15);
  await world.settle(engine.close());
  engine = await open(world, options);
  await world.runFor(1000);
  assert(names(world, ".sst").length > 3);
  let reads = 0;
  const readsOf = (partitions: number[]) => {
    reads = 0;
    assertEquals(engine.partitions(), partitions);
    return reads;
  };
  world.disk.beforeEach = (operation) => void (operation === "read" && reads++);
  assertEquals(readsOf([0, 1, 2]), 0);
  // If removals may hide all keys of a partition, the engine searches for a key, but only once.
  const remove = (n: number) => world.settle(engine.write([{ partition: n % 3, key: key(n), record: null }]));
  for (let n = 0; n < 27; n += 3) await remove(n);
  readsOf([0, 1, 2]);
  assertEquals(readsOf([0, 1, 2]), 0);
  await remove(27);
  readsOf([1, 2]);
  assertEquals(readsOf([1, 2]), 0);
  await world.settle(engine.write([{ partition: 0, key: key(3), record: record(3) }]));
  assertEquals(readsOf([0, 1, 2]), 0);
  await remove(3);
  await world.settle(engine.dropPartition(1));
  assertEquals(readsOf([2]), 0);
  world.disk.beforeEach = null;
  await world.settle(engine.close());
});

Deno.test("lsm: a scan does not read tables that lack its partition", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { memtableBytes: 1 << 15 });
  const write = (partition: number, size: number) =>
    world.settle(engine.write([{ partition, key: key(1), record: record(1, size) }]));
  for (const partition of [0, 2, 0, 2]) await write(partition, 1 << 15);
  await world.settle(engine.compact());
  await write(1, 60);
  let reads = 0;
  world.disk.beforeEach = (operation) => void (operation === "read" && reads++);
  assertEquals((await scanAll(engine, 1)).length, 1);
  assertEquals(reads, 0);
  world.disk.beforeEach = null;
  await world.settle(engine.close());
});

Deno.test("lsm: after compaction no level exceeds its limit, and every key is there", async () => {
  const world = simulatedWorld(1);
  const { disk } = world.place();
  const use = counted(disk, /manifest/);
  const engine = await open(world, { disk });
  for (let round = 0; round < 4; round++) await put(world, engine, 0, 150);
  await world.runFor(10_000);
  assertEquals(engine.stats().compactionDebtBytes, 0);
  const tables = (await files(world)).length;
  assert(tables > 5, `${tables} tables`);
  for (let n = 0; n < 150; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  const write = use.writtenBytes / (4 * 150 * (key(0).length + record(0).length));
  const { diskBytes, liveBytes } = engine.stats();
  assert(write > 1.5 && write < 30, `a byte was written ${write} times`);
  assert(diskBytes < 10 * liveBytes, `${diskBytes} bytes for ${liveBytes}`);
  assertEquals(await world.settle(engine.verify()), []);
  await world.settle(engine.close());
});

Deno.test("lsm: a full compaction leaves nothing of removed keys and dropped partitions", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 300);
  for (let n = 0; n < 300; n += 3) {
    const removal = { partition: n % 3, key: key(n), record: null };
    await world.settle(writePatiently(engine, world.place().clock, [removal]));
  }
  await world.settle(engine.dropPartition(1));
  const fractions: number[] = [];
  await world.settle(engine.compact((fraction) => fractions.push(fraction)));
  assertEquals(fractions.at(-1), 1);
  assertEquals(fractions, fractions.toSorted((a, b) => a - b));
  assertEquals([engine.count(0), engine.count(1), engine.count(2)], [0, 0, 100]);
  assertEquals(engine.partitions(), [2]);
  const tableBytes = names(world, ".sst").reduce(
    (sum, path) => sum + world.place().disk.open(path).size(),
    0,
  );
  assert(tableBytes < 2.5 * engine.stats().liveBytes, `${tableBytes} bytes for ${engine.stats().liveBytes}`);
  await world.settle(engine.close());
});

Deno.test("lsm: parallel compactions do not do the same job twice", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 30);
  await world.settle(Promise.all([engine.compact(), engine.compact(), engine.compact()]));
  for (let partition = 0; partition < 3; partition++) {
    assertEquals((await scanAll(engine, partition)).length, 10);
    assertEquals(engine.count(partition), 10);
  }
  await world.settle(engine.close());
});

Deno.test("lsm: compaction waits until its disk budget allows it, and the engine can be closed meanwhile", async () => {
  const world = simulatedWorld(1);
  let asked = 0;
  const pace = { trySpend: () => ++asked < 0 };
  const engine = await open(world, { pace, level0Tables: 6 });
  for (let n = 0; asked === 0; n++) {
    assert(n < 200, "there is nothing to compact");
    await put(world, engine, n, n + 1);
  }
  await world.runFor(1000);
  assert(asked > 50, "it asks again and again");
  await world.settle(engine.close());
});

Deno.test("lsm: the block cache reuses the memory of removed tables, so it stays as small as the data", async () => {
  const world = simulatedWorld(1);
  const { tree, damage } = await world.settle(openTree({ ...world.place(), ...TINY, cacheBytes: 1 << 24 }));
  const engine = new LsmEngine(tree, damage);
  const sizes = new Set<number>();
  for (let round = 0; round < 8; round++) {
    await put(world, engine, 0, 60, 200);
    await world.settle(engine.compact());
    for (let n = 0; n < 120; n++) assertEquals(engine.get(n % 3, key(n % 60)), record(n % 60, 200));
    sizes.add(tree.tables.cache.sizeBytes);
  }
  assertEquals(sizes.size, 1);
  await world.settle(engine.close());
});

Deno.test("lsm: a block is cached when it is read the second time, and not before", async () => {
  const world = simulatedWorld(1);
  const options = { ...world.place(), ...TINY, cacheBytes: 1 << 20, indexBytes: 1 << 20 };
  const { tree, damage } = await world.settle(openTree({ ...options, compressFrom: Infinity }));
  const engine = new LsmEngine(tree, damage);
  await put(world, engine, 0, 10, 200);
  await world.settle(engine.compact());
  await world.runFor(1000); // until no compaction reads any more
  const readAll = () => {
    const records = Array.from({ length: 10 }, (_, n) => engine.get(n % 3, key(n)));
    records.forEach((found, n) => assertEquals(found, record(n, 200)));
  };
  readAll();
  assertEquals(tree.tables.cache.sizeBytes, 0);
  readAll();
  assertEquals(await turnsWithReads(world, () => Promise.resolve(readAll())), 0);
  await world.settle(engine.close());
});

Deno.test("lsm: an obsolete table is deleted only after a running verification or backup has finished", async () => {
  const world = simulatedWorld(1);
  const { tree, damage } = await world.settle(openTree({ ...world.place(), ...TINY }));
  const engine = new LsmEngine(tree, damage);
  await put(world, engine, 0, 60);
  await world.settle(engine.compact());
  const before = names(world, ".sst");
  const reading = Promise.withResolvers<void>();
  const held = tree.hold(() => reading.promise);
  for (const partition of [0, 1, 2]) await world.settle(engine.dropPartition(partition));
  await world.settle(engine.compact());
  assertEquals(engine.partitions(), []);
  assert(before.length > 0);
  assertEquals(await files(world), before);
  reading.resolve();
  await world.settle(held);
  assertEquals(await files(world), []);
  await world.settle(engine.close());
});

Deno.test("lsm: a backup made during writes, flushes and compactions opens as the same store", async () => {
  for (let seed = 0; seed < 10; seed++) {
    const world = simulatedWorld(seed);
    const engine = await open(world);
    await put(world, engine, 0, 100);
    const copying = engine.copyTo("backups/copy");
    for (let n = 0; n < 100; n++) {
      engine.write([{ partition: n % 3, key: key(n), record: record(n + 1), isThrottleExempt: true }]);
    }
    await world.settle(copying);
    await world.settle(engine.compact());
    world.crash();
    const copy = await open(world, { directory: "backups/copy" });
    assertEquals([copy.storeId, copy.damageAtOpen], [engine.storeId, []]);
    let isLater = true;
    for (let n = 0; n < 100; n++) {
      const found = copy.get(n % 3, key(n))?.[0];
      assert(found === n || found === n + 1, `key ${n} shows ${found}`);
      assert(isLater || found === n, "a later write is there and an earlier one is not");
      isLater = found === n + 1;
    }
    assertEquals(await world.settle(copy.verify()), []);
    await put(world, copy, 0, 50);
    await world.settle(copy.close());
    const original = await open(world);
    for (let n = 0; n < 100; n++) assertEquals(original.get(n % 3, key(n))?.[0], n + 1);
    await world.settle(original.close());
  }
});

Deno.test("lsm: a backup that was interrupted by a crash does not open, and a backup that failed is removed", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 50);
  world.disk.beforeEach = (operation, path) => {
    if (operation === "link" && path.endsWith(".sst")) throw new DiskError("io", path, "input/output error");
  };
  assertEquals((await assertRejects(() => world.settle(engine.copyTo("copy")), EngineError)).code, "io");
  assertEquals(world.place().disk.exists("copy"), false);
  world.disk.beforeEach = (operation, path) => {
    if (operation === "link" && path.endsWith(".sst")) world.kill();
  };
  const copying = engine.copyTo("copy");
  copying.catch(() => {});
  await world.runFor(1000);
  world.disk.beforeEach = null;
  const error = await assertRejects(() => open(world, { directory: "copy" }), EngineError);
  assertEquals(error.code, "corrupt");
  await world.settle((await open(world)).close());
});

Deno.test("lsm: writes are refused when unflushed memtables have piled up, and go on after a flush", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { level0MaxTables: 12, waitingBytes: 20_000 });
  // No table can be written, so memtables cannot be flushed.
  const refuse = (operation: string, path: string) => {
    if (operation === "write" && path.endsWith(".sst")) {
      throw new DiskError("no-space", path, "no space left on device");
    }
  };
  world.disk.beforeEach = refuse;
  const { clock } = world.place();
  let refused: EngineError | null = null;
  for (let n = 0; refused === null && n < 2000; n++) {
    try {
      await world.settle(engine.write([{ partition: 0, key: key(n), record: record(n) }]));
    } catch (error) {
      refused = error as EngineError;
    }
  }
  assertEquals(refused?.code, "overloaded");
  assertEquals(engine.get(0, key(0)), record(0)); // reads still work
  world.disk.beforeEach = null;
  await world.runFor(2 * LIMITS.fullProbeMs);
  const begun = clock.now();
  await world.settle(engine.write([{ partition: 0, key: key(1), record: record(1) }]));
  assert(clock.now() - begun < 5, "answers are not delayed");
  await world.settle(engine.close());
});

Deno.test("FAULTS 36: if the disk fills up during flushes and compactions, nothing is lost and work resumes", async () => {
  for (let seed = 0; seed < 15; seed++) {
    const world = simulatedWorld(seed);
    let engine = await open(world);
    await put(world, engine, 0, 40);
    await world.runFor(1000);
    world.faults.capacityBytes = world.usedBytes() + 300 * seed;
    let acknowledged = 40;
    for (let refused = false; !refused;) {
      await put(world, engine, acknowledged, acknowledged + 1).then(
        () => acknowledged++,
        () => refused = true,
      );
      if (acknowledged > 400) break;
    }
    await world.runFor(3000);
    for (let n = 0; n < acknowledged; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
    if (seed % 3 === 0) {
      world.crash();
      world.faults.capacityBytes = Infinity;
      engine = await open(world);
    } else {
      world.faults.capacityBytes = Infinity;
      await world.runFor(3000);
    }
    for (let n = 0; n < acknowledged; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
    await put(world, engine, 0, 60);
    await world.runFor(10_000);
    assertEquals(engine.stats().compactionDebtBytes, 0);
    assertEquals(engine.stats().refusing, null);
    assertEquals(await world.settle(engine.verify()), []);
    await world.settle(engine.close());
  }
});

Deno.test("lsm: a flush that finds the disk full removes its unfinished table", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 3);
  world.disk.beforeEach = (operation, path) => {
    if (operation === "write" && path.endsWith(".sst")) {
      throw new DiskError("no-space", path, "no space left");
    }
  };
  assertEquals((await assertRejects(() => world.settle(engine.compact()), EngineError)).code, "full");
  assertEquals(names(world, ".sst"), []);
  world.disk.beforeEach = null;
  await world.settle(engine.close());
});

Deno.test("FAULTS 36: an engine on a full disk can be closed, and loses no acknowledged record", async () => {
  for (let seed = 0; seed < 15; seed++) {
    const world = simulatedWorld(seed);
    let engine = await open(world);
    await put(world, engine, 0, 20);
    world.faults.capacityBytes = world.usedBytes() + 700 * seed;
    let acknowledged = 20;
    for (let refused = false; !refused && acknowledged < 300;) {
      await put(world, engine, acknowledged, acknowledged + 1).then(
        () => acknowledged++,
        () => refused = true,
      );
    }
    await world.settle(engine.close().catch((error) => assert(error instanceof EngineError)));
    world.faults.capacityBytes = Infinity;
    engine = await open(world);
    for (let n = 0; n < acknowledged; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
    await world.settle(engine.close());
  }
});

Deno.test("FAULTS 36: if a manifest edit does not fit on the disk, callers get an error, and the edit is written later", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 3);
  world.disk.beforeEach = (operation, path) => {
    // The new table is on the disk. There is no space for the edit that names it.
    if (operation !== "write" || !path.includes("/manifest/")) return;
    world.disk.beforeEach = null;
    world.faults.capacityBytes = world.usedBytes();
  };
  const begunMs = world.place().clock.now();
  const outcomes = await world.settle(Promise.allSettled([engine.compact(), engine.compact()]));
  assertEquals(outcomes.map((outcome) => outcome.status === "rejected" && outcome.reason.code), [
    "full",
    "full",
  ]);
  assert(world.place().clock.now() - begunMs < LIMITS.fullProbeMs);
  world.faults.capacityBytes = Infinity;
  await world.runFor(2 * LIMITS.fullProbeMs);
  assertEquals((await files(world)).length, 1);
  await world.settle(engine.compact());
  await world.settle(engine.close());
});

/** Create a store with tables in several levels, and close it. Returns its id. */
async function made(world: SimulatedWorld, options: Partial<LsmOptions> = {}): Promise<string> {
  const engine = await open(world, options);
  await put(world, engine, 0, 120);
  await world.runFor(5000);
  await world.settle(engine.close());
  return engine.storeId;
}

Deno.test("FAULTS 37: if the disk cannot be read, a read fails with `io` and does not return null", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const engine = await open(world);
  world.faults.readErrorRate = 1;
  const codes = new Set<string>();
  for (let n = 0; n < 120; n++) {
    try {
      assertEquals(engine.get(n % 3, key(n)), record(n));
    } catch (error) {
      codes.add((error as EngineError).code);
    }
  }
  assertEquals([...codes], ["io"]);
  assertEquals(assertThrows(() => engine.scan({ partition: 0, ...SCAN }), EngineError).code, "io");
  world.faults.readErrorRate = 0;
  for (let n = 0; n < 120; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  await world.settle(engine.close());
});

Deno.test("FAULTS 37: a compaction that cannot read its tables does not delay flushes", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { level0MaxTables: 1000 });
  await put(world, engine, 0, 60);
  const before = (await files(world)).length;
  world.faults.readErrorRate = 1;
  await put(world, engine, 200, 260);
  await world.runFor(LIMITS.fullProbeMs / 2);
  assert(names(world, ".sst").length >= before + 4, `${before} tables, then ${names(world, ".sst").length}`);
  world.faults.readErrorRate = 0;
  await world.runFor(5 * LIMITS.fullProbeMs);
  assertEquals(engine.stats().compactionDebtBytes, 0);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: reads report damage in a table, also after a restart, until a salvage removes the damaged part", async () => {
  const world = simulatedWorld(1);
  const id = await made(world);
  const path = names(world, ".sst").at(-1)!;
  world.disk.flipBit(path, 40);
  let engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen], [id, []]);
  const unread: number[] = [];
  for (let n = 0; n < 120; n++) {
    try {
      assertEquals(engine.get(n % 3, key(n)), record(n));
    } catch (error) {
      assertEquals((error as EngineError).code, "corrupt");
      unread.push(n);
    }
  }
  assert(unread.length > 0 && unread.length < 10, `${unread.length} keys cannot be read`);
  const found = await world.settle(engine.verify());
  assertEquals(found.map(({ kind, path }) => [kind, path]), [["corrupt", path]]);
  // If a key cannot be read, it becomes readable again when it is written again.
  const [first, ...others] = unread;
  await world.settle(engine.write([{ partition: first! % 3, key: key(first!), record: record(7) }]));
  assertEquals(engine.get(first! % 3, key(first!)), record(7));
  await world.settle(engine.close());

  engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen, engine.stats().damagedFiles], [id, [], 1]);
  for (const n of others) assertThrows(() => engine.get(n % 3, key(n)), EngineError, "damaged");
  await world.settle(engine.salvage(salvageOwner()));
  for (let n = 0; n < 120; n++) {
    const expected = n === first ? record(7) : others.includes(n) ? null : record(n);
    assertEquals(engine.get(n % 3, key(n)), expected, `key ${n}`);
  }
  assertEquals(await world.settle(engine.verify()), []);
  assertEquals(names(world, ".damaged"), [`${path}.damaged`]);
  const { storeId } = engine;
  await world.settle(engine.close());
  engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen], [storeId, []]);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: only one error is logged for a damaged table, however often the table is read", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const path = names(world, ".sst").at(-1)!;
  world.disk.flipBit(path, 40);
  const { log } = world.place();
  const errors: string[] = [];
  const engine = await open(world, { log: { ...log, error: (message) => void errors.push(message) } });
  for (let n = 0; n < 240; n++) {
    try {
      engine.get(n % 3, key(n % 120));
    } catch (error) {
      assertEquals((error as EngineError).code, "corrupt");
    }
  }
  assertEquals(errors, ["a table is damaged, and will be rebuilt"]);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: an open store rewrites a damaged table, but only after the caller has saved which partitions have lost data", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const path = names(world, ".sst").at(-1)!;
  world.disk.flipBit(path, 40);
  let engine = await open(world);
  const { storeId } = engine;
  const isThere = (n: number) => {
    try {
      return engine.get(n % 3, key(n)) !== null;
    } catch (error) {
      assertEquals((error as EngineError).code, "corrupt");
      return false;
    }
  };
  const all = Array.from({ length: 120 }, (_, n) => n);
  const unread = all.filter((n) => !isThere(n));
  await world.runFor(100);
  const damaged = engine.damaged();
  assertEquals(engine.stats().damagedFiles, 1);
  const refused = world.settle(engine.salvage(salvageOwner({ onLoss: () => Promise.resolve(false) })));
  await assertRejects(() => refused, EngineError, "could not save which partitions have lost data");
  assertEquals([engine.stats().damagedFiles, names(world, ".damaged")], [1, []]);

  const owner = salvageOwner();
  await world.settle(engine.salvage(owner));
  const lost = owner.losses.flatMap(({ lost }) => lost);
  assertEquals(lost.sort(), [...new Set(unread.map((n) => n % 3))].sort());
  assert(lost.length > 0 && lost.every((partition) => damaged.includes(partition)));
  assertEquals([engine.stats().damagedFiles, engine.damaged()], [0, []]);
  assertEquals(all.filter((n) => engine.get(n % 3, key(n)) === null), unread);
  assertEquals(await world.settle(engine.verify()), []);
  assertEquals(names(world, ".damaged"), [`${path}.damaged`]);
  await world.settle(engine.close());
  engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen], [storeId, []]);
  assertEquals(all.filter((n) => !isThere(n)), unread);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: a scan that skips a damaged record does not return an older version of its key", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const before = new Set(names(world, ".sst"));
  // From now on new tables stay in level 0, above the existing ones.
  const gathering = { memtableBytes: 2048, level0Tables: 100, level0MaxTables: 1000 };
  let engine = await open(world, gathering);
  for (let n = 0; n < 120; n++) {
    await world.settle(engine.write([{ partition: n % 3, key: key(n), record: record(n + 1) }]));
  }
  await world.runFor(1000);
  await world.settle(engine.close());
  const path = names(world, ".sst").find((name) => !before.has(name))!;
  world.disk.flipBit(path, 40);
  engine = await open(world, gathering);
  const told: string[] = [];
  const shown = [0, 1, 2].flatMap((partition) => {
    const options = { partition, ...SCAN, onDamaged: ({ message }: EngineError) => void told.push(message) };
    return [...engine.scan(options).entries];
  });
  for (const { key, record: found } of shown) assertEquals(found, record(1 + (key[0]! << 8 | key[1]!)));
  assert(shown.length > 100 && shown.length < 120, `${shown.length} are shown`);
  assert(told.length > 0 && told.every((message) => message.includes(path)));
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: a scan that skips damaged records shows every key that get can read (seed 983159208)", async () => {
  const world = simulatedWorld(1);
  const gathering = { memtableBytes: 2048, level0Tables: 100, level0MaxTables: 1000 };
  let engine = await open(world, gathering);
  // The old tables have all keys, and the young tables have every fourth key. Scans must show the old records of the
  // others.
  for (const step of [1, 4]) {
    for (let n = 0; n < 120; n += step) {
      await world.settle(engine.write([{ partition: 0, key: key(n), record: record(n + step) }]));
    }
    await world.runFor(1000);
  }
  await world.settle(engine.close());
  world.disk.flipBit(names(world, ".sst").at(-1)!, 40);
  engine = await open(world, gathering);
  const page = engine.scan({ partition: 0, ...SCAN, onDamaged: () => {} });
  const shown = new Map(page.entries.map(({ key, record }) => [key.toHex(), record]));
  let got = 0;
  for (let n = 0; n < 120; n++) {
    let record: Uint8Array | null = null;
    try {
      record = engine.get(0, key(n));
      got++;
    } catch (error) {
      assert(error instanceof EngineError);
    }
    assertEquals(shown.get(key(n).toHex()) ?? null, record, `${n}`);
  }
  assert(got > 60 && got < 120, `${got} of 120 records can be read`);
  await world.settle(engine.close());
});

Deno.test("lsm: the records of a dropped partition do not reappear when level-0 tables are merged", async () => {
  const world = simulatedWorld(1);
  const options = { level0Tables: 2, memtableBytes: 512, levelBytes: 1 << 20, tableBytes: 1 << 20 };
  let engine = await open(world, options);
  await put(world, engine, 0, 60);
  await world.settle(engine.compact());
  await world.settle(engine.close());
  for (const path of names(world, ".sst")) world.disk.flipBit(path, 40);
  engine = await open(world, options);
  for (const partition of [0, 1, 2]) engine.scan({ partition, ...SCAN, onDamaged: () => {} }); // finds the damage
  const flush = async () => { // writes the same keys each time
    for (let n = 1; n < 60; n += 3) {
      await world.settle(
        writePatiently(engine, world.place().clock, [{ partition: 1, key: key(n), record: record(n) }]),
      );
    }
    await world.runFor(500);
  };
  await world.settle(engine.write([{ partition: 2, key: key(500), record: record(5) }]));
  await flush();
  await world.settle(engine.dropPartition(2));
  for (let round = 0; round < 6; round++) await flush();
  const observe = () => [engine.get(2, key(500)), engine.partitions().includes(2)];
  assertEquals(observe(), [null, false]);
  await world.settle(engine.close());
  engine = await open(world, options);
  assertEquals(observe(), [null, false]);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: compaction leaves a damaged table as it is, so that its other records stay readable", async () => {
  const world = simulatedWorld(2);
  await made(world);
  const path = names(world, ".sst").at(0)!;
  world.disk.flipBit(path, 40);
  const engine = await open(world);
  for (let round = 0; round < 3; round++) await put(world, engine, 200, 260);
  await world.settle(engine.compact()).catch((error) => assertEquals((error as EngineError).code, "corrupt"));
  await world.runFor(2 * LIMITS.cleaningPauseMs);
  await world.settle(engine.compact());
  assert(world.place().disk.exists(path));
  let unread = 0;
  for (let n = 0; n < 120; n++) {
    try {
      assertEquals(engine.get(n % 3, key(n)), record(n));
    } catch (error) {
      assertEquals((error as EngineError).code, "corrupt");
      unread++;
    }
  }
  assert(unread > 0);
  await world.settle(engine.close());
});

Deno.test("FAULTS 41: a salvage rebuilds the damaged indexes of tables, and nothing is lost", async () => {
  const world = simulatedWorld(1);
  const id = await made(world);
  for (const path of names(world, ".sst")) {
    world.disk.flipBit(path, world.place().disk.open(path).size() - 70); // in the index
  }
  let engine = await open(world);
  for (let n = 0; n < 120; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  await world.runFor(100);
  await world.settle(engine.close());
  engine = await open(world);
  assertEquals(engine.storeId, id);
  const owner = salvageOwner();
  await world.settle(engine.salvage(owner));
  assertEquals(owner.losses, []);
  for (let n = 0; n < 120; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  assertEquals(await world.settle(engine.verify()), []);
  await world.settle(engine.close());
});

Deno.test("FAULTS 42: opening finds tables that are misplaced, cut short, empty or missing", async () => {
  const spoil: Record<string, (world: SimulatedWorld, path: string, other: string) => void> = {
    missing: (world, path) => world.place().disk.remove(path),
    short: (world, path) => world.place().disk.open(path, { write: true }).truncate(100),
    empty: (world, path) => world.place().disk.open(path, { write: true }).truncate(0),
    misplaced: (world, path, other) => {
      const { disk } = world.place();
      disk.remove(path);
      disk.link(other, path);
    },
  };
  for (const [how, task] of Object.entries(spoil)) {
    const world = simulatedWorld(1);
    const id = await made(world);
    const [path, other] = names(world, ".sst");
    task(world, path!, other!);
    let engine = await open(world);
    assertEquals([engine.storeId, engine.stats().damagedFiles], [id, 1], how);
    assertEquals(
      new Set((await world.settle(engine.verify())).map(({ path }) => path)),
      new Set([path]),
      how,
    );
    const owner = salvageOwner();
    await world.settle(engine.salvage(owner));
    assertEquals(owner.losses.length, 1, how);
    let there = 0;
    for (let n = 0; n < 120; n++) {
      const found = engine.get(n % 3, key(n));
      if (found) assertEquals(found, record(n));
      if (found) there++;
    }
    assert(there > 80 && there < 120, `${how}: ${there} are there`);
    const { storeId } = engine;
    await world.settle(engine.close());
    engine = await open(world);
    assertEquals([engine.storeId, engine.damageAtOpen], [storeId, []], how);
    await world.settle(engine.close());
  }
});

Deno.test("FAULTS 42: when several tables are missing, one start finds them all", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const lost = names(world, ".sst").slice(0, 2);
  for (const path of lost) world.place().disk.remove(path);
  const engine = await open(world);
  assertEquals(engine.stats().damagedFiles, lost.length);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: a store gets a new id if its write-ahead log loses data, but keeps it if a table is damaged", async () => {
  const world = simulatedWorld(1);
  const ids = [await made(world)];
  const engine = await open(world, { memtableBytes: 1 << 20 });
  await put(world, engine, 200, 220);
  await world.settle(engine.close());
  const log = names(world, "wal").map((wal) =>
    world.place().disk.list(wal).find((name) => name.endsWith(".seg"))
  )[0]!;
  world.disk.flipBit(`${DIRECTORY}/wal/${log}`, 200);
  for (const spoil of [() => {}, () => world.place().disk.remove(names(world, ".sst")[0]!)]) {
    spoil();
    for (let start = 0; start < 2; start++) {
      const engine = await open(world, { memtableBytes: 1 << 20 });
      if (start === 0) ids.push(engine.storeId);
      assertEquals(engine.storeId, ids.at(-1));
      await world.settle(engine.close());
    }
  }
  assertNotEquals(ids[1], ids[0]);
  assertEquals(ids[2], ids[1]);
});

Deno.test("lsm: a torn write at the end of the log does not count as damage, even if old log segments could not be deleted", async () => {
  const world = simulatedWorld(1);
  let engine = await open(world);
  await put(world, engine, 0, 3);
  world.disk.beforeEach = (operation, path) => {
    if (operation === "remove" && path.endsWith(".seg")) {
      throw new DiskError("io", path, "input/output error");
    }
  };
  await assertRejects(() => world.settle(engine.compact()), EngineError);
  await world.settle(engine.close());
  world.disk.beforeEach = null;
  const { storeId } = engine;
  // Make the log look as after a crash just after the edit: the newest segment exists, but has no record yet.
  const newest = () => {
    const segments = world.place().disk.list(`${DIRECTORY}/wal`).filter((name) => name.endsWith(".seg"));
    return { path: `${DIRECTORY}/wal/${segments.at(-1)}`, count: segments.length };
  };
  assert(newest().count > 1);
  world.place().disk.open(newest().path, { write: true }).truncate(64);
  engine = await open(world);
  assertEquals(newest().count, 1);
  world.crash();
  const file = world.place().disk.open(newest().path, { write: true });
  file.write(new Uint8Array(100), file.size());
  engine = await open(world);
  assertEquals([engine.storeId, engine.damageAtOpen.map(({ kind }) => kind)], [storeId, ["torn-tail"]]);
  for (let n = 0; n < 3; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  await world.settle(engine.close());
});

Deno.test("lsm: a store that lacks its manifest, its log or the last manifest edits does not open, and no file is changed", async () => {
  const remove = (world: SimulatedWorld, directory: string) => {
    const { disk } = world.place();
    for (const name of disk.list(directory)) if (name !== "lock") disk.remove(`${directory}/${name}`);
  };
  const parts: Record<string, (world: SimulatedWorld) => void> = {
    "the manifest": (world) => remove(world, `${DIRECTORY}/manifest`),
    "the log": (world) => remove(world, `${DIRECTORY}/wal`),
    // Without the last edits, the manifest describes an older version. The tables of this version do not exist any
    // more.
    "the last edits": (world) => {
      const { disk } = world.place();
      const [first] = disk.list(`${DIRECTORY}/manifest`).filter((name) => name.endsWith(".seg"));
      disk.open(`${DIRECTORY}/manifest/${first}`, { write: true }).truncate(3 * 4400);
    },
  };
  for (const [what, task] of Object.entries(parts)) {
    const world = simulatedWorld(1);
    await made(world, { manifestBytes: 1 << 20 });
    task(world);
    const before = world.disk.snapshot();
    const error = await assertRejects(() => open(world), EngineError, DIRECTORY);
    assertEquals(error.code, "corrupt", what);
    const after = world.disk.snapshot();
    assertEquals(
      [...after].filter(([path]) => !path.endsWith("lock")),
      [...before].filter(([path]) => !path.endsWith("lock")),
    );
  }
});

Deno.test("FAULTS 47: a table, a log or a manifest of a newer format is refused, and no file is changed", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const whole = world.disk.snapshot();
  const { crc32 } = await import("node:zlib");
  const { crc32c } = await import("../util/crc32c.ts");
  const logs = (directory: string) =>
    [...whole.keys()].filter((path) =>
      path.startsWith(`${DIRECTORY}/${directory}/`) && path.endsWith(".seg")
    );
  const [table] = names(world, ".sst");
  const newer: Record<string, (disk: ReturnType<typeof world.place>["disk"]) => void> = {
    table: (disk) => {
      const bytes = whole.get(table!)!.slice(-64);
      for (const at of [0, 32]) {
        const view = new DataView(bytes.buffer, at);
        view.setUint32(8, 2);
        view.setUint32(28, crc32(bytes.subarray(at, at + 28)));
      }
      disk.open(table!, { write: true }).write(bytes, whole.get(table!)!.length - 64);
    },
    ...Object.fromEntries(
      ["wal", "manifest"].map((directory) => [directory, (disk: ReturnType<typeof world.place>["disk"]) => {
        const path = logs(directory).at(-1)!;
        const bytes = whole.get(path)!.slice(0, 64);
        for (const at of [0, 32]) {
          const view = new DataView(bytes.buffer, at);
          view.setUint32(8, JOURNAL_VERSION + 1);
          view.setUint32(28, crc32c(bytes.subarray(at, at + 28)));
        }
        disk.open(path, { write: true }).write(bytes, 0);
      }]),
    ),
  };
  for (const [what, task] of Object.entries(newer)) {
    world.kill();
    world.disk.restore(whole);
    task(world.place().disk);
    const before = world.disk.snapshot();
    const error = await assertRejects(() => open(world), EngineError);
    assertEquals(error.code, "unknown-format", what);
    assertEquals(world.disk.snapshot(), before, what);
  }
  assertEquals(segmentPath("x", 1), "x/0000000001.seg");
});

Deno.test("FAULTS 38: after an SSTable fails to sync, the store refuses all writes", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  await put(world, engine, 0, 3);
  const place = world.place();
  world.disk.beforeEach = (operation, path) => {
    if (operation === "sync" && path.endsWith(".sst")) throw new DiskError("io", path, "input/output error");
  };
  await assertRejects(async () => {
    for (let n = 3; n < 100; n++) await put(world, engine, n, n + 1);
  }, EngineError);
  assert(engine.stats().refusing?.startsWith("poisoned"), `${engine.stats().refusing}`);
  assertEquals(
    assertThrows(() => engine.write([{ partition: 0, key: key(1), record: record(1) }]), EngineError).code,
    "poisoned",
  );
  assertEquals((await assertRejects(() => world.settle(engine.sync()), EngineError)).code, "poisoned");
  assertEquals(engine.get(0, key(0)), record(0));
  world.disk.beforeEach = null;
  await world.runFor(60_000);
  assert(engine.stats().refusing?.startsWith("poisoned"), `${engine.stats().refusing}`);
  await assertRejects(() => world.settle(engine.close()), EngineError);
  const again = await open(world);
  assertEquals(again.get(0, key(0)), record(0));
  await world.settle(again.close());
  assertEquals(place.directory, DIRECTORY);
});

Deno.test("lsm: opening removes tables that the store does not use, also those that could not be removed before", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const stray = `${DIRECTORY}/0000099999.sst`;
  world.place().disk.open(stray, { write: true, create: true }).write(Uint8Array.of(1, 2, 3), 0);
  let engine = await open(world);
  assertEquals(world.place().disk.exists(stray), false);
  world.disk.beforeEach = (operation, path) => {
    if (operation === "remove" && path.endsWith(".sst")) {
      throw new DiskError("io", path, "input/output error");
    }
  };
  await put(world, engine, 0, 120);
  await world.settle(engine.compact());
  const left = (await files(world)).length;
  world.disk.beforeEach = null;
  await world.settle(engine.close());
  engine = await open(world);
  assert((await files(world)).length < left);
  for (let n = 0; n < 120; n++) assertEquals(engine.get(n % 3, key(n)), record(n));
  await world.settle(engine.close());
});

Deno.test("lsm: if no more edits can be written to the manifest, writes are refused at once (seed 989006663)", async () => {
  /** Compact a store. At the end of rewriting number `failsAt` of the manifest, syncing its directory fails. */
  const compacted = async (keys: number, failsAt: number) => {
    const world = simulatedWorld(1);
    const engine = await open(world, { manifestBytes: 1 });
    await put(world, engine, 0, keys);
    let rewritings = 0;
    let isRemoved = false;
    let isLastEdit = false;
    world.disk.beforeEach = (operation, path) => {
      if (operation === "write" && path.includes("/manifest/")) isLastEdit = false;
      if (operation === "remove" && path.includes("/manifest/")) {
        [rewritings, isRemoved, isLastEdit] = [rewritings + 1, true, true];
      }
      if (operation !== "syncDirectory" || !isRemoved) return;
      isRemoved = false;
      if (rewritings === failsAt) throw new DiskError("io", path, "input/output error");
    };
    await world.settle(engine.compact());
    world.disk.beforeEach = null;
    return { rewritings, isLastEdit, refusing: engine.stats().refusing, engine };
  };
  // Find a number of keys with which no edit follows the last rewriting. A later edit would also reveal the failure.
  let keys = 20;
  let well = await compacted(keys, 0);
  while (!well.isLastEdit) well = await compacted(++keys, 0);
  assertEquals(well.refusing, null);
  const { refusing, engine } = await compacted(keys, well.rewritings);
  assert(refusing?.startsWith("poisoned"), `${refusing}`);
  assertThrows(() => engine.write([{ partition: 0, key: key(0), record: record(0) }]), EngineError);
});

/** So many keys that they are sorted in several chunks before they are flushed. */
const MANY = Array.from({ length: 9_000 }, (_, n) => ({ partition: 0, key: key(n), record: record(n) }));

Deno.test("lsm: if the log cannot be written while a large memtable is sorted, the store can still be read", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { memtableBytes: 1 << 19, segmentBytes: 1 << 24 });
  world.faults.writeErrorRate = 1;
  const error = await assertRejects(() => world.settle(engine.write(MANY)), EngineError);
  assertEquals(error.code, "poisoned");
  await world.runFor(1000);
  assertEquals(engine.get(0, key(7)), record(7));
  await assertRejects(() => world.settle(engine.close()), EngineError);
});

Deno.test("FAULTS 67: closing an engine with a large memtable while no file descriptor is left loses nothing", async () => {
  const world = simulatedWorld(1);
  const options = { memtableBytes: 1 << 24, segmentBytes: 1 << 24 };
  const engine = await open(world, options);
  await world.settle(engine.write(MANY));
  world.faults.exhaustedRate = 1;
  const error = await assertRejects(() => world.settle(engine.close()), EngineError);
  assertEquals(error.code, "exhausted");
  world.faults.exhaustedRate = 0;
  const again = await open(world, options);
  assertEquals(again.get(0, key(7)), record(7));
  await world.settle(again.close());
});

Deno.test("lsm: if the manifest lacks the last compaction, the store does not open, and the tables of that compaction are not deleted", async () => {
  const world = simulatedWorld(1);
  const options = { level0Tables: 100, level0MaxTables: 200, manifestBytes: 1 << 20 };
  await made(world, options);
  const isManifest = ([path]: readonly [string, unknown]) => path.startsWith(`${DIRECTORY}/manifest/`);
  const older = [...world.disk.snapshot()].filter(isManifest);
  const log = [...world.disk.snapshot()].filter(([path]) => path.startsWith(`${DIRECTORY}/wal/`));
  const engine = await open(world, options);
  await world.settle(engine.compact());
  await world.settle(engine.close());
  world.kill();
  world.disk.restore(
    new Map([...[...world.disk.snapshot()].filter((file) => !isManifest(file)), ...older, ...log]),
  );
  const tables = names(world, ".sst");
  await assertRejects(() => open(world, options), EngineError, ".sst, or a part of its manifest");
  assertEquals(names(world, ".sst"), tables);
});

/** With these options nothing is compacted by itself. */
const UNCOMPACTED = { level0Tables: 100, level0MaxTables: 200 };

Deno.test("lsm: a compaction that is due begins when the store opens, without waiting for a write", async () => {
  const world = simulatedWorld(1);
  await made(world, UNCOMPACTED);
  const engine = await open(world);
  assert(engine.stats().compactionDebtBytes > 0);
  await world.runFor(5_000);
  assertEquals(engine.stats().compactionDebtBytes, 0);
  await world.settle(engine.close());
});

Deno.test("lsm: tables are compressed from the level `compressFrom` on", async () => {
  const sizeWith = async (compressFrom: number) => {
    const world = simulatedWorld(1);
    const engine = await open(world, {
      ...UNCOMPACTED,
      compressFrom,
      blockBytes: 4096,
      tableBytes: 1 << 20,
      levelBytes: 1 << 20,
    });
    await put(world, engine, 0, 60, 200);
    await world.settle(engine.compact()); // all tables are in level 1 now
    const tables = (await files(world)).map((path) => world.disk.snapshot().get(path)!.length);
    await world.settle(engine.close());
    return tables.reduce((sum, sizeBytes) => sum + sizeBytes);
  };
  assert(2 * await sizeWith(1) < await sizeWith(2));
});

Deno.test("lsm: a large table that is written in chunks has all its records, and verify() lets other work run while it checks the table", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, {
    memtableBytes: 1 << 24,
    tableBytes: 1 << 24,
    segmentBytes: 1 << 24,
    sliceBytes: 1 << 17,
    compressFrom: Infinity,
  });
  await put(world, engine, 0, 200, 10_000);
  await world.settle(engine.compact());
  for (let n = 0; n < 200; n++) assert(equalBytes(engine.get(n % 3, key(n))!, record(n, 10_000)));
  assert(engine.stats().diskBytes < 2_200_000);
  const verify = async () => assertEquals(await engine.verify(), []);
  let prefetches = 0;
  world.disk.beforeEach = (operation) => void (operation === "prefetch" && prefetches++);
  await world.settle(verify());
  assertEquals(prefetches, 4);
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: verify finds damage in every table, and reports its progress after each", async () => {
  const world = simulatedWorld(1);
  await made(world, UNCOMPACTED);
  const engine = await open(world, UNCOMPACTED);
  const tables = names(world, ".sst");
  for (const path of tables) {
    using file = world.place().disk.open(path, { write: true });
    file.write(new Uint8Array(4).fill(0xee), 20);
  }
  const fractions = new Set<number>();
  const damage = await world.settle(engine.verify((fraction) => fractions.add(fraction)));
  assertEquals(damage.map(({ path }) => path).sort(), tables.toSorted());
  assert(fractions.size > tables.length);
  await world.settle(engine.close());
});

Deno.test("lsm: right after partitions are dropped, stats() no longer counts their keys", async () => {
  const world = simulatedWorld(1);
  await made(world);
  const engine = await open(world);
  for (const partition of [0, 1]) await world.settle(engine.dropPartition(partition));
  assertEquals(engine.stats().keys, 40);
  await world.settle(engine.close());
});

Deno.test("lsm: a write that fails during a flush causes no unhandled rejection if the caller ignores it", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  world.faults.syncErrorRate = 1;
  engine.write([{ partition: 0, key: key(1), record: record(1, 1_000) }]);
  await world.runFor(1_000);
  assert(engine.stats().refusing?.startsWith("poisoned"));
});

Deno.test("FAULTS 42: opening detects that a file contains the wrong table, even if its checksums are valid and its size is right", async () => {
  const world = simulatedWorld(1);
  const { tree, damage } = await world.settle(openTree({ ...world.place(), ...TINY }));
  const engine = new LsmEngine(tree, damage);
  await put(world, engine, 0, 1);
  await world.settle(engine.compact());
  const table = [...tree.version.tables()][0]!;
  const number = table.number + 1;
  world.place().disk.rename(tablePath(DIRECTORY, table.number), tablePath(DIRECTORY, number));
  await world.settle(
    tree.commit({ removed: [table.number], added: [{ level: 1, table: { ...table, number } }] }),
  );
  await world.settle(engine.close());
  const again = await open(world);
  assertEquals(again.stats().damagedFiles, 1);
  await world.settle(again.close());
});

Deno.test("lsm: close() waits for a running flush, so that no file changes afterwards", async () => {
  const world = simulatedWorld(1);
  const { disk } = world.place();
  const synced = Promise.withResolvers<void>();
  const slow = withMethod(disk, "open", (path, options) => {
    const file = disk.open(path, options);
    return path.includes(".sst")
      ? withMethod(file, "sync", () => synced.promise.then(() => file.sync()))
      : file;
  });
  const engine = await open(world, { disk: slow, memtableBytes: 1 << 20 });
  await put(world, engine, 0, 1);
  const compacting = engine.compact().catch(() => {});
  await world.runFor(1000);
  const changesAtClose = engine.close().then(() => world.changes());
  await world.runFor(1000);
  synced.resolve();
  await world.settle(compacting);
  await world.runFor(1000);
  assertEquals(await world.settle(changesAtClose), world.changes());
});

Deno.test("lsm: when large writes have filled the backlog, small writes go on until the memtable is nearly full", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { memtableBytes: 100_000, waitingBytes: 300_000 });
  const countAccepted = (sizeBytes: number) => {
    let count = 0;
    assertThrows(
      () => {
        for (; count < 10_000; count++) {
          engine.write([{
            partition: 0,
            key: key(count),
            record: new Uint8Array(sizeBytes),
          }]);
        }
      },
      EngineError,
      "too far behind",
    );
    return count;
  };
  assertEquals(countAccepted(50_000), 6);
  assert(countAccepted(10) > 100);
  await world.settle(engine.close());
});
