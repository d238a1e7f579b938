/** Tests how the checkers treat counters, and Redis strings whose time to live changes. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { amountOf, amountsIn } from "../plans/key_types.ts";
import { type CheckerScenario, verdict } from "./testing/scenario.ts";

const LOST = "an acknowledged write is lost";
const STALE = "a replaced value is a sibling";
const BACK = "a deleted value is back";
const TWICE = "a write shows as two siblings";
const SHOWN = "an expired value is shown";

Deno.test("each simulated increment adds a different power of ten, so a counter's digits show how often each increment was applied", () => {
  assertEquals([0, 2, 20, 21, 307].map(amountOf), ["1", "100", "100000000000000000000", "1e+21", "1e+307"]);
  assertEquals(amountsIn("1021"), ["1", "10", "10", "1000"]);
  assertEquals(amountsIn("1e+21"), ["1e+21"]);
  assertEquals(amountsIn(`1${"0".repeat(21)}`), ["1e+21"]);
  assertEquals([amountsIn("0"), amountsIn("-1"), amountsIn("text")], [[], ["-1"], ["text"]]);
});

/** Builds a scenario for a counter. The callback gets a function `add`, which records an increment. */
function counting(tell: (add: (value: string, told?: object) => void, k: CheckerScenario) => void) {
  return (k: CheckerScenario) => {
    tell((value, told) => void k.put(value, { key: "counter", adds: true, ...told }), k);
  };
}

const COUNTER = { key: "counter" };
const BLIND = { ...COUNTER, asked: 2 };

Deno.test("the checkers report an increment that is lost, counts twice, or was never made", () => {
  const scenario = (number: string) =>
    counting((add, k) => {
      add("1");
      add("10");
      add("100", { outcome: "unknown" });
      k.final([number], COUNTER);
    });
  verdict([], scenario("11"));
  verdict([], scenario("111"));
  verdict([LOST], scenario("10"));
  verdict([LOST], scenario("101"));
  verdict([TWICE], scenario("21"));
  verdict(["a value that nobody wrote"], scenario("1011"));
});

Deno.test("the checkers expect a set or delete of a counter to discard earlier increments and keep later ones", () => {
  const scenario = (number: string, isDelete = false) =>
    counting((add, k) => {
      add("1", { atMs: [0, 10] });
      if (isDelete) k.del({ ...BLIND, atMs: [20, 40] });
      else k.put("10", { ...BLIND, atMs: [20, 40] });
      add("100", { atMs: [30, 40] });
      add("1000", { atMs: [50, 60] });
      k.final([number], { ...COUNTER, atMs: [500, 510] });
    });
  verdict([], scenario("1110"));
  verdict([], scenario("1010")); // the set may have seen the concurrent increment
  verdict([LOST], scenario("110"));
  verdict([LOST], scenario("1000"));
  verdict([STALE], scenario("1111"));
  verdict([], scenario("1100", true));
  verdict([BACK], scenario("1001", true));
});

Deno.test("a set that may have missed a majority can hide later increments from Redis, but they stay as a sibling", () => {
  const scenario = (told: object, ...last: string[]) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, ...told, atMs: [100, 110] });
      add("10", { atMs: [1_120, 1_130] });
      k.get(["1"], { ...COUNTER, showsOne: true });
      k.final(last, COUNTER);
    });
  verdict([LOST], scenario({}, "1", "10"));
  for (const told of [{ outcome: "unknown" }, { sloppy: true }, { quorum: 1 }]) {
    verdict([], scenario(told, "1", "10"));
    verdict([LOST], scenario(told, "1"));
    verdict([], scenario(told, "1"), { clockErrorMs: 50 }); // with clock error, the set may be ordered last
  }
});

Deno.test("an increment that races with a set may stay as a sibling, but it must not win", () => {
  const scenario = (addMs: number, loser: string) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, atMs: [0, 10] });
      add("10", { atMs: [addMs, addMs + 10] });
      k.put("100", { ...BLIND, atMs: [50, 60] });
      k.final(["11", "100"], { ...COUNTER, losers: [loser] });
    });
  verdict([], scenario(50, "11"));
  verdict([STALE], scenario(50, "100"));
  verdict([STALE], scenario(20, "11"));
});

Deno.test("after two concurrent writes to a counter, the checkers accept either value; they accept 0 only if there was also a delete", () => {
  const scenario = (number: string, isDeleted = false) => (k: CheckerScenario) => {
    k.put("1", { ...BLIND, atMs: [0, 10] });
    k.put("10", { ...BLIND, atMs: [20, 40] });
    k.put("100", { ...BLIND, atMs: [20, 40] });
    if (isDeleted) k.del({ ...BLIND, atMs: [20, 40] });
    k.final([number], { ...COUNTER, atMs: [500, 510] });
  };
  verdict([], scenario("10"));
  verdict([], scenario("100"));
  verdict([LOST], scenario("0"));
  verdict([], scenario("0", true));
  verdict([LOST, STALE], scenario("1"));
});

Deno.test("the checkers expect a counter to lose the increments made before it expired, and to keep later ones", () => {
  const scenario = (number: string) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, ttlMs: 100, atMs: [0, 10] });
      add("10", { atMs: [20, 30] });
      add("100", { atMs: [200, 210] });
      k.final([number], { ...COUNTER, atMs: [500, 510] });
    });
  verdict([], scenario("100"));
  verdict([LOST], scenario("10"));
  verdict([SHOWN], scenario("101"));
});

const STRING = { key: "string" };

Deno.test("the checkers expect a Redis string to keep its newest value despite a concurrent EXPIRE", () => {
  const scenario = (...last: string[]) => (k: CheckerScenario) => {
    k.put("a", { ...STRING, asked: 2, atMs: [0, 10] });
    k.expire({ ...STRING, ttlMs: 9_000, atMs: [20, 100] });
    k.put("b", { ...STRING, asked: 2, atMs: [30, 40] });
    k.put("c", { ...STRING, asked: 2, atMs: [30, 40] });
    k.final(last, { ...STRING, atMs: [500, 510] });
  };
  verdict([], scenario("b"));
  verdict([], scenario("c"));
  verdict([LOST, STALE], scenario("a"));
  verdict([LOST], scenario());
});

Deno.test("the last change of a string's time to live decides when the string expires", () => {
  const scenario =
    (atMs: number, last: readonly string[], outcome: "ok" | "unknown" = "ok") => (k: CheckerScenario) => {
      k.put("a", { ...STRING, asked: 2, ttlMs: 100, atMs: [0, 10] });
      k.expire({ ...STRING, ttlMs: 1_000, atMs: [20, 30], outcome });
      k.get(last, { ...STRING, atMs: [atMs, atMs + 10] });
      k.final([], { ...STRING, atMs: [9_000, 9_010] });
    };
  verdict([], scenario(500, ["a"]));
  verdict([LOST], scenario(500, []));
  verdict([SHOWN], scenario(1_500, ["a"]));
  verdict([], scenario(500, [], "unknown"));
  verdict([], scenario(500, ["a"], "unknown"));
  verdict([SHOWN], (k) => {
    k.put("a", { ...STRING, asked: 2 });
    k.expire({ ...STRING, ttlMs: 100 });
    k.final(["a"], { ...STRING, atMs: [9_000, 9_010] });
  });
});

Deno.test("the checkers accept that an expired Redis string is missing, even if its key is later rewritten with a longer TTL", () =>
  verdict([], (k) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 100, atMs: [0, 10] });
    k.get([], { ...STRING, atMs: [150, 160] });
    k.put("b", { ...STRING, asked: 2, atMs: [200, 210] });
    k.expire({ ...STRING, ttlMs: 9_000, atMs: [220, 230] });
    k.final(["b"], { ...STRING, atMs: [500, 510] });
  }));

Deno.test("the checkers expect a value to outlive its old time after PERSIST, even if they know that time only roughly", () => {
  const scenario = (last: readonly string[], rivalMs?: number) => (k: CheckerScenario) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 3_000, atMs: [0, 10] });
    if (rivalMs) k.put("b", { ...STRING, outcome: "unknown", atMs: [rivalMs, rivalMs + 10] });
    k.get([], { ...STRING, atMs: [500, 510] }); // on a node with a fast clock, a may have expired
    k.expire({ ...STRING, atMs: [1_000, 1_010] });
    k.final(last, { ...STRING, atMs: [9_000, 9_010] });
  };
  const paused = { clockErrorMs: 5_000 };
  verdict([], scenario(["a"]), paused);
  verdict([LOST], scenario([]), paused);
  verdict([LOST], scenario([], 2_000), paused);
  verdict([], scenario([], 900), paused); // a may have expired, and PERSIST may have found b
});

Deno.test("the checkers let no earlier delete explain a missing string, even if a clock was wrong", () => {
  const scenario = (k: CheckerScenario) => {
    k.del({ ...STRING, asked: 2, outcome: "unknown", atMs: [0, 10] });
    k.put("a", { ...STRING, asked: 2, atMs: [5_000, 5_010] });
    k.final([], STRING);
  };
  verdict([LOST], scenario);
  verdict([LOST], scenario, { wrongClocks: true });
});

Deno.test("a change of the time to live that was not acknowledged does not outlast a later, shorter one", () => {
  const scenario = (outcome: "ok" | "unknown") => (k: CheckerScenario) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 60_000 });
    k.expire({ ...STRING, outcome });
    k.expire({ ...STRING, ttlMs: 100, atMs: [5_000, 5_010] });
    k.final(["a"], { ...STRING, atMs: [9_000, 9_010] });
  };
  verdict([SHOWN], scenario("unknown"));
  verdict([SHOWN], scenario("ok"));
});
