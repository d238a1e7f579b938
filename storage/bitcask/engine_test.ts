import { equalBytes } from "../util/bytes.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../util/testing/assert.ts";
import { DiskError } from "../env/environment.ts";
import { LIMITS } from "../util/limits.ts";
import { EngineError } from "../engine/engine.ts";
import { openJournal } from "../journal/journal.ts";
import { formatExample } from "../testing/format_example.ts";
import { type SimulatedWorld, simulatedWorld, turnsWithReads } from "../testing/worlds.ts";
import { CHANGE_HEADER_BYTES, decodeRecord } from "./change_codec.ts";
import { decodeHint, HintEncoder } from "./hint.ts";
import {
  assertWhole,
  changesOf,
  DIRECTORY,
  expected,
  fileOf,
  key,
  KEYS,
  lastOf,
  open,
  partition,
  path,
  put,
  record,
  remove,
  replaceFiles,
  shown,
  smallStore,
} from "./testing/small_store.ts";
import { withMethod } from "../testing/with_method.ts";

const COPY = "backups/copy";

/** The names of the files in a store. */
function names(world: SimulatedWorld, directory = DIRECTORY): string[] {
  return world.place().disk.list(directory);
}

/** The segments and their hint files, which the engine counts. */
const isDataFile = (name: string) => /^\d/.test(name);

Deno.test("bitcask: writes in one turn of the event loop share one promise and one sync, and can be read at once", async () => {
  const world = simulatedWorld(1);
  await world.settle((await open(world)).close()); // creating the store takes a record and a sync
  const engine = await open(world, { segmentBytes: 1 << 20 });
  const first = put(engine, 1, 1);
  for (let n = 2; n <= 64; n++) assert(put(engine, n, 1) === first);
  for (let n = 1; n <= 64; n++) assertEquals(await shown(engine, n), record(n, 1));
  await world.settle(first);
  assertEquals(engine.stats().writesPerSync, 64);
  for (let n = 1; n <= 64; n++) assertEquals(await shown(engine, n), record(n, 1));
  await world.settle(engine.close());
});

Deno.test("bitcask: get reads the disk once for a durable record, never for a pending or missing one", async () => {
  const world = await smallStore();
  const engine = await open(world);
  await assertWhole(engine); // this opens the files
  let reads = 0;
  world.disk.beforeEach = (operation) => void (operation === "read" && reads++);
  await assertWhole(engine);
  assertEquals(reads, Array.from({ length: KEYS }, (_, n) => expected(n)).filter(Boolean).length);
  const durable = put(engine, 3, 9);
  reads = 0;
  assertEquals(await shown(engine, 3), record(3, 9));
  assertEquals(await shown(engine, 1000), null);
  assertEquals(reads, 0);
  await world.settle(durable);
  assertEquals([await shown(engine, 3), reads], [record(3, 9), 1]);
  await world.settle(engine.close());
});

Deno.test("FAULTS 38: after a failed sync, get returns the new record from memory and not from the file", async () => {
  const world = await smallStore();
  const engine = await open(world);
  world.faults.syncErrorRate = 1;
  await assertRejects(() => world.settle(put(engine, 3, 9)), EngineError);
  const disk = world.place().disk.open(path(5), { write: true });
  disk.write(new Uint8Array(200), disk.size() - 200);
  assertEquals(await shown(engine, 3), record(3, 9));
  await assertRejects(() => world.settle(engine.close()), EngineError);
});

Deno.test("bitcask: opening a store reads hint files and headers, and no records", async () => {
  const world = await smallStore();
  const records: string[] = [];
  let bytes = 0;
  const place = world.place();
  const counting = new Proxy(place.disk, {
    get(disk, name) {
      if (name !== "open") return Reflect.get(disk, name).bind(disk);
      return (path: string, options: object) => {
        const file = disk.open(path, options);
        const read = file.read.bind(file);
        file.read = (into, position) => {
          const length = read(into, position);
          if (path.endsWith(".seg")) bytes += length;
          if (path.endsWith(".seg") && position >= 64 && length > 32) records.push(path);
          return length;
        };
        return file;
      };
    },
  });
  const engine = await open(world, { disk: counting });
  assertEquals(records, []);
  assert(bytes > 0 && bytes < 1500, `${bytes} bytes read of segments`);
  await assertWhole(engine);
  assertEquals(records.length > 20, true);
  await world.settle(engine.close());
});

Deno.test("bitcask: opening a store creates missing hint files, and removes the hint files of deleted segments", async () => {
  const world = await smallStore();
  replaceFiles(world, {
    [path(1, ".hint")]: null,
    [path(3, ".hint")]: null,
    [path(0, ".hint")]: Uint8Array.of(1),
    [path(2, ".hint.tmp")]: Uint8Array.of(2),
  });
  const engine = await open(world);
  await assertWhole(engine);
  await world.runFor(100);
  for (let n = 1; n <= 4; n++) assert(names(world).includes(path(n, ".hint").slice(11)), `${n}`);
  assert(!names(world).some((name) => name.startsWith("0000000000") || name.endsWith(".tmp")));
  for (let n = 0; n < 20; n++) await world.settle(put(engine, n, 5));
  await world.runFor(100);
  assert(names(world).includes(path(6, ".hint").slice(11)));
  const { files, diskBytes } = engine.stats();
  const sizes = names(world).filter(isDataFile).map((name) => fileOf(world, `${DIRECTORY}/${name}`).length);
  assertEquals([files, diskBytes], [sizes.length, sizes.reduce((sum, size) => sum + size, 0)]);
  await world.settle(engine.close());
});

Deno.test("FAULTS 48: opening fails if the newest segments are missing while their hint files still exist", async () => {
  const world = await smallStore();
  const last = names(world).filter((name) => name.endsWith(".seg")).sort().at(-1)!;
  const number = Number.parseInt(last);
  replaceFiles(world, { [path(number)]: null, [path(number - 1)]: null });
  const error = await assertRejects(() => open(world), EngineError, "is missing; nothing was changed");
  assertEquals([error.code, error.message.includes(path(number - 1))], ["corrupt", true]);
});

Deno.test("bitcask: if hint files cannot be written, the store works and opens without them", async () => {
  for (const code of ["no-space", "io"] as const) {
    for (const failing of ["write", "sync", "rename", "open"]) {
      const world = simulatedWorld(1);
      world.disk.beforeEach = (operation, path) => {
        if (operation === failing && path.endsWith(".hint.tmp")) throw new DiskError(code, path, "planted");
      };
      const engine = await open(world);
      for (let n = 0; n < KEYS; n++) await world.settle(put(engine, n, 1));
      await world.runFor(100);
      assertEquals(engine.stats().refusing, null);
      await world.settle(engine.close());
      assert(!names(world).some((name) => name.includes(".hint")), failing);
      const again = await open(world);
      for (let n = 0; n < KEYS; n++) assertEquals(await shown(again, n), record(n, 1));
      await world.settle(again.close());
    }
  }
});

Deno.test("bitcask: sequence numbers keep growing after all records were removed and compacted away", async () => {
  const world = await smallStore();
  const last = (await changesOf(world)).at(-1)!.sequence;
  const engine = await open(world);
  for (let n = 0; n < KEYS; n++) await world.settle(remove(engine, n));
  await world.settle(engine.compact());
  assertEquals(engine.stats().keys, 0);
  await world.settle(engine.close());
  for (const change of await changesOf(world)) assertEquals(change.key.length, 0);
  const again = await open(world);
  await world.settle(put(again, 1, 1));
  await world.settle(again.close());
  const [change] = (await changesOf(world)).filter(({ key }) => key.length > 0);
  assert(change!.sequence > last + KEYS);
});

Deno.test("bitcask: the log stays below twice the size of its live data, and each byte is written at most twice", async () => {
  const KEPT = 60;
  // First all keys are overwritten. Then only five are, and the others are copied again and again.
  for (const next of [(n: number) => n * 7919 % KEPT, (n: number) => n < KEPT ? n : n % 5]) {
    const world = simulatedWorld(1);
    const engine = await open(world, { segmentBytes: 4096, deadBytes: 4096 });
    for (let n = 0; n < 6000; n += 10) {
      for (let i = n; i < n + 10; i++) put(engine, next(i), i % 256);
      await world.settle(engine.sync());
      const { diskBytes, liveBytes } = engine.stats();
      assert(diskBytes < 2 * liveBytes + 40_000, `${diskBytes} bytes on disk for ${liveBytes}`);
    }
    for (let n = 0; n < KEPT; n++) await world.settle(remove(engine, n));
    await world.runFor(1000);
    const { keys, diskBytes, files, compactionDebtBytes } = engine.stats();
    assertEquals([keys, compactionDebtBytes], [0, 0]);
    assert(diskBytes < 20_000 && files < 12, `${diskBytes} bytes in ${files} files for nothing`);
    await world.settle(put(engine, 1, 1));
    await world.settle(engine.close());
    // Every appended change has a sequence number: the 6,061 written here, and those that cleaning copied.
    const appended = (await changesOf(world)).at(-1)!.sequence;
    assert(appended > 6061 && appended < 2.1 * 6061, `${appended} changes written for 6061`);
  }
});

Deno.test("bitcask: a segment with an unreadable live record stays until the key is written again", async () => {
  const world = await smallStore();
  const hit = await lastOf(world, 2);
  assertEquals(hit.segment, 1);
  const engine = await open(world);
  world.disk.flipBit(path(1), hit.offset + CHANGE_HEADER_BYTES + 10);
  const error = await assertRejects(() => world.settle(engine.compact()), EngineError);
  assertEquals(error.code, "corrupt");
  assert(names(world).includes(path(1).slice(11)));
  for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), n === 2 ? "corrupt" : expected(n));
  await world.settle(put(engine, 2, 1));
  await world.settle(engine.compact());
  assert(!names(world).includes(path(1).slice(11)));
  await assertWhole(engine);
  await world.settle(engine.close());
});

Deno.test("bitcask: compaction removes dead data even during writes, and a second compaction changes nothing", async () => {
  const world = await smallStore();
  const engine = await open(world);
  const fractions: number[] = [];
  const compacting = engine.compact((fraction) => fractions.push(fraction));
  const late = put(engine, 3, 9);
  await world.settle(compacting);
  await world.settle(late);
  assertEquals(fractions.at(-1), 1);
  assertEquals(fractions, fractions.toSorted((a, b) => a - b));
  await world.settle(engine.compact()); // removes the old record of key 3, which was still live before
  const before = world.changes();
  await world.settle(engine.compact());
  assertEquals(world.changes(), before);
  const { liveBytes, keys } = engine.stats();
  await world.settle(engine.close());
  const changes = (await changesOf(world)).filter(({ key }) => key.length > 0);
  assertEquals(changes.length, keys);
  assertEquals(changes.reduce((sum, { key, record }) => sum + key.length + record!.length, 0), liveBytes);
  const again = await open(world);
  for (let n = 0; n < KEYS; n++) assertEquals(await shown(again, n), n === 3 ? record(3, 9) : expected(n));
  await world.settle(again.close());
});

Deno.test("bitcask: compaction includes records that are not on disk yet (seed 1018199345)", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world);
  for (let n = 0; n < 12; n++) put(engine, n % 10, n);
  await world.settle(engine.compact());
  for (let n = 0; n < 10; n++) assertEquals(await shown(engine, n), record(n, n < 2 ? 10 + n : n));
  assert(engine.stats().deadBytes < 600);
  await world.settle(engine.close());
});

Deno.test("bitcask: a backup made during writes and compaction opens as the same store, with hint files", async () => {
  const world = await smallStore();
  const engine = await open(world, { deadBytes: 1024 });
  const copying = engine.copyTo(COPY);
  for (let n = 0; n < KEYS; n++) if (expected(n)) put(engine, n, 5);
  await world.settle(copying);
  for (let round = 0; round < 10; round++) {
    for (let n = 0; n < KEYS; n++) await world.settle(put(engine, n, 6));
  }
  await world.settle(engine.close());
  for (let n = 1; n <= 4; n++) assert(names(world, COPY).includes(path(n, ".hint").slice(11)));
  const copy = await open(world, { directory: COPY });
  assertEquals([copy.storeId, copy.damageAtOpen], [engine.storeId, []]);
  for (let n = 0; n < KEYS; n++) {
    const found = await shown(copy, n);
    const isLate = expected(n) !== null && found instanceof Uint8Array && found[1] === 5;
    if (!isLate) assertEquals(found, expected(n));
  }
  assertEquals(await world.settle(copy.verify()), []);
  await world.settle(put(copy, 1, 7));
  await world.settle(copy.close());
  const original = await open(world);
  assertEquals(await shown(original, 1), record(1, 6));
  await world.settle(original.close());
});

Deno.test("bitcask: a scan returns records in key order, and fails when the disk cannot be read", async () => {
  const world = await smallStore();
  const engine = await open(world);
  const all = engine.scan({ partition: 1, limit: 100, limitBytes: Infinity });
  const keys = Array.from({ length: KEYS }, (_, n) => n).filter((n) => partition(n) === 1 && expected(n));
  assertEquals(all.entries.map(({ key }) => key), keys.map(key));
  assertEquals(all.entries.map(({ record }) => record), keys.map((n) => expected(n)));
  world.faults.readErrorRate = 1;
  assertThrows(() => engine.scan({ partition: 1, limit: 9, limitBytes: 9 }), EngineError);
  const told = () => assert(false, "what is not read is not damaged");
  const lenient = { partition: 1, limit: 9, limitBytes: 9, onDamaged: told };
  assertThrows(() => engine.scan(lenient), EngineError);
  world.faults.readErrorRate = 0;
  await world.settle(engine.close());
});

Deno.test("FAULTS 40: a scan with onDamaged leaves out the damaged records and returns all others", async () => {
  const world = await smallStore();
  const engine = await open(world);
  for (const [path, bytes] of world.disk.snapshot()) {
    for (let at = 100; path.endsWith(".seg") && at < (bytes?.length ?? 0); at += 300) {
      world.disk.flipBit(path, at);
    }
  }
  const all = [0, 1, 2, 3].map((partition) => ({ partition, limit: 100, limitBytes: Infinity }));
  const told: string[] = [];
  let shown = 0;
  for (const options of all) {
    const page = engine.scan({ ...options, onDamaged: ({ message }) => void told.push(message) });
    for (const { key: found, record } of page.entries) {
      const n = Array.from({ length: KEYS }, (_, n) => n).find((n) => equalBytes(key(n), found))!;
      assertEquals(record, expected(n));
      shown++;
    }
  }
  const there = Array.from({ length: KEYS }, (_, n) => n).filter((n) => expected(n)).length;
  assert(told.length > 0);
  assertEquals(shown + told.length, there);
  await world.settle(engine.close());
});

Deno.test("bitcask: a record that cannot be decoded is reported as damage, and the store still opens", async () => {
  const world = simulatedWorld(1);
  const journal = await world.settle(openJournal({ ...world.place(), sync: "always" }, () => true));
  journal.append(1, [Uint8Array.of(1, 2, 3)]);
  journal.append(9, []);
  journal.append(3, [new Uint8Array(15)]);
  await world.settle(journal.close());
  for (let run = 0; run < 2; run++) {
    const engine = await open(world);
    const damage = run === 0 ? engine.damageAtOpen : await world.settle(engine.verify());
    assertEquals(damage.map(({ detail }) => detail), [
      "the record cannot be decoded",
      "the record cannot be decoded",
      "the record cannot be decoded",
    ]);
    await world.settle(put(engine, 1, 1));
    assertEquals(await shown(engine, 1), record(1, 1));
    await world.settle(engine.close());
  }
});

Deno.test("bitcask: an open that fails releases the lock, so that the next one succeeds", async () => {
  const world = await smallStore();
  world.faults.readErrorRate = 1;
  assertEquals((await assertRejects(() => open(world), EngineError)).code, "io");
  world.faults.readErrorRate = 0;
  const engine = await open(world);
  await assertWhole(engine);
  await world.settle(engine.close());
});

Deno.test("bitcask: after a background compaction fails, it is tried again after a pause, not at every write", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { segmentBytes: 4096, deadBytes: 8192 });
  let attempts = 0;
  world.disk.beforeEach = (operation, path) => {
    if (operation !== "remove" || !path.endsWith(".seg")) return;
    attempts++;
    throw new DiskError("io", path, "input/output error");
  };
  for (let n = 0; n < 1000; n++) await world.settle(put(engine, 1, n % 256));
  assertEquals(attempts, 1);
  world.disk.beforeEach = null;
  await world.runFor(LIMITS.cleaningPauseMs);
  await world.settle(put(engine, 1, 1));
  await world.runFor(1000);
  assert(engine.stats().diskBytes < 20_000);
  await world.settle(engine.close());
});

Deno.test("bitcask: the segment and the hint file in FORMAT.md are read as documented", async () => {
  const text = new TextEncoder();
  for (const hint of [formatExample("hint"), null]) {
    const world = simulatedWorld(1);
    world.disk.restore(new Map([["data", null], [DIRECTORY, null], [path(1), formatExample("bitcask")]]));
    if (hint) replaceFiles(world, { [path(1, ".hint")]: hint });
    const engine = await open(world);
    assertEquals([engine.damageAtOpen, engine.storeId], [[], "a0a1a2a3a4a5a6a7a8a9aaabacadaeaf"]);
    assertEquals([engine.stats().keys, engine.partitions()], [1, [7]]);
    assertEquals(await engine.get(7, text.encode("foo")), text.encode("bar"));
    assertEquals(await engine.get(7, text.encode("old")), null);
    await world.settle(engine.close());
    // Closing the store writes the same hint file.
    assertEquals(fileOf(world, path(1, ".hint")), formatExample("hint"));
  }
});

Deno.test("FAULTS 40: a hint file that is misread once is read again, and is not reported as damaged", async () => {
  const world = await smallStore();
  const { disk } = world.place();
  const misreading = withMethod(disk, "open", (path, options) => {
    const file = disk.open(path, options);
    let reads = 0;
    return !path.endsWith(".hint") ? file : withMethod(file, "read", (into, position) => {
      const length = file.read(into, position);
      if (reads++ === 0) into[length - 1]! ^= 1;
      return length;
    });
  });
  const engine = await open(world, { disk: misreading });
  assertEquals(engine.damageAtOpen, []);
  await world.settle(engine.close());
});

Deno.test("bitcask: verify writes no hint file for the newest segment, which may not be durable yet", async () => {
  const world = await smallStore();
  const engine = await open(world, { sync: "never", segmentBytes: 1 << 20 });
  const before = names(world);
  await world.settle(put(engine, 3, 9));
  assertEquals(await world.settle(engine.verify()), []);
  await world.runFor(1_000);
  assertEquals(names(world), before);
  await world.settle(engine.close());
});

Deno.test("bitcask: other work runs while a large segment is verified, and its hint file needs no read", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { segmentBytes: 1 << 24 });
  for (let n = 0; n < 60; n++) engine.write([{ partition: 0, key: key(n), record: new Uint8Array(100_000) }]);
  await world.settle(engine.sync());
  assert(await turnsWithReads(world, () => engine.verify()) >= 3);
  assertEquals(await turnsWithReads(world, () => engine.close()), 0);
});

Deno.test("bitcask: sync() resolves only when the writes are durable, even if writes do not wait for that", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { sync: "never" });
  await world.settle(put(engine, 1, 1));
  world.faults.syncErrorRate = 1;
  await assertRejects(() => world.settle(engine.sync()), EngineError, "poisoned");
});

Deno.test("bitcask: compaction removes the hint files of the segments that it removes, and no longer counts them", async () => {
  const world = await smallStore();
  const engine = await open(world);
  await world.settle(engine.compact());
  await world.runFor(100);
  const all = names(world);
  assert(!all.includes("0000000001.seg"));
  assertEquals(
    all.filter((name) => name.endsWith(".hint") && !all.includes(name.replace("hint", "seg"))),
    [],
  );
  assertEquals(engine.stats().files, all.filter(isDataFile).length);
  await world.settle(engine.close());
});

Deno.test("bitcask: the space of a dropped partition is freed without a further write", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { deadBytes: 1024 });
  for (let n = 0; n < 300; n += 3) await world.settle(put(engine, n, 1));
  await world.runFor(1000);
  const before = engine.stats().diskBytes;
  await world.settle(engine.dropPartition(0));
  await world.runFor(1000);
  assert(engine.stats().diskBytes < before / 2);
  await world.settle(engine.close());
});

Deno.test("bitcask: the hint file of another segment is ignored, even if the checksum seed and the end offset match", async () => {
  const world = await smallStore();
  const { seed, end } = decodeHint(fileOf(world, path(2, ".hint")), "hint")!;
  const empty = new HintEncoder();
  empty.end = end;
  replaceFiles(world, { [path(2, ".hint")]: empty.finish({ number: 3, seed }) });
  const engine = await open(world);
  await assertWhole(engine);
  await world.settle(engine.close());
});

Deno.test("bitcask: compaction copies each large value into its own log record, so that one damaged record loses only one value", async () => {
  const world = simulatedWorld(1);
  const engine = await open(world, { segmentBytes: 1 << 20 });
  const changes = Array.from(
    { length: 6 },
    (_, n) => ({ partition: 0, key: key(n), record: new Uint8Array(5000) }),
  );
  await world.settle(engine.write(changes));
  await world.settle(remove(engine, 0));
  await world.settle(engine.compact());
  await world.settle(engine.close());
  const journal = await world.settle(openJournal({ ...world.place(), sync: "always" }, () => true));
  const counts = [...journal.segments()].flatMap(({ number }) =>
    Array.from(journal.read(number), (found) => {
      assert(found.kind === "record");
      return decodeRecord(found)!.changes.filter(({ key }) => key.length > 0).length;
    })
  );
  assertEquals(counts.filter((count) => count > 0), [1, 1, 1, 1, 1]);
  await world.settle(journal.close());
});
