/** Tests of the checker for strict serializability, with small, fixed histories. */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { refusalsHaveCauses } from "./atomic_checkers.ts";
import { MAX_LEDGER_ENTRIES, transactionsLeaveNothing } from "./ending_checkers.ts";
import { type CallOutcome, type ClientOperation, WRITTEN } from "./history.ts";
import { transactionsAreSerializable } from "./serializable.ts";

type Part = Pick<ClientOperation, "key"> & Partial<ClientOperation>;
/** The start and the end of a transaction, its parts, and its outcome if that is not `ok`. */
type Row = readonly [startMs: number, endMs: number, parts: readonly Part[], outcome?: CallOutcome];

const [A, B, TALLY] = ["account0", "account1", "tally2"] as const;
const CYCLE = ["transactions are not strictly serializable"];
const UNCOMMITTED = ["a read shows what has not committed"];
const STALE = ["a plain read misses an acknowledged transaction"];

const shown = (value: string | null) => value === null ? [] : [value];
const read = (key: string, value: string | null): Part => ({ key, verb: "get", values: shown(value) });
const set = (key: string, value: string): Part => ({ key, verb: "SET", value });
const remove = (key: string): Part => ({ key, verb: "delete" });
const add = (amount: number): Part => ({ key: TALLY, verb: "increment", value: `${amount}` });
const plain = (key: string, value: string | null): Part => ({
  key,
  kind: "get",
  values: shown(value),
  quorum: 2,
});

function swap(key: string, expected: string | null, value: string | null): Part {
  return { key, verb: "compareAndSet", expected: [expected], value, values: [WRITTEN] };
}

function historyOf(rows: readonly Row[]): ClientOperation[] {
  const usual = {
    client: "c",
    kind: "atomic",
    value: null,
    context: null,
    asked: 0,
    quorum: 1,
    values: [],
  } as const;
  return rows.flatMap(([startMs, endMs, parts, outcome = "ok"], transaction) =>
    parts.map((part) => ({ ...usual, startMs, endMs, outcome, transaction, ...part }))
  ).map((call, id) => ({ ...call, id, timeoutMs: 5_000, error: null, isFinal: false }));
}

function judge(...rows: readonly Row[]): string[] {
  return transactionsAreSerializable({ operations: historyOf(rows), n: 3 }).map(({ checker }) => checker);
}

const FIRST: Row = [0, 1, [set(A, "a1"), set(B, "b1")]];
const SECOND = [set(A, "a2"), set(B, "b2")];

Deno.test("a read that overlaps a transaction may see all of it or nothing, but not a part", () => {
  const reading = (a: string, b: string) => judge(FIRST, [2, 9, SECOND], [3, 8, [read(A, a), read(B, b)]]);
  assertEquals([reading("a1", "b1"), reading("a2", "b2"), reading("a2", "b1")], [[], [], CYCLE]);
});

Deno.test("a lost update and a write skew are cycles", () => {
  assertEquals(judge(FIRST, [2, 9, [swap(A, "a1", "a2")]], [2, 9, [swap(A, "a2", "a3")]]), []);
  assertEquals(judge(FIRST, [2, 9, [swap(A, "a1", "a2")]], [2, 9, [swap(A, "a1", "a3")]]), CYCLE);
  assertEquals(
    judge(FIRST, [2, 9, [read(A, "a1"), set(B, "b2")]], [2, 9, [read(B, "b1"), set(A, "a2")]]),
    CYCLE,
  );
  assertEquals(judge([2, 9, [read(A, null), set(B, "b2")]], [2, 9, [read(B, null), set(A, "a2")]]), CYCLE);
});

Deno.test("two readers must agree on the order of two writes", () => {
  const writes: Row[] = [
    FIRST,
    [2, 9, [set(A, "a2")]],
    [2, 9, [set(B, "b2")]],
    [2, 9, [
      read(A, "a2"),
      read(B, "b1"),
    ]],
  ];
  assertEquals(judge(...writes), []);
  assertEquals(judge(...writes, [2, 9, [read(A, "a1"), read(B, "b2")]]), CYCLE);
});

Deno.test("concurrent unchecked writes must have the same order on all their keys", () => {
  const reading = (a: string, b: string) =>
    judge(FIRST, [0, 1, SECOND], [2, 3, [read(A, a)]], [4, 5, [read(B, b)]]);
  assertEquals([reading("a1", "b1"), reading("a2", "b2"), reading("a1", "b2")], [[], [], CYCLE]);
});

Deno.test("the order must respect real time, and the finding names each step of the cycle", () => {
  const operations = historyOf([FIRST, [2, 9, SECOND], [3, 4, [read(A, "a2")]], [5, 6, [read(B, "b1")]]]);
  const [violation] = transactionsAreSerializable({ operations, n: 3 });
  assertMatch(
    violation!.detail,
    /get account1.* read the account1 from before .*SET account0 = a2.* ended before/,
  );
});

Deno.test("a transaction in doubt takes effect on all its keys or on none, and before any later write", () => {
  const doubt: Row = [2, 3, SECOND, "unknown"];
  const reading = (a: string, b: string) => judge(FIRST, doubt, [4, 5, [read(A, a)]], [6, 7, [read(B, b)]]);
  assertEquals([reading("a1", "b1"), reading("a2", "b2"), reading("a1", "b2")], [[], [], []]);
  assertEquals(reading("a2", "b1"), CYCLE);
  assertEquals(judge(doubt, [4, 5, [set(A, "a3")]], [6, 7, [read(A, "a2")]]), CYCLE);
});

Deno.test("no read shows a transaction that has failed, or has not begun", () => {
  assertEquals(judge([2, 3, SECOND, "failed"], [4, 5, [read(A, "a2")]]), UNCOMMITTED);
  assertEquals(judge([2, 3, SECOND, "failed"], [4, 5, [plain(A, "a2")]]), UNCOMMITTED);
  assertEquals(judge([0, 1, [read(A, "a2")]], [2, 3, SECOND]), UNCOMMITTED);
});

Deno.test("a plain read of a transaction in doubt proves its commit, but not that of a single write", () => {
  const after = (parts: readonly Part[]) =>
    judge(FIRST, [2, 3, parts, "unknown"], [4, 5, [plain(A, "a2")]], [6, 7, [read(A, "a1")]]);
  assertEquals([after(SECOND), after([set(A, "a2")])], [CYCLE, []]);
});

Deno.test("an absent key needs a delete or an expiry after its last value", () => {
  const absent: Row = [6, 7, [read(A, null)]];
  assertEquals(judge(FIRST, absent), CYCLE);
  assertEquals(judge(FIRST, [2, 3, [remove(A)], "unknown"], absent), []);
  assertEquals(judge(FIRST, [2, 3, [remove(A)]], [4, 5, SECOND], absent), CYCLE);
  assertEquals(judge([0, 1, [{ ...set(A, "a1"), ttlMs: 5 }]], absent), []);
  assertEquals(judge([0, 1, [{ ...set(A, "a1"), ttlMs: 8 }]], absent), CYCLE);
  assertEquals(judge([0, 1, [{ ...set(A, "a1"), ttlMs: 5 }]], [2, 3, SECOND], absent), CYCLE);
});

Deno.test("a delete in doubt that alone explains an absent key has happened, with its other writes", () => {
  const doubt: Row = [2, 3, [remove(A), set(B, "b2")], "unknown"];
  const reading = (b: string) => judge(FIRST, doubt, [4, 5, [read(A, null)]], [6, 7, [read(B, b)]]);
  assertEquals([reading("b2"), reading("b1")], [[], CYCLE]);
});

Deno.test("a sum contains each increment once, and only together with the rest of its transaction", () => {
  const reading = (sum: string | null, a: string) =>
    judge(FIRST, [2, 3, [add(1), set(A, "a2")], "unknown"], [4, 5, [read(TALLY, sum), read(A, a)]]);
  assertEquals([reading("1", "a2"), reading(null, "a1")], [[], []]);
  assertEquals([reading("1", "a1"), reading(null, "a2"), reading("2", "a2")], [CYCLE, CYCLE, UNCOMMITTED]);
});

Deno.test("a transaction in doubt whose value was read on a key with plain writes must be in its tally", () => {
  const doubt: Row = [0, 1, [set("shared3", "s1"), add(1)], "unknown"];
  const reading = (sum: string | null) =>
    judge(doubt, [2, 3, [plain("shared3", "s1")]], [4, 5, [read(TALLY, sum)]]);
  assertEquals([reading("1"), reading(null)], [[], CYCLE]);
});

Deno.test("a plain read or a listing sees every acknowledged transaction, unless it is sloppy or R is small", () => {
  const reading = (part: Part) => judge(FIRST, [2, 3, [...SECOND, add(1)]], [4, 5, [part]]);
  assertEquals([reading(plain(A, "a2")), reading(plain(TALLY, "1"))], [[], []]);
  for (const part of [plain(A, "a1"), plain(A, null), plain(TALLY, null)]) {
    assertEquals(
      [reading(part), reading({ ...part, saidSloppy: true }), reading({ ...part, quorum: 1 })],
      [STALE, [], []],
    );
  }
  const listing = { key: "account", kind: "list", quorum: 2, query: { prefix: "account" } } as const;
  assertEquals(reading({ ...listing, entries: [{ key: A, values: ["a2"] }] }), STALE);
});

Deno.test("a check may fail only if its key may have been written, which an aborted transaction does not do", () => {
  const check = { ...swap(A, "a1", "a3"), context: 2, hasFailedCheck: true };
  const after = (outcome: CallOutcome) => {
    const operations = historyOf([
      FIRST,
      [2, 3, [read(A, "a1")]],
      [4, 5, SECOND, outcome],
      [6, 7, [check], "failed"],
    ]);
    return refusalsHaveCauses({ operations }).length;
  };
  assertEquals([after("ok"), after("unknown"), after("failed")], [0, 0, 1]);
});

Deno.test("a nil from EXEC needs a write of one of the watched keys", () => {
  const watching = (key: string, context: number): Part => ({
    key,
    verb: "get",
    context,
    hasBrokenWatch: true,
  });
  const after = (write: Part) => {
    const operations = historyOf([
      [0, 1, [read(A, null), read(B, null)]],
      [2, 3, [write]],
      [4, 5, [watching(A, 0), watching(B, 1)], "failed"],
    ]);
    return refusalsHaveCauses({ operations }).length > 0;
  };
  assertEquals(
    [after(set(A, "a1")), after(set(B, "b1")), after(set("account3", "c1"))],
    [false, false, true],
  );
});

Deno.test("an acknowledged command precedes the later ones of its pipeline", () => {
  const seeing = (a: string, b: string, outcome: CallOutcome, pipeline: Partial<Part> = { pipeline: 2 }) =>
    judge(
      FIRST,
      [2, 8, [{ ...set(A, "a2"), ...pipeline }], outcome],
      [2, 9, [{ ...set(B, "b2"), ...pipeline }]],
      [3, 4, [read(A, a), read(B, b)]],
      [10, 11, [read(A, "a2")]],
    );
  assertEquals([seeing("a2", "b1", "ok"), seeing("a1", "b2", "ok")], [[], CYCLE]);
  assertEquals([seeing("a1", "b2", "unknown"), seeing("a1", "b2", "ok", {})], [[], []]);
});

Deno.test("a command in doubt does not undo a later write of its pipeline", () => {
  const ending = (value: string) =>
    judge(
      [2, 8, [{ ...set(A, "a1"), pipeline: 0 }], "unknown"],
      [2, 9, [{ ...set(A, "a2"), pipeline: 0 }]],
      [10, 11, [read(A, value)]],
    );
  assertEquals([ending("a2"), ending("a1")], [[], CYCLE]);
});

Deno.test("the reply to INCRBY says which increments came before it", () => {
  const adding = (first: string, second: string) =>
    judge([0, 9, [{ ...add(1), values: [first] }]], [0, 9, [{ ...add(2), values: [second] }]]);
  assertEquals([adding("1", "3"), adding("3", "2"), adding("1", "2")], [[], [], CYCLE]);
});

Deno.test("in the end, no key may be held, and no ledger may be long", () => {
  const findings = (heldKeys: readonly string[], ledgerEntries: number) =>
    transactionsLeaveNothing({ ending: { leftovers: { heldKeys, ledgerEntries } } }).map(({ checker }) =>
      checker
    );
  assertEquals(findings([], MAX_LEDGER_ENTRIES), []);
  assertEquals(findings([A], MAX_LEDGER_ENTRIES + 1), ["a key stays held", "a ledger grows"]);
});
