import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { TestSide } from "../repair/testing/side.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { createVersion, type StoredObject } from "../dynamo/object/object.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { hasLateMark, withLateMark } from "../dynamo/object/late_mark.ts";
import type { Records } from "./records.ts";
import { indexOver } from "./testing/saved_index.ts";
import { Remover, type RemoverParts } from "./remover.ts";
import { objectOf, settled } from "./testing/store_stage.ts";
import { schema, SchemaError } from "../../storage/util/schema.ts";
import { REMOVAL_MESSAGES, removalOf } from "../messages/removal_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";

const HERE = { partition: 0, epoch: 1 };
const ALL = { partition: 0, after: null, upTo: null };
const [TOMBSTONE, NEWER] = [tombstoneOf(1), tombstoneOf(2)];
const GARBAGE = encodeUtf8("not an object");

function tombstoneOf(counter: number): EncodedObject {
  const dot = { writerId: "0d".repeat(16), counter };
  const write = { context: [], value: null, crc32c: 0, requestId: "0e".repeat(16), wallMs: 1, dot };
  const created = createVersion(null, write);
  assert(created.ok);
  return encodeObject(created.object);
}

/** A key, and the hash of {@link TOMBSTONE} under this key. */
function removableOf(name: string) {
  const key = encodeUtf8(name);
  return { key, hash: encodeHash(objectHash(key, TOMBSTONE)) };
}

/** Open a remover whose engine holds these records. `told` collects its calls to the store. */
async function open(
  held: Readonly<Record<string, EncodedObject>>,
  more: Partial<RemoverParts["partitions"] & RemoverParts["damage"]> = {},
) {
  const { engine } = await TestSide.open();
  const { records, removable, trees } = indexOver(engine);
  for (const [name, record] of Object.entries(held)) {
    await records.write([{ partition: 0, key: encodeUtf8(name), record, before: null }]);
  }
  const told: string[] = [];
  const inner = new Remover({
    records,
    dots: { renew: () => void told.push("new writer id") },
    removable,
    partitions: {
      positionIn: () => 0,
      mayCollect: () => true,
      ...more,
    },
    damage: {
      onDamaged: (partition) => Promise.resolve(told.push(`partition ${partition} is damaged`) > 0),
      beforeDiscard: () => Promise.resolve(true),
      ...more,
    },
  });
  const remover = {
    inner,
    keys: () => (inner.list(ALL))!.keys,
    hashes: async (...asked: Parameters<Remover["hashes"]>) => (await inner.hashes(...asked)).reply,
    remove: async (...asked: Parameters<Remover["remove"]>) => (await inner.remove(...asked)).reply,
  };
  return { remover, engine, records, trees, told };
}

Deno.test("tombstone remover: it lists only the partitions whose first owner is this node", async () => {
  const { remover, records } = await open({}, { positionIn: (partition) => partition === 2 ? 1 : 0 });
  const [a, b] = [Uint8Array.of(1), Uint8Array.of(2)];
  for (const partition of [1, 2, 3, 4]) {
    for (const key of [a, b]) await records.write([{ partition, key, record: TOMBSTONE, before: null }]);
  }
  assertEquals(remover.inner.listPartitions(), [1, 3, 4]);
});

Deno.test("tombstone remover: a key whose tombstone was lost is not listed for ever", async () => {
  const { remover, engine } = await open({ a: TOMBSTONE, b: TOMBSTONE });
  await engine.write([{ partition: 0, key: encodeUtf8("a"), record: null }]);
  const [first, second] = [await remover.inner.list(ALL), await remover.inner.list(ALL)];
  assertEquals(first!.keys, [encodeUtf8("b")]);
  assert(second!.readBytes < first!.readBytes, "its item is still read");
});

Deno.test("tombstone remover: only deleted keys get a hash; damaged records are reported", async () => {
  const { remover, told } = await open({ a: TOMBSTONE, b: objectOf("v"), c: GARBAGE, e: TOMBSTONE });
  const hashes = [removableOf("a").hash, null, null, null, removableOf("e").hash];
  assertEquals(await remover.hashes(HERE, ["a", "b", "c", "d", "e"].map(encodeUtf8)), { ok: true, hashes });
  assertEquals(told, ["partition 0 is damaged"]);
});

Deno.test("tombstone remover: if a record is damaged, a request for its hash is answered only after the damage has been recorded", async () => {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const { remover } = await open({ a: GARBAGE }, { onDamaged: () => promise });
  let isTold = false;
  const telling = remover.hashes(HERE, [encodeUtf8("a")]).then(() => isTold = true);
  await settled();
  assertEquals(isTold, false);
  resolve(true);
  assert(await telling);
});

Deno.test("tombstone remover: it returns the hashes of tombstones only if these are durable and the copy is not damaged", async () => {
  type Given = { engine: Engine; records: Records; copy: { mayCollect: boolean } };
  const faults: Readonly<Record<string, (given: Given) => unknown>> = {
    "the disk fails": ({ engine }) =>
      Object.assign(engine, { sync: () => Promise.reject(new EngineError("io", "no")) }),
    "something is lost meanwhile": ({ engine, copy }) =>
      Object.assign(engine, { sync: () => Promise.resolve(copy.mayCollect = false) }),
    "the store is closed": ({ records }) => records.isClosed = true,
  };
  for (const [what, happen] of Object.entries(faults)) {
    const copy = { mayCollect: true };
    const { remover, engine, records } = await open({ a: TOMBSTONE }, { mayCollect: () => copy.mayCollect });
    happen({ engine, records, copy });
    assertEquals(await remover.hashes(HERE, [encodeUtf8("a")]), { ok: false, hashes: [] }, what);
  }
});

Deno.test("tombstone remover: it removes exactly those tombstones that still have the hash on which all owners agreed", async () => {
  const held = { a: TOMBSTONE, b: TOMBSTONE, c: NEWER, d: objectOf("v") };
  const { remover, engine, trees, told } = await open(held);
  const asked = removalOf(HERE, ["a", "a", "b", "c", "d", "e"].map(removableOf));
  assertEquals(await remover.remove(asked), { removed: 2 });
  const isHeld = Object.keys(held).map((name) => engine.get(0, encodeUtf8(name)) !== null);
  assertEquals([isHeld, told], [[false, false, true, true], []]);
  assertEquals([trees.tombstones, remover.inner.collected], [1, 2]);
  Object.assign(engine, { write: () => Promise.resolve(told.push("written")) });
  assertEquals([await remover.remove(asked), told.length], [{ removed: 0 }, 0]);
});

/** An object with one value, after `times` writes by different nodes. */
function overwritten(times: number): StoredObject {
  let object: StoredObject | null = null;
  for (let n = 1; n <= times; n++) {
    const id = `${n}`.padStart(32, "0");
    const [value, dot] = [Uint8Array.of(n), { writerId: id, counter: n }];
    const context = object?.vector ?? [];
    const created = createVersion(object, {
      context,
      value,
      crc32c: crc32c(value),
      requestId: id,
      wallMs: n,
      dot,
    });
    assert(created.ok);
    object = created.object;
  }
  return object!;
}

Deno.test("tombstone remover: it prunes the metadata of an often overwritten key, and keeps the value", async () => {
  const [long, short] = [overwritten(17), overwritten(3)];
  const { remover, engine } = await open({ a: encodeObject(long), b: encodeObject(short) });
  const [a, b] = ["a", "b"].map(encodeUtf8) as [Uint8Array, Uint8Array];
  assertEquals(remover.keys(), [a]);
  const { hashes: [hash, none] } = await remover.hashes(HERE, [a, b]);
  assert(hash && none === null);
  assertEquals(await remover.remove(removalOf(HERE, [{ key: a, hash }])), { removed: 1 });
  const left = decodeObject(engine.get(0, a) as EncodedObject);
  assertEquals([left.siblings, left.vector.length], [long.siblings, 1]);
  assertEquals([remover.keys(), remover.inner.collected], [[], 0]);
  assertEquals(await remover.remove(removalOf(HERE, [{ key: a, hash }])), { removed: 0 });
});

Deno.test("tombstone remover: it removes nothing from a copy that may be incomplete or outdated", async () => {
  const { remover, engine } = await open({ a: TOMBSTONE }, { mayCollect: () => false });
  assertEquals(await remover.remove(removalOf(HERE, [removableOf("a")])), { removed: 0 });
  assertEquals(engine.get(0, encodeUtf8("a")), TOMBSTONE);
});

Deno.test("tombstone remover: a damaged record is removed only after its loss was recorded and the store has switched to a new id in version vectors", async () => {
  for (const isRemembered of [true, false]) {
    const beforeDiscard = () => Promise.resolve(isRemembered);
    const { remover, engine, trees, told } = await open({ a: GARBAGE }, { beforeDiscard });
    const { removed } = await remover.remove(removalOf(HERE, [removableOf("a")]));
    assertEquals([removed, engine.get(0, encodeUtf8("a")) === null], [Number(isRemembered), isRemembered]);
    assertEquals([told, trees.root(0) === null], [["new writer id"], isRemembered]);
  }
});

Deno.test("tombstone remover: if a key is written after its owners agreed to prune its version vector, only the entries from before that write are removed", async () => {
  const { remover, engine } = await open({ a: encodeObject(overwritten(17)) });
  const key = encodeUtf8("a");
  const { hashes, histories } = await remover.hashes(HERE, [key], true);
  await engine.write([{ partition: 0, key, record: encodeObject(overwritten(30)) }]);
  const agreed = { key, hash: hashes[0]! };
  assertEquals(
    await remover.remove(removalOf(HERE, [agreed])),
    { removed: 0 },
    "without a history, the hash must still match",
  );
  const asked = removalOf(HERE, [{ ...agreed, history: histories![0]! }]);
  assertEquals(await remover.remove(asked), { removed: 1 });
  const left = decodeObject(engine.get(0, key) as EncodedObject);
  assertEquals([left.siblings, left.vector.length], [overwritten(30).siblings, 14]);
  assertEquals(await remover.remove(asked), { removed: 0 });
});

Deno.test("tombstone remover: a reply about many keys has the hash of every key, but omits the version metadata of some to limit its size", async () => {
  const { remover } = await open({ a: encodeObject(overwritten(129)) });
  const { hashes, histories } = await remover.hashes(HERE, Array(300).fill(encodeUtf8("a")), true);
  // Each history has 128 clock entries.
  assertEquals([hashes.includes(null), histories!.indexOf(null)], [false, 32_768 / 128]);
});

Deno.test("tombstone remover: the late mark changes no hash, and stays when metadata is pruned", async () => {
  const [key, record] = [encodeUtf8("a"), encodeObject(overwritten(17))];
  for (const isLate of [true, false]) {
    const { remover, engine } = await open({
      a: withLateMark(record, isLate),
      b: withLateMark(TOMBSTONE, isLate),
    });
    const keys = [{ key, hash: encodeHash(objectHash(key, record)) }, removableOf("b")];
    assertEquals(await remover.remove(removalOf(HERE, keys)), { removed: 2 });
    assertEquals(hasLateMark(engine.get(0, key) as EncodedObject), isLate);
  }
});

Deno.test("tombstone remover: it lists large values one by one, and prunes them in several steps if they do not fit one write", async () => {
  const { vector, siblings } = overwritten(130);
  const value = new Uint8Array(LIMITS.batchBytes / 6);
  const record = encodeObject({ vector, siblings: [{ ...siblings[0]!, value, crc32c: crc32c(value) }] });
  const { remover } = await open(Object.fromEntries([..."abcdef"].map((name) => [name, record])));
  assertEquals(remover.keys(), [encodeUtf8("a")]);
  const keys = [..."abcdef"].map(encodeUtf8).map((key) => ({
    key,
    hash: encodeHash(objectHash(key, record)),
  }));
  for (const more of [{ hasMore: true }, { hasMore: true }, {}]) {
    assertEquals(await remover.remove(removalOf(HERE, keys)), { removed: 2, ...more });
  }
});

Deno.test("tombstone remover: a key with a long version vector is listed before older tombstones", async () => {
  const { remover } = await open({ a: TOMBSTONE, b: encodeObject(overwritten(17)) });
  assertEquals(remover.keys(), ["b", "a"].map(encodeUtf8));
});

Deno.test("tombstone remover: it looks up the keys of its own page only once, and still sees a write that comes in between", async () => {
  const { remover, engine, records } = await open({ a: TOMBSTONE, b: TOMBSTONE });
  const [a, b] = [removableOf("a"), removableOf("b")];
  const keys = remover.keys();
  await records.write([{ partition: 0, key: b.key, record: NEWER, before: TOMBSTONE }]);
  const get = engine.get.bind(engine);
  let lookups = 0;
  Object.assign(engine, { get: (...asked: Parameters<typeof get>) => (lookups++, get(...asked)) });
  assertEquals((await remover.hashes(HERE, keys)).hashes, [a.hash, encodeHash(objectHash(b.key, NEWER))]);
  assertEquals(await remover.remove(removalOf(HERE, [a, b])), { removed: 1 });
  assertEquals([lookups, get(0, a.key), get(0, b.key)], [0, null, NEWER]);
});

Deno.test("tombstone remover: an owner that has not listed a key sees its damage, although it has kept the record", async () => {
  const { remover, engine, records, told } = await open({ a: TOMBSTONE }, { positionIn: () => 1 });
  const { key } = removableOf("a");
  records.read(0, key, true);
  await engine.write([{ partition: 0, key, record: GARBAGE }]);
  assertEquals([(await remover.hashes(HERE, [key])).hashes, told], [[null], ["partition 0 is damaged"]]);
});

Deno.test("tombstone remover: a removal whose lists differ in length is invalid", () => {
  const { body } = REMOVAL_MESSAGES.remove;
  const removal = removalOf(HERE, [removableOf("a")]);
  assertEquals(schema(body, removal), removal);
  for (const wrong of [{ hashes: [] }, { histories: [null, null] }]) {
    assertThrows(() => schema(body, { ...removal, ...wrong }), SchemaError, "equal length");
  }
});
