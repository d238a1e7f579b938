import { testTrust } from "../node/testing/trust.ts";
import { delayedScan } from "../../storage/testing/prefetching.ts";
import { type Engine, EngineError } from "../../storage/engine/engine.ts";
import { openMemoryEngine } from "../../storage/memory/engine.ts";
import { withChanges } from "../../net/test_cluster/instruments/with_changes.ts";
import { GcRounds, type GcRoundsOptions, NO_ROUNDS } from "../dynamo/recovery/gc_rounds.ts";
import type { VersionAnswer } from "../messages/store_protocol.ts";
import type { Keep, ReplicaRead } from "../messages/key_requests.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";
import { decodeObject, encodeObject } from "../dynamo/object/codec.ts";
import { objectOf } from "../repair/testing/side.ts";
import { createRing } from "../dynamo/ring/ring.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { encodeHint } from "./hint_record.ts";
import { hintStore, type HintStoreOptions } from "./hint_store.ts";
import type { Hint, HintStoreProtocol } from "../messages/handoff_protocol.ts";
import { salvaging } from "./testing/salvaging.ts";

const NODE = "ab".repeat(16);
const AWAY = "cd".repeat(16);
const KEY = encodeUtf8("k");
const ASK = { timeoutMs: 5_000 };
const MEMBER = { id: NODE, address: "127.0.0.1:1", zone: "z", weight: 1 };
/** The ring has one partition, so the partition in each hint is right for any key. */
const RING = createRing({ clusterId: "ef".repeat(16), cluster: "c", n: 1, partitions: 1, member: MEMBER });

/** The messages that the hint store sends to the coordinator. */
type Ears = {
  stored: [{ correlationIds: readonly number[] }, void];
  replicaWrote: [{ answer: WriteAnswer }, void];
  replicaRead: [{ answer: ReadAnswer }, void];
  created: [{ answer: VersionAnswer }, void];
};
type RingManager = { sendRing: [{ node: NodeId }, void] };

/** An engine in memory. */
function newEngine(): Promise<Engine> {
  const environment = new Simulation({ seed: 1 }).environment("n");
  return openMemoryEngine({ ...environment, directory: "d", persist: false, sync: "always" });
}

/** Options for a store with this engine. `lossy`: acknowledged hints may be missing from it. */
const on = (engine: Engine, lossy = false) => ({ open: () => Promise.resolve({ engine, lossy }) });

/** The rounds of tombstone collection that the node knows. */
const collection = (more: Partial<GcRoundsOptions> = {}) =>
  new GcRounds({
    node: NODE,
    known: NO_ROUNDS,
    trust: testTrust(),
    members: () => [NODE],
    save: () => Promise.resolve(),
    ...more,
  });

/** Start a hint store. By default, its engine is in memory. */
async function begin(more: Partial<HintStoreOptions> = {}) {
  const heard: string[] = [];
  const taught: NodeId[] = [];
  const read: ReadAnswer[] = [];
  const gcRounds = collection();
  const store = hintStore({
    node: NODE,
    open: async () => ({ engine: await newEngine(), lossy: false }),
    current: () => ({ ring: RING, writesBlocked: false }),
    wallMs: () => null,
    trust: testTrust(),
    gcRounds,
    enterPhase: (_, round) => gcRounds.close(round),
    ...more,
  });
  const ears: ActorSpec<Ears> = {
    name: "coordinator",
    start: () => ({
      stored: ({ correlationIds }) => void heard.push(...correlationIds.map(() => "ok")),
      replicaWrote: ({ answer }) => void heard.push(answer.ok ? "ok" : answer.code),
      replicaRead: ({ answer }) => void read.push(answer),
      created: ({ answer }) =>
        void heard.push(answer.ok ? `created, as old as ${answer.gcRound}` : answer.code),
    }),
  };
  const manager: ActorSpec<RingManager> = {
    name: "ring_manager",
    start: () => ({ sendRing: ({ node }) => void taught.push(node) }),
  };
  const { system, clock, lines } = await stage(oneForOne(ears, manager, store), NODE);
  const ref = system.ref<HintStoreProtocol>("hint_store");
  const placed = { target: AWAY, partition: 0, key: KEY, epoch: RING.epoch, gcRound: 0, from: NODE };
  const page = async () => (await ref.ask("page", { target: AWAY, after: null }, ASK)).hints;
  return {
    heard,
    taught,
    clock,
    lines,
    page,
    keep: (object: EncodedObject, gcRound = 0, more: Partial<Keep> = {}) =>
      void ref.tell("keep", { ...placed, correlationId: 1, object, gcRound, ...more }),
    /** Read the key. Returns the answer; undefined when there is none. */
    async read(more: Partial<ReplicaRead> = {}) {
      const { target: _, gcRound: _stamp, ...question } = placed;
      ref.tell("read", { ...question, correlationId: 1, deadline: 1e9, ...more });
      await ref.ask("describe", {}, ASK);
      const answer = read.pop();
      if (answer === undefined || !answer.ok) return answer?.code;
      const held = answer.object === null ? [] : decodeObject(answer.object).siblings;
      return {
        texts: held.map(({ value }) => decodeUtf8(value)).sort(),
        gcRound: "gcRound" in answer ? answer.gcRound : undefined,
      };
    },
    createVersion(requestId: string) {
      const value = encodeUtf8("created here");
      const write = { value, crc32c: crc32c(value), context: null, requestId, attempt: 0, createBy: 1e9 };
      ref.tell("createVersion", { ...placed, ...write, kind: "put", correlationId: 1, caughtUp: false });
    },
    discard: (hints: readonly Hint[], isOutdated = false) =>
      void ref.tell("discard", { target: AWAY, hints, isOutdated }),
    ref,
    /** The values in all hints for `AWAY`, sorted. */
    async texts() {
      const held = (await page()).flatMap(({ object }) => decodeObject(object).siblings);
      return held.map(({ value }) => decodeUtf8(value)).sort();
    },
    describe: () => ref.ask("describe", {}, ASK),
    stop: () => system.stop(),
  };
}

Deno.test("hint store: a hint that changes during its delivery is kept until the change has been delivered, too", async () => {
  const { heard, keep, page, discard, texts, describe, stop } = await begin();
  keep(objectOf(1, 1, "older"));
  const sent = await page();
  keep(objectOf(2, 1, "newer"));
  discard(sent);
  assertEquals(await texts(), ["newer", "older"]);
  assertEquals((await describe()).delivered, 0);
  discard(await page());
  assertEquals(await texts(), []);
  assertEquals([heard, (await describe()).count], [["ok", "ok"], 0]);
  await stop();
});

Deno.test("hint store: after it deletes a hint whose version it created, it takes a new version vector id (Riak bug kv679)", async () => {
  const { createVersion, page, discard, describe, stop } = await begin();
  createVersion("01".repeat(16));
  const { writerId } = await describe();
  discard(await page());
  assert((await describe()).writerId !== writerId);
  await stop();
});

Deno.test("hint store: a hint that merges several writes keeps the age of the oldest write", async () => {
  const { keep, page, stop } = await begin();
  keep(objectOf(1, 1), 5);
  keep(objectOf(2, 1), 9);
  assertEquals((await page()).map(({ gcRound }) => gcRound), [5]);
  await stop();
});

/** Rounds of tombstone collection in which hints from before the round `oldest()` are outdated. */
const sealedAt = (oldest: () => number, known = NO_ROUNDS) => ({
  gcRounds: Object.defineProperty(collection({ known }), "sealed", { get: oldest }),
});

/** Returns an object with a version that claims to be from the store with this writer id. */
function forge(writerId: string): EncodedObject {
  const dot = { writerId, counter: 1 };
  const { siblings: [sibling] } = decodeObject(objectOf(1, 1));
  return encodeObject({ vector: [dot], siblings: [{ ...sibling!, dot }] });
}

Deno.test("hint store: a hint that it refuses is not stored, and the answer gives the reason", async () => {
  const object = objectOf(1, 1);
  const refusals: [code: string, more: Partial<HintStoreOptions>, object?: EncodedObject, epoch?: number][] =
    [
      ["wrong-epoch", {}, object, RING.epoch - 1],
      ["collected", { gcRounds: collection({ known: { announced: 1, closed: 1, sealed: 0 } }) }],
      ["unavailable", { trust: testTrust({ acceptedBy: [] }) }],
      ["unavailable", {
        current: () => ({ ring: { ...RING, change: { leaving: [NODE] } } as never, writesBlocked: false }),
      }],
      ["corrupt", {}, encodeUtf8("rotten") as EncodedObject],
      ["hints-full", { hintBytes: 0 }],
      ["future-dot", {}],
    ];
  for (const [code, more, sent = object, epoch = RING.epoch] of refusals) {
    const { heard, keep, texts, describe, stop } = await begin(more);
    keep(code === "future-dot" ? forge((await describe()).writerId) : sent, 0, { epoch });
    assertEquals(await texts(), [], code);
    assertEquals([heard, (await describe()).refused], [[code], code === "hints-full" ? 1 : 0]);
    await stop();
  }
});

Deno.test("hint store: a read of a key merges the hints for all members, and returns the age of the oldest one", async () => {
  const { keep, read, clock, stop } = await begin();
  assertEquals(await read(), { texts: [], gcRound: 0 });
  keep(objectOf(1, 1, "a"), 7);
  keep(objectOf(2, 1, "b"), 5, { target: "12".repeat(16) });
  keep(objectOf(2, 1, "b"), 9, { target: "34".repeat(16) });
  keep(objectOf(3, 1, "c"), 1, { target: "56".repeat(16), key: encodeUtf8("another key") });
  assertEquals(await read(), { texts: ["a", "b"], gcRound: 5 });
  assertEquals(await read({ deadline: clock.now() }), undefined, "after the deadline there is no answer");
  await stop();
});

Deno.test("hint store: a read finds every hint for a member, even if damage has left them in two partitions of the store", async () => {
  const engine = await newEngine();
  for (const [slot, name, text] of [[0, "another key", "old"], [1, "k", "new"]] as const) {
    const record = encodeHint({ target: AWAY, partition: 0, gcRound: 0, object: objectOf(1, 1, text) });
    await engine.write([{ partition: slot, key: encodeUtf8(name), record }]);
  }
  const { read, stop } = await begin(on(engine));
  assertEquals(await read(), { texts: ["new"], gcRound: 0 });
  await stop();
});

Deno.test("hint store: a node returns no hints until another member has confirmed that it belongs to the cluster", async () => {
  const { read, stop } = await begin({ trust: testTrust({ acceptedBy: [] }) });
  assertEquals(await read(), "unreadable");
  await stop();
});

Deno.test("hint store: a hint that predates the last garbage collection of tombstones is hidden from reads, and a new hint replaces it", async () => {
  let oldest = 0;
  const { keep, createVersion, read, texts, describe, stop } = await begin(
    sealedAt(() => oldest),
  );
  keep(objectOf(1, 1, "old"), 0);
  createVersion("01".repeat(16));
  assertEquals(await texts(), ["created here", "old"]);
  const { writerId } = await describe();
  oldest = 1;
  assertEquals(await read(), { texts: [], gcRound: 0 });
  keep(objectOf(2, 1, "new"), 1);
  assertEquals(await texts(), ["new"]);
  assert((await describe()).writerId !== writerId, "the hint with a version created here is gone");
  await stop();
});

Deno.test("hint store: a hint that arrives twice is stored once, and acknowledged twice", async () => {
  const { heard, keep, describe, stop } = await begin();
  keep(objectOf(1, 1));
  keep(objectOf(1, 1));
  const { count, taken } = await describe();
  assertEquals([heard, count, taken], [["ok", "ok"], 1, 1]);
  await stop();
});

Deno.test("hint store: it blocks a garbage collection of tombstones while it holds hints that predate that collection", async () => {
  const { ref, keep, page, discard, describe, stop } = await begin();
  keep(objectOf(1, 1));
  assertEquals(await ref.ask("targets", {}, ASK), [AWAY]);
  const targets = [{ node: AWAY, count: 1 }];
  assertEquals(await ref.ask("countHints", {}, ASK), {
    epoch: RING.epoch,
    count: 1,
    targets,
    missedKeys: [],
  });
  assertEquals(await ref.ask("close", { round: 5 }, ASK), { isClosed: false }, "an older hint is kept");
  discard(await page(), true);
  const { count, delivered, outdated } = await describe();
  assertEquals([count, delivered, outdated], [0, 0, 1]);
  assertEquals(await ref.ask("close", { round: 5 }, ASK), { isClosed: false }, "round 5 was not announced");
  assertEquals(await ref.ask("close", { round: 0 }, ASK), { isClosed: true });
  await stop();
});

Deno.test("hint store: while the disk cannot be read, hints are neither returned nor changed, and none is lost", async () => {
  const engine = await newEngine();
  let isFull = false;
  const get: Engine["get"] = (partition, key) => {
    if (isFull) throw new EngineError("full", "no descriptor is left");
    return engine.get(partition, key);
  };
  const { heard, keep, createVersion, read, texts, stop } = await begin(on(withChanges(engine, { get })));
  keep(objectOf(1, 1, "kept"), 0, { target: "12".repeat(16), correlationId: 0 });
  keep(objectOf(1, 1, "kept"));
  assertEquals(await texts(), ["kept"]);
  isFull = true;
  keep(objectOf(2, 1, "later"));
  createVersion("01".repeat(16));
  assertEquals([await read(), heard], ["unreadable", ["ok", "unreadable", "unreadable"]]);
  isFull = false;
  assertEquals(await read(), { texts: ["kept"], gcRound: 0 });
  await stop();
});

Deno.test("hint store: after a start, it accepts new hints only when it has counted the stored ones", async () => {
  const engine = await newEngine();
  let isFull = true;
  const partitions = () => {
    if (isFull) throw new EngineError("full", "no descriptor is left");
    return engine.partitions();
  };
  const { heard, keep, read, describe, clock, stop } = await begin(on(withChanges(engine, { partitions })));
  keep(objectOf(1, 1));
  assertEquals([await read(), heard], ["unreadable", ["unreadable"]]);
  isFull = false;
  await clock.advance(1_000);
  keep(objectOf(1, 1));
  assertEquals([(await describe()).count, heard], [1, ["unreadable", "ok"]]);
  await stop();
});

Deno.test("hint store: if it may have forgotten versions that it created, it uses a new writer id in version vectors", async () => {
  const engine = await newEngine();
  const { keep, createVersion, read, describe, lines, stop } = await begin(on(engine));
  const first = (await describe()).writerId;
  keep(forge(first));
  const second = (await describe()).writerId;
  assert(
    lines.some((line) => line.startsWith("error a version vector has versions that this store never issued")),
    "another store uses the same writer id",
  );
  createVersion("01".repeat(16));
  assertEquals((await describe()).count, 1);
  await engine.write([{ partition: engine.partitions()[0]!, key: KEY, record: Uint8Array.of(0) }]);
  assertEquals(await read(), { texts: [], gcRound: 0 });
  const { writerId, damage } = await describe();
  assertEquals([new Set([first, second, writerId]).size, damage], [3, 1]);
  await stop();
});

Deno.test("hint store: a new write is not merged with a stored hint that predates the last garbage collection of tombstones", async () => {
  let oldest = 0;
  const { createVersion, page, describe, stop } = await begin(
    sealedAt(() => oldest),
  );
  createVersion("01".repeat(16));
  const { writerId } = await describe();
  oldest = 1;
  createVersion("02".repeat(16));
  const [hint] = await page();
  const { vector, siblings } = decodeObject(hint!.object);
  assertEquals([siblings.length, vector.some((entry) => entry.writerId === writerId)], [1, false]);
  await stop();
});

Deno.test("hint store: its version vector id does not change when it deletes hints whose versions were created by other nodes", async () => {
  const { keep, createVersion, page, discard, describe, stop } = await begin();
  const { writerId } = await describe();
  keep(objectOf(1, 1));
  discard(await page());
  assertEquals((await describe()).writerId, writerId, "no version was created under this id");
  createVersion("01".repeat(16));
  keep(objectOf(2, 1));
  discard([]);
  assertEquals((await describe()).writerId, writerId);
  await stop();
});

Deno.test("hint store: its id in version vectors does not change when a read finds an outdated hint whose version another node created", async () => {
  let oldest = 0;
  const known = { ...NO_ROUNDS, announced: 1 };
  const { keep, createVersion, read, describe, stop } = await begin(sealedAt(() => oldest, known));
  keep(objectOf(1, 1, "old"), 0, { target: "12".repeat(16) });
  const { writerId, count } = await describe();
  assertEquals(count, 1);
  oldest = 1;
  for (const requestId of ["01", "02", "03"]) {
    createVersion(requestId.repeat(16));
    await read();
  }
  assertEquals((await describe()).writerId, writerId);
  await stop();
});

Deno.test("hint store: when a new write is merged into an older hint, the hint keeps its age", async () => {
  const known = { ...NO_ROUNDS, announced: 9 };
  const { heard, keep, createVersion, page, stop } = await begin({ gcRounds: collection({ known }) });
  keep(objectOf(1, 1), 5);
  createVersion("01".repeat(16));
  assertEquals(
    [(await page()).map(({ gcRound }) => gcRound), heard],
    [[5], ["ok", "created, as old as 5", "ok"]],
  );
  await stop();
});

Deno.test("hint store: it creates no versions while its node is leaving, or has not yet learned which tombstones were garbage-collected", async () => {
  const isLeaving = { ...RING, change: { leaving: [NODE] } } as never;
  const refusals: [code: string, more: Partial<HintStoreOptions>][] = [
    ["ring-changing", { current: () => ({ ring: isLeaving, writesBlocked: false }) }],
    ["unavailable", { trust: testTrust({ rounds: "new" }) }],
  ];
  for (const [code, more] of refusals) {
    const { heard, createVersion, texts, stop } = await begin(more);
    createVersion("01".repeat(16));
    assertEquals([await texts(), heard], [[], [code]]);
    await stop();
  }
});

Deno.test("hint store: it handles its requests one after the other", async () => {
  const { createVersion, texts, describe, stop } = await begin();
  for (const id of ["01", "02"]) createVersion(id.repeat(16));
  assertEquals([(await describe()).count, await texts()], [1, ["created here", "created here"]]);
  await stop();
});

Deno.test("hint store: its running count of hints always equals the result of counting all hints again", async () => {
  const { ref, keep, createVersion, describe, stop } = await begin();
  const counted = async () => {
    const { count, bytes, targets } = await describe();
    return { count, bytes, targets };
  };
  keep(objectOf(1, 1));
  keep(objectOf(2, 1, "a longer value"));
  keep(objectOf(1, 1), 0, { target: "12".repeat(16) });
  createVersion("01".repeat(16));
  const known = await counted();
  ref.tell("count", {});
  assertEquals(await counted(), known);
  assertEquals(known.count, 2);
  await stop();
});

Deno.test("hint store: a request with an older ring is refused, and its sender is sent the new ring", async () => {
  const { taught, keep, read, describe, stop } = await begin();
  const epoch = RING.epoch - 1;
  assertEquals([await read({ epoch }), taught], ["wrong-epoch", []], "this node sent the request itself");
  keep(objectOf(1, 1), 0, { epoch, from: AWAY });
  assertEquals([(await describe()).count, taught], [0, [AWAY]]);
  await stop();
});

Deno.test("hint store: it sends no answer to a write if nobody waits for the answer", async () => {
  const { heard, keep, describe, stop } = await begin();
  for (const epoch of [RING.epoch, RING.epoch - 1]) keep(objectOf(1, 1), 0, { correlationId: 0, epoch });
  assertEquals([(await describe()).count, heard], [1, []]);
  await stop();
});

// --- the engine of the hint store ---------------------------------------------------------------------------------

const FULL = new EngineError("full", "the test says so");

Deno.test("hint store: at the start it counts its hints, and logs an error if some may be lost", async () => {
  const engine = await newEngine();
  const record = encodeHint({ target: AWAY, partition: 0, gcRound: 0, object: objectOf(1, 1) });
  await engine.write([{ partition: 0, key: KEY, record }]);
  const scan = delayedScan(engine, macrotask);
  for (const isLossy of [false, true]) {
    const { describe, lines, stop } = await begin(
      on(withChanges(engine, { scan, close: async () => {} }), isLossy),
    );
    const { count, lossy } = await describe();
    assertEquals([count, lossy, lines.some((line) => line.startsWith("error"))], [1, isLossy, isLossy]);
    await stop();
  }
});

Deno.test("hint store: it stops only after its engine is closed", async () => {
  const engine = await newEngine();
  let isClosed = false;
  const close = async () => {
    for (let turn = 0; turn < 5; turn++) await macrotask();
    isClosed = true;
  };
  const { stop } = await begin(on(withChanges(engine, { close })));
  await stop();
  assert(isClosed);
});

Deno.test("hint store: a hint that was refused or not durable is accepted when it is sent again", async () => {
  const engine = await newEngine();
  const writes: Engine["write"][] = [
    () => {
      throw new EngineError("overloaded", "the test says so");
    },
    (changes) => engine.write(changes).then(() => Promise.reject(FULL)),
  ];
  const write: Engine["write"] = (changes) => (writes.shift() ?? ((all) => engine.write(all)))(changes);
  const { heard, keep, describe, clock, stop } = await begin(on(withChanges(engine, { write })));
  const counts: number[] = [];
  for (let n = 0; n < 3; n++) {
    keep(objectOf(1, 1));
    await clock.advance(0);
    counts.push((await describe()).count);
  }
  assertEquals([heard, counts], [["overloaded", "unavailable", "ok"], [0, 1, 1]]);
  await stop();
});

Deno.test("hint store: a member is listed as having hints until the deletion of its hints is durable", async () => {
  const engine = await newEngine();
  let isFull = false;
  const sync = () => isFull ? Promise.reject(FULL) : engine.sync();
  const write: Engine["write"] = (changes) => engine.write(changes).then(sync);
  const { ref, keep, page, discard, clock, stop } = await begin(on(withChanges(engine, { write, sync })));
  keep(objectOf(1, 1));
  const hints = await page();
  isFull = true;
  discard(hints);
  await clock.advance(0);
  assertEquals(await ref.ask("targets", {}, ASK), [AWAY]);
  isFull = false;
  assertEquals(await ref.ask("targets", {}, ASK), []);
  await stop();
});

Deno.test("hint store: a hint whose object is damaged is removed", async () => {
  const engine = await newEngine();
  const { keep, read, describe, stop } = await begin(on(engine));
  keep(objectOf(1, 1));
  assertEquals((await describe()).count, 1);
  const record = encodeHint({ target: AWAY, partition: 0, gcRound: 0, object: encodeUtf8("rotten") });
  await engine.write([{ partition: engine.partitions()[0]!, key: KEY, record }]);
  assertEquals(await read(), { texts: [], gcRound: 0 });
  const { count, damage } = await describe();
  assertEquals([count, damage], [0, 1]);
  await stop();
});

Deno.test("hint store: a hint that arrives while the stored hints are being recounted is included in the count", async () => {
  const engine = await newEngine();
  let gate = Promise.resolve();
  const scan = delayedScan(engine, () => gate);
  const mended = Promise.withResolvers<void>();
  const salvage = () => mended.promise;
  const { ref, keep, read, describe, clock, stop } = await begin(
    on(withChanges(engine, { scan, ...salvaging({ salvage }) })),
  );
  keep(objectOf(1, 1));
  keep(objectOf(1, 1), 0, { key: encodeUtf8("another key") });
  await describe();
  await engine.write([{ partition: engine.partitions()[0]!, key: KEY, record: Uint8Array.of(0) }]);
  await read();
  const counted = Promise.withResolvers<void>();
  gate = counted.promise;
  mended.resolve();
  await clock.advance(1);
  keep(objectOf(2, 1));
  await clock.advance(1);
  counted.resolve();
  await clock.advance(1);
  assertEquals([(await describe()).count, await ref.ask("targets", {}, ASK)], [2, [AWAY]]);
  await stop();
});

Deno.test("hint store: damaged files are rewritten by only one task at a time, and again after a failure", async () => {
  const engine = await newEngine();
  const mends: PromiseWithResolvers<void>[] = [];
  const salvage = () => mends[mends.push(Promise.withResolvers<void>()) - 1]!.promise;
  const { keep, read, describe, clock, lines, stop } = await begin(
    on(withChanges(engine, salvaging({ salvage }))),
  );
  const damage = async () => {
    keep(objectOf(1, 1));
    await describe();
    await engine.write([{ partition: engine.partitions()[0]!, key: KEY, record: Uint8Array.of(0) }]);
    await read();
    return mends.length;
  };
  const logged = (text: string) => lines.filter((line) => line.includes(text)).length;
  assertEquals([await damage(), await damage()], [1, 1]);
  mends[0]!.reject(FULL);
  await clock.advance(0);
  assertEquals([logged("could not be rebuilt yet"), await damage()], [1, 2]);
  mends[1]!.reject(new TypeError("the test says so"));
  await clock.advance(0);
  assertEquals(logged("actor crashed"), 1, "an error that does not come from the disk crashes the actor");
  await stop();
});

Deno.test("hint store: a hint takes a later round of collection only from an object that has all its writes", async () => {
  const { keep, page, stop } = await begin();
  const rounds = [];
  for (const [writer, counter, round] of [[1, 1, 1], [1, 1, 2], [1, 2, 3], [1, 1, 4], [2, 1, 5]] as const) {
    keep(objectOf(writer, counter), round);
    rounds.push((await page())[0]!.gcRound);
  }
  assertEquals(rounds, [1, 2, 3, 3, 3]);
  await stop();
});
