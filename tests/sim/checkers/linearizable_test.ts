/**
 * Tests the checkers of guarantee 2 (atomic calls are linearizable) and guarantee 5 (a write in doubt undoes no later
 * write) with hand-written scenarios.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { portsAgree, refusalsHaveCauses } from "./atomic_checkers.ts";
import { type AtomicVerb, type ClientOperation, History, WRITTEN } from "./history.ts";
import { atomicCallsAreLinearizable, linearize } from "./linearizable.ts";
import { type CheckerScenario, verdict } from "./testing/scenario.ts";

/**
 * One call: its start time, end time, command, argument (a value or a time to live) and reply. The reply `?` means that
 * the outcome is unknown, and `!` that the call definitely failed.
 */
type Line = readonly [
  number,
  number,
  AtomicVerb,
  string | number | null,
  string | null,
  Partial<ClientOperation>?,
];

function callsOf(lines: readonly Line[], key = "register"): ClientOperation[] {
  const history = new History(() => 0);
  return lines.map(([startMs, endMs, verb, argument, reply, more]) => ({
    ...history.begin({ client: "c", kind: "atomic", verb, key, quorum: 1, timeoutMs: 100, startMs }),
    ...(typeof argument === "number" ? { ttlMs: argument } : { value: argument }),
    outcome: reply === "?" ? "unknown" : reply === "!" ? "failed" : "ok",
    values: reply === null || reply === "?" || reply === "!" ? [] : [reply],
    endMs,
    ...more,
  }));
}

function expect(isRight: boolean, lines: readonly Line[], { key = "register", clockErrorMs = 0 } = {}): void {
  const result = linearize(callsOf(lines, key), clockErrorMs);
  assertEquals(
    typeof result === "string" ? result : "none",
    isRight ? "found" : "none",
    JSON.stringify(lines),
  );
}

Deno.test("a linearizable read shows the latest write, or a concurrent one, and never goes back", () => {
  const start: Line[] = [[0, 1, "SET", "+a", "OK"], [2, 10, "SET", "+b", "OK"]];
  expect(true, [...start, [3, 4, "GET", null, "+a"], [5, 6, "get", null, "+b"]]);
  expect(false, [...start, [3, 4, "GET", null, "+b"], [5, 6, "get", null, "+a"]]);
  expect(true, [...start, [3, 6, "GET", null, "+b"], [5, 6, "get", null, "+a"]]);
  expect(false, [...start, [11, 12, "GET", null, "+a"]]);
  expect(false, [...start, [3, 4, "GET", null, null]]);
  expect(false, [[0, 1, "GET", null, "+a"], [2, 3, "SET", "+a", "OK"]]);
});

Deno.test("of two racing calls, only one may win", () => {
  const a: Line = [0, 1, "SET", "+a", "OK"];
  const expected = { expected: ["+a"] };
  expect(true, [[0, 5, "SETNX", "+a", "OK"], [0, 5, "SETNX", "+b", null]]);
  expect(false, [[0, 5, "SETNX", "+a", "OK"], [0, 5, "SETNX", "+b", "OK"]]);
  expect(false, [[0, 5, "SETNX", "+a", null], [0, 5, "SETNX", "+b", null]]);
  expect(true, [a, [2, 5, "DEL", null, "0"], [2, 5, "DEL", null, "1"]]);
  expect(false, [a, [2, 5, "DEL", null, "1"], [2, 5, "DEL", null, "1"]]);
  expect(true, [a, [2, 5, "GETSET", "+b", "+c"], [2, 5, "GETSET", "+c", "+a"]]);
  expect(false, [a, [2, 5, "GETSET", "+b", "+a"], [2, 5, "GETSET", "+c", "+a"]]);
  expect(true, [[0, 5, "APPEND", "+a", "4"], [0, 5, "APPEND", "+b", "2"], [6, 7, "GET", null, "+b+a"]]);
  expect(false, [[0, 5, "APPEND", "+a", "4"], [0, 5, "APPEND", "+b", "2"], [6, 7, "GET", null, "+a+b"]]);
  expect(true, [[0, 5, "INCR", null, "2"], [0, 5, "increment", null, "1"]], { key: "number" });
  expect(false, [[0, 5, "INCR", null, "1"], [0, 5, "increment", null, "1"]], { key: "number" });
  for (const [isRight, reply] of [[true, "+b"], [false, "+d"], [false, WRITTEN]] as const) {
    expect(isRight, [
      a,
      [2, 5, "compareAndSet", "+b", WRITTEN, expected],
      [2, 5, "compareAndSet", "+c", reply, expected],
    ]);
  }
});

Deno.test("a call in doubt takes effect once or never, at any time after its start; a failed call never does", () => {
  const doubt: Line = [2, 3, "APPEND", "+a", "?"];
  expect(true, [doubt, [4, 5, "GET", null, null]]);
  expect(true, [doubt, [4, 5, "GET", null, null], [900, 901, "GET", null, "+a"]]);
  expect(false, [doubt, [4, 5, "GET", null, "+a"], [6, 7, "GET", null, null]]);
  expect(false, [doubt, [4, 5, "GET", null, "+a+a"]]);
  expect(false, [doubt, [0, 1, "GET", null, "+a"]]);
  expect(true, [doubt, [4, 5, "APPEND", "+b", "4"]]);
  expect(false, [doubt, [4, 5, "APPEND", "+b", "6"]]);
  expect(false, [doubt, [0, 1, "APPEND", "+b", "4"]]);
  expect(false, [[2, 3, "APPEND", "+a", "!"], [4, 5, "GET", null, "+a"]]);
  expect(true, [
    [0, 1, "SET", "+a", "OK"],
    [2, 3, "DEL", null, "?"],
    [2, 3, "SETNX", "+b", "?"],
    [4, 5, "GET", null, "+b"],
  ]);
  const sums = (
    sum: string,
  ): Line[] => [[0, 1, "SET", "1000000", "?"], [0, 1, "INCR", null, "?"], [2, 3, "INCR", null, sum]];
  for (const sum of ["1", "2", "1000001", "1000002"]) expect(true, sums(sum), { key: "number" });
  for (const sum of ["3", "1000003"]) expect(false, sums(sum), { key: "number" });
});

Deno.test("a value is absent after its time to live and present before, up to the error of the cluster's clock", () => {
  const set: Line = [0, 10, "SET", "+a", "OK", { ttlMs: 1_000 }];
  expect(false, [set, [900, 910, "GET", null, null]]);
  expect(true, [set, [900, 910, "GET", null, null]], { clockErrorMs: 100 });
  expect(false, [set, [1_100, 1_110, "GET", null, "+a"]]);
  expect(true, [set, [1_100, 1_110, "GET", null, "+a"]], { clockErrorMs: 100 });
  expect(true, [set, [20, 30, "APPEND", "+b", "4"], [1_100, 1_110, "SETNX", "+c", "OK"]]);
  expect(true, [set, [20, 30, "PEXPIRE", 5_000, "1"], [2_000, 2_010, "GET", null, "+a"]]);
  expect(false, [set, [20, 30, "PERSIST", null, "1"], [2_000, 2_010, "GET", null, null]]);
  expect(false, [set, [20, 30, "PERSIST", null, "1"], [15, 2_010, "GET", null, null]]);
  expect(false, [set, [2_000, 2_010, "PERSIST", null, "1"]]);
});

Deno.test("the search decides a history with many calls in doubt, and says so if it gives up", () => {
  const doubts = Array.from({ length: 40 }, (_, n): Line => [n, n + 1, "APPEND", `+${10 + n}`, "?"]);
  expect(true, [...doubts, [50, 51, "APPEND", "+aa", "93"]]);
  expect(false, [...doubts, [50, 51, "APPEND", "+aa", "126"]]);
  assertEquals(linearize(callsOf([...doubts, [50, 51, "APPEND", "+aa", "93"]]), 0, 10), "undecided");
});

Deno.test("collections exclude each other, a MULTI is one step, and WATCH lets no write come between", () => {
  const anytype = { key: "anytype" };
  const push: Line = [0, 1, "RPUSH", "+v1", "1"];
  expect(true, [[0, 5, "SADD", "+v1", "1"], [0, 5, "SADD", "+v2", "2"]], anytype);
  expect(false, [[0, 5, "SADD", "+v1", "2"], [0, 5, "SADD", "+v2", "2"]], anytype);
  expect(true, [
    push,
    [2, 3, "HSET", "+v2", "WRONGTYPE"],
    [4, 5, "LPOP", null, "+v1"],
    [6, 7, "HSET", "+v3", "1"],
  ], anytype);
  expect(false, [push, [2, 3, "HSET", "+v2", "1"]], anytype);
  expect(false, [push, [2, 3, "SET", "+v2", "OK", { ttlMs: 5 }], [20, 21, "LRANGE", null, "[+v1]"]], anytype);
  expect(false, [
    push,
    [2, 3, "PEXPIRE", 50, "1"],
    [4, 5, "RPUSH", "+v2", "2"],
    [90, 91, "LPOP", null, "+v1"],
  ], anytype);
  expect(true, [[0, 1, "RPUSH", "+v1", "?"], [2, 3, "RPUSH", "+v2", "2"]], anytype);

  const rotate: Line = [2, 9, "MULTI list", "+v2", null, { values: ["+v1", "1", "[+v2]"] }];
  for (const [isRight, seen] of [[true, "[+v1]"], [true, "[+v2]"], [false, "[]"]] as const) {
    expect(isRight, [push, rotate, [3, 4, "LRANGE", null, seen]], anytype);
  }

  const seen = { expected: [...Array(4).fill("WRONGTYPE"), "[+v1]"] };
  expect(true, [push, [2, 9, "WATCH", "+v2", WRITTEN, seen], [2, 9, "WATCH", "+v3", null, seen]], anytype);
  expect(
    false,
    [push, [2, 9, "WATCH", "+v2", WRITTEN, seen], [2, 9, "WATCH", "+v3", WRITTEN, seen]],
    anytype,
  );
  expect(false, [push, [2, 9, "WATCH", "+v2", null, seen], [10, 11, "LRANGE", null, "[+v2]"]], anytype);
});

Deno.test("a violation of linearizability names its key, and the call that no order gets past", () => {
  const wrong = callsOf([[0, 1, "SET", "+a", "OK"], [2, 3, "GET", null, null], [4, 5, "GET", null, "+a"]]);
  const operations = [...callsOf([[0, 1, "GET", null, null]], "register2"), ...wrong];
  assertEquals(atomicCallsAreLinearizable({ operations }), [{
    checker: "atomic calls are not linearizable",
    key: "register",
    detail: "no order of the calls gets past #1 2.0..3.0 c: GET register -> []",
  }]);
});

Deno.test("beside plain writes a change stays, and must not destroy a sibling that it has not seen", () => {
  const key = "shared";
  const scenario = (...last: string[]) => (k: CheckerScenario) => {
    k.put("a", { key });
    const read = k.get(["a"], { key });
    k.put("b", { key });
    k.put("+x", { key, verb: "APPEND", adds: true });
    k.put("+y", { key, verb: "compareAndSet", after: read });
    k.final(last, { key });
  };
  verdict([], scenario("b+x", "+y"));
  verdict(["an acknowledged write is lost"], scenario("b"));
  verdict(["an acknowledged write is lost"], scenario("+y"));
  verdict(["an acknowledged write is lost"], scenario("a+x"));
});

function findingsOf(...lines: readonly Line[]): string[] {
  const evidence = { operations: callsOf(lines), clockErrorMs: 100 };
  return [...atomicCallsAreLinearizable(evidence), ...refusalsHaveCauses(evidence)].map(({ checker }) =>
    checker
  );
}

Deno.test("an overwrite or a delete ends the writes that failed before it, and no others", () => {
  const undone = ["a failed write undoes a later write"];
  const failed: Line = [0, 5, "SET", "+a", "?"], back: Line = [20, 21, "GET", null, "+a"];
  assertEquals(findingsOf(failed, [6, 7, "SET", "+b", "OK"], back), undone);
  assertEquals(findingsOf(failed, [6, 7, "DEL", null, "0"], back), undone);
  assertEquals(
    findingsOf([0, 5, "DEL", null, "?"], [6, 7, "SET", "+b", "OK"], [8, 9, "GET", null, null]),
    undone,
  );
  assertEquals(findingsOf(failed, [6, 7, "PEXPIRE", 9_000, "0"], back), undone);
  assertEquals(findingsOf(failed, [6, 7, "GET", null, null], back), []);
  assertEquals(findingsOf(failed, [4, 7, "SET", "+b", "OK"], back), []);
  assertEquals(findingsOf(failed, [6, 7, "SET", "+b", "?"], back), []);
  assertEquals(findingsOf(failed, [6, 30, "DEL", null, "0"], back, [22, 23, "DEL", null, "1"]), []);
});

Deno.test("a value that was read as expired returns neither by a slow clock nor by a PERSIST in doubt", () => {
  const set: Line = [0, 10, "SET", "+a", "OK", { ttlMs: 1_000 }],
    gone: Line = [990, 1_000, "GET", null, null];
  const back = ["an expired value is back"];
  assertEquals(findingsOf(set, gone, [1_010, 1_020, "GET", null, "+a"]), back);
  assertEquals(
    findingsOf(set, [20, 30, "PERSIST", null, "?"], gone, [5_000, 5_001, "GET", null, "+a"]),
    back,
  );
  assertEquals(findingsOf(set, gone, [995, 1_020, "GET", null, "+a"]), []);
});

Deno.test("a compare-and-set may be refused after a write, but not after a read", () => {
  const seen: Line = [0, 1, "compareAndSet", "+a", WRITTEN, { expected: [null] }];
  const refused: Line = [8, 9, "compareAndSet", "+b", "+a", { context: 0, expected: ["+a"] }];
  assertEquals(findingsOf(seen, [2, 3, "GET", null, "+a"], refused), [
    "a call is refused although nobody wrote",
  ]);
  assertEquals(findingsOf(seen, [2, 3, "PEXPIRE", 9_000, "1"], refused), []);
  assertEquals(findingsOf(seen, [2, 3, "SET", "+c", "?"], refused), []);
});

Deno.test("a concurrent change may keep a value from a plain delete, but a linearizable read may not", () => {
  const key = "shared";
  const scenario = (between: (k: CheckerScenario) => unknown) => (k: CheckerScenario) => {
    k.put("+a", { key, verb: "compareAndSet" });
    const after = k.get(["+a"], { key });
    between(k);
    k.del({ key, after });
    k.final(["+a"], { key });
  };
  verdict([], scenario((k) => k.expire({ key, ttlMs: 9_000 })));
  verdict(["a deleted value is back"], scenario((k) => k.get(["+a"], { key, verb: "get" })));
});

Deno.test("an earlier sloppy set beats a later one only within the error of the clocks, with or without a change", () => {
  const set = { key: "shared", asked: 2, sloppy: true };
  const scenario = (hasChange: boolean) => (k: CheckerScenario) => {
    k.put("a", set);
    k.put("b", set);
    if (hasChange) k.expire({ key: set.key });
    k.final(["a"], { key: set.key });
  };
  for (const hasChange of [true, false]) {
    verdict([], scenario(hasChange), { clockErrorMs: 50 });
    verdict(["an acknowledged write is lost"], scenario(hasChange));
  }
});

Deno.test("a plain read shows exactly the one value that Redis sees, or none", () => {
  const agree = (redis: string[], native: string[]) =>
    portsAgree({ ending: { ports: [{ key: "register", redis, native }] } }).length === 0;
  assertEquals([agree([], []), agree(["a"], ["a"]), agree(["WRONGTYPE"], ["a hash"])], [true, true, true]);
  assertEquals([agree([], ["a"]), agree(["a"], ["a", "b"]), agree(["a"], ["b"])], [false, false, false]);
  expect(false, [
    [0, 1, "SET", "+a", "OK"],
    [0, 1, "SET", "+b", "OK"],
    [2, 3, "get", null, null, {
      values: ["+a", "+b"],
    }],
  ]);
});

Deno.test("a compare-and-set may leave a value that it has seen only if a majority may lack that value", () => {
  const key = "shared";
  const scenario = (sloppy: boolean) => (k: CheckerScenario) => {
    k.put("a", { key, sloppy });
    k.put("+b", { key, verb: "compareAndSet", after: k.get(["a"], { key }) });
    k.final(["a", "+b"], { key });
  };
  verdict([], scenario(true));
  verdict(["a replaced value is a sibling"], scenario(false));
});

Deno.test("only an unanswered Redis write may follow a later overwrite, and only while it may still run", () => {
  const back: Line = [9_000, 9_001, "GET", null, "+a"];
  const countFindings = (more: Partial<ClientOperation>, atMs: number) =>
    findingsOf([0, 5, "SET", "+a", "?", more], [atMs, atMs + 1, "SET", "+b", "OK"], back).length;
  const late = { lateUntilMs: 5_000 };
  assertEquals([countFindings(late, 6), countFindings(late, 5_000), countFindings({}, 6)], [0, 1, 1]);
});

Deno.test("a compare-and-set may succeed on the value of a write in doubt that only a listing has shown", () => {
  const swap: Line = [4, 5, "compareAndSet", "+c", WRITTEN, { expected: ["+b"] }];
  expect(true, [[0, 1, "SET", "+a", "OK"], [2, 3, "SET", "+b", "?"], swap]);
  expect(false, [[0, 1, "SET", "+a", "OK"], [2, 3, "SET", "+b", "!"], swap]);
});
