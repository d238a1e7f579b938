/** Tests of the checkers: counters, and strings whose time to live changes. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { amountOf, amountsIn } from "../plans/key_types.ts";
import { type Story, verdict } from "./testing/scenario.ts";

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

/** Calls for a counter. Without `set`, a write is an increment. */
function counting(tell: (add: (value: string, told?: object) => void, k: Story) => void) {
  return (k: Story) => {
    tell((value, told) => void k.put(value, { key: "counter", adds: true, ...told }), k);
  };
}

const COUNTER = { key: "counter" };
const BLIND = { ...COUNTER, asked: 2 };

Deno.test("the checkers report an increment that is lost, counts twice, or was never made", () => {
  const story = (number: string) =>
    counting((add, k) => {
      add("1");
      add("10");
      add("100", { outcome: "unknown" });
      k.final([number], COUNTER);
    });
  verdict([], story("11"));
  verdict([], story("111"));
  verdict([LOST], story("10"));
  verdict([LOST], story("101"));
  verdict([TWICE], story("21"));
  verdict(["a value that nobody wrote"], story("1011"));
});

Deno.test("the checkers expect a set or delete of a counter to discard earlier increments and keep later ones", () => {
  const story = (number: string, isDelete = false) =>
    counting((add, k) => {
      add("1", { atMs: [0, 10] });
      if (isDelete) k.del({ ...BLIND, atMs: [20, 40] });
      else k.put("10", { ...BLIND, atMs: [20, 40] });
      add("100", { atMs: [30, 40] });
      add("1000", { atMs: [50, 60] });
      k.final([number], { ...COUNTER, atMs: [500, 510] });
    });
  verdict([], story("1110"));
  verdict([], story("1010")); // the set may have seen the concurrent increment
  verdict([LOST], story("110"));
  verdict([LOST], story("1000"));
  verdict([STALE], story("1111"));
  verdict([], story("1100", true));
  verdict([BACK], story("1001", true));
});

Deno.test("a set that may have missed a majority can hide later increments from Redis, but they stay as a sibling", () => {
  const story = (told: object, ...last: string[]) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, ...told, atMs: [100, 110] });
      add("10", { atMs: [1_120, 1_130] });
      k.get(["1"], { ...COUNTER, showsOne: true });
      k.final(last, COUNTER);
    });
  verdict([LOST], story({}, "1", "10"));
  for (const told of [{ outcome: "unknown" }, { sloppy: true }, { quorum: 1 }]) {
    verdict([], story(told, "1", "10"));
    verdict([LOST], story(told, "1"));
    verdict([], story(told, "1"), { clockErrorMs: 50 }); // by the cluster's clock, the two may have raced
  }
});

Deno.test("an increment that races with a set may stay as a sibling, but it must not win", () => {
  const story = (addMs: number, loser: string) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, atMs: [0, 10] });
      add("10", { atMs: [addMs, addMs + 10] });
      k.put("100", { ...BLIND, atMs: [50, 60] });
      k.final(["11", "100"], { ...COUNTER, losers: [loser] });
    });
  verdict([], story(50, "11"));
  verdict([STALE], story(50, "100"));
  verdict([STALE], story(20, "11"));
});

Deno.test("after two concurrent writes to a counter, the checkers accept either value; they accept 0 only if there was also a delete", () => {
  const story = (number: string, isDeleted = false) => (k: Story) => {
    k.put("1", { ...BLIND, atMs: [0, 10] });
    k.put("10", { ...BLIND, atMs: [20, 40] });
    k.put("100", { ...BLIND, atMs: [20, 40] });
    if (isDeleted) k.del({ ...BLIND, atMs: [20, 40] });
    k.final([number], { ...COUNTER, atMs: [500, 510] });
  };
  verdict([], story("10"));
  verdict([], story("100"));
  verdict([LOST], story("0"));
  verdict([], story("0", true));
  verdict([LOST, STALE], story("1"));
});

Deno.test("the checkers expect a counter to lose the increments made before it expired, and to keep later ones", () => {
  const story = (number: string) =>
    counting((add, k) => {
      k.put("1", { ...BLIND, ttlMs: 100, atMs: [0, 10] });
      add("10", { atMs: [20, 30] });
      add("100", { atMs: [200, 210] });
      k.final([number], { ...COUNTER, atMs: [500, 510] });
    });
  verdict([], story("100"));
  verdict([LOST], story("10"));
  verdict([SHOWN], story("101"));
});

const STRING = { key: "string" };

Deno.test("the checkers expect a Redis string to keep its newest value despite a concurrent EXPIRE", () => {
  const story = (...last: string[]) => (k: Story) => {
    k.put("a", { ...STRING, asked: 2, atMs: [0, 10] });
    k.expire({ ...STRING, ttlMs: 9_000, atMs: [20, 100] });
    k.put("b", { ...STRING, asked: 2, atMs: [30, 40] });
    k.put("c", { ...STRING, asked: 2, atMs: [30, 40] });
    k.final(last, { ...STRING, atMs: [500, 510] });
  };
  verdict([], story("b"));
  verdict([], story("c"));
  verdict([LOST, STALE], story("a"));
  verdict([LOST], story());
});

Deno.test("the last change of a string's time to live decides when the string expires", () => {
  const story = (atMs: number, last: readonly string[], outcome: "ok" | "unknown" = "ok") => (k: Story) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 100, atMs: [0, 10] });
    k.expire({ ...STRING, ttlMs: 1_000, atMs: [20, 30], outcome });
    k.get(last, { ...STRING, atMs: [atMs, atMs + 10] });
    k.final([], { ...STRING, atMs: [9_000, 9_010] });
  };
  verdict([], story(500, ["a"]));
  verdict([LOST], story(500, []));
  verdict([SHOWN], story(1_500, ["a"]));
  verdict([], story(500, [], "unknown"));
  verdict([], story(500, ["a"], "unknown"));
  verdict([SHOWN], (k) => {
    k.put("a", { ...STRING, asked: 2 });
    k.expire({ ...STRING, ttlMs: 100 });
    k.final(["a"], { ...STRING, atMs: [9_000, 9_010] });
  });
});

// Found by seed 7500263.
Deno.test("the checkers accept that an expired Redis string is missing, even if its key is later rewritten with a longer TTL", () =>
  verdict([], (k) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 100, atMs: [0, 10] });
    k.get([], { ...STRING, atMs: [150, 160] });
    k.put("b", { ...STRING, asked: 2, atMs: [200, 210] });
    k.expire({ ...STRING, ttlMs: 9_000, atMs: [220, 230] });
    k.final(["b"], { ...STRING, atMs: [500, 510] });
  }));

Deno.test("the checkers expect a value to outlive its old time after PERSIST, even if they know that time only roughly", () => {
  const story = (last: readonly string[], rivalMs?: number) => (k: Story) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 3_000, atMs: [0, 10] });
    if (rivalMs) k.put("b", { ...STRING, outcome: "unknown", atMs: [rivalMs, rivalMs + 10] });
    k.get([], { ...STRING, atMs: [500, 510] }); // by some clock, the old time may have passed
    k.expire({ ...STRING, atMs: [1_000, 1_010] });
    k.final(last, { ...STRING, atMs: [9_000, 9_010] });
  };
  const paused = { clockErrorMs: 5_000 };
  verdict([], story(["a"]), paused);
  verdict([LOST], story([]), paused);
  verdict([LOST], story([], 2_000), paused);
  verdict([], story([], 900), paused); // a may have expired, and PERSIST may have found b
});

Deno.test("the checkers let no earlier delete explain a missing string, even if a clock was wrong", () => {
  const story = (k: Story) => {
    k.del({ ...STRING, asked: 2, outcome: "unknown", atMs: [0, 10] });
    k.put("a", { ...STRING, asked: 2, atMs: [5_000, 5_010] });
    k.final([], STRING);
  };
  verdict([LOST], story);
  verdict([LOST], story, { wrongClocks: true });
});

Deno.test("a change of the time to live that was not acknowledged does not outlast a later, shorter one", () => {
  const story = (outcome: "ok" | "unknown") => (k: Story) => {
    k.put("a", { ...STRING, asked: 2, ttlMs: 60_000 });
    k.expire({ ...STRING, outcome });
    k.expire({ ...STRING, ttlMs: 100, atMs: [5_000, 5_010] });
    k.final(["a"], { ...STRING, atMs: [9_000, 9_010] });
  };
  verdict([SHOWN], story("unknown"));
  verdict([SHOWN], story("ok"));
});
