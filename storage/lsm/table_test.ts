import * as fc from "fast-check";
import { compareBytes } from "../util/bytes.ts";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { EngineError } from "../engine/engine.ts";
import { hashKey } from "../keys/key_table.ts";
import type { SimulatedWorld } from "../testing/worlds.ts";
import { filterHash } from "./bloom.ts";
import { type Cursor, REMOVED } from "./cursor.ts";
import { compressionAt, sealFrame } from "./format.ts";
import { PARTITION_BYTES, writeTableKey } from "./table_key.ts";
import { type Table, tablePath } from "./table.ts";
import { TableCursor } from "./table_cursor.ts";
import { DIRECTORY, makeTable, type TestEntries } from "./testing/make_table.ts";

const entry = fc.record({
  partition: fc.constantFrom(0, 1, 256, 65535),
  key: fc.uint8Array({ minLength: 1, maxLength: 5 }).map((bytes) => bytes.map((byte) => byte % 3)),
  record: fc.option(
    fc.oneof(
      { weight: 9, arbitrary: fc.uint8Array({ maxLength: 60 }) },
      {
        weight: 1,
        arbitrary: fc.integer({ min: 200, max: 3000 }).map((size) => new Uint8Array(size).fill(size)),
      },
    ),
  ),
});
const tableKey = (partition: number, key: Uint8Array) => {
  const stored = new Uint8Array(PARTITION_BYTES + key.length);
  writeTableKey(stored, partition, key);
  return stored;
};
const name = ({ partition, key }: { partition: number; key: Uint8Array }) => tableKey(partition, key);
const entries = fc.uniqueArray(entry, {
  selector: (entry) => name(entry).toHex(),
  minLength: 1,
  maxLength: 90,
  size: "max",
})
  .map((entries) => entries.toSorted((a, b) => compareBytes(name(a), name(b))));

function get(table: Table, partition: number, key: Uint8Array): Uint8Array | null | undefined {
  const stored = tableKey(partition, key);
  const record = table.get(stored, stored.length, filterHash(partition, hashKey(key)));
  assert(typeof record !== "number", "a read without a limit gets the whole record");
  return record;
}

function currentEntry({ key, keyBytes, bytes, recordAt, recordBytes }: Cursor) {
  const record = recordBytes === REMOVED ? null : bytes.slice(recordAt, recordAt + recordBytes);
  return { name: key.slice(0, keyBytes), record };
}

const some: TestEntries = Array.from({ length: 60 }, (_, i) => ({
  partition: i >> 4,
  key: Uint8Array.of(1, i, 7),
  record: i % 9 === 8 ? null : new Uint8Array(10 + i % 5).fill(i),
}));

Deno.test("table: get, scan and seek find exactly the keys that were written", async () => {
  const property = fc.property(
    entries,
    fc.array(entry, { maxLength: 10 }),
    fc.boolean(),
    (entries, others, compress) => {
      const { meta, open, disk } = makeTable(entries, { compress });
      const table = open();
      for (const { partition, key, record } of entries) {
        assertEquals(get(table, partition, key), record); // this reads the block from the disk
        assertEquals(get(table, partition, key), record); // this finds the block in the cache
      }
      for (const { partition, key } of others) {
        const exact = entries.find((entry) => compareBytes(name(entry), tableKey(partition, key)) === 0);
        assertEquals(get(table, partition, key), exact?.record);
      }
      const reading = { open: () => table, aheadBytes: 512 };
      const cursor = new TableCursor([meta], reading);
      for (const entry of entries) {
        assertEquals(currentEntry(cursor), { name: name(entry), record: entry.record });
        cursor.next();
      }
      assertEquals(cursor.valid, false);
      for (const { partition, key } of others) {
        const wanted = tableKey(partition, key);
        const next = entries.find((entry) => compareBytes(name(entry), wanted) >= 0);
        const cursor = new TableCursor([meta], reading, wanted);
        assertEquals(cursor.valid ? currentEntry(cursor).name : undefined, next && name(next));
      }
      assertEquals([meta.first, meta.last], [name(entries[0]!), name(entries.at(-1)!)]);
      assertEquals(meta.sizeBytes, disk.open(tablePath(DIRECTORY, 1)).size());
      assertEquals(meta.contents, contentsOf(entries));
      assertEquals(table.isFooterWhole(), true);
    },
  );
  await fc.assert(property, { numRuns: 60 });
});

Deno.test("table: if the filter wrongly admits a key, the large record in its place is not read", () => {
  const large = { partition: 0, key: Uint8Array.of(5), record: new Uint8Array(100_000).fill(1) };
  const table = makeTable([large]).open();
  assertEquals(get(table, 0, large.key), large.record);
  let readBytes = 0;
  const read = table.read.bind(table);
  table.read = (into, offset) => (readBytes += into.length, read(into, offset));
  const absent = tableKey(0, Uint8Array.of(4));
  assertEquals(table.get(absent, absent.length, filterHash(0, hashKey(large.key))), undefined);
  assert(readBytes > 0 && readBytes < 2_000, `${readBytes} bytes were read`);
});

function contentsOf(entries: TestEntries) {
  return [...Map.groupBy(entries, ({ partition }) => partition)].map(([partition, all]) => ({
    partition,
    entries: all.length,
    removed: all.filter(({ record }) => record === null).length,
    sizeBytes: all.reduce((sum, { key, record }) => sum + key.length + (record?.length ?? 0), 0),
  }));
}

Deno.test("table: blocks that compress well are compressed, and others are stored as they are", () => {
  const zeros = some.map((entry) => ({ ...entry, record: new Uint8Array(100) }));
  const sizes = [false, true].map((compress) => makeTable(zeros, { compress }).meta.sizeBytes);
  assert(sizes[1]! < sizes[0]! / 2, `${sizes[1]} of ${sizes[0]} bytes`);
  const noise = some.map((entry) => ({ ...entry, record: crypto.getRandomValues(new Uint8Array(100)) }));
  const { open } = makeTable(noise, { compress: true });
  const table = open();
  for (const { offset, sizeBytes } of table.frames()) {
    const bytes = new Uint8Array(sizeBytes);
    table.read(bytes, offset);
    assertEquals(compressionAt(bytes, 0), 0);
  }
});

/** Looks up all keys. Returns a record, null or undefined for each, or `corrupt` if the key cannot be read. */
function saysAll(table: Table): (Uint8Array | null | undefined | "corrupt")[] {
  return some.map(({ partition, key }) => {
    try {
      return get(table, partition, key);
    } catch (error) {
      assert(error instanceof EngineError && error.code === "corrupt", String(error));
      return "corrupt";
    }
  });
}

/** Whether all frames and both copies of the footer are intact. */
function verifies(table: Table): boolean {
  try {
    for (const { offset, sizeBytes } of table.frames()) table.contentAt(offset, sizeBytes);
    return table.isFooterWhole();
  } catch (error) {
    assert(error instanceof EngineError && error.code === "corrupt", String(error));
    return false;
  }
}

Deno.test("FAULTS 40, 41: a flipped bit in a table is found, and never leads to a wrong answer", () => {
  const { world, meta, open } = makeTable(some);
  const path = tablePath(DIRECTORY, 1);
  const expected = some.map(({ record }) => record);
  for (let position = 0; position < meta.sizeBytes; position++) {
    const bit = position % 8;
    world.disk.flipBit(path, position, bit);
    const said = saysAll(open());
    said.forEach((answer, i) =>
      assert(answer === "corrupt" || isSame(answer, expected[i]), `byte ${position}, key ${i}`)
    );
    assertEquals(verifies(open()), false, `byte ${position}`);
    world.disk.flipBit(path, position, bit);
  }
  assertEquals(saysAll(open()), expected);
  assertEquals(verifies(open()), true);
});

function isSame(a: Uint8Array | null | undefined, b: Uint8Array | null | undefined): boolean {
  return a instanceof Uint8Array && b instanceof Uint8Array ? compareBytes(a, b) === 0 : a === b;
}

Deno.test("FAULTS 41: a damaged index is rebuilt, a damaged filter is ignored, and both are reported", () => {
  const { world, meta, open, damaged } = makeTable(some);
  const [index, filter] = [...open().frames()];
  world.disk.flipBit(tablePath(DIRECTORY, 1), index!.offset + 30);
  world.disk.flipBit(tablePath(DIRECTORY, 1), filter!.offset + 12);
  const table = open();
  assertEquals(saysAll(table), some.map(({ record }) => record));
  assertEquals(get(table, 3, Uint8Array.of(9)), undefined);
  assertEquals(damaged.toSorted((a, b) => a - b), [filter!.offset, index!.offset]);
  assertEquals(meta.number, 1);
});

Deno.test("FAULTS 41: a rebuilt index finds every key, also if a long key comes before a short one", () => {
  const keys = Array.from({ length: 40 }, (_, n) => [[n], [n, 1], [n, 255]]).flat();
  const entries = keys.map((key, n) => ({
    partition: 3,
    key: Uint8Array.from(key),
    record: new Uint8Array(40 + 7 * n % 60).fill(n),
  }));
  const { world, open, damaged } = makeTable(entries);
  const [index] = [...open().frames()];
  world.disk.flipBit(tablePath(DIRECTORY, 1), index!.offset + 30);
  const table = open();
  for (const { key, record } of entries) assertEquals(get(table, 3, key), record, `${key}`);
  assertEquals(damaged, [index!.offset]);
});

/** Copy bytes from the file of one table over those of another, and return them. */
function copyBytes(
  world: SimulatedWorld,
  from: number,
  fromAt: number,
  to: number,
  toAt: number,
  size: number,
) {
  const { disk } = world.place();
  const bytes = new Uint8Array(size);
  disk.open(tablePath(DIRECTORY, from)).read(bytes, fromAt);
  disk.open(tablePath(DIRECTORY, to), { write: true }).write(bytes, toAt);
  return bytes;
}

/** Finds blocks of the same size in a table, at least two. */
function sameSizeBlocks(table: Table): { readonly offset: number; readonly sizeBytes: number }[] {
  const blocks = [...table.frames()].slice(2);
  const bySize = Map.groupBy(blocks, ({ sizeBytes }) => sizeBytes);
  return [...bySize.values()].find((same) => same.length >= 2)!;
}

Deno.test("FAULTS 42: a block from another place or another table is reported as damaged", () => {
  const { world, open, meta } = makeTable(some);
  const other = makeTable(
    some.map((entry) => ({ ...entry, record: entry.record && entry.record.map(() => 99) })),
    {
      number: 2,
      world,
    },
  );
  const [a, b] = sameSizeBlocks(open());
  const saved = copyBytes(world, 1, b!.offset, 1, b!.offset, b!.sizeBytes);
  copyBytes(world, 1, a!.offset, 1, b!.offset, b!.sizeBytes);
  assert(saysAll(open()).includes("corrupt"), "a block of the same table");
  assertEquals(verifies(open()), false);

  // With a checksum for its new offset, the copied block passes. So only the offset in the checksum had revealed the
  // copy.
  const moved = copyBytes(world, 1, a!.offset, 1, b!.offset, b!.sizeBytes);
  sealFrame(moved, meta.seed, b!.offset);
  const { disk } = world.place();
  disk.open(tablePath(DIRECTORY, 1), { write: true }).write(moved, b!.offset);
  assertEquals(verifies(open()), true);

  disk.open(tablePath(DIRECTORY, 1), { write: true }).write(saved, b!.offset);
  assertEquals(verifies(open()), true);
  copyBytes(world, 2, a!.offset, 1, a!.offset, a!.sizeBytes);
  assert(saysAll(open()).includes("corrupt"), "the same block of another table");
  assertEquals(verifies(open()), false);
  assertEquals(verifies(other.open()), true);
});

Deno.test("FAULTS 42: if a table has the footer of another table, it is read without a footer, and no key seems missing", () => {
  const { world, open, meta } = makeTable(some);
  const before = saysAll(open());
  const blocks = [...open().frames()].slice(2).map(({ offset }) => offset);
  // The other table has only the first blocks of this one. So its footer says that this table ends after these blocks.
  const beginnings = some.map((_, i) => makeTable(some.slice(0, i + 1), { number: i + 2, world }));
  const other = beginnings.find((made) => blocks.includes([...made.open().frames()][1]!.offset))!;
  copyBytes(world, other.meta.number, other.meta.sizeBytes - 64, 1, meta.sizeBytes - 64, 64);
  assertEquals([saysAll(open()), open().isFooterWhole()], [before, false]);
});

Deno.test("FAULTS 37: a read that fails is reported, and a read that returns damaged bytes is repeated", () => {
  const { world, open } = makeTable(some);
  world.faults.readErrorRate = 1;
  for (const { partition, key } of some) {
    let code = "";
    try {
      get(open(), partition, key);
    } catch (error) {
      code = error instanceof EngineError ? error.code : String(error);
    }
    assertEquals(code, "io");
  }
  world.faults.readErrorRate = 0;
  world.disk.faults.bitFlipRate = 0.2;
  world.disk.faults.misdirectedReadRate = 0.1;
  let corrupt = 0;
  for (let round = 0; round < 20; round++) {
    saysAll(open()).forEach((answer, i) => {
      if (answer === "corrupt") corrupt++;
      else assertEquals(answer, some[i]!.record);
    });
  }
  // Each read is tried four times, so about one in a hundred fails for good.
  assert(corrupt < 20 * some.length / 20, `${corrupt} reads failed`);
});
