import { EngineError } from "../../storage/engine/engine.ts";
import { isTermKey, termKeyOf } from "../dynamo/object/stored_key.ts";
import { TestSide } from "../repair/testing/side.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { CommitGroups } from "./commit_groups.ts";
import { type MergeIntoStore, Merger, UNSYNCED_BYTES } from "./merger.ts";
import { Records } from "./records.ts";
import { KEY, objectOf, settled, type StoreStage, storeStage } from "./testing/store_stage.ts";

const LOSSY = { others: ["b0".repeat(16), "c0".repeat(16)], lossy: true };
const ASK = { timeoutMs: 1_000 };
const OBJECTS = { partition: 0, epoch: 1, entries: [{ key: KEY, object: objectOf("v") }], gcRound: 0 };

Deno.test("backfill: if the engine is too busy to store fetched data, the store says so for a moment, and a later retry succeeds", async () => {
  const stage = await storeStage(LOSSY);
  const { store } = stage;
  stage.fail(new EngineError("overloaded", "busy"), () => Promise.resolve());
  assertEquals(await store.ask("treeMerge", OBJECTS, ASK), "busy");
  stage.fail(null, () => Promise.resolve());
  assertEquals(await store.ask("treeMerge", { ...OBJECTS, entries: [] }, ASK), "busy");
  await stage.advance(100);
  assertEquals(await store.ask("treeMerge", OBJECTS, ASK), "taken");
  const found = await store.ask("inspect", { partition: 0, key: KEY }, ASK);
  assert("object" in found);
  assertEquals(found.object, OBJECTS.entries[0]!.object);
  await stage.stop();
});

Deno.test("backfill: a fetched batch is refused while too many bytes of earlier ones wait for a sync; reads are not blocked", async () => {
  const stage = await storeStage(LOSSY);
  const { store } = stage;
  const slow = Promise.withResolvers<void>();
  stage.fail(null, () => slow.promise);
  for (const name of ["a", "b"]) {
    const entries = [{ key: encodeUtf8(name), object: objectOf("v".repeat(UNSYNCED_BYTES / 2)) }];
    assertEquals(await store.ask("treeMerge", { ...OBJECTS, entries }, ASK), "taken");
  }
  assertEquals(await store.ask("treeMerge", OBJECTS, ASK), "busy");
  await stage.read(stage.now() + 1, 1);
  assertEquals(stage.heard, ["1 read incomplete"]);
  slow.resolve();
  await settled();
  assertEquals(await store.ask("treeMerge", OBJECTS, ASK), "taken");
  await stage.stop();
});

Deno.test("backfill: restoring a lost partition starts over after a restart, a missed ring update or new disk damage", async () => {
  const events = {
    crash: (stage: StoreStage) => stage.crash(),
    ring: (stage: StoreStage) => stage.ring(3), // ring 2 is missed, and could have changed the owners
    damage: async (stage: StoreStage) => {
      await stage.engine().write([{ partition: 0, key: KEY, record: Uint8Array.of(1) }]);
      await stage.write(objectOf("v"), 0);
    },
  };
  for (const [what, happen] of Object.entries(events)) {
    const stage = await storeStage(LOSSY);
    const { store } = stage;
    const { losses: before } = await store.ask("listIncomplete", {}, ASK);
    assertEquals(before.map(({ partition }) => partition), [0, 1, 2, 3]);
    await happen(stage);
    store.tell("backfilled", before[0]!);
    await settled();
    const { losses: after } = await store.ask("listIncomplete", {}, ASK);
    assertEquals(after.length, 4, what);
    for (const loss of after) store.tell("backfilled", loss);
    await settled();
    assertEquals((await store.ask("listIncomplete", {}, ASK)).losses, [], what);
    assertEquals(stage.completions(), 1);
    await stage.stop();
  }
});

Deno.test("backfill: a node with an older ring is sent no data (simulator seed 843094288)", async () => {
  const stage = await storeStage({ others: LOSSY.others });
  await stage.write(objectOf("v"), 0);
  await stage.ring(3);
  const given = async (epoch: number) => {
    const { ok, entries } = await stage.store.ask("treeObjects", { partition: 0, epoch, keys: [KEY] }, ASK);
    return ok && entries.length === 1;
  };
  assertEquals([await given(2), await given(3), await given(4)], [false, true, true]);
  await stage.stop();
});

Deno.test("backfill: small partitions that travel in bulk are neither sent to nor merged from a node with an older ring", async () => {
  const stage = await storeStage({ others: LOSSY.others });
  await stage.ring(3);
  const { entries } = OBJECTS;
  const merge = (epoch: number) => stage.store.ask("mergeSmall", { epoch, entries, gcRound: 0 }, ASK);
  const read = async (epoch: number) =>
    (await stage.store.ask("readSmall", { epoch, partitions: [0, 1, 2, 3] }, ASK)).entries;
  assertEquals([await merge(2), await read(3)], ["refused", []]);
  assertEquals([await merge(3), await read(3), await read(2)], ["taken", entries, []]);
  await stage.stop();
});

Deno.test("backfill: if the same ring arrives twice, the fetching of lost data does not start again", async () => {
  const stage = await storeStage(LOSSY);
  const before = await stage.store.ask("listIncomplete", {}, ASK);
  await stage.ring(1);
  assertEquals((await stage.store.ask("listIncomplete", {}, ASK)).losses, before.losses);
  await stage.stop();
});

Deno.test("backfill: a partition counts as complete only when the fetched data is durable", async () => {
  let sync = Promise.withResolvers<void>();
  const stage = await storeStage({ ...LOSSY, engine: { sync: () => sync.promise } });
  const { store } = stage;
  const backfill = async () => {
    store.tell("backfilled", (await store.ask("listIncomplete", {}, ASK)).losses[0]!);
    await settled();
    return (await store.ask("describe", {}, ASK)).incomplete;
  };
  assertEquals(await backfill(), 4);
  sync.reject(new EngineError("io", "the disk says no"));
  await settled();
  assert(stage.lines.some((line) => line.includes("a backfilled partition is not durable yet")));
  sync = Promise.withResolvers();
  assertEquals(await backfill(), 4);
  sync.resolve();
  await settled();
  assertEquals((await store.ask("describe", {}, ASK)).incomplete, 3);
  await stage.stop();
});

/** Three keys, each with an object. */
const THREE = ["a", "b", "c"].map((name) => ({ key: encodeUtf8(name), object: objectOf(name) }));

Deno.test("backfill: fetched objects are merged in order until one fails, and only distinct new keys share a write", async () => {
  const merge = async (
    given: { mergeOne?: MergeIntoStore; isAhead?: boolean; isFull?: boolean } = {},
    entries = THREE,
    wanted = 9,
  ) => {
    const { engine } = await TestSide.open();
    const { environment: { clock, log } } = fake();
    const groups = new CommitGroups(engine, log, () => {}, () => {});
    const records = new Records(engine, log, clock);
    const store = Object.assign(records, { groups, renewIfAhead: () => given.isAhead === true });
    const stored: string[] = [];
    const mergeOne = given.mergeOne ??
      (({ key }) => stored.push(isTermKey(key) ? "term" : `(${decodeUtf8(key)})`) > 0);
    const merger = new Merger({ now: () => 0 }, store, mergeOne, (partition, objects) => {
      if (given.isFull) return false;
      void engine.write(objects.map(({ body }) => ({ partition, key: body.key, record: body.object })));
      return stored.push(objects.map(({ body }) => decodeUtf8(body.key)).join("")) > 0;
    });
    return [await merger.merge(0, entries, () => wanted-- > 0), stored.join(" ")];
  };
  assertEquals(await merge(), ["taken", "abc"]);
  assertEquals(await merge({}, THREE, 2), ["refused", "ab"]);
  const damaged = { key: KEY, object: Uint8Array.of(1) };
  assertEquals(await merge({}, [THREE[0]!, damaged, THREE[1]!]), ["refused", "a"]);
  assertEquals(await merge({ isAhead: true }), ["refused", ""]);
  const repeated = [0, 1, 1, 2].map((at) => THREE[at]!);
  assertEquals(await merge({}, repeated), ["taken", "ab (b) c"]);
  assertEquals(await merge({ mergeOne: () => Promise.resolve(false) }, repeated), ["refused", "ab"]);
  const withTerm = THREE.toSpliced(1, 0, { key: termKeyOf(0).slice(), object: objectOf("t") });
  assertEquals(await merge({}, withTerm), ["taken", "a term bc"]);
  for (const entries of [THREE, repeated, withTerm]) {
    assertEquals(await merge({ isFull: true }, entries), ["refused", ""]);
  }
});
