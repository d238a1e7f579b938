import * as fc from "fast-check";
import { salvageOwner } from "../../storage/testing/salvage_owner.ts";
import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { hashKey } from "../../storage/keys/key_table.ts";
import { openMemoryEngine } from "../../storage/memory/engine.ts";
import { encodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import { withMethod } from "../../storage/testing/with_method.ts";
import { createTerm, termOf } from "../dynamo/atomic/term.ts";
import { newDot, termNumber } from "../dynamo/atomic/testing/versions.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import { termKeyOf } from "../dynamo/object/stored_key.ts";
import { NO_TERM } from "../dynamo/object/winner.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { RECENT_BYTES, RECENT_MS, RecentRecords } from "./recent_records.ts";
import { Records } from "./records.ts";
import { KEY, NODE, objectOf, settled, type StoreStage, storeStage } from "./testing/store_stage.ts";

const VERSIONS = { withoutValues: true };

/** Counts the lookups of the stage's key, and those of all other keys. */
function countLookups(stage: StoreStage) {
  const counts = { key: 0, others: 0 };
  const engine = stage.engine();
  const get = engine.get.bind(engine);
  engine.get = (partition: number, key: Uint8Array) => {
    counts[equalBytes(key, KEY) ? "key" : "others"]++;
    return get(partition, key);
  };
  return counts;
}

Deno.test("recent records: an overwrite looks its key up once, at its creator and at another replica", async () => {
  const stage = await storeStage();
  const counts = countLookups(stage);
  await stage.read(Infinity, 1, VERSIONS);
  await stage.write(objectOf("v"), 1);
  assertEquals(counts, { key: 1, others: 0 });
  await stage.read(Infinity, 2, VERSIONS);
  await stage.createVersion(Infinity, 2);
  assertEquals(counts, { key: 2, others: 0 });
  assertEquals(stage.heard, ["1 read ok", "1 wrote ok", "2 read ok", "2 created ok", "2 wrote ok"]);
  await stage.stop();
});

Deno.test("recent records: the store of a leader looks the key of a change up once, and its term not again", async () => {
  const stage = await storeStage();
  const claimed = await stage.phase("claimTerm", { partition: 0, minTerm: NO_TERM, mayUseReserve: false });
  assert(claimed.ok);
  const counts = countLookups(stage);
  await stage.read(Infinity, 1, { isAtomic: true });
  const draft = { term: claimed.term, read: null, next: { value: KEY }, replacesAll: false, nowMs: 0 };
  const at = { partition: 0, key: KEY };
  const created = await stage.phase("createChange", { ...at, draft, createBy: Infinity });
  assert(created.ok);
  const write = {
    ...at,
    object: created.record!,
    epoch: 1,
    gcRound: 0,
    correlationId: 2,
    from: NODE,
    isAtomic: true,
  };
  stage.store.tell("write", write);
  await settled();
  assertEquals(stage.heard, ["1 read ok", `2 wrote ok, term ${claimed.term}`]);
  assertEquals(counts, { key: 1, others: 0 });
  await stage.stop();
});

Deno.test("recent records: a plain read keeps nothing, and a restart forgets what was kept", async () => {
  const stage = await storeStage();
  await stage.read(Infinity, 1, VERSIONS);
  await stage.write(objectOf("v"), 1);
  await stage.crash(); // the new engine is empty
  const counts = countLookups(stage);
  await stage.read(Infinity, 2);
  await stage.write(objectOf("v"), 3);
  assertEquals(counts.key, 2);
  assertEquals(stage.engine().get(0, KEY), objectOf("v"));
  await stage.stop();
});

Deno.test("recent records: a repair replaces a record that was damaged after it was kept", async () => {
  const stage = await storeStage({ held: [{ partition: 0, key: KEY, record: objectOf("v") }] });
  await stage.read(Infinity, 1, VERSIONS);
  await stage.engine().write([{ partition: 0, key: KEY, record: encodeUtf8("not an object") }]);
  await stage.write(objectOf("v"), 0);
  assertEquals(stage.engine().get(0, KEY), objectOf("v"));
  await stage.stop();
});

Deno.test("recent records: all are forgotten when the store has handled a few megabytes", () => {
  const recent = new RecentRecords({ now: () => 0 });
  recent.keep(0, KEY, null);
  recent.onRead(new Uint8Array(RECENT_BYTES / 2));
  assertEquals(recent.find(0, KEY), null);
  recent.onWrite(1, KEY, new Uint8Array(RECENT_BYTES / 2));
  assertEquals(recent.find(0, KEY), undefined);
});

for (const ageMs of [0, 1, RECENT_MS / 2, RECENT_MS - 1, RECENT_MS, RECENT_MS + 1, 100 * RECENT_MS]) {
  const isEvicted = ageMs >= RECENT_MS;
  Deno.test(`recent records: caching other keys ${isEvicted ? "evicts" : "keeps"} a record that is ${ageMs} ms old`, async () => {
    const stage = await storeStage();
    const counts = countLookups(stage);
    await stage.advance(1.25 * RECENT_MS);
    await stage.read(Infinity, 1, VERSIONS);
    for (const id of [2, 3]) {
      await stage.advance(ageMs / 2);
      await stage.read(Infinity, id, { ...VERSIONS, key: encodeUtf8(`other ${id}`) });
    }
    await stage.write(objectOf("v"), 1);
    assertEquals(counts.key, isEvicted ? 2 : 1);
    assertEquals(stage.engine().get(0, KEY), objectOf("v"));
    await stage.stop();
  });
}

/** Three keys. The first two have the same hash. */
const KEYS = ["key-24022", "key-144251", "c"].map(encodeUtf8);

const STEPS = fc.array(
  fc.record({
    kind: fc.constantFrom("keep", "write", "remove", "refused", "undurable", "drop", "salvage", "damage"),
    partition: fc.nat(1),
    key: fc.constantFrom(...KEYS, null),
  }).map((step) => ({ ...step, key: step.key ?? termKeyOf(step.partition) })),
  { maxLength: 30, size: "max" },
);

function termRecord(above: number): Uint8Array {
  const created = createTerm(null, termNumber(above), newDot(), 0);
  assert(created.ok);
  return encodeObject(created.object);
}

function checkRecords(records: Records, partition: number): void {
  for (const key of KEYS) assertEquals(records.recall(partition, key), records.engine.get(partition, key));
}

function checkTerm(records: Records, partition: number): void {
  const record = records.engine.get(partition, termKeyOf(partition));
  assertEquals(records.recallTerm(partition, () => {}), termOf(record && decodeObject(record)));
}

/** Compares the memory with the engine, after each step of random histories. */
function checkHistories(
  check: typeof checkRecords,
  plant: (records: Records) => Partial<Records> = () => ({}),
): Promise<void> {
  const environment = new Simulation({ seed: 1 }).environment("n");
  const property = fc.property(STEPS, async (steps) => {
    const engine = await openMemoryEngine({ ...environment, directory: "d", persist: false, sync: "always" });
    let step = steps[0]!;
    const lose = () => engine.write([{ ...step, record: null }]);
    const write: Engine["write"] = (changes) => {
      if (step.kind === "refused") throw new EngineError("overloaded", "too many writes");
      const durable = engine.write(changes);
      return step.kind === "undurable" ? Promise.reject(new EngineError("full", "full")) : durable;
    };
    const records = new Records(
      withMethod(withMethod<Engine, "write">(engine, "write", write), "salvaging", {
        damaged: () => [],
        salvage: lose,
      }),
      environment.log,
      environment.clock,
    );
    Object.assign(records, plant(records));
    for (const [index, next] of steps.entries()) {
      const { kind, partition, key } = step = next;
      const record = kind === "remove" ? null : termRecord(index);
      try {
        if (kind === "keep") records.read(partition, key, true);
        else if (kind === "drop") await records.dropPartition(partition);
        else if (kind === "salvage") await records.salvage(salvageOwner());
        else if (kind === "damage") await lose().then(() => records.alarm("a record is damaged"));
        else await records.write([{ partition, key, record }]);
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
      }
      for (const partition of [0, 1]) check(records, partition);
    }
  });
  return fc.assert(property, { seed: 1, numRuns: 200, endOnFailure: true });
}

Deno.test("recent records: they equal the engine's after writes, removals, failures, drops and damage", () => {
  assertEquals(hashKey(KEYS[0]!), hashKey(KEYS[1]!));
  return checkHistories(checkRecords);
});

Deno.test("terms in memory: they equal the engine's after writes, removals, failures, drops and damage", () => {
  return checkHistories(checkTerm);
});

Deno.test("terms in memory: a store looks a term up once, however much it reads, and again after a restart", async () => {
  const stage = await storeStage({
    held: [{ partition: 0, key: KEY, record: objectOf("v".repeat(RECENT_BYTES / 2)) }],
  });
  for (let start = 0; start < 2; start++) {
    const counts = countLookups(stage);
    for (let id = 1; id <= 5; id++) await stage.read(Infinity, id, { isAtomic: true });
    assertEquals(counts.others, 1);
    await stage.crash();
  }
  await stage.stop();
});

const BUGS: Readonly<Record<string, (records: Records) => Partial<Records>>> = {
  "a write": ({ engine }) => ({ write: engine.write }),
  "a write that is not durable": (records) => ({
    write: (changes) =>
      records.engine.write(changes).then(() => Records.prototype.write.call(records, changes)),
  }),
  "a drop": ({ engine }) => ({ dropPartition: engine.dropPartition }),
  "a salvage": ({ engine }) => ({ salvage: engine.salvaging!.salvage }),
  "damage": () => ({ alarm() {} }),
};

for (const [cause, plant] of Object.entries(BUGS)) {
  Deno.test(`planted bug: ${cause} leaves an old record among the recent ones`, async () => {
    await assertRejects(() => checkHistories(checkRecords, plant), Error, "Property failed");
  });
  Deno.test(`planted bug: ${cause} leaves an old term in memory`, async () => {
    await assertRejects(() => checkHistories(checkTerm, plant), Error, "Property failed");
  });
}
