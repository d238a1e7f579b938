import { openBitcaskEngine } from "../../storage/bitcask/engine.ts";
import { alwaysSlow } from "../../storage/testing/prefetching.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { createTerm, termOf } from "../dynamo/atomic/term.ts";
import { newDot, put, termNumber, textsOf } from "../dynamo/atomic/testing/versions.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import { termKeyOf } from "../dynamo/object/stored_key.ts";
import { NO_TERM } from "../dynamo/object/winner.ts";
import { outcome } from "../runtime/testing/stage.ts";
import { MESSAGE_BYTES, Prefetcher, WAITING_BYTES } from "./prefetcher.ts";
import { Terms } from "./terms.ts";
import { KEY, NODE, settled, storeStage } from "./testing/store_stage.ts";

const ASK = { timeoutMs: 5_000 };
const PLACE = { partition: 0, epoch: 1 };
const RANGE = { ...PLACE, after: null, upTo: null };
const LISTING = {
  ...RANGE,
  partitions: [0],
  confirms: [],
  limit: 9,
  shows: "objects",
  withDeleted: false,
} as const;
const ATOMIC = { ...PLACE, gcRound: 0, from: NODE, isAtomic: true } as const;
const sibling = (text: string) => encodeObject(put(null, text));

/** A store whose key is only on its disk. Prefetches end when the test calls `deliver`. */
async function begin() {
  const world = simulatedWorld(1);
  const place = alwaysSlow(world.place());
  const stage = await world.settle(storeStage({
    others: ["cd".repeat(16)],
    held: [{ partition: 0, key: KEY, record: sibling("old") }],
    files: { disk: place.disk, open: () => openBitcaskEngine({ ...place, sync: "always" }) },
  }));
  const deliver = () => world.runFor(100);
  for (let n = 0; n < 3; n++) await stage.advance(10).then(deliver);
  const counts = { read: 0, prefetch: 0 };
  world.disk.beforeEach = (operation) => {
    if (operation === "read" || operation === "prefetch") counts[operation]++;
  };
  const values = () => textsOf(decodeObject(stage.engine().get(0, KEY)!).siblings);
  return { ...stage, deliver, counts, values };
}

Deno.test("prefetcher: the messages of a key keep their order and share one read, and other messages pass them", async () => {
  const { read, write, heard, answers, deliver, counts, values } = await begin();
  await write(sibling("a"), 1);
  await read(Infinity, 2);
  await write(sibling("b"), 3);
  await read(Infinity, 4, { key: encodeUtf8("other") });
  assertEquals(heard, ["4 read ok"]);
  await deliver();
  const seen = answers[1]!;
  assertEquals(seen.ok && textsOf(decodeObject(seen.object!).siblings), ["a", "old"]);
  assertEquals(counts, { read: 0, prefetch: 1 });
  assertEquals(values(), ["a", "b", "old"]);
});

Deno.test("prefetcher: repair, listings and collection read nothing in place, and lose no write that waits with them", async () => {
  const { store, write, deliver, counts, values } = await begin();
  const entries = [{ key: KEY, object: sibling("repaired") }];
  const asks = [
    () => store.ask("listPartitions", LISTING, ASK),
    () => store.ask("listPartitions", { ...LISTING, partitions: [0, 1], isMerged: true }, ASK),
    () => store.ask("inspect", { partition: 0, key: KEY }, ASK),
    () => store.ask("treeKeys", RANGE, ASK),
    () => store.ask("treeObjects", { ...PLACE, keys: [KEY] }, ASK),
    () => store.ask("readSmall", { epoch: 1, partitions: [0] }, ASK),
    () => store.ask("hashes", { ...PLACE, keys: [KEY] }, ASK),
    () => store.ask("remove", { ...PLACE, keys: [KEY], hashes: [new Uint8Array(8)] }, ASK),
    () =>
      Promise.all([store.ask("treeMerge", { ...PLACE, entries, gcRound: 0 }, ASK), write(sibling("a"), 1)]),
  ];
  for (const [index, ask] of asks.entries()) {
    const reply = ask();
    await store.ask("integrity", {}, ASK);
    await deliver();
    assert(Reflect.get((await reply)!, "ok") !== false, `${ask}`);
    assertEquals(counts, { read: 0, prefetch: index + 1 }, `${ask}`);
  }
  assertEquals(values(), ["a", "old", "repaired"]);
});

Deno.test("prefetcher: a vote that lowers the fence does not make the store wait for its disk", async () => {
  const { store, deliver, counts } = await begin();
  store.tell("fence", { raised: false, ifEmpty: false });
  await deliver();
  assertEquals(counts, { read: 0, prefetch: 0 });
});

async function playLease(): Promise<string[]> {
  const { createVersion, read, now, advance, deliver, heard } = await begin();
  await createVersion(now() + 10, 1);
  await read(now() + 10, 2);
  await advance(10).then(deliver);
  return heard;
}

Deno.test("prefetcher: a lease and a deadline that end during the prefetch have ended", async () => {
  assertEquals(await playLease(), ["1 created late"]);
});

testWithSubstitutes(
  "prefetcher, planted bug: a lease that is checked before the prefetch is caught",
  async () => {
    substituteMethod(Prefetcher.prototype, "ofKey", (ofKey) =>
      function (this: Prefetcher, steps) {
        const handle = ofKey.call(this, steps);
        const { clock } = this.context.environment;
        const isInTime = (body: object) => clock.now() < Reflect.get(body, "createBy");
        return (body) => handle(isInTime(body) ? Object.assign(body, { createBy: Infinity }) : body);
      });
    assert((await playLease()).includes("1 created ok"));
  },
);

/** A rival's term passes a leader's write, read and change. Returns for each whether its answer names that term. */
async function playTerm(): Promise<boolean[]> {
  const { store, phase, read, deliver, heard, answers } = await begin();
  const own = await phase("claimTerm", { partition: 0, minTerm: NO_TERM, mayUseReserve: false });
  const rival = createTerm(null, termNumber(2 ** 48), newDot(), 0);
  assert(own.ok && rival.ok);
  store.tell("write", { ...ATOMIC, correlationId: 1, key: KEY, object: sibling("a") });
  await read(Infinity, 2, { isAtomic: true });
  const draft = { term: own.term, read: null, next: null, replacesAll: false, nowMs: 0 };
  const creating = phase("createChange", { partition: 0, key: KEY, draft, createBy: Infinity });
  store.tell("write", { ...ATOMIC, correlationId: 3, key: termKeyOf(0), object: encodeObject(rival.object) });
  await settled();
  const term = termOf(rival.object);
  assertEquals(heard, [`3 wrote ok, term ${term}`]);
  await deliver();
  const [answer, created] = [answers[0]!, await creating];
  return [
    heard.includes(`1 wrote ok, term ${term}`),
    answer.ok && answer.term === term,
    !created.ok && created.otherTerm === term,
  ];
}

Deno.test("prefetcher: a term that is promised during the prefetch holds for the messages that have waited", async () => {
  assertEquals(await playTerm(), [true, true, true]);
});

testWithSubstitutes(
  "prefetcher, planted bug: a term that is checked before the prefetch is caught",
  async () => {
    const before = new WeakMap<object, string | undefined>();
    substituteMethod(Terms.prototype, "want", (want) =>
      function (this: Terms, prefetch, partition) {
        const { records } = this.partitions;
        want.call(this, prefetch, partition);
        if (before.has(prefetch)) records.recallTerm = () => before.get(prefetch);
        else before.set(prefetch, records.recallTerm(partition, () => {}));
      });
    assertEquals(await playTerm(), [false, false, false]);
  },
);

Deno.test("prefetcher: a ring, a sealed round and a fence that come during the prefetch refuse the write", async () => {
  const moved = await begin();
  await moved.write(sibling("a"), 1);
  await moved.ring(2, { n: 1, owners: [[1], [1], [1], [1]] }).then(moved.deliver);
  assertEquals(moved.heard, ["1 wrote wrong-epoch"]);

  const { store, write, createVersion, gcRounds, deliver, heard, values } = await begin();
  const entries = [{ key: KEY, object: sibling("b") }];
  const merged = store.ask("treeMerge", { ...PLACE, entries, gcRound: 0 }, ASK);
  await write(sibling("a"), 1);
  await createVersion(Infinity, 2);
  for (const phase of ["announce", "close", "seal"] as const) assert(await gcRounds[phase](1));
  store.tell("fence", { raised: true, ifEmpty: false });
  await deliver();
  assertEquals([await merged, ...heard], ["refused", "1 wrote collected", "2 created ring-changing"]);
  assertEquals(values(), ["old"]);
});

Deno.test("prefetcher: a listing is refused if its copy becomes incomplete while it waits for the disk", async () => {
  const { store, engine, deliver } = await begin();
  const listed = store.ask("listPartitions", { ...LISTING, upTo: KEY }, ASK);
  const other = { partition: 0, key: encodeUtf8("z") };
  assert((await store.ask("inspect", other, ASK)).ok);
  await engine().write([{ ...other, record: Uint8Array.of(9) }]);
  assert(!(await store.ask("inspect", other, ASK)).ok);
  await deliver();
  assertEquals((await listed).refused, [0]);
});

Deno.test("prefetcher: a merge whose sender has given up during the prefetch is dropped", async () => {
  const { store, advance, deliver, values } = await begin();
  const entries = [{ key: KEY, object: sibling("b") }];
  const merged = outcome(store.ask("treeMerge", { ...PLACE, entries, gcRound: 0 }, ASK));
  await advance(ASK.timeoutMs).then(deliver);
  assertEquals([await merged, values()], ["!timeout", ["old"]]);
});

Deno.test("prefetcher: a handler that throws after its prefetch crashes the store, which drops all waiting messages", async () => {
  const { store, read, write, advance, deliver, heard, lines } = await begin();
  await read(Infinity, 1, { span: { end: () => assert(false, "a bug") } as never });
  await write(sibling("a"), 2);
  const listed = outcome(store.ask("listPartitions", LISTING, ASK));
  await deliver();
  assertEquals(await listed, "!crashed");
  await advance(1_000).then(deliver);
  await read(Infinity, 3).then(deliver);
  assertEquals([heard, lines.filter((line) => line.includes("actor crashed")).length], [["3 read ok"], 1]);
});

Deno.test("prefetcher: if too many messages wait, further ones are refused unless their data is in memory", async () => {
  const { store, read, write, createVersion, advance, deliver, heard } = await begin();
  for (let n = 0; n < WAITING_BYTES / MESSAGE_BYTES; n++) {
    store.tell("read", { ...PLACE, key: KEY, from: NODE, correlationId: 9, deadline: Infinity });
  }
  await advance(10);
  await read(Infinity, 1);
  await write(sibling("a"), 2);
  await createVersion(Infinity, 3);
  await read(Infinity, 4, { key: encodeUtf8("other") });
  const refusals = ["1 read overloaded", "2 wrote overloaded, in doubt", "3 created overloaded"];
  assertEquals(heard.splice(0), [...refusals, "4 read ok"]);
  await deliver().then(() => advance(10));
  await read(Infinity, 5).then(deliver);
  assertEquals([heard.length, heard.at(-1)], [WAITING_BYTES / MESSAGE_BYTES + 1, "5 read ok"]);
});
