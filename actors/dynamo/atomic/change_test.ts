import { redisExecutor } from "../../../net/redis/executor.ts";
import { needsNoSpace } from "../../calls/executor.ts";
import * as fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import type { KeyValue } from "../object/key_value.ts";
import { type AtomicChange, type ChangeInput, decideEffect, ImpossibleChange, needsTime } from "./change.ts";
import { commands, redisTypes, repliesOf } from "./testing/commands.ts";

const OLD = { value: encodeUtf8("old"), expiresMs: 7_000 };
const NEW = encodeUtf8("new");
const NO_CONTEXT = new Uint8Array(0);

function decide(change: AtomicChange, current: KeyValue | null, more: Partial<ChangeInput> = {}) {
  const usual = {
    name: encodeUtf8("k"),
    hasSiblings: false,
    expectsAbsence: () => false,
    nowMs: 100,
    types: redisTypes(),
    matches: () => true,
    isUnwritten: () => true,
  };
  return decideEffect(change, { ...usual, current, ...more });
}

/** Returns what a change writes and answers, with its values as texts. */
function written(...input: Parameters<typeof decide>) {
  const { next, answer } = decide(...input);
  const write = next && { ...next, value: decodeUtf8(next.value) };
  const read = input[0].kind === "commands" ? repliesOf : decodeUtf8;
  return { ...(write !== undefined && { write }), answer: answer && read(answer) };
}

Deno.test("SET with XX writes only if the key exists, and with NX only if it does not", () => {
  const done = { write: { value: "new" }, answer: "+OK" };
  assertEquals(written(commands("SET k new"), OLD), done);
  assertEquals(written(commands("SET k new XX"), OLD), done);
  assertEquals(written(commands("SET k new NX GET"), OLD), { answer: "$3 old" });
  assertEquals(written(commands("SET k new NX"), null), done);
  assertEquals(written(commands("SET k new XX"), null), { answer: "$-1" });
});

Deno.test("a new value expires at the given time or, with KEEPTTL, when the old value would have expired", () => {
  assertEquals(written(commands("SET k new PX 9"), OLD).write, { value: "new", expiresMs: 109 });
  assertEquals(written(commands("SET k new KEEPTTL"), OLD).write, { value: "new", expiresMs: 7_000 });
  assertEquals(written(commands("SET k new KEEPTTL"), null).write, { value: "new" });
  assertEquals(written(commands("APPEND k er"), OLD).write, { value: "older", expiresMs: 7_000 });
});

Deno.test("a value keeps its content type when a part of it is changed, and loses it when it is replaced", () => {
  const typed = { ...OLD, contentType: "text/plain" };
  const typeAfter = (line: string) => decide(commands(line), typed).next!.contentType;
  assertEquals(["APPEND k er", "SETRANGE k 1 er", "SET k new"].map(typeAfter), [
    "text/plain",
    "text/plain",
    undefined,
  ]);
});

Deno.test("a change is refused if no replica could decode its content type", () => {
  const swap = { kind: "compareAndSet", value: NEW, context: NO_CONTEXT } as const;
  for (const contentType of ["", "text/\nplain", "téxt", "a".repeat(256)]) {
    assertThrows(() => decide({ ...swap, contentType }, OLD), ImpossibleChange, "content type");
  }
});

Deno.test("a delete of a missing key writes nothing", () => {
  assertEquals(written(commands("DEL k"), OLD), { write: null, answer: ":1" });
  assertEquals(written(commands("DEL k"), null), { answer: ":0" });
});

Deno.test("a delete removes the siblings of a key whose winner is gone", () => {
  assertEquals(written(commands("DEL k"), null, { hasSiblings: true }), { write: null, answer: ":0" });
});

Deno.test("with IFEQ, a set and a delete write only if the key has exactly this value", () => {
  const EMPTY = { value: encodeUtf8("") };
  for (const line of ["SET k new", "DELEX k"]) {
    const writes = (expected: string, current: KeyValue | null) =>
      decide(commands(`${line} IFEQ ${expected}`), current).next !== undefined;
    assertEquals([writes("old", OLD), writes("", EMPTY)], [true, true]);
    assertEquals([writes("ol", OLD), writes("", OLD), writes("", null)], [false, false, false]);
  }
});

Deno.test("a compare-and-set writes if its context matches, and otherwise shows the values", () => {
  const swap = { kind: "compareAndSet", value: NEW, context: NO_CONTEXT } as const;
  assertEquals(written(swap, OLD), { write: { value: "new" }, answer: null });
  assertEquals(written({ ...swap, ttlMs: 5 }, OLD).write, { value: "new", expiresMs: 105 });
  assertEquals(written({ ...swap, value: null }, OLD).write, null);
  assertEquals(written({ ...swap, value: encodeUtf8("") }, OLD).write, { value: "" });
  assertEquals(decide(swap, OLD, { matches: () => false }), { answer: null, showsValues: true });
});

Deno.test("a compare-and-set replaces the siblings of the key, and an increment does not", () => {
  const changes = [
    { kind: "compareAndSet", value: NEW, context: NO_CONTEXT },
    { kind: "increment", amount: "1", isWhole: true },
  ] as const;
  assertEquals(changes.map((change) => decide(change, { value: encodeUtf8("1") }).replacesAll), [
    true,
    undefined,
  ]);
});

Deno.test("reads and deletes need no disk space, and only a time to live needs the cluster's time", () => {
  const swap = { kind: "compareAndSet", value: null, context: NO_CONTEXT } as const;
  const changes = [
    { kind: "read" },
    commands("DEL k"),
    swap,
    { ...swap, value: NEW, ttlMs: 1 },
    commands("SET k v"),
  ] as const;
  assertEquals(changes.map((change) => needsNoSpace(change, redisExecutor())), [
    true,
    true,
    true,
    false,
    false,
  ]);
  assertEquals(changes.map(needsTime), [false, false, false, true, false]);
});

Deno.test("the time to live of an increment applies only if the increment creates the key", () => {
  const increment = { kind: "increment", amount: "2", isWhole: true, ttlMs: 5 } as const;
  const value = encodeUtf8("1");
  assertEquals(written(increment, null), { write: { value: "2", expiresMs: 105 }, answer: "2" });
  assertEquals(written(increment, { value }), { write: { value: "3" }, answer: "3" });
  assertEquals(written(increment, { value, expiresMs: 101 }).write, { value: "3", expiresMs: 101 });
});

Deno.test("overwriting a value at an offset gives the same bytes as Array.splice(), and a gap before the offset is filled with zeros", async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 20 }),
      fc.nat(30),
      fc.stringMatching(/^[a-z]{0,20}$/),
      (held, offset, text) => {
        const value = encodeUtf8(text);
        const { next } = decide(commands(`SETRANGE k ${offset} ${text}`), { value: held });
        const model = Array.from(held);
        if (value.length > 0) { while (model.length < offset) model.push(0); }
        model.splice(offset, value.length, ...value);
        assertEquals(Array.from(next?.value ?? held), model);
      },
    ),
  );
});

Deno.test("a change that would make a value too large is refused before memory is allocated", () => {
  const { write, answer } = written(commands(`SETRANGE k ${2 ** 50} x`), null);
  assertEquals([write, answer!.endsWith(`the limit is ${LIMITS.valueBytes}`)], [undefined, true]);
});

Deno.test("an integer increment is refused if the old value or the sum is not a 64-bit integer", () => {
  const sum = (held: string, amount: string, isWhole = true) =>
    written({ kind: "increment", amount, isWhole }, { value: encodeUtf8(held) }).answer;
  assertEquals(sum(`${2n ** 63n - 2n}`, "1"), `${2n ** 63n - 1n}`);
  assertEquals(sum("7", `${-(2n ** 63n)}`), `${7n - 2n ** 63n}`);
  for (const held of ["", "1.5", "01", "-0", "1e3", " 1", `${2n ** 63n}`]) {
    assertThrows(() => sum(held, "1"), ImpossibleChange, "not an integer");
  }
  assertThrows(() => sum(`${2n ** 63n - 1n}`, "1"), ImpossibleChange, "overflow");
  assertThrows(() => sum("text", "1", false), ImpossibleChange, "not a valid float");
  assertEquals(sum("1.5", "0.5", false), "2");
});

Deno.test("setting a new expiry time keeps the value, and obeys conditions such as GT and LT", () => {
  const forever = { value: OLD.value };
  const allowed = (rest: string, current: KeyValue) =>
    decide(commands(`PEXPIREAT k ${rest}`), current).next !== undefined;
  assertEquals(written(commands("PEXPIREAT k 900"), { ...OLD, contentType: "a/b" }), {
    write: { value: "old", expiresMs: 900, contentType: "a/b" },
    answer: ":1",
  });
  assertEquals(written(commands("PEXPIREAT k 900", "PERSIST k"), null), { answer: ":0, :0" });
  assertEquals([allowed("900 NX", OLD), allowed("900 NX", forever)], [false, true]);
  assertEquals([allowed("900 XX", OLD), allowed("900 XX", forever)], [true, false]);
  assertEquals(
    [allowed("7001 GT", OLD), allowed("7000 GT", OLD), allowed("900 GT", forever)],
    [true, false, false],
  );
  assertEquals([allowed("6999 LT", OLD), allowed("7000 LT", OLD)], [true, false]);
  assertEquals([allowed("900 LT", forever), allowed("900 XX LT", forever)], [true, false]);
});
