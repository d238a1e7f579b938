/** Tests how the checkers treat the results of `list` calls. */

import { TAG } from "../plans/key_types.ts";
import { type CheckerScenario, type Told, verdict } from "./testing/scenario.ts";

const LOST = "an acknowledged write is lost";
const OUTSIDE = "a listing leaves its range";

const keyOf = (name: string) => TAG + name;
const [A, B, C] = [keyOf("a"), keyOf("b"), keyOf("c")];

/** A scenario that writes the keys a, b and c, followed by a `list` call that returns one key per letter of `names`. */
const listed = (names: string, query = {}, told: Told = {}) => (k: CheckerScenario) => {
  for (const name of "abc") k.put(name, { key: keyOf(name) });
  const entries = [...names].map((name) => ({ key: keyOf(name), values: [name] }));
  k.list(entries, { query: { prefix: TAG, ...query }, ...told });
  for (const name of "abc") k.final([name], { key: keyOf(name) });
  k.final([], { key: TAG });
};

/** A scenario that runs `write`. A `list` call then returns `shown` for key a, and a final read returns `last`. */
const showing =
  (write: (k: CheckerScenario) => void, shown: string[], last: string[]) => (k: CheckerScenario) => {
    write(k);
    k.list(shown.length === 0 ? [] : [{ key: A, values: shown }], { atMs: [1_000, 1_100] });
    k.final(last, { key: A });
    k.final([], { key: TAG });
  };

Deno.test("the checkers expect a listing to show each key once, in its direction", () => {
  verdict([], listed("abc"));
  verdict([], listed("cba", { reverse: true }));
  for (const names of ["bc", "ac", "ab", ""]) verdict([LOST], listed(names));
  verdict(["a listing is not in order"], listed("acb"));
  verdict(["a listing is not in order"], listed("abc", { reverse: true }));
  verdict(["a key is listed twice"], listed("abbc"));
  verdict(["a value that nobody wrote", "not 3 replicas"], listed("abcd"));
  verdict([], listed("", {}, { outcome: "failed" }));
});

Deno.test("the checkers expect a listing to keep to its prefix, to include `from`, and to exclude `to`", () => {
  for (const reverse of [false, true]) {
    for (const query of [{ from: B, to: C, reverse }, { prefix: B, reverse }]) {
      verdict([], listed("b", query));
      verdict([LOST], listed("", query));
      for (const names of reverse ? ["ba", "cb"] : ["ab", "bc"]) verdict([OUTSIDE], listed(names, query));
    }
  }
});

Deno.test("the checkers let a listing stop early only at its limit, and only with a cursor", () => {
  const more = { cursor: "more" };
  verdict([], listed("ab", { limit: 2 }, more));
  verdict([], listed("cb", { limit: 2, reverse: true }, more));
  verdict([LOST], listed("ab", { limit: 2 }));
  verdict([LOST], listed("a", { limit: 2 }, more));
  verdict([LOST], listed("ac", { limit: 2 }, more));
  verdict([LOST], listed("ba", { limit: 2, reverse: true }, more));
  verdict(["a listing exceeds its limit"], listed("abc", { limit: 2 }));
});

Deno.test("the checkers expect a cursor to be accepted, and neither to skip a key nor to repeat one", () => {
  const after = (lastKey: string, startMs = 65) => ({ earlier: { lastKey, startMs } });
  verdict([], listed("bc", {}, after(A)));
  verdict([], listed("a", { reverse: true }, after(B)));
  verdict([LOST], listed("c", {}, after(A)));
  verdict([OUTSIDE], listed("abc", {}, after(A)));
  verdict(
    ["a valid listing is refused"],
    listed("", {}, { ...after(A), outcome: "failed", error: "bad-request: cursor" }),
  );
  // The previous `list` call may have scanned past b before b was written, so its continuation may omit b. But if the
  // continuation returns b, the previous call cannot have scanned past c, so c must be listed too.
  verdict([], listed("c", {}, after(A, 25)));
  verdict([LOST], listed("b", {}, after(A, 25)));
});

Deno.test("the checkers expect an entry to have all siblings, and nothing that is deleted, has expired or has lost", () => {
  const siblings = (k: CheckerScenario) => ["x", "y"].map((value) => k.put(value, { key: A }));
  verdict([], showing(siblings, ["y", "x"], ["x", "y"]));
  verdict([LOST], showing(siblings, ["x"], ["x", "y"]));
  const deleted = (k: CheckerScenario) => [k.put("x", { key: A }), k.del({ key: A, asked: 2 })];
  verdict([], showing(deleted, [], []));
  verdict(["a deleted value is back"], showing(deleted, ["x"], []));
  verdict(["a listed key has no value"], showing((k) => k.list([{ key: A, values: [] }]), [], []));
  const expired = (k: CheckerScenario) => k.put("x", { key: A, ttlMs: 100 });
  verdict([], showing(expired, [], []));
  verdict(["an expired value is shown"], showing(expired, ["x"], []));
  const sets = (k: CheckerScenario) =>
    ["x", "y"].map((value) => k.put(value, { key: A, asked: 2, atMs: [0, 10] }));
  verdict([], showing(sets, ["y"], ["y"]));
  verdict(["a set that has lost is shown"], showing(sets, ["x", "y"], ["y"]));
});

Deno.test("the checkers let a listing miss a write that said sloppy or had not ended, and no other", () => {
  const missed = (told: Told) => showing((k) => k.put("x", { key: A, ...told }), [], ["x"]);
  verdict([], missed({ saidSloppy: true }), { sloppy: true });
  verdict([], missed({ saidSloppy: false, atMs: [990, 1_010] }), { sloppy: true });
  verdict([LOST], missed({ saidSloppy: false }), { sloppy: true });
});

Deno.test("the checkers expect a write with a listed context to replace the listed value, and no later one", () => {
  const write = (k: CheckerScenario) => {
    k.put("old", { key: A });
    const after = k.list([{ key: A, values: ["old"] }]);
    k.put("later", { key: A });
    k.put("new", { key: A, after });
  };
  const leaving = (...values: string[]) => showing(write, values, values);
  verdict([], leaving("later", "new"));
  verdict([LOST], leaving("new"));
  verdict(["a replaced value is a sibling"], leaving("old", "later", "new"));
});
