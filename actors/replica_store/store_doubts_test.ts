import { type Engine, EngineError, type Salvaging } from "../../storage/engine/engine.ts";
import type { Loss } from "../dynamo/recovery/incomplete.ts";
import { LOCAL, localPartition } from "../../storage/engine/local.ts";
import { plan } from "../dynamo/ring/plan.ts";
import { createRing, type RingChange } from "../dynamo/ring/ring.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { createVersion } from "../dynamo/object/object.ts";
import { NO_TERM } from "../dynamo/object/winner.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import { KEY, NODE, objectOf, settled, type StoreStage, storeStage } from "./testing/store_stage.ts";
import { salvaging } from "./testing/salvaging.ts";

const OTHERS = ["b0".repeat(16), "c0".repeat(16)];
const ASK = { timeoutMs: 1_000 };
const HERE = { partition: 0, epoch: 1 };
/** Partition 0 belongs to the two other members. The other partitions belong to all three members. */
const GIVEN_AWAY = { owners: [[1, 2], [0, 1, 2], [0, 1, 2], [0, 1, 2]] };

const actorOf = async ({ store }: StoreStage) => (await store.ask("describe", {}, ASK)).writerId;
const lossesOf = async ({ store }: StoreStage) => (await store.ask("listIncomplete", {}, ASK)).losses;
const outdatedOf = async ({ store }: StoreStage) => (await store.ask("listIncomplete", {}, ASK)).outdated;

/** Events after which the store may lack versions that it has created. */
const LOSSES: Readonly<Record<string, (stage: StoreStage) => unknown>> = {
  "the data directory may be an older copy": ({ store }) => store.tell("loseAll", {}),
  "a copy that may be outdated is dropped": ({ store }) =>
    store.tell("resolve", { partition: 3, isRebuilt: true }),
  "a partition now belongs to other members": (stage) => stage.ring(2, GIVEN_AWAY),
  "damaged files are rewritten": ({ engine, store }) => {
    Object.assign(
      engine(),
      salvaging({ salvage: async ({ onLoss }) => void await onLoss({ lost: [0], uncovered: [0] }) }),
    );
    store.tell("salvage", {});
  },
  "another node knows a version that was never created here": async (stage) => {
    const dot = { writerId: await actorOf(stage), counter: 9 };
    const value = Uint8Array.of(1);
    const write = { context: [], value, crc32c: crc32c(value), requestId: "07".repeat(16), wallMs: 1, dot };
    const created = createVersion(null, write);
    assert(created.ok);
    await stage.write(encodeObject(created.object), 2);
    assertEquals(stage.heard.at(-1), "2 wrote future-dot");
  },
};

for (const [what, happen] of Object.entries(LOSSES)) {
  Deno.test(`replica store: it uses a new writer id in version vectors when ${what} (kv679)`, async () => {
    const stage = await storeStage({ others: OTHERS, outdated: [3] });
    await stage.write(objectOf("v"), 1);
    const before = await actorOf(stage);
    await happen(stage);
    await settled();
    assert(await actorOf(stage) !== before);
    await stage.stop();
  });
}

Deno.test("replica store: a request with an older ring is refused if the owners may have changed since that ring", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.ring(3);
  await stage.ring(2); // arrives late, and is ignored
  assertEquals((await stage.store.ask("progress", {}, ASK)).epoch, 3);
  await stage.write(objectOf("v"), 1);
  await stage.read(stage.now() + 1, 2);
  await stage.createVersion(stage.now() + 1, 3);
  assertEquals(stage.heard, ["1 wrote wrong-epoch", "2 read wrong-epoch", "3 created wrong-epoch"]);
  assertEquals(await stage.engine().get(0, KEY), null);
  await stage.stop();
});

Deno.test("replica store: after a failed disk sync, the replica neither counts towards R nor takes part in the garbage collection of tombstones", async () => {
  const stage = await storeStage({ others: OTHERS });
  const { store } = stage;
  const isHealthy = async () => (await store.ask("describeRun", {}, ASK)).isHealthy;
  const hashes = async () => (await store.ask("hashes", { ...HERE, keys: [KEY] }, ASK)).ok;
  assertEquals([await isHealthy(), await hashes()], [true, true]);
  stage.fail(null, () => Promise.reject(new EngineError("poisoned", "poisoned: sync")));
  await stage.write(objectOf("v"), 1);
  await stage.read(stage.now() + 1, 2);
  assertEquals(stage.heard, ["1 wrote unavailable, in doubt", "2 read incomplete"]);
  assertEquals([await isHealthy(), await hashes()], [false, false]);
  const entries = [{ key: KEY, object: objectOf("w") }];
  assertEquals(await store.ask("treeMerge", { ...HERE, entries, gcRound: 0 }, ASK), "refused");
  assertEquals((await store.ask("treeRoots", { epoch: 1, partitions: [0] }, ASK)).ok, false);
  await stage.stop();
});

Deno.test("replica store: a store that may lack acknowledged writes does not collect tombstones", async () => {
  const stage = await storeStage({ others: OTHERS, lossy: true });
  assertEquals((await stage.store.ask("describeRun", {}, ASK)).isHealthy, false);
  assertEquals((await stage.store.ask("hashes", { ...HERE, keys: [KEY] }, ASK)).ok, false);
  await stage.stop();
});

Deno.test("replica store: a request to block client writes with `ifEmpty` takes effect only if the store is empty", async () => {
  const empty = await storeStage({ others: OTHERS });
  const raise = { raised: true, ifEmpty: true };
  assertEquals(await empty.store.ask("fence", raise, ASK), { holdsData: false });
  await empty.createVersion(empty.now() + 1, 1);
  await empty.read(empty.now() + 1, 2);
  await empty.store.ask("fence", { raised: false, ifEmpty: false }, ASK);
  await empty.createVersion(empty.now() + 1, 3);
  assertEquals(empty.heard.slice(0, 3), ["1 created ring-changing", "2 read wrong-epoch", "3 created ok"]);
  await empty.stop();

  const full = await storeStage({ others: OTHERS });
  await full.write(objectOf("v"), 1);
  assertEquals(await full.store.ask("fence", raise, ASK), { holdsData: true });
  await full.createVersion(full.now() + 1, 2);
  assertEquals(full.heard.slice(0, 2), ["1 wrote ok", "2 created ok"]);
  await full.stop();
});

Deno.test("replica store: a store with only a term counts as empty, and a block of client writes ends the term", async () => {
  const { store, phase, stop } = await storeStage({ others: OTHERS });
  const createUnder = (term: string) => {
    const draft = { term, read: null, next: null, replacesAll: true, nowMs: 0 };
    return phase("createChange", { partition: 0, key: KEY, draft, createBy: Infinity });
  };
  const claim = async () => {
    const claimed = await phase("claimTerm", { partition: 0, minTerm: NO_TERM, mayUseReserve: false });
    assert(claimed.ok);
    return claimed.term;
  };
  const old = await claim();
  assertEquals(await store.ask("partitionSizes", {}, ASK), {
    partitions: [0],
    keys: [0],
    bytes: [0],
    diskBytes: [0],
  });
  assertEquals(await store.ask("fence", { raised: true, ifEmpty: true }, ASK), { holdsData: false });
  await store.ask("fence", { raised: false, ifEmpty: false }, ASK);
  // Meanwhile the partition may have got owners that have never heard of the old term.
  assertEquals((await createUnder(old)).ok, false);
  assertEquals((await createUnder(await claim())).ok, true);
  assertEquals(await store.ask("holdsData", {}, ASK), true);
  await stop();
});

Deno.test("replica store: an outdated copy of a partition is dropped only after the node has durably noted that the partition will lack data", async () => {
  const onIncomplete = () => Promise.reject(new Error("no disk"));
  const forgetful = await storeStage({ others: OTHERS, outdated: [0], onIncomplete });
  await forgetful.engine().write([{ partition: 0, key: KEY, record: objectOf("v") }]);
  forgetful.store.tell("resolve", { partition: 0, isRebuilt: true });
  await settled();
  assertEquals(await forgetful.engine().get(0, KEY), objectOf("v"));
  await forgetful.stop();

  const stuck = await storeStage({ others: OTHERS, outdated: [0] });
  Object.assign(stuck.engine(), { dropPartition: () => Promise.reject(new EngineError("io", "no")) });
  stuck.store.tell("resolve", { partition: 0, isRebuilt: true });
  await settled();
  assertEquals(await outdatedOf(stuck), [0]);
  await stuck.stop();
});

Deno.test("replica store: damaged files are rewritten only after the node has durably noted which partitions lose data", async () => {
  for (const isRemembered of [true, false]) {
    const onIncomplete = () => isRemembered ? Promise.resolve() : Promise.reject(new Error("no disk"));
    const stage = await storeStage({ others: OTHERS, onIncomplete });
    let mayGoOn: boolean | null = null;
    Object.assign(
      stage.engine(),
      salvaging({
        async salvage({ onLoss }) {
          mayGoOn = await onLoss({ lost: [0], uncovered: [0] });
        },
      }),
    );
    stage.store.tell("salvage", {});
    await settled();
    assertEquals(mayGoOn, isRemembered);
    assertEquals([await outdatedOf(stage), (await lossesOf(stage)).length], [[0], 1]);
    await stage.stop();
  }
});

Deno.test("replica store: if a node gets back a partition that it has dropped, it fetches the data again", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.write(objectOf("v"), 1);
  await stage.ring(2, { owners: [[1, 2], [1, 2], [0, 1, 2], [0, 1, 2]] });
  assertEquals(stage.engine().partitions(), []);
  // A crash may bring back dropped records. Here, those of partition 0 are back, and those of partition 1 are not.
  await stage.engine().write([{ partition: 0, key: KEY, record: objectOf("v") }]);
  await stage.ring(4);
  assertEquals((await lossesOf(stage)).map(({ partition }) => partition).sort(), [0, 1]);
  assertEquals([stage.engine().partitions(), await outdatedOf(stage)], [[], []]);
  await stage.stop();
});

Deno.test("replica store: if a node joins a cluster that has no data, partitions that change owners can be read at once", async () => {
  // The last node has such a high weight that the other nodes exchange partitions. Nothing is copied, because the
  // cluster is empty.
  const nodes = [
    ["0a", "a", 1],
    [NODE.slice(0, 2), "b", 0.95],
    ["b0", "c", 0.9],
    ["c0", "b", 0.9],
    ["d0", "d", 10],
  ] as const;
  const [first, ...rest] = nodes.map(([id, zone, weight], index) => {
    return { id: id.repeat(16), address: `10.0.0.${index}:3001`, zone, weight };
  });
  let before = createRing({ clusterId: "ef".repeat(16), cluster: "c", n: 2, partitions: 2, member: first! });
  let ring = before;
  for (const member of rest) {
    const planned = plan(ring, { kind: "join", member });
    assert(planned.ok);
    [before, ring] = [ring, planned.next];
  }
  const isOwner = [before, ring].map(({ members, owners }) =>
    owners[0]!.some((at) => members[at]!.id === NODE)
  );
  assertEquals(isOwner, [false, true]);
  const stage = await storeStage({ ring: before });
  await stage.ring(ring.epoch, ring);
  await stage.read(stage.now() + 1, 1, { epoch: ring.epoch });
  assertEquals([stage.heard, stage.told], [["1 read ok"], []]);
  await stage.stop();
});

Deno.test("replica store: it reports a moving partition as ready only after it has copied the partition's data", async () => {
  const stage = await storeStage({ others: OTHERS });
  const moves = [{ partition: 0, phase: "copying", others: [0, 1] }] as const;
  const change: RingChange = { since: 2, joining: [], leaving: [], gone: [], moves };
  await stage.ring(2, { ...GIVEN_AWAY, change });
  const ready = async () => (await stage.store.ask("progress", {}, ASK)).ready;
  assertEquals(await ready(), []);
  const [loss] = await lossesOf(stage);
  stage.store.tell("backfilled", loss!);
  await settled();
  assertEquals(await ready(), [0]);
  await stage.stop();
});

Deno.test("replica store: after damage was found, the hash of the partition is unknown until the store is scanned again", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.write(objectOf("v"), 1);
  const isKnown = async () =>
    (await stage.store.ask("treeRoots", { epoch: 1, partitions: [0] }, ASK)).digests[0] !== null;
  assertEquals(await isKnown(), true);
  await stage.engine().write([{ partition: 0, key: KEY, record: Uint8Array.of(1) }]);
  await stage.store.ask("inspect", { partition: 0, key: KEY }, ASK);
  assertEquals(await isKnown(), false);
  await stage.stop();
});

Deno.test("replica store: it refuses writes until other members have confirmed that its data directory is not an old copy", async () => {
  for (const isConfirmed of [true, false]) {
    const stage = await storeStage({ others: OTHERS, isConfirmed });
    if (isConfirmed) await stage.trust.note({ kind: "forgotStart" });
    await stage.write(objectOf("v"), 1);
    assertEquals([stage.heard, stage.engine().partitions()], [["1 wrote unavailable"], []]);
    await stage.stop();
  }
});

Deno.test("replica store: it refuses to merge objects from an owner that has an older ring", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.ring(3);
  const entries = [{ key: KEY, object: objectOf("v") }];
  const merge = (epoch: number) =>
    stage.store.ask("treeMerge", { partition: 0, epoch, entries, gcRound: 0 }, ASK);
  assertEquals([await merge(1), await merge(3)], ["refused", "taken"]);
  await stage.stop();
});

Deno.test("replica store: it accepts the ring of another cluster even if the epoch is lower", async () => {
  const stage = await storeStage({ others: OTHERS });
  await stage.ring(5);
  await stage.ring(2, { clusterId: "01".repeat(16) });
  assertEquals((await stage.store.ask("progress", {}, ASK)).epoch, 2);
  await stage.stop();
});

Deno.test("replica store: it drops and refetches a partition only if its copy may be outdated, and ignores a duplicate request to do so", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const dropped: number[] = [];
  const dropPartition = (partition: number) => (dropped.push(partition), promise);
  const stage = await storeStage({ others: OTHERS, outdated: [0], engine: { dropPartition } });
  for (const partition of [0, 0, 1]) stage.store.tell("resolve", { partition, isRebuilt: true });
  await settled();
  assertEquals([dropped, stage.told, await outdatedOf(stage)], [[0], [], [0]]);
  resolve();
  await settled();
  assertEquals([stage.told, await outdatedOf(stage)], [["backfill"], []]);
  await stage.stop();
});

Deno.test("replica store: a partition is no longer marked as outdated once this node has stopped owning it", async () => {
  const stage = await storeStage({ others: OTHERS, outdated: [0, 1, 2] });
  await stage.ring(2, { owners: [[1, 2], [1, 2], [0, 1, 2], [0, 1, 2]] });
  assertEquals(await outdatedOf(stage), [2]);
  await stage.stop();
});

Deno.test("replica store: old records of a partition are dropped before it is copied again", async () => {
  const stage = await storeStage({ others: OTHERS });
  const owners = [[1, 2], [1, 2], [0, 1, 2], [0, 1, 2]];
  await stage.ring(2, { owners });
  // A crash may bring back dropped records.
  await stage.engine().write([0, 1].map((partition) => ({ partition, key: KEY, record: objectOf("v") })));
  const moves = [0, 1].map((partition) => ({ partition, phase: "copying", others: [0, 1] }) as const);
  await stage.ring(3, { owners, change: { since: 3, joining: [], leaving: [], gone: [], moves } });
  assertEquals([stage.engine().partitions(), await outdatedOf(stage)], [[], []]);
  await stage.stop();
});

Deno.test("replica store: the hash tree is corrected after an object replaces a damaged record", async () => {
  const stage = await storeStage({ others: OTHERS, lossy: true });
  const root = async () =>
    (await stage.store.ask("treeRoots", { epoch: 1, partitions: [0] }, ASK)).digests[0];
  await stage.write(objectOf("w", "05".repeat(16)), 1);
  const before = await root();
  await stage.engine().write([{ partition: 0, key: KEY, record: Uint8Array.of(1) }]);
  await stage.write(objectOf("v"), 2);
  assertEquals(await root(), null);
  await stage.advance(10);
  const after = await root();
  assert(after !== null && JSON.stringify(after) !== JSON.stringify(before));
  await stage.stop();
});

Deno.test("replica store: damaged files are rewritten by one task at a time, and not reported as damaged meanwhile", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  let times = 0;
  const engine: Partial<Engine> = salvaging({ damaged: () => [2], salvage: () => (times++, promise) });
  const stage = await storeStage({ others: OTHERS, engine });
  const damaged = async () => (await stage.store.ask("listIncomplete", {}, ASK)).damaged;
  for (let n = 0; n < 2; n++) stage.store.tell("salvage", {});
  assertEquals([await damaged(), times], [[], 1]);
  resolve();
  await settled();
  assertEquals(await damaged(), [2]);
  await stage.stop();
});

Deno.test("replica store: after damaged files were rewritten, the hash trees of their partitions are built again", async () => {
  for (const isClosed of [false, true]) {
    const { promise, resolve } = Promise.withResolvers<void>();
    const salvage: Salvaging["salvage"] = async ({ onLoss }) => {
      await onLoss({ lost: [0, 1], uncovered: [0, 1] });
      await promise;
    };
    const held = [0, 1].map((partition) => ({ partition, key: KEY, record: objectOf("v") }));
    const stage = await storeStage({ held, engine: salvaging({ salvage }) });
    await stage.advance(10);
    const unknown = async () => (await stage.store.ask("describe", {}, ASK)).trees.unknown;
    assertEquals(await unknown(), 0);
    stage.store.tell("salvage", {});
    await settled();
    if (isClosed) await stage.stop();
    resolve();
    await settled();
    if (isClosed) continue;
    assertEquals(await unknown(), 2);
    await stage.stop();
  }
});

Deno.test("replica store: if a salvage loses only local records, the copy stays complete and its tree is rebuilt", async () => {
  const salvage: Salvaging["salvage"] = async ({ onLoss }) =>
    assert(await onLoss({ lost: [localPartition(0, LOCAL.expiring)], uncovered: [] }));
  const stage = await storeStage({ others: OTHERS, engine: salvaging({ salvage }) });
  await stage.write(objectOf("v"), 1);
  stage.store.tell("salvage", {});
  await settled();
  const { incomplete, outdated, trees } = await stage.store.ask("describe", {}, ASK);
  assertEquals([incomplete, outdated, trees.unknown], [0, 0, 1]);
  await stage.stop();
});

Deno.test("replica store: if damaged files cannot be rewritten because of a disk error, the store continues", async () => {
  for (const error of [new EngineError("io", "the disk says no"), new Error("a bug")]) {
    const stage = await storeStage({ engine: salvaging({ salvage: () => Promise.reject(error) }) });
    stage.store.tell("salvage", {});
    await settled();
    const isLogged = (message: string) => stage.lines.some((line) => line.includes(message));
    const isBug = !(error instanceof EngineError);
    assertEquals([isLogged("could not be rebuilt yet"), isLogged("actor crashed")], [!isBug, isBug]);
    await stage.stop();
  }
});

Deno.test("replica store: if it may lack only its last writes before a crash, it does not report a serious loss", async () => {
  const stage = await storeStage({ others: OTHERS, lossy: true });
  const isSerious = async () => (await stage.store.ask("integrity", {}, ASK)).lost.length > 0;
  assertEquals(await isSerious(), false);
  stage.store.tell("loseAll", {});
  assertEquals(await isSerious(), true);
  await stage.stop();
});

Deno.test("replica store: only a backfill that began after a salvage has ended makes the copy complete", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const salvage: Salvaging["salvage"] = async ({ onLoss }) => {
    await onLoss({ lost: [0], uncovered: [] });
    await promise;
  };
  const stage = await storeStage({ others: OTHERS, engine: salvaging({ salvage }) });
  const lostAfter = async (loss: Loss) => {
    stage.store.tell("backfilled", loss);
    await stage.advance(100);
    return (await stage.store.ask("integrity", {}, ASK)).lost;
  };
  stage.store.tell("salvage", {});
  await settled();
  const [early] = await lossesOf(stage);
  assertEquals([await lostAfter(early!), await outdatedOf(stage)], [[0], []]);
  resolve();
  await settled();
  assertEquals(await lostAfter(early!), [0]);
  assertEquals(await lostAfter((await lossesOf(stage))[0]!), []);
  await stage.stop();
});

Deno.test("replica store: a single node does not wait for a backfill, so its later backups count as complete", async () => {
  const stage = await storeStage({ lossy: true });
  assertEquals(stage.completions(), 1);
  await stage.stop();
});
