import fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import {
  type AtomicChange,
  type ChangeInput,
  decideEffect,
  type ExpiryCondition,
  ImpossibleChange,
  type KeyValue,
  needsNoSpace,
  needsTime,
} from "./change.ts";

const OLD = { value: encodeUtf8("old"), expiresMs: 7_000 };
const set = { kind: "set", value: encodeUtf8("new"), when: "always", keepsExpiry: false } as const;

const NO_CONTEXT = new Uint8Array(0);

function decide(change: AtomicChange, current: KeyValue | null, more: Partial<ChangeInput> = {}) {
  return decideEffect(change, { current, hasSiblings: false, nowMs: 100, matches: () => true, ...more });
}

/** Returns what a change writes and answers, with its values as texts. */
function written(...input: Parameters<typeof decide>) {
  const { next, answer } = decide(...input);
  const write = next && { ...next, value: decodeUtf8(next.value) };
  return { ...(write !== undefined && { write }), answer: answer && decodeUtf8(answer) };
}

Deno.test("a set with the condition `present` writes only if the key exists, and with `absent` only if it does not", () => {
  const done = { write: { value: "new" }, answer: "old" };
  assertEquals(written(set, OLD), done);
  assertEquals(written({ ...set, when: "present" }, OLD), done);
  assertEquals(written({ ...set, when: "absent" }, OLD), { answer: "old" });
  assertEquals(written({ ...set, when: "absent" }, null), { ...done, answer: null });
  assertEquals(written({ ...set, when: "present" }, null), { answer: null });
});

Deno.test("a new value expires at the given time or, with `keepsExpiry`, when the old value would have expired", () => {
  assertEquals(written({ ...set, expiresMs: 9 }, OLD).write, { value: "new", expiresMs: 9 });
  assertEquals(written({ ...set, keepsExpiry: true }, OLD).write, { value: "new", expiresMs: 7_000 });
  assertEquals(written({ ...set, keepsExpiry: true }, null).write, { value: "new" });
  assertEquals(written({ kind: "append", value: encodeUtf8("er") }, OLD).write, {
    value: "older",
    expiresMs: 7_000,
  });
});

Deno.test("a value keeps its content type when a part of it is changed, and loses it when it is replaced", () => {
  const typed = { ...OLD, contentType: "text/plain" };
  const value = encodeUtf8("er");
  const typeAfter = (change: AtomicChange) => decide(change, typed).next!.contentType;
  assertEquals(typeAfter({ kind: "append", value }), "text/plain");
  assertEquals(typeAfter({ kind: "overwrite", offset: 1, value }), "text/plain");
  assertEquals(typeAfter(set), undefined);
  assertEquals(typeAfter({ ...set, contentType: "image/png" }), "image/png");
});

Deno.test("a change is refused if no replica could decode its content type", () => {
  const swap = { kind: "compareAndSet", value: set.value, context: NO_CONTEXT } as const;
  for (const change of [set, swap]) {
    for (const contentType of ["", "text/\nplain", "téxt", "a".repeat(256)]) {
      assertThrows(() => decide({ ...change, contentType }, OLD), ImpossibleChange, "content type");
    }
  }
});

Deno.test("a delete of a missing key writes nothing", () => {
  assertEquals(written({ kind: "delete" }, OLD), { write: null, answer: "old" });
  assertEquals(written({ kind: "delete" }, null), { answer: null });
});

Deno.test("a delete removes the siblings of a key whose winner is gone", () => {
  assertEquals(written({ kind: "delete" }, null, { hasSiblings: true }), { write: null, answer: null });
});

Deno.test("with `ifEqual`, a set and a delete write only if the key has exactly this value", () => {
  const EMPTY = { value: encodeUtf8("") };
  for (const change of [set, { kind: "delete" }] as const) {
    const writes = (expected: string, current: KeyValue | null) =>
      decide({ ...change, ifEqual: encodeUtf8(expected) }, current, { hasSiblings: true }).next !== undefined;
    assertEquals([writes("old", OLD), writes("", EMPTY)], [true, true]);
    assertEquals([writes("ol", OLD), writes("", OLD), writes("", null)], [false, false, false]);
  }
});

Deno.test("a set with `greater` or `less` compares numbers, and writes a missing key", () => {
  const writes = (when: "greater" | "less") =>
    ["9", "10", "11", null].map((held) => {
      const current = held === null ? null : { value: encodeUtf8(held) };
      return decide({ ...set, value: encodeUtf8("10"), when }, current).next !== undefined;
    });
  assertEquals([writes("greater"), writes("less")], [[true, false, false, true], [false, false, true, true]]);
});

Deno.test("a compare-and-set writes if its context matches, and otherwise shows the values", () => {
  const swap = { kind: "compareAndSet", value: set.value, context: NO_CONTEXT } as const;
  assertEquals(written(swap, OLD), { write: { value: "new" }, answer: null });
  assertEquals(written({ ...swap, ttlMs: 5 }, OLD).write, { value: "new", expiresMs: 105 });
  assertEquals(written({ ...swap, value: null }, OLD).write, null);
  assertEquals(written({ ...swap, value: encodeUtf8("") }, OLD).write, { value: "" });
  assertEquals(decide(swap, OLD, { matches: () => false }), { answer: null, showsValues: true });
});

Deno.test("only a change that overwrites or deletes the key replaces its siblings", () => {
  const { value } = set;
  const changes: AtomicChange[] = [
    ...[set, { kind: "delete" }, { kind: "compareAndSet", value, context: NO_CONTEXT }] as const,
    ...[{ kind: "append", value }, { kind: "overwrite", offset: 0, value }] as const,
    ...[{ kind: "increment", amount: "1", isWhole: true }, { kind: "expire", only: [] }] as const,
  ];
  const replacing = changes.filter((change) => decide(change, { value: encodeUtf8("1") }).replacesAll);
  assertEquals(replacing.map(({ kind }) => kind), ["set", "delete", "compareAndSet"]);
});

Deno.test("reads and deletes need no disk space, and only a time to live needs the cluster's time", () => {
  const swap = { kind: "compareAndSet", value: null, context: NO_CONTEXT } as const;
  const changes = [
    { kind: "read" },
    { kind: "delete" },
    swap,
    { ...swap, value: set.value, ttlMs: 1 },
    set,
  ] as const;
  assertEquals(changes.map(needsNoSpace), [true, true, true, false, false]);
  assertEquals(changes.map(needsTime), [false, false, false, true, false]);
});

Deno.test("the time to live of an increment applies only if the increment creates the key", () => {
  const increment = { kind: "increment", amount: "2", isWhole: true, ttlMs: 5 } as const;
  const value = encodeUtf8("1");
  assertEquals(written(increment, null), { write: { value: "2", expiresMs: 105 }, answer: "2" });
  assertEquals(written(increment, { value }), { write: { value: "3" }, answer: "3" });
  assertEquals(written(increment, { value, expiresMs: 101 }).write, { value: "3", expiresMs: 101 });
});

Deno.test("overwriting a value at an offset gives the same bytes as Array.splice(), and a gap before the offset is filled with zeros", () => {
  fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 20 }),
      fc.nat(30),
      fc.uint8Array({ maxLength: 20 }),
      (held, offset, value) => {
        const { next } = decide({ kind: "overwrite", offset, value }, { value: held });
        const twin = Array.from(held);
        if (value.length > 0) { while (twin.length < offset) twin.push(0); }
        twin.splice(offset, value.length, ...value);
        assertEquals(Array.from(next?.value ?? held), twin);
      },
    ),
  );
});

Deno.test("a change that would make a value too large is refused before memory is allocated", () => {
  const change = { kind: "overwrite", offset: 2 ** 50, value: encodeUtf8("x") } as const;
  assertThrows(() => decide(change, null), ImpossibleChange, `the limit is ${LIMITS.valueBytes}`);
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

Deno.test("setting a new expiry time keeps the value, and obeys conditions such as `later` and `sooner`", () => {
  const forever = { value: OLD.value };
  const allowed = (
    only: ExpiryCondition | readonly ExpiryCondition[],
    current: KeyValue,
    expiresMs?: number,
  ) => {
    const change = {
      kind: "expire",
      only: [only].flat(),
      ...(expiresMs !== undefined && { expiresMs }),
    } as const;
    return decide(change, current).next !== undefined;
  };
  assertEquals(decide({ kind: "expire", only: [], expiresMs: 9 }, { ...OLD, contentType: "a/b" }), {
    next: { value: OLD.value, expiresMs: 9, contentType: "a/b" },
    answer: OLD.value,
  });
  assertEquals(written({ kind: "expire", only: [] }, null), { answer: null });
  assertEquals([allowed("none", OLD, 9), allowed("none", forever, 9)], [false, true]);
  assertEquals([allowed("some", OLD, 9), allowed("some", forever, 9)], [true, false]);
  assertEquals([allowed("later", OLD, 7_001), allowed("later", OLD, 7_000), allowed("later", OLD)], [
    true,
    false,
    true,
  ]);
  assertEquals([allowed("later", forever, 9), allowed("sooner", forever, 9)], [false, true]);
  assertEquals([allowed("sooner", OLD, 6_999), allowed("sooner", OLD, 7_000)], [true, false]);
  assertEquals([allowed("sooner", forever, 9), allowed(["some", "sooner"], forever, 9)], [true, false]);
});
