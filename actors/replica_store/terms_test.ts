import { EngineError } from "../../storage/engine/engine.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import type { ChangeDraft } from "../dynamo/atomic/draft.ts";
import { LATE, type PhaseResult } from "../dynamo/atomic/leader.ts";
import { createTerm, termOf } from "../dynamo/atomic/term.ts";
import { change, put, termNumber } from "../dynamo/atomic/testing/versions.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import { hasLateMark, withLateMark } from "../dynamo/object/late_mark.ts";
import { termKeyOf } from "../dynamo/object/stored_key.ts";
import { NO_TERM, type Term } from "../dynamo/object/winner.ts";
import { KEY, NODE, objectOf, settled, type StageOptions, storeStage } from "./testing/store_stage.ts";

const OTHERS = { others: ["cd".repeat(16)] };
const ASK = { timeoutMs: 1_000 };
const TERM_KEY = termKeyOf(0);

/** The rivals' terms count from here, so that they are later than the first term of the store. */
const RIVALS_FROM = 2 ** 48;

/** The term with this number that a rival has made, and its record. */
function rival(number: number) {
  const dot = { writerId: `ff${`${number}`.padStart(30, "0")}`, counter: 1 };
  const created = createTerm(null, termNumber(RIVALS_FROM + number - 1), dot, 0);
  assert(created.ok);
  return { term: termOf(created.object), record: encodeObject(created.object) };
}

const say = (result: PhaseResult<object>) => result.ok ? "ok" : result.declined ?? result.code;

async function begin(options: StageOptions = {}) {
  const stage = await storeStage(options);
  const claim = (minTerm = NO_TERM, mayUseReserve = false) =>
    stage.phase("claimTerm", { partition: 0, minTerm, mayUseReserve });
  return {
    ...stage,
    claim,
    async term(minTerm = NO_TERM) {
      const claimed = await claim(minTerm);
      assert(claimed.ok);
      return claimed.term;
    },
    create(term: Term, over: Partial<ChangeDraft> = {}, createBy = Infinity) {
      const draft = {
        term,
        read: null,
        next: { value: encodeUtf8("v") },
        replacesAll: false,
        nowMs: 0,
        ...over,
      };
      return stage.phase("createChange", { partition: 0, key: KEY, draft, createBy });
    },
    /** Sends the write of a leader. Returns the answers since the last call. */
    async send(key: Uint8Array, object: Uint8Array) {
      stage.store.tell("write", {
        partition: 0,
        epoch: 1,
        key,
        object,
        gcRound: 0,
        correlationId: 1,
        from: NODE,
        isAtomic: true,
      });
      await settled();
      return stage.heard.splice(0);
    },
    /** Whether an atomic read says that the key's last change came late. */
    async isLateCopy() {
      await stage.read(Infinity, 2, { isAtomic: true });
      const answer = stage.answers.at(-1)!;
      assert(answer.ok && answer.object !== null && !hasLateMark(answer.object));
      return answer.isLateCopy === true;
    },
    /** Returns the term that an atomic read names, or its error; undefined if it has no answer yet. */
    async readTerm() {
      const { length } = stage.answers;
      await stage.read(Infinity, 2, { isAtomic: true });
      const answer = stage.answers[length];
      if (answer) stage.heard.pop();
      return answer && (answer.ok ? answer.term : answer.code);
    },
  };
}

Deno.test("terms: a replica names its highest term to atomic calls only, and refuses nothing because of it", async () => {
  const { send, readTerm, read, write, answers, heard, stop } = await begin();
  const [earlier, later] = [rival(1), rival(2)];
  assertEquals(
    [await readTerm(), await send(KEY, objectOf("v"))],
    [NO_TERM, [
      `1 wrote ok, term ${NO_TERM}`,
    ]],
  );
  for (const [key, object] of [[TERM_KEY, later.record], [TERM_KEY, earlier.record], [KEY, objectOf("v")]]) {
    assertEquals(await send(key!, object!), [`1 wrote ok, term ${later.term}`]);
  }
  assertEquals(await readTerm(), later.term);
  await read(Infinity, 3);
  await write(objectOf("v"), 4);
  assertEquals([heard, "term" in answers.at(-1)!], [["3 read ok", "4 wrote ok"], false]);
  await stop();
});

Deno.test("terms: an atomic read waits until the record and the term are synced, and a plain read does not", async () => {
  for (const [key, object] of [[KEY, objectOf("v")], [TERM_KEY, rival(1).record]]) {
    for (const isSynced of [true, false]) {
      const { send, readTerm, read, fail, heard, stop } = await begin();
      const sync = Promise.withResolvers<void>();
      fail(null, () => sync.promise);
      assertEquals([await send(key!, object!), await readTerm()], [[], undefined]);
      await read(Infinity, 3);
      assertEquals(heard.splice(0), ["3 read ok"]);
      if (isSynced) sync.resolve();
      else sync.reject(new EngineError("full", "no space"));
      await settled();
      assertEquals(heard.at(-1), isSynced ? "2 read ok" : "2 read unavailable");
      await stop();
    }
  }
});

Deno.test("terms: a replica that has lost data stores a leader's write, but names no term and does not lead", async () => {
  const { send, readTerm, claim, create, stop } = await begin({ ...OTHERS, lossy: true });
  assertEquals([await send(TERM_KEY, rival(1).record), await readTerm()], [["1 wrote ok"], "incomplete"]);
  assertEquals([say(await claim()), say(await create(rival(1).term))], ["unable", "unable"]);
  await stop();
});

Deno.test("terms: a replica whose term is damaged does not pretend to have none", async () => {
  const damaged = { ...OTHERS, held: [{ partition: 0, key: TERM_KEY, record: Uint8Array.of(5, 0) }] };
  const [reader, writer, leader] = [await begin(damaged), await begin(damaged), await begin(damaged)];
  assertEquals(await reader.readTerm(), "unavailable");
  assertEquals(await writer.send(KEY, objectOf("v")), ["1 wrote ok"]);
  assertEquals(say(await leader.claim()), "unable");
  for (const { stop } of [reader, writer, leader]) await stop();
});

Deno.test("terms: a damaged term that no backfill replaces is removed, and the copy counts after another backfill", async () => {
  const held = [{ partition: 0, key: TERM_KEY, record: Uint8Array.of(5, 0) }];
  const { store, readTerm, stop } = await begin({ ...OTHERS, held });
  const findLoss = async () => (await store.ask("listIncomplete", {}, ASK)).losses[0]!;
  const writerId = async () => (await store.ask("describe", {}, ASK)).writerId;
  assertEquals(await readTerm(), "unavailable");
  const [first, oldId] = [await findLoss(), await writerId()];
  for (let sent = 0; sent < 2; sent++) store.tell("backfilled", first);
  await settled();
  assertEquals(await readTerm(), "incomplete", "the first backfill may have missed another owner's term");
  assert(await writerId() !== oldId);
  store.tell("backfilled", await findLoss());
  await settled();
  assertEquals(await readTerm(), NO_TERM);
  await stop();
});

Deno.test("terms: a store keeps its own term until it hears of a later one", async () => {
  const { term, send, create, stop } = await begin();
  const first = await term();
  assertEquals([await term(), await term(first)], [first, first]);
  await send(TERM_KEY, rival(5).record);
  const refused = await create(first);
  assertEquals(!refused.ok && [refused.otherTerm, refused.definite], [rival(5).term, true]);
  assert(!(await create(rival(5).term)).ok, "the store makes a change under the term of another store");
  const numbers = [await term(), await term(termNumber(RIVALS_FROM + 8))].map((hex) =>
    parseInt(hex.slice(0, 16), 16) - RIVALS_FROM
  );
  assertEquals([numbers, say(await create(await term()))], [[6, 9], "ok"]);
  await stop();
});

Deno.test("terms: after a restart, a store makes no change under its old term", async () => {
  const held: NonNullable<StageOptions["held"]>[number][] = [];
  const { claim, term, create, crash, stop } = await begin({ held });
  const old = await claim();
  assert(old.ok);
  held.push({ partition: 0, key: TERM_KEY, record: encodeObject(old.object) });
  await crash();
  const refused = await create(old.term);
  assertEquals(!refused.ok && refused.otherTerm, old.term);
  assert(await term() > old.term);
  await stop();
});

Deno.test("terms: a store creates no change whose lease has ended", async () => {
  const { term, create, now, engine, stop } = await begin();
  assertEquals(await create(await term(), {}, now()), LATE);
  assertEquals(engine().count(0), 1);
  await stop();
});

Deno.test("terms: a full disk takes terms, rewrites and deletes, and leads only if no other owner can", async () => {
  const space = {
    refusal: null as string | null,
    admit: (_: number, findEffect: () => string) => space.refusal === null || findEffect() !== "value",
    mayHold: () => true,
    onHeld() {},
    release() {},
    needsSpace: false,
  };
  const { term, claim, create, send, stop } = await begin({ space });
  const created = await create(await term());
  assert(created.ok);
  space.refusal = "the disk is full";
  assertEquals(await send(TERM_KEY, rival(5).record), [`1 wrote ok, term ${rival(5).term}`]);
  assertEquals([say(await claim()), say(await claim(NO_TERM, true))], ["full", "ok"]);
  assertEquals(say(await create(await term(), { read: created.object })), "full");
  const rewritten = await create(await term(), { read: created.object, next: "same" });
  assert(rewritten.ok);
  assertEquals(say(await create(await term(), { read: rewritten.object, next: null })), "ok");
  await stop();
});

Deno.test("terms: a replica marks a change that comes after a later term, whatever the sender's mark says", async () => {
  const { send, isLateCopy, stop } = await begin();
  const first = change(null, "1");
  const second = change(first, "2");
  const marks = [];
  await send(KEY, withLateMark(encodeObject(first), true));
  await send(TERM_KEY, rival(2).record);
  const third = change(second, "3", { term: rival(2).term });
  for (const object of [first, put(null, "a"), second, second, put(null, "b"), third]) {
    await send(KEY, encodeObject(object));
    marks.push(await isLateCopy());
  }
  assertEquals(marks, [false, false, true, true, true, false]);
  await stop();
});

Deno.test("terms: an incomplete replica marks every change, and the mark outlives a restart", async () => {
  const before = await begin({ ...OTHERS, lossy: true });
  await before.send(KEY, encodeObject(change(null, "1")));
  const record = before.engine().get(0, KEY)!;
  await before.stop();
  const after = await begin({ held: [{ partition: 0, key: KEY, record }] });
  assert(await after.isLateCopy());
  await after.stop();
});
