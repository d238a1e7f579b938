import { type Change, type Damage, EngineError } from "../../storage/engine/engine.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { createVersion } from "../dynamo/object/object.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { KEY, objectOf, storeStage } from "./testing/store_stage.ts";

const OTHERS = ["b0".repeat(16), "c0".repeat(16)];
const ASK = { timeoutMs: 1_000 };

/** This many keys of partition 0, all with the same record. */
function heldOf(count: number, record: EncodedObject): Change[] {
  return Array.from({ length: count }, (_, n) => ({ partition: 0, key: encodeUtf8(`${n}`), record }));
}

function tombstone(): EncodedObject {
  const dot = { writerId: "0d".repeat(16), counter: 1 };
  const created = createVersion(null, {
    context: [],
    value: null,
    crc32c: 0,
    requestId: "0e".repeat(16),
    wallMs: 1,
    dot,
  });
  assert(created.ok);
  return encodeObject(created.object);
}

Deno.test("replica store: it has a new id after each start", async () => {
  const stage = await storeStage();
  const runId = async () => (await stage.store.ask("describeRun", {}, ASK)).runId;
  const before = await runId();
  await stage.crash();
  assert(await runId() !== before);
  await stage.stop();
});

Deno.test("replica store: it reports a failed sync also while background work must cool down", async () => {
  const stage = await storeStage({
    budget: { cooldownMs: 50, beginSlice() {} } as never,
    engine: { sync: () => Promise.reject(new EngineError("io", "the test says so")) },
  });
  assertEquals(await stage.store.ask("sync", {}, ASK), false);
  await stage.stop();
});

Deno.test("replica store: if it starts during a ring change, it fetches its new partitions", async () => {
  const moves = [{ partition: 0, phase: "copying", others: [0, 1] }] as const;
  const change = { since: 1, joining: [], leaving: [], gone: [], moves };
  const owners = [[1, 2], [1, 2], [0, 1, 2], [0, 1, 2]];
  const held = [0, 1].map((partition) => ({ partition, key: KEY, record: objectOf("v") }));
  const stage = await storeStage({ others: OTHERS, ring: { owners, change }, held });
  const { ready } = await stage.store.ask("progress", {}, ASK);
  const { awaited } = await stage.store.ask("describe", {}, ASK);
  assertEquals([ready, awaited, stage.told], [[], 1, ["backfill"]]);
  assertEquals(stage.engine().partitions(), [0], "partition 1 belongs to others");
  await stage.stop();
});

Deno.test("replica store: damage that was found when the engine was opened is counted and logged", async () => {
  const open = async (damageAtOpen: readonly Damage[]) => {
    const stage = await storeStage({ engine: { damageAtOpen } });
    const { damage } = await stage.store.ask("describe", {}, ASK);
    await stage.stop();
    return [damage, stage.lines.filter((line) => line.startsWith("warn")).length];
  };
  const damage: Damage = { kind: "corrupt", path: "file", offset: 0, detail: "a checksum" };
  assertEquals([await open([]), await open([damage])], [[0, 0], [1, 1]]);
});

Deno.test("replica store: after a start without saved trees it reads all records in small chunks, and serves clients in between", async () => {
  const stage = await storeStage({ held: heldOf(600, objectOf("v")) });
  const { store } = stage;
  const unknown = async () => (await store.ask("describe", {}, ASK)).trees.unknown;
  let slices = 0;
  const scan = stage.engine().scan.bind(stage.engine());
  Object.assign(stage.engine(), { scan: (...of: Parameters<typeof scan>) => (slices++, scan(...of)) });
  // Damage in another partition causes a tree rebuild of that partition, too.
  await stage.engine().write([{ partition: 1, key: KEY, record: Uint8Array.of(1) }]);
  await store.ask("inspect", { partition: 1, key: KEY }, ASK);
  await stage.advance(0);
  assertEquals([slices, await unknown()], [1, 2]);
  await stage.advance(10);
  assertEquals(await unknown(), 0);
  await stage.stop();
});

Deno.test("replica store: it counts all tombstones, and lists at most 500 of a partition at a time", async () => {
  const stage = await storeStage({ held: heldOf(501, tombstone()) });
  const { store } = stage;
  const known = async () => (await store.ask("describe", {}, ASK)).tombstones.known;
  await stage.advance(10);
  const { keys } = (await store.ask("listRemovable", { partition: 0, after: null, upTo: null }, ASK))!;
  assertEquals([keys.length, await known()], [500, 501]);
  const { hashes } = await store.ask("hashes", { partition: 0, epoch: 1, keys }, ASK);
  const agreed = { partition: 0, epoch: 1, keys, hashes: hashes.map((hash) => hash!) };
  assertEquals(await store.ask("remove", agreed, ASK), { removed: 500 });
  const rest = await store.ask("listRemovable", { partition: 0, after: null, upTo: null }, ASK);
  assertEquals([rest?.keys.length, await known()], [1, 1]);
  await stage.stop();
});

Deno.test("replica store: when it drops a partition, it forgets the tombstones and the hash tree", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.write(tombstone(), 1);
  const known = async () => {
    const { tombstones, trees } = await stage.store.ask("describe", {}, ASK);
    return [tombstones.known, trees.leaves];
  };
  assertEquals(await known(), [1, 1]);
  await stage.ring(2, { owners: [[1, 2], [0, 1, 2], [0, 1, 2], [0, 1, 2]] });
  assertEquals(await known(), [0, 0]);
  await stage.stop();
});

Deno.test("replica store: if copying the store's files for a backup fails, nothing crashes, even if no caller waits for the result", async () => {
  const stage = await storeStage(); // an engine in memory cannot be copied
  await stage.store.ask("copyStore", { directory: "d", onProgress: () => {} }, ASK);
  await stage.advance(0);
  await stage.stop();
});

Deno.test("replica store: it stops only after its engine is closed", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const stage = await storeStage({ engine: { close: () => promise } });
  let isStopped = false;
  const stopping = stage.stop().then(() => isStopped = true);
  await stage.advance(0);
  assertEquals(isStopped, false);
  resolve();
  await stopping;
});

Deno.test("replica store: after a crash it tells the coordinator, whose operations would otherwise wait for their deadlines", async () => {
  const { phase, crash, stop } = await storeStage();
  const lost = phase("claimTerm", { partition: 0, minTerm: "00".repeat(24), mayUseReserve: false });
  await crash();
  assertEquals((await lost).ok, false);
  await stop();
});
