import * as fc from "fast-check";
import { equalBytes } from "../util/bytes.ts";
import { DiskError } from "../env/environment.ts";
import {
  assert,
  assertEquals,
  assertRejects,
  assertStrictEquals,
  assertThrows,
} from "../util/testing/assert.ts";
import { NEEDS_UNIX } from "../util/testing/systems.ts";
import { type Damage, EngineError, type SyncPolicy } from "../engine/engine.ts";
import { type Journal, openJournal } from "./journal.ts";
import { BY_REFERENCE_BYTES } from "./batch.ts";
import { END_RECORD, newSegment, RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES } from "./format.ts";
import { readSegment } from "./reader.ts";
import { createSegment, readHeader } from "./segments.ts";
import { formatExample } from "../testing/format_example.ts";
import { withMethod } from "../testing/with_method.ts";
import { type SimulatedWorld, simulatedWorld } from "../testing/worlds.ts";

const FIRST = "data/store/0000000001.seg";

interface Opened {
  readonly journal: Journal;
  readonly payloads: Uint8Array[];
}

async function open(
  world: SimulatedWorld,
  sync: SyncPolicy = "always",
  segmentBytes = 1 << 20,
): Promise<Opened> {
  const payloads: Uint8Array[] = [];
  const options = { ...world.place(), sync, segmentBytes };
  const journal = await world.settle(
    openJournal(options, ({ payload }) => payloads.push(payload.slice()) > 0),
  );
  return { journal, payloads };
}

function payloadOf(n: number): Uint8Array {
  return new Uint8Array(10 + 37 * n % 200).fill(n);
}

function fileOf(world: SimulatedWorld, path = FIRST): Uint8Array {
  return world.disk.snapshot().get(path)!;
}

function replaceFile(world: SimulatedWorld, path: string, bytes: Uint8Array): void {
  world.kill();
  world.disk.restore(new Map([...world.disk.snapshot(), [path, bytes]]));
}

/** A closed journal with `count` records, each in a batch of its own. */
async function written(count: number, seed = 1, segmentBytes = 1 << 20): Promise<SimulatedWorld> {
  const world = simulatedWorld(seed);
  const { journal } = await open(world, "always", segmentBytes);
  for (let n = 0; n < count; n++) await world.settle(journal.append(1, [payloadOf(n)]));
  await world.settle(journal.close());
  world.kill();
  return world;
}

/** A range of bytes in a file. */
interface Place {
  readonly offset: number;
  readonly end: number;
}

/** The places of the appended records, and those of the end records. */
function placesOf(world: SimulatedWorld, path = FIRST): { records: Place[]; ends: Place[] } {
  const file = world.place().disk.open(path);
  const found = [...readSegment(file, readHeader(file)!.seed, file.size())];
  world.kill();
  const isEnd = (entry: typeof found[number]) => entry.kind === "record" && entry.type === END_RECORD;
  return { records: found.filter((entry) => !isEnd(entry)), ends: found.filter(isEnd) };
}

/** The places of the appended records. */
function offsets(world: SimulatedWorld, path = FIRST): Place[] {
  return placesOf(world, path).records;
}

async function reopened(
  world: SimulatedWorld,
): Promise<{ payloads: Uint8Array[]; damage: readonly Damage[] }> {
  const { journal, payloads } = await open(world);
  const damage = journal.damageAtOpen;
  await world.settle(journal.close());
  return { payloads, damage };
}

Deno.test("journal: appends in one turn of the event loop share one promise, one write and one sync", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  const before = world.changes();
  const first = journal.append(1, [payloadOf(1)]);
  assertStrictEquals(journal.append(2, [payloadOf(2), payloadOf(3)]), first);
  await world.settle(first);
  assertEquals(world.changes() - before, 3); // a write, a sync, and an end record because nothing more waits
  assertEquals(journal.recordsPerSync, 2);
  assert(journal.append(1, []) !== first);
  await world.settle(journal.close());
});

Deno.test("journal: append() fails with `closed` as soon as close() was called", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  const appended = journal.append(1, [payloadOf(1)]);
  const closed = journal.close();
  assertEquals(assertThrows(() => journal.append(1, [payloadOf(2)]), EngineError).code, "closed");
  await world.settle(Promise.all([appended, closed]));
  assertEquals((await reopened(world)).payloads, [payloadOf(1)]);
});

Deno.test("journal: sync() fails with `closed` after the journal was closed", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  await world.settle(journal.close());
  assertEquals((await assertRejects(() => journal.sync(), EngineError)).code, "closed");
});

Deno.test("journal: after a clean close, a zeroed last record counts as corrupt, even with the sync policy `never`", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world, "never");
  await world.settle(journal.append(1, [payloadOf(1)]));
  await world.settle(journal.close());
  world.kill();
  const { offset, end } = offsets(world).at(-1)!;
  replaceFile(world, FIRST, fileOf(world).slice().fill(0, offset, end));
  assertEquals((await reopened(world)).damage.map(({ kind }) => kind), ["corrupt"]);
});

Deno.test("journal: close() does not close the file during a sync, even if the removal of segments fails meanwhile", async () => {
  const world = simulatedWorld(1);
  const place = world.place();
  let held: PromiseWithResolvers<void> | null = null;
  let isFailing = false;
  let isSyncing = false;
  let isClosedEarly = false;
  const openFile: typeof place.disk.open = (path, options) => {
    const file = place.disk.open(path, options);
    const sync = async () => {
      isSyncing = true;
      await held?.promise;
      await file.sync();
      isSyncing = false;
    };
    const close = () => {
      isClosedEarly ||= isSyncing;
      file.close();
    };
    return withMethod(withMethod(file, "sync", sync), "close", close);
  };
  const syncDirectory = (path: string) =>
    isFailing ? Promise.reject(new DiskError("io", path, "planted")) : place.disk.syncDirectory(path);
  const disk = withMethod(withMethod(place.disk, "open", openFile), "syncDirectory", syncDirectory);
  const options = { ...place, disk, sync: "always", segmentBytes: 512 } as const;
  const journal = await world.settle(openJournal(options, () => true));
  for (let n = 0; n < 20; n++) await world.settle(journal.append(1, [payloadOf(n)]));
  held = Promise.withResolvers<void>();
  isFailing = true;
  const ends = Promise.allSettled([
    journal.removeBefore(3),
    journal.append(1, [payloadOf(1)]),
    journal.close(),
  ]);
  await world.runFor(1_000);
  assertEquals([isSyncing, isClosedEarly], [true, false]);
  held.resolve();
  await world.settle(ends);
  assertEquals([isSyncing, isClosedEarly], [false, false]);
});

Deno.test("journal: records that are appended during a sync are written together after it", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  const first = journal.append(1, [payloadOf(1)]);
  await world.runFor(0); // the sync of the first is under way
  const second = journal.append(1, [payloadOf(2)]);
  assertStrictEquals(journal.append(1, [payloadOf(3)]), second);
  assert(first !== second);
  const order: number[] = [];
  first.then(() => order.push(1));
  second.then(() => order.push(2));
  await world.settle(second);
  assertEquals(order, [1, 2]);
  await world.settle(journal.close());
});

Deno.test("journal: with the sync policies `never` and `intervalMs`, an append is acknowledged without waiting for fsync", async () => {
  for (const sync of ["never", { intervalMs: 50 }] as const) {
    const world = simulatedWorld(1);
    const { journal } = await open(world, sync);
    world.faults.syncMinMs = world.faults.syncMaxMs = 1000;
    await journal.append(1, [payloadOf(1)]); // acknowledged without any time passing
    assertEquals(journal.recordsPerSync, 0);
    await world.runFor(2000);
    assertEquals(journal.recordsPerSync, sync === "never" ? 0 : 1);
    await world.settle(journal.sync());
    assertEquals(journal.recordsPerSync, 1);
    await world.settle(journal.close());
    assertEquals((await reopened(world)).payloads, [payloadOf(1)]);
  }
});

Deno.test("journal: after reopening, all records are complete and in order, also across several segments", async () => {
  const parts = fc.array(fc.uint8Array({ maxLength: 300 }), { maxLength: 4 });
  const property = fc.property(fc.nat(), fc.array(parts, { maxLength: 30 }), async (seed, records) => {
    const world = simulatedWorld(seed);
    const { journal } = await open(world, "always", 1024);
    for (const [i, record] of records.entries()) {
      const durable = journal.append(1 + i % 255, record);
      if (i % 3 === 0) await world.settle(durable);
    }
    assertEquals(await world.settle(journal.verify()), []);
    await world.settle(journal.close());
    const { payloads, damage } = await reopened(world);
    assertEquals(damage, []);
    assertEquals(payloads, records.map((record) => Uint8Array.from(record.flatMap((part) => [...part]))));
  });
  await fc.assert(property, { numRuns: 50 });
});

Deno.test("FAULTS 36: if the disk accepts each write in several parts, the journal has all records after a crash", async () => {
  const world = simulatedWorld(5);
  const { journal } = await open(world);
  world.faults.shortWriteRate = 0.9;
  for (let n = 0; n < 20; n++) await world.settle(journal.append(1, [payloadOf(n)]));
  world.crash();
  const { payloads } = await reopened(world);
  assertEquals(payloads, Array.from({ length: 20 }, (_, n) => payloadOf(n)));
});

Deno.test("FAULTS 39: after the file was cut off, all records before the cut are kept and the cut is reported", async () => {
  const whole = await written(8);
  const { records, ends } = placesOf(whole);
  const bytes = fileOf(whole);
  for (let size = SEGMENT_HEADER_BYTES; size < bytes.length - 16; size += 7) {
    const world = simulatedWorld(size);
    replaceFile(world, FIRST, bytes.slice(0, size));
    const { payloads, damage } = await reopened(world);
    const kept = records.filter(({ offset }, n) => offset + 16 + payloadOf(n).length <= size);
    assertEquals(payloads, kept.map((_, n) => payloadOf(n)));
    const last = [...kept, ...ends.filter(({ end }) => end <= size)].map(({ end }) => end);
    const isWhole = size <= Math.max(SEGMENT_HEADER_BYTES, ...last); // or only padding is missing
    assertEquals(damage.map(({ kind }) => kind), isWhole ? [] : ["torn-tail"]);
    assertEquals((await reopened(world)).damage, []); // the torn end is gone
  }
});

/** Opens a journal whose first segment has these bytes. Returns its records and the reported damage. */
type Reader = (bytes: Uint8Array) => Promise<{ payloads: Uint8Array[]; damage: readonly Damage[] }>;

const read: Reader = (bytes) => {
  const world = simulatedWorld(1);
  replaceFile(world, FIRST, bytes);
  return reopened(world);
};

/** Flip one bit of each byte. The record at that place is intact or reported, and all others are intact. */
async function everyFlippedBitIsSeen(read: Reader): Promise<void> {
  const whole = await written(5);
  const { records, ends } = placesOf(whole);
  const bytes = fileOf(whole);
  for (let position = 0; position < bytes.length - 16; position++) {
    const { payloads, damage } = await read(bytes.with(position, bytes[position]! ^ (1 << position % 8)));
    const isHit = ({ offset, end }: Place) => position >= offset && position < end;
    const lost = damage.length > 0 ? records.findIndex(isHit) : -1;
    assertEquals(payloads, [0, 1, 2, 3, 4].filter((n) => n !== lost).map(payloadOf), `byte ${position}`);
    // The header has two copies, so damage to one of them loses nothing.
    const hit = position < SEGMENT_HEADER_BYTES ? { offset: 0 } : [...records, ...ends].find(isHit);
    const expected = position < SEGMENT_HEADER_BYTES ? "rebuilt" : "corrupt";
    for (const { kind, offset } of damage) {
      assertEquals([kind, offset], [expected, hit!.offset], `byte ${position}`);
    }
  }
}

Deno.test("FAULTS 40: a flipped bit is detected and loses at most one record", () =>
  everyFlippedBitIsSeen(read));

Deno.test("planted bug is caught: a reader skips the checksum of the payload", async () => {
  const careless: Reader = async (bytes) => {
    const { payloads, damage } = await read(bytes);
    // Accept the payload if the header of the record verifies.
    const skipped = damage.find(({ detail }) => detail.includes("payload"));
    if (!skipped) return { payloads, damage };
    const size = new DataView(bytes.buffer).getUint32(skipped.offset + 8);
    const at = skipped.offset + 16;
    return { payloads: [...payloads, bytes.slice(at, at + size)], damage: [] };
  };
  await assertRejects(() => everyFlippedBitIsSeen(careless));
});

/** Create a journal of two records whose last end record was lost in a power cut. */
async function powerCut(
  payload: Uint8Array,
  first: Uint8Array = payloadOf(1),
): Promise<{ world: SimulatedWorld; last: Place }> {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  await world.settle(journal.append(1, [first]));
  await world.settle(journal.append(1, [payload]));
  world.kill();
  const last = offsets(world).at(-1)!;
  replaceFile(world, FIRST, fileOf(world).slice(0, last.end));
  return { world, last };
}

Deno.test("FAULTS 40: a flipped bit in the last synced record counts as damage, not as an unfinished write", async () => {
  const payload = new Uint8Array(700).map((_, i) => i % 3 && 7); // so that some sectors end with a zero
  const first = new Uint8Array(2048 - SEGMENT_HEADER_BYTES - 16); // so that the `durable` field ends with one, too
  const { last } = await powerCut(payload, first);
  for (let position = last.offset; position < last.offset + 16 + payload.length; position++) {
    const { world } = await powerCut(payload, first);
    world.disk.flipBit(FIRST, position, position % 8);
    const { payloads, damage } = await reopened(world);
    assertEquals(payloads, [first]);
    const found = damage.map(({ kind, offset }) => [kind, offset]);
    assertEquals(found, [["corrupt", last.offset]], `byte ${position - last.offset}`);
  }
});

Deno.test("FAULTS 40: several flipped bits in the last synced record count as damage, not as an unfinished write", async () => {
  for (const positions of [[20, 21, 300], [2, 3, 9]]) {
    const { world, last } = await powerCut(new Uint8Array(700).fill(3));
    for (const position of positions) world.disk.flipBit(FIRST, last.offset + position);
    assertEquals((await reopened(world)).damage.map(({ kind }) => kind), ["corrupt"]);
  }
});

Deno.test("FAULTS 40: a zeroed last record counts as corrupt if later bytes prove that it was synced, and otherwise as a torn write", async () => {
  for (const isEndLost of [false, true]) {
    const world = simulatedWorld(1);
    const { journal } = await open(world);
    await world.settle(journal.append(1, [payloadOf(1)]));
    await world.settle(journal.append(1, [payloadOf(2)]));
    world.kill();
    const last = offsets(world).at(-1)!;
    const bytes = fileOf(world).slice(0, isEndLost ? last.end : undefined);
    bytes.fill(0, last.offset, last.end);
    replaceFile(world, FIRST, bytes);
    const { payloads, damage } = await reopened(world);
    assertEquals(payloads, [payloadOf(1)]);
    assertEquals(damage.map(({ kind, offset }) => [kind, offset]), [
      [isEndLost ? "torn-tail" : "corrupt", last.offset],
    ]);
  }
});

Deno.test("FAULTS 39: after a crash, an unfinished write at the end of a journal is never reported as corrupt", async () => {
  for (let seed = 0; seed < 1000; seed++) {
    const world = simulatedWorld(seed);
    const { journal } = await open(world);
    const append = (n: number) => journal.append(1, [new Uint8Array(1 + 97 * n % 2_000).fill(1 + n % 255)]);
    await world.settle(append(seed)); // this writes an end record, too
    append(seed + 1).catch(() => {});
    if (seed % 2 === 0) append(seed + 2).catch(() => {});
    await world.runFor(seed % 5 / 10); // some or all of it is synced
    append(seed + 3).catch(() => {});
    await world.runFor(0.05);
    world.crash();
    const { damage } = await reopened(world);
    assertEquals(damage.filter(({ kind }) => kind === "corrupt"), [], `seed ${seed}`);
  }
});

Deno.test("FAULTS 40: a damaged segment is kept under another name and reported only once", async () => {
  const world = await written(5);
  world.disk.flipBit(FIRST, offsets(world)[2]!.offset + 18);
  const damaged = fileOf(world);
  assertEquals((await reopened(world)).damage.length, 1);
  assert(equalBytes(fileOf(world, `${FIRST}.damaged`), damaged));
  const again = await reopened(world);
  assertEquals(again.damage, []);
  assertEquals(again.payloads, [0, 1, 3, 4].map(payloadOf));
});

Deno.test("FAULTS 40: an error is logged for each damaged place of a journal", async () => {
  const world = await written(6);
  for (const n of [1, 4]) world.disk.flipBit(FIRST, offsets(world)[n]!.offset + 18);
  const { log, ...place } = world.place();
  const logged: unknown[] = [];
  const error = (_: string, fields: object = {}) => void logged.push(fields);
  const options = { ...place, sync: "always", log: { ...log, error } } as const;
  const journal = await world.settle(openJournal(options, () => true));
  assertEquals([logged, logged.length], [[...journal.damageAtOpen], 2]);
  await world.settle(journal.close());
});

Deno.test("FAULTS 40: verify finds damage that happened after the journal was opened", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world, "always", 512);
  for (let n = 0; n < 12; n++) await world.settle(journal.append(1, [payloadOf(n)]));
  const progress: number[] = [];
  assertEquals(await world.settle(journal.verify((fraction) => progress.push(fraction))), []);
  assertEquals(progress.at(-1), 1);
  world.disk.flipBit(FIRST, SEGMENT_HEADER_BYTES + 20);
  const damage = await world.settle(journal.verify());
  assertEquals(damage.map(({ path, offset }) => [path, offset]), [[FIRST, SEGMENT_HEADER_BYTES]]);
  await world.settle(journal.close());
});

Deno.test("FAULTS 48: verify reports a segment whose file is missing", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world, "always", 512);
  for (let n = 0; n < 40; n++) await world.settle(journal.append(1, [payloadOf(n)]));
  world.place().disk.remove(FIRST);
  const damage = await world.settle(journal.verify());
  assertEquals(damage.map(({ path, offset }) => [path, offset]), [[FIRST, 0]]);
  await world.settle(journal.close());
});

Deno.test("FAULTS 42: a record that was copied to another place or another file is reported as damage", async () => {
  // The records have equal sizes, so that a replaced one leaves the others in their places.
  const make = async (seed: number) => {
    const world = simulatedWorld(seed);
    const { journal } = await open(world);
    for (let n = 0; n < 6; n++) {
      await world.settle(journal.append(1, [new Uint8Array(48).fill(n + 10 * seed)]));
    }
    await world.settle(journal.close());
    world.kill();
    return world;
  };
  const world = await make(1);
  const places = offsets(world);
  const { offset } = places[3]!;
  const elsewhere = fileOf(world).slice(places[1]!.offset, places[1]!.end);
  const other = fileOf(await make(2)).slice(offset, places[3]!.end);
  for (const block of [elsewhere, other]) {
    const bytes = fileOf(world).slice();
    bytes.set(block, offset);
    const { payloads, damage } = await read(bytes);
    assertEquals(payloads.map((payload) => payload[0]), [10, 11, 12, 14, 15]);
    assertEquals(damage.map((place) => [place.kind, place.offset]), [["corrupt", offset]]);
  }
});

Deno.test("FAULTS 42: a segment under the file name of another segment is reported and not read", async () => {
  const world = await written(20, 1, 512);
  const bytes = fileOf(world);
  replaceFile(world, "data/store/0000000002.seg", bytes);
  const { damage } = await reopened(world);
  assertEquals(damage.map(({ path, detail }) => [path, detail]), [
    ["data/store/0000000002.seg", "the file contains segment 1"],
  ]);
});

Deno.test("FAULTS 40: a value that contains the bytes of a journal is never read as records", async () => {
  // Store a copy of the journal's own file as a value, then damage the record header in front of it.
  const world = await written(3);
  const image = fileOf(world);
  const { journal } = await open(world);
  await world.settle(journal.append(1, [image]));
  await world.settle(journal.append(1, [payloadOf(9)]));
  await world.settle(journal.close());
  world.kill();
  const { offset } = offsets(world)[3]!;
  world.disk.flipBit(FIRST, offset);
  const { payloads, damage } = await reopened(world);
  assertEquals(payloads, [payloadOf(0), payloadOf(1), payloadOf(2), payloadOf(9)]);
  assertEquals(damage.map((place) => place.offset), [offset]);
});

Deno.test("FAULTS 41: a segment stays readable if one of the two copies of its header is damaged, but not if both are", async () => {
  const world = await written(20, 1, 512);
  const all = (await reopened(world)).payloads.length;
  world.disk.flipBit(FIRST, 9);
  assertEquals((await reopened(world)).payloads.length, all);
  world.disk.flipBit(FIRST, 41);
  const { payloads, damage } = await reopened(world);
  assert(payloads.length > 0 && payloads.length < all);
  assertEquals(damage.map(({ kind, path }) => [kind, path]), [["corrupt", FIRST]]);
  assertEquals((await reopened(world)).damage, []);
});

Deno.test("FAULTS 43: a crash while a segment is created loses no acknowledged record", async () => {
  for (let at = 1; at < 40; at++) {
    const world = simulatedWorld(at);
    world.crashAt(at);
    const acknowledged: number[] = [];
    const run = async () => {
      const journal = await openJournal({ ...world.place(), sync: "always", segmentBytes: 256 }, () => true);
      for (let n = 0; n < 30; n++) await journal.append(1, [payloadOf(n)]).then(() => acknowledged.push(n));
      await journal.close();
    };
    await world.survives(run());
    world.crash();
    const { payloads, damage } = await reopened(world);
    assertEquals(payloads.slice(0, acknowledged.length), acknowledged.map(payloadOf));
    assert(damage.every(({ kind }) => kind === "torn-tail"));
  }
});

Deno.test("FAULTS 46: a second process cannot open the journal", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  const error = await assertRejects(() => open(world), EngineError, "another process has locked this file");
  assertEquals(error.code, "locked");
  await world.settle(journal.close());
  assertEquals((await reopened(world)).damage, []);
});

/** Opens a journal with a segment of this format. Checks that it is refused and stays untouched. */
async function refusalOfFormat(format: number): Promise<EngineError> {
  const { crc32c } = await import("../util/crc32c.ts");
  const world = await written(20, 1, 512);
  const path = "data/store/0000000003.seg";
  const bytes = fileOf(world, path).slice();
  for (const at of [0, 32]) {
    const view = new DataView(bytes.buffer, at, 32);
    view.setUint32(8, format);
    view.setUint32(28, crc32c(bytes.subarray(at, at + 28)));
  }
  replaceFile(world, path, bytes);
  replaceFile(world, "data/store/0000000009.seg.tmp", Uint8Array.of(1));
  world.disk.flipBit(FIRST, 100); // damage that opening would repair
  const before = world.disk.checksum();
  const error = await assertRejects(() => open(world), EngineError);
  assertEquals(world.disk.checksum(), before);
  return error;
}

Deno.test("FAULTS 47: a journal of a newer format is refused, and no file is changed", async () => {
  const { code, message } = await refusalOfFormat(7);
  assertEquals([code, message.includes("it was written by a newer release")], ["unknown-format", true]);
});

Deno.test("a journal of a format that no release has written is refused, and no file is changed", async () => {
  const { message } = await refusalOfFormat(5);
  assert(message.includes("has format 5, this release reads 6; nothing was changed"), message);
});

Deno.test("FAULTS 48: if a segment is missing, the journal opens only after an operator has put an empty file in its place", async () => {
  const world = await written(20, 1, 512);
  const files = new Map(world.disk.snapshot());
  files.delete("data/store/0000000002.seg");
  world.disk.restore(files);
  const error = await assertRejects(() => open(world), EngineError, "0000000002.seg is missing");
  assertEquals(error.code, "corrupt");
  replaceFile(world, "data/store/0000000002.seg", new Uint8Array(0));
  const { payloads, damage } = await reopened(world);
  assert(payloads.length > 0);
  assertEquals(damage.map(({ kind }) => kind), ["corrupt"]);
});

Deno.test(
  "FAULTS 48: on the real disk, a segment that is a symbolic link is refused",
  NEEDS_UNIX,
  async () => {
    const { onRealDisk } = await import("../testing/worlds.ts");
    await onRealDisk(async (newWorld) => {
      const place = newWorld().place();
      const journal = await openJournal({ ...place, sync: "always" }, () => true);
      await journal.close();
      const path = `${place.directory}/0000000001.seg`;
      Deno.renameSync(path, `${path}.elsewhere`);
      Deno.symlinkSync(`${path}.elsewhere`, path);
      const error = await assertRejects(
        () => openJournal({ ...place, sync: "always" }, () => true),
        EngineError,
      );
      assertEquals(error.code, "io");
      assert(error.message.includes(path), error.message);
    });
  },
);

Deno.test("FAULTS 37: a read error at the start is reported, not taken for an empty journal", async () => {
  const world = await written(3);
  world.faults.readErrorRate = 1;
  const error = await assertRejects(() => open(world), EngineError);
  assertEquals(error.code, "io");
});

Deno.test("FAULTS 38: after a failed sync, the next process makes the unsynced records durable", async () => {
  for (let seed = 0; seed < 30; seed++) {
    const world = simulatedWorld(seed);
    const { journal } = await open(world);
    await world.settle(journal.append(1, [payloadOf(1)]));
    world.faults.syncErrorRate = 1;
    const error = await assertRejects(() => world.settle(journal.append(1, [payloadOf(2)])), EngineError);
    assertEquals(error.code, "poisoned");
    await assertRejects(() => world.settle(journal.close()), EngineError);
    world.faults.syncErrorRate = 0;
    world.kill();
    const { payloads } = await open(world); // reads from the page cache, and writes a durable copy
    assertEquals(payloads, [payloadOf(1), payloadOf(2)]);
    world.crash();
    assertEquals((await reopened(world)).payloads, payloads);
  }
});

Deno.test("FAULTS 38: a write to a removed file is not acknowledged", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  await world.settle(journal.append(1, [payloadOf(1)]));
  world.place().disk.remove(FIRST);
  const error = await assertRejects(() => world.settle(journal.append(1, [payloadOf(2)])), EngineError);
  assertEquals([error.code, error.message.includes(`${FIRST}: the file was removed`)], ["poisoned", true]);
});

Deno.test("FAULTS 38: after a sync fails on a full disk, the journal refuses writes, even if space is freed", async () => {
  const record = new Uint8Array(400);
  const policies: readonly SyncPolicy[] = ["always", "never", { intervalMs: 50 }];
  for (const sync of policies) {
    for (const operation of ["sync", "syncDirectory"]) {
      const world = simulatedWorld(1);
      const { journal } = await open(world, sync, 1024);
      await world.settle(journal.append(1, [record]));
      await world.settle(journal.sync());
      let isFull = true;
      let failures = 0;
      world.disk.beforeEach = (current, path) => {
        // Spare the temporary file of a new segment. It is created anew at every attempt, so it may run out of
        // space.
        if (current !== operation || path.endsWith(".tmp") || !isFull) return;
        failures++;
        throw new DiskError("no-space", path, "disk quota exceeded");
      };
      // The second append goes to the next segment.
      const begun = [journal.append(1, [record]), journal.append(1, [record]), journal.sync()];
      const outcomes = await world.settle(Promise.allSettled(begun));
      const last = outcomes.at(-1)!;
      assert(
        last.status === "rejected" && last.reason.code === "poisoned",
        `${JSON.stringify(sync)} ${operation}`,
      );
      isFull = false;
      await world.runFor(10_000);
      assertEquals(failures, 1);
      assert(journal.refusal?.message.startsWith("poisoned: "));
      assertThrows(() => journal.append(1, []), EngineError, "poisoned");
      assertEquals((await assertRejects(() => world.settle(journal.sync()), EngineError)).code, "poisoned");
      await assertRejects(() => world.settle(journal.close()), EngineError);
    }
  }
});

Deno.test("journal: when too much data waits for the disk, an append is refused at once", async () => {
  const world = simulatedWorld(1);
  const { journal } = await open(world);
  world.faults.syncMinMs = world.faults.syncMaxMs = 60_000;
  const large = new Uint8Array(16 << 20);
  journal.append(1, [payloadOf(1)]);
  await world.runFor(0);
  const waiting = [1, 2, 3].map(() => journal.append(1, [large]));
  let code = "";
  try {
    journal.append(1, [large]);
  } catch (error) {
    if (error instanceof EngineError) code = error.code;
  }
  assertEquals(code, "overloaded");
  world.faults.syncMinMs = world.faults.syncMaxMs = 1;
  await world.settle(Promise.all(waiting));
  await world.settle(journal.append(1, [large]));
  await world.settle(journal.close());
});

Deno.test("journal: opening fails if two reads of the same file return different bytes", async () => {
  const world = await unclean();
  let reads = 0;
  world.disk.beforeEach = (operation) => {
    // Reads 1 and 2 are the header and the first pass. Read 3 is the pass that copies the records.
    if (operation === "read" && ++reads === 3) world.disk.flipBit(FIRST, SEGMENT_HEADER_BYTES + 20);
  };
  await assertRejects(() => open(world), EngineError, "the copy differs from the original");
  world.disk.flipBit(FIRST, SEGMENT_HEADER_BYTES + 20);
  assertEquals((await reopened(world)).payloads.length, 10);
});

/** A journal with ten records that ends without an end record. */
async function unclean(): Promise<SimulatedWorld> {
  const world = await written(10);
  replaceFile(world, FIRST, fileOf(world).slice(0, offsets(world).at(-1)!.end));
  return world;
}

Deno.test("journal: recovery after a power cut copies a segment; if the disk drops a write to the copy, opening fails and no record is lost", async () => {
  // The last record is so long that the copy writes the end record with a call of its own.
  const { world } = await powerCut(new Uint8Array(BY_REFERENCE_BYTES).fill(1));
  const { disk } = world.place();
  const openFile = disk.open.bind(disk);
  disk.open = (path, options) => {
    const file = openFile(path, options);
    const write = file.write.bind(file);
    const isLost = (bytes: Uint8Array) => path.endsWith(".tmp") && bytes.length === RECORD_HEADER_BYTES;
    file.write = (bytes, position) => isLost(bytes) ? bytes.length : write(bytes, position);
    return file;
  };
  const opening = openJournal({ ...world.place(), disk, sync: "always" }, () => true);
  await assertRejects(() => world.settle(opening), EngineError, "the copy differs from the original");
  world.kill();
  assertEquals((await reopened(world)).payloads.length, 2);
});

for (const fault of ["bitFlipRate", "misdirectedReadRate"] as const) {
  Deno.test(`FAULTS 40: data that was damaged on the way from the disk (${fault}) is read again, not removed`, async () => {
    for (let spoiled = 1; spoiled <= 6; spoiled++) {
      const world = await unclean();
      let reads = 0;
      world.disk.beforeEach = (operation) => {
        if (operation === "read") world.faults[fault] = ++reads === spoiled ? 1 : 0;
      };
      const { payloads, damage } = await reopened(world);
      assertEquals([payloads.length, damage], [10, []], `read ${spoiled}`);
    }
  });
}

Deno.test("FAULTS 40: if the disk misreads the data after a damaged record, no other record is lost", async () => {
  for (let spoiled = 1; spoiled <= 16; spoiled++) {
    const world = await unclean();
    world.disk.flipBit(FIRST, offsets(world)[4]!.offset); // a header, so the next record has to be searched for
    let reads = 0;
    world.disk.beforeEach = (operation) => {
      if (operation === "read") world.faults.misdirectedReadRate = ++reads === spoiled ? 1 : 0;
    };
    const { payloads, damage } = await reopened(world);
    assertEquals([payloads.length, damage.map(({ kind }) => kind)], [9, ["corrupt"]], `read ${spoiled}`);
  }
});

Deno.test("FAULTS 40: after a segment was repaired, a flipped bit in its last record is reported as corruption, not as a torn write", async () => {
  const world = await written(5);
  world.disk.flipBit(FIRST, offsets(world)[2]!.offset + 18);
  await open(world);
  world.kill();
  world.disk.flipBit(FIRST, offsets(world).at(-2)!.offset + 18);
  assertEquals((await reopened(world)).damage.map(({ kind }) => kind), ["corrupt"]);
});

Deno.test("FAULTS 40: a crash during a repair never removes damaged data before the loss is recorded", async () => {
  const lossRecord = { type: 7, payload: Uint8Array.of(1, 2, 3) };
  for (let at = 1; at < 40; at++) {
    const world = await written(20, 1, 512);
    world.disk.flipBit(FIRST, offsets(world)[1]!.offset + 18);
    world.crashAt(at);
    const seen: number[] = [];
    const open = () => {
      seen.length = 0;
      const options = {
        ...world.place(),
        sync: "always" as const,
        segmentBytes: 512,
        lossRecord: () => lossRecord,
      };
      return openJournal(options, ({ type }) => seen.push(type) > 0);
    };
    await world.survives(open().then((journal) => journal.close()));
    world.crash();
    const journal = await world.settle(open());
    assertEquals(seen.at(-1), lossRecord.type, `crash at ${at}`); // whether the first or the second opening repaired it
    await world.settle(journal.close());
  }
});

Deno.test("FAULTS 40: if the caller refuses to open a damaged journal, its files stay unchanged", async () => {
  const world = await written(5);
  world.disk.flipBit(FIRST, offsets(world)[2]!.offset + 18);
  const before = world.disk.checksum();
  const lossRecord = () => {
    throw new EngineError("corrupt", "too much is lost");
  };
  const options = { ...world.place(), sync: "always" as const, lossRecord };
  await assertRejects(() => world.settle(openJournal(options, () => true)), EngineError, "too much is lost");
  assertEquals(world.disk.checksum(), before);
});

Deno.test("journal: the segment in FORMAT.md is read as documented", async () => {
  const bytes = formatExample("segment");
  const { payloads, damage } = await read(bytes);
  assertEquals(damage, []);
  assertEquals(payloads.map((payload) => payload.toHex()), [
    "0007000300000003666f6f62617200070003ffffffff6f6c64",
    "0102",
  ]);
});

Deno.test("journal: a failed append that is absent after a restart does not reappear after a power cut", async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const world = simulatedWorld(seed);
    const { journal } = await open(world);
    await world.settle(journal.append(1, [payloadOf(0)]));
    await world.runFor(1000); // idle, so an end record is written
    world.faults.capacityBytes = world.usedBytes() + 1000;
    journal.append(1, [payloadOf(1)]);
    await assertRejects(
      () => world.settle(journal.append(1, [new Uint8Array(64 << 10)])),
      EngineError,
      "full",
    );
    await assertRejects(() => world.settle(journal.close()), EngineError);
    world.kill();
    world.faults.capacityBytes = Infinity;
    assertEquals((await open(world)).payloads.length, 1);
    world.crash();
    assertEquals((await open(world)).payloads.length, 1, `seed ${seed}`);
  }
});

Deno.test("FAULTS 39: an older segment that is cut off at the end of a record is reported as damaged", async () => {
  const world = await written(60, 1, 512);
  const segments = [...world.disk.snapshot().keys()].filter((path) => path.endsWith(".seg")).sort();
  const path = segments.at(-2)!;
  const whole = fileOf(world, path);
  const { records, ends } = placesOf(world, path);
  let cuts = 0;
  for (const { end } of [...records, ...ends]) {
    if (end === whole.length) continue;
    const other = await written(60, 1, 512);
    replaceFile(other, path, whole.slice(0, end));
    const { damage } = await reopened(other);
    assertEquals(damage.map(({ kind, path }) => [kind, path]), [["corrupt", path]], `cut at ${end}`);
    assertEquals((await reopened(other)).damage, [], "told once");
    cuts++;
  }
  assert(cuts > 1, `${cuts} cuts`);
});

Deno.test("FAULTS 42: if a segment was replaced by another one, only this segment is reported as damaged", async () => {
  const world = await written(60, 1, 512);
  const third = "data/store/0000000003.seg";
  replaceFile(world, third, fileOf(world, "data/store/0000000005.seg"));
  const { payloads, damage } = await reopened(world);
  assertEquals(damage.map(({ kind, path }) => [kind, path]), [["corrupt", third]]);
  assert(payloads.length > 50);
  assertEquals((await reopened(world)).damage, [], "told once");
});

Deno.test("journal: the removal of a segment is durable before the next one is removed", async () => {
  // A file system may reorder removals that are not synced.
  const world = await written(60, 1, 512);
  const { journal } = await open(world, "always", 512);
  const changes: string[] = [];
  world.disk.beforeEach = (operation, path) => {
    if (operation === "remove" || operation === "syncDirectory") changes.push(`${operation} ${path}`);
  };
  const before = journal.segment;
  await world.settle(journal.removeBefore(before));
  const expected = Array.from({ length: before - 1 }, (_, i) => [
    `remove data/store/${String(i + 1).padStart(10, "0")}.seg`,
    "syncDirectory data/store",
  ]);
  assert(before > 4);
  assertEquals(changes, expected.flat());
});

Deno.test("journal: a new segment keeps no bytes of a temporary file that an earlier attempt left", async () => {
  const world = await written(5);
  replaceFile(world, `${FIRST}.tmp`, fileOf(world));
  const segment = newSegment(1, new Uint8Array(8), null);
  const { disk, directory } = world.place();
  (await world.settle(createSegment(disk, directory, segment))).close();
  assertEquals(fileOf(world), segment.header);
});

Deno.test("journal: if opening fails at its last step, no segment stays open", async () => {
  const world = await written(5);
  const { disk } = world.place();
  const openFile = disk.open.bind(disk);
  const unclosed = new Set<string>();
  disk.open = (path, options) => {
    const file = openFile(path, options);
    if (path !== FIRST || !options?.write) return file;
    unclosed.add(path);
    disk.syncDirectory = (directory) => Promise.reject(new DiskError("io", directory, "planted"));
    const close = file.close.bind(file);
    file.close = () => {
      unclosed.delete(path);
      close();
    };
    return file;
  };
  const opening = openJournal({ ...world.place(), disk, sync: "always" }, () => true);
  await assertRejects(() => world.settle(opening), Error, "planted");
  assertEquals([...unclosed], []);
});

Deno.test("once a journal accepts writes again, none fails with the error of the full disk", async () => {
  for (const segments of [1, 2, 3]) {
    const world = simulatedWorld(1);
    const { journal } = await open(world, "always", 1024);
    world.faults.capacityBytes = 0;
    const kept = Array.from({ length: segments }, () => journal.append(1, [new Uint8Array(600)]));
    await world.settle(Promise.allSettled(kept));
    assertEquals(journal.refusal?.code, "full");
    world.faults.capacityBytes = Infinity;
    await world.runFor(990);
    while (journal.refusal !== null) await world.runFor(0.05);
    await world.settle(Promise.all([journal.append(1, [payloadOf(0)]), journal.sync()]));
  }
});
