import * as fc from "fast-check";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { LevelSizes } from "./levels.ts";
import { DEFAULTS } from "./options.ts";
import { type CompactionJob, jobTables, pickDown, pickFully, pickJob } from "./pick.ts";
import { firstEdit, LEVELS, LsmVersion, type TableMeta, type VersionChanges } from "./version.ts";

const SETTINGS = { ...DEFAULTS, levelBytes: 1000, level0Tables: 3 };

/** Describes a table with the keys `from` to `to`. Each key is one byte. */
function tableOf(number: number, sequence: number, from: number, to: number, removed = 0): TableMeta {
  const contents = [{ partition: 0, entries: to - from + 1, removed, sizeBytes: 100 }];
  const key = (n: number) => Uint8Array.of(0, 0, n);
  return { number, sizeBytes: 100, seed: 0, sequence, first: key(from), last: key(to), contents };
}

class Store {
  version = new LsmVersion(firstEdit({ serial: 1, bytes: new Uint8Array(16) }), null);
  sizes: LevelSizes;
  #number = 0;

  constructor(levelBytes = SETTINGS.levelBytes) {
    this.sizes = new LevelSizes(this.version, { ...SETTINGS, levelBytes });
  }

  edit(changes: VersionChanges): void {
    this.version = this.version.after(changes);
    this.sizes = new LevelSizes(this.version, this.sizes.settings, this.sizes);
  }

  flush(from: number, to: number, removed: number): void {
    const table = tableOf(++this.#number, this.#number, from, to, removed);
    this.edit({ added: [{ level: 0, table }] });
  }

  /** Compact the tables of a job. Each new table has at most ten keys, except in level 0. */
  do(job: CompactionJob): void {
    const inputs = jobTables(job);
    const removed = inputs.map(({ number }) => number);
    if (job.isMove) return this.edit({ removed, added: inputs.map((table) => ({ level: job.into, table })) });
    const keys = [
      ...new Set(
        inputs.flatMap(({ first, last }) =>
          Array.from({ length: last[2]! - first[2]! + 1 }, (_, i) => first[2]! + i)
        ),
      ),
    ].sort((a, b) => a - b);
    const sequence = Math.max(...inputs.map((table) => table.sequence));
    const added = [];
    const keysOfTable = job.into === 0 ? Infinity : 10;
    for (let i = 0; i < keys.length; i += keysOfTable) {
      const chunk = keys.slice(i, i + keysOfTable);
      added.push({ level: job.into, table: tableOf(++this.#number, sequence, chunk[0]!, chunk.at(-1)!) });
    }
    this.edit({ removed, added });
  }
}

/** Check a job: no entry may get into a level above a younger entry of the same key. */
function check(version: LsmVersion, { level, tables, below, into, isMove }: CompactionJob): void {
  const numbers = (tables: readonly TableMeta[]) => tables.map(({ number }) => number);
  for (const table of tables) assert(version.levels[level]!.includes(table));
  for (const table of [...tables, ...below]) assert(!version.damaged.has(table.number), "a damaged table");
  if (into === 0) return assertEquals(numbers(tables), numbers(version.levels[0]!.slice(0, tables.length)));
  if (level === 0) {
    const oldest = version.levels[0]!.slice(-tables.length);
    assertEquals(numbers(tables), numbers(oldest), "the oldest tables of level 0 are merged first");
  }
  if (into === level) return assertEquals(into, deepestOf(version));
  const first = Math.min(...tables.map((table) => table.first[2]!));
  const last = Math.max(...tables.map((table) => table.last[2]!));
  const overlapping = version.levels.slice(level + 1, into + 1).flat().filter((table) =>
    table.first[2]! <= last && table.last[2]! >= first
  );
  assertEquals(numbers(below), numbers(overlapping));
  assert(!isMove || tables.length === 1 && below.length === 0 && into < SETTINGS.compressFrom);
}

function deepestOf(version: LsmVersion): number {
  return Math.max(1, version.levels.findLastIndex((tables) => tables.length > 0));
}

function assertSorted(version: LsmVersion): void {
  for (let level = 1; level < LEVELS; level++) {
    const tables = version.levels[level]!;
    tables.forEach((table, i) =>
      assert(i === 0 || tables[i - 1]!.last[2]! < table.first[2]!, `level ${level} overlaps`)
    );
  }
}

const flushes = fc.array(
  fc.record({
    from: fc.nat(200),
    length: fc.nat(50),
    removed: fc.nat(3),
    damage: fc.option(fc.nat(30), { freq: 8 }),
  }),
  { maxLength: 40, size: "max" },
);

Deno.test("compaction: a newer version of a key never ends up in a deeper level than an older version, and compaction terminates", async () => {
  await fc.assert(fc.property(flushes, fc.constantFrom(10, 100, 1000), (flushes, levelBytes) => {
    const store = new Store(levelBytes);
    const lastKeys: Uint8Array[] = Array.from({ length: LEVELS }, () => new Uint8Array(0));
    for (const { from, length, removed, damage } of flushes) {
      store.flush(from, Math.min(255, from + length), removed);
      if (damage !== null && store.version.has(damage)) store.edit({ damaged: [damage] });
      const pushed = [...store.version.tables()][length];
      for (let jobs = 0;; jobs++) {
        const job = (pushed && pickDown(store.sizes, pushed, 0, Infinity)) ?? pickJob(store.sizes, lastKeys);
        if (job === null) break;
        assert(jobs < 200, "it does not end");
        check(store.version, job);
        store.do(job);
        if (job.level > 0) lastKeys[job.level] = job.tables.at(-1)!.last;
        assertSorted(store.version);
      }
      const { damaged } = store.version;
      const behind = store.version.levels[0]!.findIndex(({ number }) => damaged.has(number));
      const young = behind < 0 ? store.version.levels[0]!.length : behind;
      // All tables of this test have the same size, so a merged table is merged again with the next ones.
      assert(young < SETTINGS.level0Tables, `${young} tables of level 0 could be one`);
      if (damaged.size > 0) continue;
      assertEquals(store.sizes.debtBytes, 0);
      assert(store.version.levels[0]!.length < SETTINGS.level0Tables);
      assert(store.version.levelBytes(1) <= levelBytes);
    }
  }));
});

Deno.test("FAULTS 40: while a damaged table blocks compaction, level 0 keeps few tables, and its data is not rewritten too often", () => {
  const store = new Store();
  store.flush(0, 9, 0);
  store.edit({ damaged: [1] });
  let writtenBytes = 0;
  let peak = 0;
  const flushes = 1000;
  for (let number = 2; number < flushes + 2; number++) {
    const table = { ...tableOf(number, number, 0, 9), number: 2 * number };
    store.edit({ added: [{ level: 0, table }] });
    const job = pickJob(store.sizes, []);
    if (job !== null) {
      check(store.version, job);
      const sizeBytes = job.tables.reduce((sum, table) => sum + table.sizeBytes, 0);
      writtenBytes += sizeBytes;
      const merged = { ...job.tables[0]!, number: 2 * number + 1, sizeBytes };
      store.edit({
        removed: jobTables(job).map(({ number }) => number),
        added: [{ level: 0, table: merged }],
      });
    }
    peak = Math.max(peak, store.version.levels[0]!.length);
  }
  assert(writtenBytes < 100 * flushes * Math.log2(flushes), `${writtenBytes} bytes for ${100 * flushes}`);
  assert(peak < SETTINGS.level0Tables + Math.log2(flushes), `${peak} tables`);
});

Deno.test("compaction: a full compaction puts all data into one level, and drops the records of removals", async () => {
  await fc.assert(fc.property(flushes, (flushes) => {
    const store = new Store();
    for (const { from, length, removed, damage } of flushes) {
      store.flush(from, Math.min(255, from + length), removed);
      if (damage !== null && store.version.has(damage)) store.edit({ damaged: [damage] });
    }
    for (let jobs = 0;; jobs++) {
      const job = pickFully(store.sizes, 1000);
      if (job === null) break;
      assert(jobs < 400, "it does not end");
      check(store.version, job);
      store.do(job);
      assertSorted(store.version);
    }
    if (store.version.damaged.size > 0) return;
    assertEquals(
      store.version.levels.filter((tables) => tables.length > 0).length,
      flushes.length > 0 ? 1 : 0,
    );
    for (const { contents } of store.version.tables()) assertEquals(contents[0]!.removed, 0);
  }));
});

Deno.test("compaction: the tables of a level are compacted one after the other, and none is left out", () => {
  const store = new Store();
  for (let n = 0; n < 20; n++) {
    store.edit({ added: [{ level: 1, table: tableOf(n + 1, 1, 10 * n, 10 * n + 9) }] });
  }
  const lastKeys: Uint8Array[] = Array.from({ length: LEVELS }, () => new Uint8Array(0));
  const went: number[] = [];
  for (
    let job = pickJob(store.sizes, lastKeys);
    job;
    job = pickJob(store.sizes, lastKeys)
  ) {
    lastKeys[1] = job.tables[0]!.last;
    went.push(job.tables[0]!.number);
    store.do(job);
    store.edit({
      added: [{ level: 1, table: tableOf(1000 + went.length, 2, 201 + went.length, 201 + went.length) }],
    });
    if (went.length === 30) break;
  }
  assertEquals(went.slice(0, 20), Array.from({ length: 20 }, (_, n) => n + 1));
});
