/**
 * Tests how the checkers treat the options of a call: times to live, invalid contexts, and sloppy or strict quorums.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { check } from "./checkers.ts";
import { CheckerScenario, verdict } from "./testing/scenario.ts";

const LOST = "an acknowledged write is lost";
const SHOWN = "an expired value is shown";
const TTL = { ttlMs: 1_000, atMs: [0, 10] } as const;

Deno.test("the checkers report a value that is missing before it expires, or that is still shown afterwards", () => {
  const read = (values: readonly string[], startMs: number) => (k: CheckerScenario) => {
    k.put("a", TTL);
    k.get(values, { atMs: [startMs, startMs + 10] });
    k.final([], { atMs: [5_000, 5_010] });
  };
  verdict([LOST], read([], 980));
  verdict([], read(["a"], 980));
  verdict([], read([], 995)); // the value may have expired at 1,000, before the read ended at 1,005
  verdict([], read(["a"], 1_010));
  verdict([SHOWN], read(["a"], 1_011));
  // The members' clocks differ, so the value may expire a little earlier or later.
  verdict([], read([], 980), { clockErrorMs: 50 });
  verdict([], read(["a"], 1_060), { clockErrorMs: 50 });
  verdict([SHOWN], read(["a"], 1_061), { clockErrorMs: 50 });
  verdict([SHOWN], (k) => {
    k.put("a", TTL);
    k.final(["a"], { atMs: [5_000, 5_010] });
  });
});

Deno.test("when a value expires, its siblings must stay, and the values that it had replaced must not come back", () => {
  const scenario = (last: readonly string[]) => (k: CheckerScenario) => {
    k.put("old", { atMs: [0, 10] });
    k.put("other", { atMs: [30, 40] });
    k.put("short", { after: k.get(["old"], { atMs: [20, 25] }), ttlMs: 100, atMs: [50, 60] });
    k.final(last, { atMs: [5_000, 5_010] });
  };
  verdict([], scenario(["other"]));
  verdict([LOST], scenario([]));
  verdict(["a replaced value is a sibling"], scenario(["old", "other"]));
});

Deno.test("the checkers expect a value written by update() to inherit the latest expiry time of the siblings that it overwrites", () => {
  const scenario = (longMs: number | undefined, last: readonly string[]) => (k: CheckerScenario) => {
    k.put("a", TTL);
    k.put("b", { atMs: [0, 10], ...(longMs !== undefined && { ttlMs: longMs }) });
    k.put("both", { after: k.get(["a", "b"], { atMs: [20, 30] }), ttlMs: "kept", atMs: [40, 50] });
    k.final(last, { atMs: [5_000, 5_010] });
  };
  verdict([], scenario(2_000, []));
  verdict([SHOWN], scenario(2_000, ["both"]));
  verdict([LOST], scenario(9_000, []));
  verdict([LOST], scenario(undefined, []));
  verdict([], scenario(undefined, ["both"]));
});

Deno.test("the checkers report a replica that keeps an expired value, unless the key has an unexpired sibling", () => {
  const evidence = (last: readonly string[]) => {
    const scenario = new CheckerScenario();
    if (last.length > 0) scenario.put("stays");
    scenario.put("a", TTL);
    scenario.final(last, { atMs: [5_000, 5_010] });
    const { ending, ...rest } = scenario.evidence();
    const expired = { dot: "ff:2", sizeBytes: 1, tombstone: false };
    const replicas = ending.replicas.map((replica) => ({
      ...replica,
      answer: "found",
      version: ["ff:2"],
      siblings: [...replica.siblings, expired],
    }));
    return { ...rest, ending: { ...ending, replicas } };
  };
  assertEquals(check(evidence(["stays"])), []);
  assertEquals(
    new Set(check(evidence([])).map(({ checker }) => checker)),
    new Set([
      "a replica holds other than what is read",
    ]),
  );
});

Deno.test("a write with a damaged context must be refused and change nothing; a good context must be accepted", () => {
  const refused = { outcome: "failed", error: "bad-context: it is damaged" } as const;
  verdict([], (k) => {
    k.put("a", { ...refused, hasBadContext: true });
    k.final([]);
  });
  verdict([LOST, "a bad context is accepted"], (k) => {
    k.put("a", { hasBadContext: true });
    k.final([]);
  });
  verdict(["a good context is refused"], (k) => {
    k.put("a", refused);
    k.final([]);
  });
  verdict(["a write with a bad context happened"], (k) => {
    k.put("a", { hasBadContext: true, outcome: "unknown" });
    k.final(["a"]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]), hasBadContext: true, outcome: "unknown" });
    k.final([]);
  });
});

Deno.test("without the flags of results, a missed write is reported only if both calls were strict", () => {
  const scenario = (write: { sloppy?: boolean }, read: { sloppy?: boolean }) => (k: CheckerScenario) => {
    k.put("a", write);
    k.get([], read);
    k.final(["a"]);
  };
  const [strict, sloppy, usual] = [{ sloppy: false }, { sloppy: true }, {}];
  verdict([LOST], scenario(strict, strict), { sloppy: true });
  for (const [write, read] of [[strict, usual], [usual, strict], [sloppy, strict], [usual, usual]] as const) {
    verdict([], scenario(write, read), { sloppy: true });
  }
  verdict([LOST], scenario(usual, strict));
  verdict([], scenario(usual, sloppy));
  verdict([], scenario(sloppy, usual));
});

Deno.test("a stale read is excused only if it or the write has said sloppy, and never after healing", () => {
  const scenario = (write: boolean, read: boolean, atLast = ["a"]) => (k: CheckerScenario) => {
    k.put("a", { saidSloppy: write });
    k.get([], { saidSloppy: read });
    k.final(atLast);
  };
  verdict([LOST], scenario(false, false), { sloppy: true });
  verdict([], scenario(true, false), { sloppy: true });
  verdict([], scenario(false, true), { sloppy: true });
  verdict([LOST], scenario(true, true, []), { sloppy: true });
  verdict([LOST], scenario(true, true), { sloppy: false });
});
