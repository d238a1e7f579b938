import { compareBytes, encodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import { type Engine, EngineError, type ScanOptions, type ScanPage } from "../../storage/engine/engine.ts";
import { assert, assertEquals, fail } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { type Cut, encodeDigest } from "../dynamo/merkle/digest.ts";
import { isCut } from "../dynamo/merkle/hash_tree.ts";
import { objectOf, TestSide } from "../repair/testing/side.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { PAGE_ENTRIES } from "../messages/store_protocol.ts";
import { LocalRecords } from "./local_records.ts";
import { Records } from "./records.ts";
import { Trees } from "./trees.ts";

const EMPTY = encodeDigest({ keys: 0, low: 0, high: 0 });
const [LEFT, KEPT] = [3, 4];
const ALL = { partition: LEFT, epoch: 1, after: null, upTo: null };
const [OBJECT, OTHER] = [objectOf(1, 1), objectOf(2, 1)];

/** This many keys, in ascending order. */
function keysOf(count: number): Uint8Array[] {
  return Array.from({ length: count }, (_, n) => encodeUtf8(`${n}`.padStart(4, "0")));
}

/** An engine that holds {@link OBJECT} under these keys of each partition. */
async function engineOf(held: Readonly<Record<number, readonly Uint8Array[]>>): Promise<Engine> {
  const { engine } = await TestSide.open();
  for (const [partition, keys] of Object.entries(held)) {
    await engine.write(keys.map((key) => ({ partition: Number(partition), key, record: OBJECT })));
  }
  return engine;
}

/** The hash trees of the records in an engine. `told` counts the calls to the store. */
function treesOver(engine: Engine) {
  const { environment: { clock, log }, lines } = fake();
  const records = new Records(engine, log, clock);
  const told = { wakes: 0, met: 0 };
  const trees = new Trees({
    records,
    wake: () => void told.wakes++,
    local: new LocalRecords(records),
    onMet: (_, entries) => (told.met += entries.length, true),
  });
  return { trees, records, lines, told };
}

/** Rebuild until nothing is left to do. */
function rebuildAll(trees: Trees): void {
  for (let slices = 0; slices < 100; slices++) if (trees.rebuildSlice() !== "more") return;
  fail("the tree rebuild never ends");
}

async function twoPartitions(): Promise<TestSide> {
  const side = await TestSide.open();
  for (const partition of [LEFT, KEPT]) side.write(partition, encodeUtf8("key"), objectOf(1, 1));
  return side;
}

Deno.test("trees: when a partition is dropped, so is its hash tree, which starts empty if the partition comes back", async () => {
  const side = await twoPartitions();
  const { trees } = side;
  const before = trees.root(LEFT);
  void side.engine.dropPartition(LEFT);
  trees.rebuild(LEFT);
  assertEquals([trees.root(LEFT), trees.root(KEPT)], [EMPTY, before]);
  assertEquals([trees.rebuildSlice(), trees.describe().leaves], ["done", 1]);
  side.write(LEFT, encodeUtf8("key"), objectOf(1, 1));
  assertEquals([trees.root(LEFT), trees.describe().wrong], [before, 0]);
});

Deno.test("trees: if a partition could not be dropped, its hash tree is built again", async () => {
  const { trees } = await twoPartitions();
  const before = trees.root(LEFT);
  trees.rebuild(LEFT);
  assertEquals(trees.root(LEFT), null);
  rebuildAll(trees);
  assertEquals([trees.root(LEFT), trees.describe().wrong], [before, 0]);
});

Deno.test("trees: a hash tree stays correct if a faulty read misses a record, and the record is replaced later (simulator seed 989001934)", async () => {
  const { engine } = await twoPartitions();
  const [lost, other] = ["key", "other"].map(encodeUtf8) as [Uint8Array, Uint8Array];
  void engine.write([{ partition: LEFT, key: other, record: objectOf(1, 2) }]);
  const scan = engine.scan.bind(engine);
  engine.scan = (options) => {
    const page = scan(options);
    if (options.partition !== LEFT) return page;
    options.onDamaged!(new EngineError("corrupt", "a bad read"));
    return { ...page, entries: page.entries.filter(({ key }) => !equalBytes(key, lost)) };
  };
  const side = await TestSide.open(engine);
  rebuildAll(side.trees);
  engine.scan = scan;
  const sound = await TestSide.open();
  for (const [counter, key] of [[1, lost], [2, other]] as const) sound.write(LEFT, key, objectOf(1, counter));
  for (const eachSide of [side, sound]) eachSide.write(LEFT, lost, objectOf(2, 1));
  rebuildAll(side.trees);
  assertEquals([side.trees.root(LEFT), side.trees.describe().wrong], [sound.trees.root(LEFT), 0]);
});

Deno.test("trees: a hash tree that is updated with every write equals a tree that is built from the store", async () => {
  const kept = await TestSide.open();
  const keys = keysOf(300);
  for (const partition of [LEFT, KEPT]) for (const key of keys) kept.write(partition, key, OBJECT);
  kept.write(LEFT, keys[0]!, OTHER);
  void kept.trees.write([{ partition: LEFT, key: keys[1]!, before: OBJECT, record: null }]);
  const rootsOf = (trees: Trees) => [LEFT, KEPT].map((partition) => trees.root(partition));
  const roots = rootsOf(kept.trees);
  rebuildAll(kept.trees);

  const { trees, told } = treesOver(kept.engine);
  assertEquals(trees.describe(), { unknown: 2, unreadKeys: 599, leaves: 2, wrong: 0 });
  rebuildAll(trees);
  assertEquals(rootsOf(trees), roots);
  assertEquals(trees.describe(), kept.trees.describe());
  assertEquals(told, { wakes: 1, met: 599 });
});

Deno.test("trees: the hash trees of small partitions do not wait until the tree of a large one is built", async () => {
  const { trees, told } = treesOver(await engineOf({ [LEFT]: keysOf(300), [KEPT]: keysOf(1) }));
  const isKnown = () => [LEFT, KEPT].map((partition) => trees.root(partition) !== null);
  assertEquals(
    [trees.rebuildSlice(), trees.rebuildSlice(), isKnown()],
    ["more", "more", [
      false,
      true,
    ]],
  );
  assertEquals([trees.rebuildSlice(), isKnown()], ["done", [true, true]]);
  assertEquals([told.wakes, treesOver(await engineOf({})).told.wakes], [1, 0]);
});

Deno.test("trees: after a key's hash is invalidated, the partition's hash is unknown until a rescan", async () => {
  const { trees, told } = treesOver(await engineOf({ [LEFT]: keysOf(2) }));
  rebuildAll(trees);
  const before = trees.root(LEFT);
  for (const key of keysOf(2)) trees.markDirty(LEFT, key);
  assertEquals([trees.root(LEFT), told.wakes], [null, 2]);
  rebuildAll(trees);
  assertEquals([trees.root(LEFT), trees.describe().wrong], [before, 0]);
});

Deno.test("trees: the hash tree of an empty partition is known without reading the store", async () => {
  const engine = await engineOf({ [LEFT]: keysOf(2) });
  const { trees } = treesOver(engine);
  void engine.dropPartition(LEFT);
  trees.rebuild(LEFT);
  assertEquals([trees.root(LEFT), trees.rebuildSlice()], [EMPTY, "done"]);
});

Deno.test("trees: while the disk cannot be read, requests get no answer, and the hash trees are built later", async () => {
  const engine = await engineOf({ [LEFT]: keysOf(2) });
  const { trees, records, lines } = treesOver(engine);
  const answers = () => {
    const [keys, objects] = [trees.keys(ALL), trees.objects(LEFT, keysOf(2), 0)];
    return [trees.rebuildSlice(), keys.ok, objects.ok];
  };
  const { get, scan } = engine;
  const refuse = () => {
    throw new EngineError("io", "the disk says no");
  };
  Object.assign(engine, { get: refuse, scan: refuse });
  assertEquals(answers(), ["failed", false, false]);
  assert(lines.some((line) => line.startsWith("warn a hash tree cannot be built now")));
  Object.assign(engine, { get, scan });
  records.isClosed = true;
  assertEquals(answers(), ["failed", false, false]);
  records.isClosed = false;
  assertEquals(answers(), ["done", true, true]);
});

Deno.test("trees: a partition that the disk cannot read does not keep the others from getting their hash trees", async () => {
  const engine = await engineOf({ [LEFT]: keysOf(2), [KEPT]: keysOf(2) });
  const { trees } = treesOver(engine);
  const scan = engine.scan.bind(engine);
  engine.scan = (options) => {
    if (options.partition === LEFT) throw new EngineError("io", "a bad sector");
    return scan(options);
  };
  assertEquals([trees.rebuildSlice(), trees.rebuildSlice()], ["failed", "more"]);
  assertEquals([LEFT, KEPT].map((partition) => trees.root(partition) !== null), [false, true]);
});

Deno.test("trees: the keys of a range are listed page by page, exactly up to its end", async () => {
  const keys = keysOf(300);
  const { trees } = treesOver(await engineOf({ [LEFT]: keys }));
  rebuildAll(trees);
  const pagesUpTo = (upTo: Cut) => {
    const sizes: number[] = [];
    for (let after: Cut = null; sizes.length < 9;) {
      const page = trees.keys({ ...ALL, after, upTo });
      const key = keys[sizes.reduce((sum, size) => sum + size, 0)]!;
      assertEquals(page.keys[0], { key, hash: encodeHash(objectHash(key, OBJECT)) });
      sizes.push(page.keys.length);
      if (page.next === null) break;
      after = page.next;
    }
    return sizes;
  };
  assertEquals([pagesUpTo(null), pagesUpTo(keys[10]!)], [[300], [11]]);
  const sizes = pagesUpTo(keys[200]!);
  assertEquals([sizes.length > 1, sizes.reduce((sum, size) => sum + size)], [true, 201]);
  assertEquals(pagesUpTo(keys[sizes[0]! - 1]!), [sizes[0]]);
  const short = trees.keys({ ...ALL, after: keys[4]!, limit: 2 });
  assertEquals([short.keys.map(({ key }) => key), short.next], [keys.slice(5, 7), keys[6]]);
  assertEquals(trees.describe().wrong, 0);
});

Deno.test("hash trees: a page of keys of the maximum size is cut at a leaf boundary; a request for fewer keys gets exactly that many", async () => {
  const keys = keysOf(PAGE_ENTRIES + 100);
  const { trees } = treesOver(await engineOf({ [LEFT]: keys }));
  rebuildAll(trees);
  const full = trees.keys(ALL);
  assertEquals(full.next, keys.slice(0, PAGE_ENTRIES).findLast((key) => isCut(key)));
  const limit = full.keys.length + 1;
  assert(limit < PAGE_ENTRIES);
  assertEquals((trees.keys({ ...ALL, limit })).keys.length, limit);
});

Deno.test("trees: objects are sent in pages of 512 KiB, and missing or damaged ones are left out", async () => {
  const overhead = objectOf(1, 1, "x".repeat(100_000)).length - 100_000;
  const quarter = objectOf(1, 1, "x".repeat(128 * 1024 - overhead));
  const engine = await engineOf({});
  const [damaged, missing, ...keys] = keysOf(7);
  await engine.write([{ partition: LEFT, key: damaged!, record: Uint8Array.of(1) }]);
  for (const key of keys) await engine.write([{ partition: LEFT, key, record: quarter }]);
  const { trees } = treesOver(engine);
  const page = trees.objects(LEFT, keys, 7);
  const entries = keys.slice(0, 4).map((key) => ({ key, object: quarter }));
  assertEquals(page, { ok: true, entries, done: 4, gcRound: 7 });
  const rest = trees.objects(LEFT, [damaged!, missing!, keys[4]!], 7);
  assertEquals([rest.entries.length, rest.done], [1, 3]);
});

Deno.test("trees: a write that did not update its hash tree is detected, counted as a bug, and corrected", async () => {
  const keys = keysOf(300);
  const [first, second] = keys.filter((key) => !isCut(key)) as [Uint8Array, Uint8Array];
  const engine = await engineOf({ [LEFT]: [first, second] });
  const { trees } = treesOver(engine);
  rebuildAll(trees);
  void engine.write([{ partition: LEFT, key: first, record: OTHER }]);
  trees.keys(ALL); // detects the write, because it compares the keys with the tree
  const corrected = treesOver(engine);
  rebuildAll(corrected.trees);
  assertEquals([trees.root(LEFT), trees.describe().wrong], [corrected.trees.root(LEFT), 1]);
  void engine.write([{ partition: LEFT, key: second, record: OTHER }]);
  for (const key of keys.filter((key) => key !== first && key !== second).sort(compareBytes).reverse()) {
    void trees.write([{ partition: LEFT, key, before: null, record: OBJECT }]);
  }
  rebuildAll(trees); // the tree rebuild that divides the leaf detects the write
  const sound = treesOver(engine);
  rebuildAll(sound.trees);
  assertEquals([trees.root(LEFT), trees.describe().wrong], [sound.trees.root(LEFT), 2]);
});

Deno.test("trees: a record that a scan cannot read is reported as damage, not as a hash tree bug", async () => {
  const engine = await engineOf({ [LEFT]: keysOf(2) });
  const { trees, records } = treesOver(engine);
  rebuildAll(trees);
  const before = trees.root(LEFT);
  const { scan } = engine;
  const scanBadly = (options: ScanOptions) => {
    const page = scan.call(engine, options) as ScanPage;
    options.onDamaged!(new EngineError("corrupt", "a bad read"));
    return { ...page, entries: page.entries.slice(1) };
  };
  Object.assign(engine, { scan: scanBadly });
  const page = trees.keys(ALL);
  assertEquals([page.isDamaged, page.keys.length, records.alarms], [true, 1, 1]);
  rebuildAll(trees);
  Object.assign(engine, { scan });
  assertEquals((trees.keys(ALL)).isDamaged, false);
  rebuildAll(trees);
  assertEquals([trees.root(LEFT), trees.describe().wrong], [before, 0]);

  void engine.dropPartition(LEFT);
  trees.rebuild(LEFT);
  void trees.write([{ partition: LEFT, key: encodeUtf8("key"), before: null, record: OBJECT }]);
  void trees.write([{ partition: LEFT, key: encodeUtf8("key"), before: OBJECT, record: OTHER }]);
  assert(trees.root(LEFT) !== null, "the damaged record was dropped with the partition");
});

Deno.test("trees: a hash tree is completed despite any number of damaged records", async () => {
  const keys = keysOf(601);
  const engine = await engineOf({ [LEFT]: keys.splice(-1) });
  await engine.write(keys.map((key) => ({ partition: LEFT, key, record: Uint8Array.of(1) })));
  const { trees, told } = treesOver(engine);
  rebuildAll(trees);
  assertEquals([told.met, (trees.keys(ALL)).isDamaged], [1, true]);
});

Deno.test("trees: if a listing finds keys that the hash tree has not counted, the tree is corrected in the background", async () => {
  const engine = await engineOf({});
  const { trees, told } = treesOver(engine);
  for (const key of keysOf(5)) void engine.write([{ partition: LEFT, key, record: OBJECT }]);
  trees.keys(ALL); // reads only one key, because the tree is empty
  assertEquals([trees.root(LEFT), told.wakes], [null, 1]);
  rebuildAll(trees);
  const sound = treesOver(engine);
  rebuildAll(sound.trees);
  assertEquals(trees.root(LEFT), sound.trees.root(LEFT));
});

Deno.test("trees: a list of keys includes each key's object only if the request sets `withObjects`", async () => {
  const { trees } = treesOver(await engineOf({ [LEFT]: keysOf(2) }));
  rebuildAll(trees);
  const objectsOf = (withObjects: boolean) =>
    (trees.keys({ ...ALL, withObjects })).keys.map(({ object }) => object);
  assertEquals([objectsOf(true), objectsOf(false)], [[OBJECT, OBJECT], [undefined, undefined]]);
});
