import type { SavedTrust } from "./trust.ts";
import { testTrust } from "../../node/testing/trust.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { GcRounds, NO_ROUNDS, type Rounds } from "./gc_rounds.ts";
import { createVersion } from "../object/object.ts";
import { merge } from "../object/merge.ts";
import { encodeObject } from "../object/codec.ts";
import { encodeHash, objectHash } from "../object/hash.ts";
import { isDeleted } from "../object/pruning.ts";
import { KEY, objectOf, settled, storeStage } from "../../replica_store/testing/store_stage.ts";

const IDS = ["a0", "b0", "c0"].map((digits) => digits.repeat(16));
const OTHERS = ["b0".repeat(16), "c0".repeat(16)];
const ASK = { timeoutMs: 1_000 };

function collectionOf(
  rounds: SavedTrust["rounds"],
  known: Rounds = NO_ROUNDS,
  saved: Rounds[] = [],
  onOlderCopy?: () => void,
): GcRounds {
  return new GcRounds({
    node: IDS[0]!,
    known,
    trust: testTrust({ rounds }, undefined, onOlderCopy),
    members: () => IDS,
    save: (report) => {
      saved.push(report);
      return Promise.resolve();
    },
  });
}

const mayTake = ({ options }: GcRounds) => options.trust.now.mayTake;

/** A tombstone that replaces the version of `objectOf`. */
function tombstoneOf(text: string) {
  const before = { writerId: "cd".repeat(16), counter: 1 };
  const made = createVersion(null, write(text, "01", before));
  assert(made.ok);
  const dot = { writerId: "cd".repeat(16), counter: 2 };
  const outcome = createVersion(made.object, { ...write(null, "03", dot), context: made.object.vector });
  assert(outcome.ok);
  return outcome.object;
}

function write(text: string | null, id: string, dot: { writerId: string; counter: number }) {
  const value = text === null ? null : encodeUtf8(text);
  const sum = value === null ? 0 : crc32c(value);
  return { context: [], value, crc32c: sum, requestId: id.repeat(16), wallMs: 1, dot };
}

Deno.test("tombstone collection: collections are numbered; a node saves the number on disk before it starts one, and never reuses a number", async () => {
  const saved: Rounds[] = [];
  const rounds = collectionOf("sure", NO_ROUNDS, saved);
  const announcing = rounds.announce(4);
  assertEquals([rounds.announced, saved[0]?.announced], [0, 4]);
  assert(await announcing);
  assertEquals(
    [await rounds.announce(4), await rounds.announce(3), await rounds.seal(4)],
    [false, false, false],
  );
  assert(await rounds.announce(5));
  assert(!await rounds.close(4), "a later round has begun");
  assert(await rounds.close(5) && await rounds.seal(5));
});

Deno.test("tombstone collection: a node does not start a collection if it cannot save the collection's number on disk", async () => {
  const save = () => Promise.reject(new Error("the disk is full"));
  const options = { node: IDS[0]!, known: NO_ROUNDS, trust: testTrust(), members: () => IDS, save } as const;
  const rounds = new GcRounds(options);
  assertEquals([await rounds.announce(1), rounds.announced], [false, 0]);
});

Deno.test("tombstone collection: a node that may have forgotten past collections refuses objects until other members have told it about them", () => {
  const report = { announced: 9, closed: 7, sealed: 6 };
  const rounds = collectionOf("doubted", { announced: 3, closed: 3, sealed: 3 });
  assertEquals([rounds.report().isSure, mayTake(rounds)], [false, false]);
  rounds.hear(IDS[1]!, { ...report, isSure: true });
  assertEquals(rounds.report(), { announced: 9, closed: 6, sealed: 6, isSure: true });
  const two = collectionOf("doubted");
  two.hear(IDS[1]!, { ...report, isSure: false });
  assert(!mayTake(two));
  two.hear(IDS[2]!, { ...NO_ROUNDS, isSure: false });
  assert(mayTake(two) && two.sealed === 6);
});

Deno.test("tombstone collection: a node adopts the number of a collection run that other members have finished, but not of a run that is only announced", () => {
  const saved: Rounds[] = [];
  const rounds = collectionOf("sure", { announced: 3, closed: 3, sealed: 3 }, saved);
  rounds.hear(IDS[1]!, { announced: 5, closed: 3, sealed: 3, isSure: true });
  assertEquals(rounds.announced, 3, "an announced round is not adopted");
  rounds.hear(IDS[1]!, { announced: 5, closed: 5, sealed: 3, isSure: true });
  assertEquals(
    [rounds.announced, rounds.closed, rounds.sealed],
    [5, 3, 3],
    "this node has not checked its own hints",
  );
  rounds.hear(IDS[1]!, { announced: 5, closed: 5, sealed: 5, isSure: true });
  assertEquals(rounds.report(), { announced: 5, closed: 5, sealed: 5, isSure: true });
  assertEquals(saved.at(-1), { announced: 5, closed: 5, sealed: 5 }, "the numbers are saved");
  const writes = saved.length;
  rounds.hear(IDS[1]!, { announced: 5, closed: 5, sealed: 5, isSure: true });
  assertEquals(saved.length, writes, "known numbers are not saved again");
});

Deno.test("tombstone collection: a member that missed a completed collection assumes that its disk was rolled back, and refuses incoming objects", () => {
  const afterReport = (sealed: number) => {
    let alarms = 0;
    const rounds = collectionOf("sure", { announced: 3, closed: 3, sealed: 2 }, [], () => alarms++);
    rounds.hear(IDS[1]!, { announced: sealed, closed: sealed, sealed, isSure: true });
    return { alarms, mayTake: mayTake(rounds), gcRound: rounds.announced };
  };
  assertEquals(afterReport(3), { alarms: 0, mayTake: true, gcRound: 3 });
  assertEquals(afterReport(4), { alarms: 1, mayTake: false, gcRound: 3 });
});

Deno.test("tombstone collection: a new node learns from the member that admits it which tombstones were collected", () => {
  const report = { announced: 9, closed: 8, sealed: 7 };
  const rounds = collectionOf("new");
  rounds.learnFrom({ ...report, isSure: false });
  assertEquals(rounds.report(), { ...NO_ROUNDS, isSure: false });
  rounds.learnFrom({ ...report, isSure: true });
  assertEquals(rounds.report(), { announced: 9, closed: 7, sealed: 7, isSure: true });
  rounds.learnFrom({ announced: 10, closed: 10, sealed: 10, isSure: true });
  assertEquals(rounds.sealed, 7, "a node that is sure ignores the report");
});

Deno.test("tombstone collection: after disk damage or a move to another cluster, a node forgets what members had reported about past collections", () => {
  for (const forget of ["forgetReports", "enter"] as const) {
    const first = collectionOf("doubted");
    first.hear(IDS[1]!, { ...NO_ROUNDS, isSure: false });
    first[forget]();
    first.hear(IDS[2]!, { ...NO_ROUNDS, isSure: false });
    assertEquals(first.report().isSure, false, forget);
    first.hear(IDS[1]!, { ...NO_ROUNDS, isSure: false });
    assertEquals(first.report().isSure, true, forget);
  }
});

Deno.test("a late tombstone does not delete a new value of a key whose tombstone was collected (Riak's doomstone bug)", () => {
  const tombstone = tombstoneOf("old");
  assert(isDeleted(tombstone));
  // The key was collected, and the same actor writes it again. The actor's counter runs over all keys, so the
  // tombstone does not cover the new dot.
  const reborn = createVersion(null, write("new", "04", { writerId: "cd".repeat(16), counter: 3 }));
  assert(reborn.ok);
  for (const [a, b] of [[reborn.object, tombstone], [tombstone, reborn.object]] as const) {
    const values = merge(a, b).siblings.filter((sibling) => !sibling.tombstone);
    assertEquals(values.map(({ value }) => new TextDecoder().decode(value)), ["new"]);
  }
  // If the counter began again with each new key, as in Riak, the tombstone would delete the new value.
  const reissued = createVersion(null, write("new", "04", { writerId: "cd".repeat(16), counter: 1 }));
  assert(reissued.ok);
  assertEquals(isDeleted(merge(reissued.object, tombstone)), true);
});

Deno.test("replica store: both writes and anti-entropy refuse an object that was read before the last garbage collection of tombstones", async () => {
  const stage = await storeStage({ others: OTHERS, lossy: true });
  const { store, gcRounds } = stage;
  for (const phase of ["announce", "close", "seal"] as const) assert(await gcRounds[phase](2));
  const entries = [{ key: KEY, object: objectOf("v") }];
  await stage.write(objectOf("v"), 1, 1);
  await stage.write(objectOf("v"), 2, 2);
  assertEquals(stage.heard, ["1 wrote collected", "2 wrote ok"]);
  const merged = { partition: 0, epoch: 1, entries };
  assertEquals(await store.ask("treeMerge", { ...merged, gcRound: 1 }, ASK), "refused");
  assertEquals(await store.ask("treeMerge", { ...merged, gcRound: 2 }, ASK), "taken");
  const { gcRound } = await store.ask("treeObjects", { partition: 0, epoch: 1, keys: [KEY] }, ASK);
  assertEquals(gcRound, 2);
  await stage.stop();
});

Deno.test("replica store: anti-entropy refuses an object that its sender read before the last completed tombstone collection", async () => {
  const stage = await storeStage({ others: OTHERS });
  for (const phase of ["announce", "close", "seal"] as const) assert(await stage.gcRounds[phase](2));
  const merge = async (gcRound: number) => {
    const entries = [{ key: KEY, object: objectOf("v") }];
    const answer = await stage.store.ask("treeMerge", { partition: 0, epoch: 1, entries, gcRound }, ASK);
    const held = await stage.store.ask("inspect", { key: KEY, partition: 0 }, ASK);
    return [answer, "object" in held && held.object !== null];
  };
  assertEquals(await merge(1), ["refused", false]);
  assertEquals(await merge(2), ["taken", true]);
  await stage.stop();
});

Deno.test("replica store: it reports that it is not healthy while its engine refuses writes", async () => {
  const stage = await storeStage({ others: OTHERS });
  const isHealthy = async () => (await stage.store.ask("describeRun", {}, ASK)).isHealthy;
  assert(await isHealthy());
  const engine = stage.engine();
  const stats = engine.stats.bind(engine);
  engine.stats = () => ({ ...stats(), refusing: "the disk is full" });
  assert(!await isHealthy());
  await stage.stop();
});

Deno.test("replica store: a partition that may be outdated is neither served nor written until the node decides whether to refetch it", async () => {
  const open = async (isRebuilt: boolean) => {
    const stage = await storeStage({ others: OTHERS });
    await stage.write(objectOf("v"), 1);
    stage.store.tell("loseAll", {});
    await settled();
    await stage.write(objectOf("w", "05".repeat(16)), 2);
    await stage.createVersion(stage.now() + 1, 3);
    const held = async () => {
      const answer = await stage.store.ask("inspect", { key: KEY, partition: 0 }, ASK);
      return "object" in answer && answer.object !== null;
    };
    const sent = await stage.store.ask("treeObjects", { partition: 0, epoch: 1, keys: [KEY] }, ASK);
    assertEquals([sent.ok, await held()], [false, false]);
    stage.store.tell("resolve", { partition: 0, isRebuilt });
    await settled();
    const later = createVersion(null, write("x", "06", { writerId: "ef".repeat(16), counter: 1 }));
    assert(later.ok);
    await stage.write(encodeObject(later.object), 4);
    assertEquals(stage.heard, ["1 wrote ok", "2 wrote unavailable", "3 created unavailable", "4 wrote ok"]);
    const { outdated } = await stage.store.ask("listIncomplete", {}, ASK);
    assertEquals([outdated, await held()], [[], true]);
    const keys = await stage.engine().get(0, KEY);
    await stage.stop();
    return keys!.length;
  };
  assert(await open(true) < await open(false), "a dropped copy is not merged with later writes");
});

Deno.test("replica store: a tombstone is removed only if its key was not written again, and the hash tree is updated", async () => {
  const stage = await storeStage();
  const { store } = stage;
  const tombstone = encodeObject(tombstoneOf("v"));
  await stage.write(tombstone, 1);
  const removable = await store.ask("listRemovable", { partition: 0, after: null, upTo: null }, ASK);
  assertEquals(removable?.keys, [KEY]);
  const { ok, hashes } = await store.ask("hashes", { partition: 0, epoch: 1, keys: [KEY] }, ASK);
  const hash = encodeHash(objectHash(KEY, tombstone));
  assertEquals([ok, hashes], [true, [hash]]);
  const asked = { partition: 0, epoch: 1, keys: [KEY], hashes: [hash] };
  assertEquals(await store.ask("remove", { ...asked, epoch: 2 }, ASK), { removed: 0 }, "another ring");
  await stage.createVersion(stage.now() + 1, 2);
  assertEquals(await store.ask("remove", asked, ASK), { removed: 0 }, "the key was written again");
  assertEquals((await store.ask("describe", {}, ASK)).tombstones, { known: 0, collected: 0 });
  await stage.stop();

  const other = await storeStage();
  await other.write(tombstone, 1);
  assertEquals(await other.store.ask("remove", asked, ASK), { removed: 1 });
  assertEquals(await other.engine().get(0, KEY), null);
  const roots = await other.store.ask("treeRoots", { epoch: 1, partitions: [0, 1] }, ASK);
  assertEquals(roots.digests[0], roots.digests[1], "the digest of an empty partition");
  assertEquals((await other.store.ask("describe", {}, ASK)).tombstones, { known: 0, collected: 1 });
  await other.stop();
});

Deno.test("tombstone collection: a phase that is being saved while the node enters another cluster does not count there", async () => {
  const rounds = collectionOf("sure", { announced: 5, closed: 5, sealed: 4 });
  const sealing = rounds.seal(5);
  rounds.enter();
  assertEquals([await sealing, rounds.announced, rounds.sealed], [false, 0, 0]);
});
