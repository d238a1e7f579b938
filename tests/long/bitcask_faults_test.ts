import { crc32 } from "node:zlib";
import { crc32c } from "../../storage/util/crc32c.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import { putRecordHeader, recordBytes, SEGMENT_HEADER_BYTES } from "../../storage/journal/format.ts";
import { readSegment } from "../../storage/journal/reader.ts";
import { readHeader } from "../../storage/journal/segments.ts";
import { Journal } from "../../storage/journal/journal.ts";
import { Writer } from "../../storage/journal/writer.ts";
import { type SimulatedWorld, simulatedWorld } from "../../storage/testing/worlds.ts";
import { CHANGE_HEADER_BYTES, isChange, type PlacedChange } from "../../storage/bitcask/change_codec.ts";
import { decodeHint, HINT_HEADER_BYTES } from "../../storage/bitcask/hint.ts";
import {
  assertWhole,
  changesOf,
  type Choice,
  DIRECTORY,
  expected,
  fileOf,
  key,
  KEYS,
  lastOf,
  open,
  opening,
  partition,
  path,
  put,
  record,
  remove,
  replaceFiles,
  shown,
  smallStore,
} from "../../storage/bitcask/testing/small_store.ts";

/** Options that plant a bug in the engine of a world. */
type Planted = (world: SimulatedWorld) => Choice;

/** A copy of a hint file with the checksum that its content should have. */
function withChecksum(hint: Uint8Array): Uint8Array {
  const bytes = hint.slice();
  const crc = crc32(bytes.subarray(0, HINT_HEADER_BYTES - 4), crc32(bytes.subarray(HINT_HEADER_BYTES)));
  new DataView(bytes.buffer).setUint32(HINT_HEADER_BYTES - 4, crc);
  return bytes;
}

function flipped(bytes: Uint8Array, bit: number): Uint8Array {
  return bytes.with(bit >> 3, bytes[bit >> 3]! ^ 1 << bit % 8);
}

// Reading

Deno.test("FAULTS 37: a read error is reported, never shown as a missing key", async () => {
  const world = await smallStore();
  const engine = await open(world);
  world.faults.readErrorRate = 1;
  for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), expected(n) && "io");
  world.faults.readErrorRate = 0;
  await assertWhole(engine);
  await world.settle(engine.close());
});

for (const fault of ["bitFlipRate", "misdirectedReadRate"] as const) {
  Deno.test(`FAULTS 40: a record that was damaged on the way from the disk (${fault}) is read again`, async () => {
    const world = await smallStore();
    const engine = await open(world);
    let reads = 0;
    world.disk.beforeEach = (operation) => {
      if (operation === "read") world.faults[fault] = ++reads % 4 === 0 ? 0 : 1;
    };
    await assertWhole(engine);
    assert(reads > KEYS);
    world.disk.beforeEach = null;
    world.faults[fault] = 0;
    assertEquals(await world.settle(engine.verify()), []);
    await world.settle(engine.close());
  });
}

/** Damage a segment that has a hint file, so that opening does not read it. Only the damaged key is lost. */
async function damageBesideAHint(plant: Planted = () => ({})): Promise<void> {
  const world = await smallStore();
  const hit = await lastOf(world, 2);
  assert(hit.segment === 1);
  world.disk.flipBit(path(1), hit.offset + CHANGE_HEADER_BYTES + 10);
  const engine = await open(world, plant(world));
  assertEquals(engine.damageAtOpen, []);
  for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), n === 2 ? "corrupt" : expected(n));
  const damage = await world.settle(engine.verify());
  assertEquals(damage.map(({ kind, path }) => [kind, path]), [["corrupt", path(1)]]);
  await world.settle(engine.close());
}

Deno.test("FAULTS 40: a read finds damage in a segment that has a valid hint file", () =>
  damageBesideAHint());

/** Flip every `stride`-th bit of all files, one at a time. Each flip is noticed, and no read returns a wrong record. */
async function everyFlippedBit(plant: Planted, stride: number): Promise<void> {
  const whole = await smallStore();
  const files = [...whole.disk.snapshot()].filter(([, bytes]) => bytes && bytes.length > 0);
  for (const [path, bytes] of files) {
    for (let bit = stride % 7; bit < 8 * bytes!.length; bit += stride) {
      const world = simulatedWorld(1);
      replaceFiles(world, Object.fromEntries(whole.disk.snapshot()) as Record<string, Uint8Array>);
      world.disk.restore(new Map([...whole.disk.snapshot(), [path, flipped(bytes!, bit)]]));
      const engine = await open(world, plant(world));
      let isNoticed = engine.damageAtOpen.length > 0;
      const lost = engine.damageAtOpen.some(({ kind }) => kind !== "rebuilt");
      for (let n = 0; n < KEYS; n++) {
        const found = await shown(engine, n);
        if (found === "corrupt") isNoticed = true;
        else if (!lost) assertEquals(found, expected(n), `bit ${bit} of ${path}: key ${n}`);
        // An older version may show again if the change that replaced it is lost.
        else if (found !== null) assert([1, 2].some((version) => equal(found, record(n, version))));
      }
      isNoticed ||= (await world.settle(engine.verify())).length > 0;
      // That file only repeats the name of another file, and every start writes it again.
      assert(isNoticed || path.endsWith("/range"), `bit ${bit} of ${path}: nobody noticed`);
      world.kill();
    }
  }
}

function equal(a: unknown, b: Uint8Array): boolean {
  return a instanceof Uint8Array && a.toHex() === b.toHex();
}

Deno.test("FAULTS 40, 41: a flipped bit in any file is noticed, and no read returns a wrong record", () =>
  everyFlippedBit(() => ({}), 41));

Deno.test("FAULTS 39: if the last segment is cut off and has no hint file, its records before the cut are kept", async () => {
  const whole = await smallStore();
  const changes = await changesOf(whole);
  const bytes = fileOf(whole, path(5));
  for (let size = SEGMENT_HEADER_BYTES; size < bytes.length; size += 11) {
    const world = await smallStore();
    replaceFiles(world, { [path(5)]: bytes.slice(0, size), [path(5, ".hint")]: null });
    const engine = await open(world);
    const kept = new Map<string, PlacedChange>();
    for (const change of changes) {
      if (change.segment < 5 || change.offset + change.sizeBytes <= size) {
        kept.set(change.key.toHex(), change);
      }
    }
    for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), kept.get(key(n).toHex())!.record);
    assert(engine.damageAtOpen.every(({ kind }) => kind === "torn-tail"));
    assertEquals(await world.settle(engine.verify()), []);
    await world.settle(engine.close());
  }
});

/** Overwrite a record with an intact one from another place or another store. Reads must report damage. */
async function foreignBlocks(plant: Planted = () => ({})): Promise<void> {
  // A store in which two keys are overwritten in turn. Another seed gives another store.
  const make = async (seed: number) => {
    const world = simulatedWorld(seed);
    const engine = await open(world);
    for (const version of [1, 2, 3]) {
      for (let n = 0; n < 8; n++) await world.settle(put(engine, 20 + n % 2, version * 10 + n));
    }
    await world.settle(engine.close());
    world.kill();
    return world;
  };
  const world = await make(1);
  const last = await lastOf(world, 20);
  const older = (await changesOf(world)).filter(({ key, sequence }) => {
    return key.toHex() === last.key.toHex() && sequence !== last.sequence;
  });
  const block = ({ segment, offset, sizeBytes }: typeof last, from = world) =>
    fileOf(from, path(segment)).slice(offset, offset + sizeBytes);
  const other = await make(2);
  const blocks = [...older.map((change) => block(change)), block(await lastOf(other, 21))];
  for (const [i, bytes] of blocks.entries()) {
    const victim = await make(1);
    const engine = await open(victim, plant(victim));
    const file = victim.place().disk.open(path(last.segment), { write: true });
    file.write(bytes, last.offset);
    assertEquals(await shown(engine, 20), "corrupt", `block ${i}`);
    assertEquals(await shown(engine, 21), record(21, 37));
    victim.kill();
  }
}

Deno.test("FAULTS 42: if the disk returns a record from another place or store, or an older version, this counts as damage", () =>
  foreignBlocks());

/** Replace a hint file by one of another segment or store. It must be ignored and written anew. */
async function foreignHints(plant: Planted = () => ({})): Promise<void> {
  const whole = await smallStore(1);
  const elsewhere = await smallStore(2);
  const foreign = [
    fileOf(whole, path(1, ".hint")),
    fileOf(whole, path(3, ".hint")),
    fileOf(elsewhere, path(2, ".hint")),
  ];
  for (const hint of foreign) {
    const world = await smallStore(1);
    replaceFiles(world, { [path(2, ".hint")]: hint });
    const engine = await open(world, plant(world));
    await assertWhole(engine);
    await world.runFor(100);
    assertEquals(fileOf(world, path(2, ".hint")), fileOf(whole, path(2, ".hint"))); // written anew
    await world.settle(engine.close());
  }
}

Deno.test("FAULTS 42: a hint file of another segment or store is ignored and written anew", () =>
  foreignHints());

Deno.test("FAULTS 44: an old hint file does not hide changes that were appended later (seed 1941965687)", async () => {
  for (const isClean of [false, true]) {
    const world = await smallStore();
    const hint = fileOf(world, path(5, ".hint")); // put back after later changes
    replaceFiles(world, { [path(5, ".hint")]: null });
    const engine = await open(world);
    await world.settle(put(engine, 3, 9));
    await world.settle(remove(engine, 4));
    if (isClean) await world.settle(engine.close());
    replaceFiles(world, { [path(5, ".hint")]: hint });
    const again = await open(world);
    assertEquals([await shown(again, 3), await shown(again, 4)], [record(3, 9), null]);
    await world.settle(again.close());
  }
});

Deno.test("FAULTS 41: a damaged hint file is reported and written anew, and nothing is lost", async () => {
  for (const suffix of ["at open", "while it is open"]) {
    const world = await smallStore();
    const before = fileOf(world, path(2, ".hint")).slice();
    if (suffix === "at open") world.disk.flipBit(path(2, ".hint"), 100);
    const engine = await open(world);
    if (suffix !== "at open") world.disk.flipBit(path(2, ".hint"), 100);
    const damage = suffix === "at open" ? engine.damageAtOpen : await world.settle(engine.verify());
    assertEquals(damage.map(({ kind, path }) => [kind, path]), [["rebuilt", path(2, ".hint")]]);
    await assertWhole(engine);
    await world.runFor(100);
    assertEquals(fileOf(world, path(2, ".hint")), before);
    assertEquals(await world.settle(engine.verify()), []);
    const { storeId } = engine;
    await world.settle(engine.close());
    const again = await open(world);
    assertEquals([again.damageAtOpen, again.storeId], [[], storeId]);
    await world.settle(again.close());
  }
});

Deno.test("FAULTS 41: verify finds a hint file that has a valid checksum and disagrees with its segment", async () => {
  const world = await smallStore();
  const bytes = fileOf(world, path(2, ".hint")).slice();
  bytes[HINT_HEADER_BYTES + 17]! ^= 1; // in a key
  replaceFiles(world, { [path(2, ".hint")]: withChecksum(bytes) });
  const engine = await open(world);
  const damage = await world.settle(engine.verify());
  assertEquals(damage.map(({ kind, path }) => [kind, path]), [["rebuilt", path(2, ".hint")]]);
  await world.settle(engine.close());
  const again = await open(world);
  await assertWhole(again);
  await world.settle(again.close());
});

/**
 * Give every damaged record of a segment a checksum that matches its payload, as if memory had damaged the payload
 * before it was written.
 */
function forge(bytes: Uint8Array, number: number): Uint8Array {
  const world = simulatedWorld(1);
  world.disk.restore(new Map([["data", null], [DIRECTORY, null], [path(number), bytes]]));
  const file = world.place().disk.open(path(number));
  const { seed } = readHeader(file)!;
  const forged = bytes.slice();
  for (const found of readSegment(file, seed, bytes.length)) {
    if (found.kind === "record") continue;
    const payloadBytes = new DataView(bytes.buffer, bytes.byteOffset).getUint32(found.offset + 8);
    const payload = bytes.subarray(found.offset + 16, found.offset + 16 + payloadBytes);
    const header = { type: 1, payloadBytes, payloadCrc: crc32c(payload), durable: SEGMENT_HEADER_BYTES };
    putRecordHeader(seed, found.offset, forged, found.offset, header);
    assertEquals(found.end, found.offset + recordBytes(payloadBytes));
  }
  return forged;
}

/**
 * Damage a change, and give the journal record around it a valid checksum. An opening without a hint file must
 * still find the damage. With `isCareless` the change gets a valid checksum, too, as if nobody verified it.
 */
async function rebuiltFromRecords(isCareless = false): Promise<void> {
  const world = await smallStore();
  const hit = await lastOf(world, 2);
  const bytes = fileOf(world, path(hit.segment)).slice();
  bytes[hit.offset + CHANGE_HEADER_BYTES + 10]! ^= 4;
  const change = bytes.subarray(hit.offset, hit.offset + hit.sizeBytes);
  if (isCareless) new DataView(bytes.buffer).setUint32(hit.offset, crc32(change.subarray(4)));
  replaceFiles(world, { [path(hit.segment)]: forge(bytes, hit.segment), [path(hit.segment, ".hint")]: null });
  const engine = await open(world);
  assertEquals(engine.damageAtOpen.map(({ kind, path }) => [kind, path]), [["corrupt", path(hit.segment)]]);
  for (let n = 0; n < KEYS; n++) assertEquals(await shown(engine, n), n === 2 ? null : expected(n));
  await world.settle(engine.close());
}

Deno.test("FAULTS 40: without a hint file, opening a store verifies the checksum of every record", () =>
  rebuiltFromRecords());

Deno.test("FAULTS 47: a hint file of a newer format is refused, and no file is changed", async () => {
  const world = await smallStore();
  const bytes = fileOf(world, path(2, ".hint")).slice();
  new DataView(bytes.buffer).setUint32(8, 2);
  replaceFiles(world, { [path(2, ".hint")]: withChecksum(bytes), [path(9, ".hint.tmp")]: Uint8Array.of(1) });
  world.disk.flipBit(path(4), 200); // damage that opening would repair
  const before = world.disk.checksum();
  const error = await assertRejects(() => open(world), EngineError, "it was written by a newer release");
  assertEquals([error.code, world.disk.checksum()], ["unknown-format", before]);
});

Deno.test("FAULTS 41: if a hint file cannot be read, its segment is read instead (seed -974894236)", async () => {
  const world = await smallStore();
  world.disk.beforeEach = (operation, path) => {
    world.faults.readErrorRate = operation === "read" && path.endsWith(".hint") ? 1 : 0;
  };
  const engine = await open(world);
  assertEquals(engine.damageAtOpen, []);
  await assertWhole(engine);
  await world.settle(engine.close());
});

// Crashes

/** The expected record of each key; null when it is removed. */
type Contents = Map<number, Uint8Array | null>;

/** Create a store with much to clean: replaced records, and removals whose values are in older segments. */
async function dirtyStore(seed: number): Promise<{ world: SimulatedWorld; contents: Contents }> {
  const world = simulatedWorld(seed);
  const engine = await open(world);
  const contents: Contents = new Map();
  for (let version = 1; version <= 4; version++) {
    for (let n = 0; n < 16; n++) {
      const isGone = version === 3 && n % 4 === 1 || version === 4 && n % 4 !== 0;
      if (version === 4 && n % 4 === 1) continue; // stays removed, by a removal in the middle of the log
      contents.set(n, isGone ? null : record(n, version));
      await world.settle(isGone ? remove(engine, n) : put(engine, n, version));
    }
  }
  await world.settle(engine.dropPartition(2));
  for (const n of contents.keys()) if (partition(n) === 2) contents.set(n, null);
  await world.settle(engine.close());
  world.kill();
  return { world, contents };
}

async function assertContents(world: SimulatedWorld, contents: Contents, when: string): Promise<void> {
  const engine = await open(world);
  for (const [n, bytes] of contents) assertEquals(await shown(engine, n), bytes, `${when}: key ${n}`);
  for (const { kind, detail } of engine.damageAtOpen) assertEquals(kind, "torn-tail", `${when}: ${detail}`);
  assertEquals(await world.settle(engine.verify()), [], when);
  await world.settle(engine.close());
}

/** Cut the power at every change of the disk while a store is cleaned and hint files are written. */
async function crashesWhileCleaning(): Promise<void> {
  let changes = Infinity;
  for (let at = 1; at <= changes + 1; at++) {
    const { world, contents } = await dirtyStore(at);
    const before = world.changes();
    world.crashAt(at);
    // Only cleaning writes and syncs here.
    const cleaning = async () => {
      const { clock } = world.place();
      const engine = await opening(world, { sync: "never" });
      await engine.compact();
      await new Promise((resolve) => clock.after(50, () => resolve(null)));
      assertEquals(engine.stats().deadBytes < 600, true);
      await engine.close();
      changes = world.changes() - before;
    };
    await world.survives(cleaning());
    world.crash();
    await assertContents(world, contents, `crash at ${at}`);
    await assertContents(world, contents, `crash at ${at}, once more`);
  }
  assert(changes > 40 && changes < 1000, `${changes} changes of the disk`);
}

Deno.test(
  "FAULTS 43, 44: a crash while compacting or writing hint files loses no record and brings no removed one back",
  crashesWhileCleaning,
);

/** A removal must stay as long as an older segment holds the removed value. */
async function removalsOutliveValues(
  world = simulatedWorld(1),
  rename = (path: string) => path,
): Promise<void> {
  const contents: Contents = new Map();
  const engine = await open(world, { deadBytes: 1500 });
  for (let n = 0; n < 8; n++) await world.settle(put(engine, n, 1)); // the first segment
  for (let n = 0; n < 8; n++) contents.set(n, record(n, 1));
  for (const n of [1, 2, 3]) {
    contents.set(n, null);
    await world.settle(remove(engine, n));
  }
  // Each write adds a dead record, so that segments are cleaned one by one. Check the contents after each write.
  for (let version = 1; version < 60; version++) {
    contents.set(20, record(20, version));
    await world.settle(put(engine, 20, version));
    await world.runFor(5);
    const snapshot = [...world.disk.snapshot()].map(([path, bytes]) => [rename(path), bytes]);
    const copyWorld = simulatedWorld(2);
    replaceFiles(copyWorld, Object.fromEntries(snapshot) as Record<string, Uint8Array>);
    await assertContents(copyWorld, contents, `version ${version}`);
  }
  assert(!world.place().disk.exists(path(2)), "nothing was cleaned");
  await world.settle(engine.close());
}

Deno.test("FAULTS 45: compaction keeps the record of a removal while an older segment holds the removed value (bitcask #82)", () =>
  removalsOutliveValues());

/** The operations on the disk, in order. */
type Trace = readonly (readonly [operation: string, path: string])[];

/** Check that each hint file gets its final name only after its segment is durable. */
function assertHintsComeLast(trace: Trace): void {
  const unsynced = new Set<string>();
  const hinted = new Set<string>();
  for (const [operation, path] of trace) {
    const segment = path.slice(0, path.indexOf(".", 20));
    if (operation === "write" && path.endsWith(".seg")) {
      unsynced.add(segment);
      hinted.delete(segment);
    } else if (operation === "sync" && path.endsWith(".seg")) unsynced.delete(segment);
    else if (operation === "rename" && path.endsWith(".hint.tmp")) {
      assert(!unsynced.has(segment), `${path} is there before its segment is durable`);
      hinted.add(segment);
    }
  }
  assert(hinted.size > 2, "no hint files were written");
}

async function traceOf(): Promise<Trace> {
  const world = simulatedWorld(1);
  const trace: [string, string][] = [];
  world.disk.beforeEach = (operation, path) => void trace.push([operation, path]);
  const engine = await open(world);
  for (let n = 0; n < 40; n++) await world.settle(put(engine, n, 1));
  await world.runFor(100);
  return trace;
}

Deno.test("FAULTS 44: a hint file appears only after its segment is durable", async () =>
  assertHintsComeLast(await traceOf()));

// Planted bugs

/** Assert that `check` fails for this reason. */
async function caught(reason: string, check: () => Promise<unknown>): Promise<void> {
  await assertRejects(check, Error, reason);
}

/** Replace a method of the journal while `task` runs. */
async function withJournal<K extends keyof Journal>(
  method: K,
  broken: (this: Journal, ...parameters: never[]) => unknown,
  task: () => Promise<unknown>,
  kind: "value" | "get" = "value",
): Promise<void> {
  const owner = Object.hasOwn(Journal.prototype, method) ? Journal.prototype : Writer.prototype;
  const whole = Object.getOwnPropertyDescriptor(owner, method)!;
  Object.defineProperty(owner, method, { ...whole, [kind]: broken });
  try {
    await task();
  } finally {
    Object.defineProperty(owner, method, whole);
  }
}

/** Plant a bug in the reading of hint files: the engine gets what `change` makes of them. */
function changedHints(change: (bytes: Uint8Array, path: string) => Uint8Array): Planted {
  return (world) => {
    const { disk } = world.place();
    const openFile = disk.open.bind(disk);
    disk.open = (path, options) => {
      const file = openFile(path, options);
      const read = file.read.bind(file);
      if (path.endsWith(".hint")) {
        file.read = (into, position) => {
          const length = read(into, position);
          if (length >= HINT_HEADER_BYTES) into.set(change(into.subarray(0, length), path));
          return length;
        };
      }
      return file;
    };
    return { disk };
  };
}

Deno.test("planted bug is caught: opening a store does not verify the checksum of a hint file", async () => {
  const unverified = changedHints((bytes) => {
    new DataView(bytes.buffer, bytes.byteOffset).setUint32(8, 1); // another format is refused in any case
    return withChecksum(bytes);
  });
  await caught("bit ", () => everyFlippedBit(unverified, 41));
});

Deno.test("planted bug is caught: a hint file is accepted for another segment", async () => {
  const world = await smallStore();
  const seedOf = (path: string) => decodeHint(fileOf(world, path), path)!.seed;
  const seeds = new Map([1, 2, 3, 4, 5].map((n) => [path(n, ".hint"), seedOf(path(n, ".hint"))]));
  const anySegment = changedHints((bytes, path) => {
    const view = new DataView(bytes.buffer);
    view.setUint32(12, Number(path.slice(11, 21)));
    view.setUint32(16, seeds.get(path)!);
    return withChecksum(bytes);
  });
  await caught("key", () => foreignHints(anySegment));
});

Deno.test("planted bug is caught: without a hint file, opening a store does not verify the checksums of records", () =>
  caught("", () => rebuiltFromRecords(true)));

Deno.test("planted bug is caught: a read skips the check of a record's sequence number, or skips all checks of the record", async () => {
  const anySequence: typeof isChange = (bytes, _, partition, key) => {
    const view = new DataView(bytes.buffer);
    return isChange(bytes, view.getUint32(4) * 2 ** 32 + view.getUint32(8), partition, key);
  };
  await caught("block", () => foreignBlocks(() => ({ verify: anySequence })));
  const anything = () => ({ verify: () => true });
  await caught("", () => damageBesideAHint(anything));
  await caught("block", () => foreignBlocks(anything));
});

Deno.test("planted bug is caught: compaction removes a segment before the copies of its live records are durable", async () => {
  await caught("crash at", () => withJournal("sync", () => Promise.resolve(), crashesWhileCleaning));
});

Deno.test("planted bug is caught: compaction drops the record of a removal while an older segment holds the removed value", async () => {
  // The planted cleaner takes the second segment before the first, and leaves an empty file in its place.
  const world = simulatedWorld(1);
  const oldest = Object.getOwnPropertyDescriptor(Journal.prototype, "oldest")!.get!;
  const second = function (this: Journal) {
    return Math.min(oldest.call(this) + 1, this.segment);
  };
  const emptyLast = async (number: number) => {
    await sleep(world.place().clock, 50); // until the segment has its hint file
    world.place().disk.open(path(number - 1), { write: true }).truncate(SEGMENT_HEADER_BYTES);
    world.place().disk.remove(path(number - 1, ".hint"));
    return Promise.reject(new EngineError("io", "once is enough"));
  };
  // The planted getter also moves the log's range past the first segment, which would then count as stale.
  const keepFirstSegment = (path: string) => path.replace("segments-2-", "segments-1-");
  const check = () => removalsOutliveValues(world, keepFirstSegment);
  await caught(
    "key 1",
    () => withJournal("oldest", second, () => withJournal("removeBefore", emptyLast, check), "get"),
  );
});

Deno.test("planted bug is caught: a hint file is written before its segment is durable", async () => {
  const trace = (await traceOf()).filter(([operation, path]) =>
    operation !== "sync" || !path.endsWith(".seg")
  );
  await caught(
    "before its segment is durable",
    () => Promise.resolve().then(() => assertHintsComeLast(trace)),
  );
});
