/**
 * Tests the checkers with short hand-written scenarios. Some scenarios contain a violation, and the checkers must
 * report exactly that violation. Others look similar, but a correct cluster could have produced them, so the checkers
 * must report nothing. Siblings and deletes are tested in `checkers/siblings_test.ts`, and the final state of a cluster
 * in `checkers/ending_checkers_test.ts`.
 */

import { assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { check } from "./checkers.ts";
import { CheckerScenario, verdict } from "./testing/scenario.ts";

const LOST = "an acknowledged write is lost";
const BACK = "a deleted value is back";

Deno.test("the checkers report a read that misses an acknowledged write, during the faults or after them", () => {
  verdict([LOST], (k) => {
    k.put("a");
    k.get([]);
    k.final(["a"]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    k.final([]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    k.put("b");
    k.final(["b"]); // b was written without a context, so it does not replace a
  });
});

Deno.test("the checkers report two violations if two reads miss the same acknowledged write", () => {
  const scenario = new CheckerScenario();
  scenario.put("a");
  scenario.put("b", { after: scenario.get([]) });
  scenario.final(["b"]);
  assertEquals(check(scenario.evidence()).map(({ checker }) => checker), [LOST, LOST]);
});

Deno.test("the checkers accept an unacknowledged write that is present, missing, or shown only by some reads", () => {
  for (const outcome of ["unknown", "failed"] as const) {
    verdict([], (k) => {
      k.put("a", { outcome });
      k.get([]);
      k.final([]);
    });
  }
  verdict([], (k) => {
    k.put("a", { outcome: "unknown" });
    k.get([]);
    k.get(["a"]);
    k.get([]); // only one replica has the value, and it did not answer this read
    k.final(["a"]);
  });
  verdict([], (k) => {
    k.put("a", { outcome: "unknown" });
    k.get(["a"]);
    k.final([]); // the only replica that had the value lost it in a power cut
  });
});

Deno.test("the checkers accept a read that misses a write which was not acknowledged when the read began", () => {
  verdict([], (k) => {
    k.put("a", { atMs: [0, 100] });
    k.get([], { atMs: [100, 200] });
    k.get([], { atMs: [50, 60] });
    k.get(["a"], { atMs: [50, 60] });
    k.final(["a"]);
  });
});

Deno.test("a read must show an acknowledged write if W + R > N, and may miss it otherwise", () => {
  const scenario = (w: number, r: number) => (k: CheckerScenario) => {
    k.put("a", { quorum: w });
    k.get([], { quorum: r });
    k.final(["a"]);
  };
  verdict([], scenario(1, 1));
  verdict([], scenario(1, 2));
  verdict([], scenario(2, 1));
  verdict([LOST], scenario(2, 2));
  verdict([LOST], scenario(3, 1));
  verdict([LOST], scenario(1, 3));
  verdict([], scenario(2, 3), { n: 5 });
  verdict([LOST], scenario(3, 3), { n: 5 });
  // Two members have only two replicas of a key, so W = 2 and R = 1 overlap.
  verdict([LOST], scenario(2, 1), { n: 3, members: 2 });
  verdict([], scenario(1, 1), { n: 3, members: 2 });
  verdict([LOST], scenario(3, 1), { n: 3, members: 2 });
});

Deno.test("after one disk is lost, a write with W = 1 may be missing, but a write with W = 2 must be present", () => {
  const gone = (w: number) => (k: CheckerScenario) => {
    k.put("a", { quorum: w });
    k.final([]);
  };
  verdict([LOST], gone(1));
  verdict([], gone(1), { losses: true });
  verdict([LOST], gone(2), { losses: true });
  const undone = (w: number) => (k: CheckerScenario) => {
    k.put("a");
    k.del({ after: k.get(["a"]), quorum: w });
    k.final(["a"]);
  };
  verdict([BACK], undone(1));
  verdict([], undone(1), { losses: true });
  verdict([BACK], undone(2), { losses: true });
  verdict([LOST], gone(1), { n: 1 });
  verdict([], gone(2), { members: 1, losses: true }); // with one member, there was only one replica
  const missed = (quorum: number) => (k: CheckerScenario) => {
    k.put("a", { quorum: 3 });
    k.get([], { quorum }); // may reach a replica whose disk was rolled back without its noticing
    k.final(["a"]);
  };
  verdict([LOST], missed(1), { losses: true });
  verdict([], missed(1), { losses: true, restores: true });
  verdict([LOST], missed(2), { losses: true, restores: true });
});

Deno.test("a loss excuses no earlier read, and no write that has reached a disk which loses nothing", () => {
  const gone = (safeMs: number) => (k: CheckerScenario) => {
    k.put("a", { quorum: 1, safeMs });
    k.final([], { atMs: [100, 110] });
  };
  verdict([LOST], gone(90), { losses: true });
  verdict([], gone(105), { losses: true });
  verdict([LOST], gone(Infinity), { losses: true, firstLossMs: 120 });
  verdict([], gone(Infinity), { losses: true, firstLossMs: 105 });
  verdict([BACK], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]), quorum: 1, safeMs: 90 });
    k.final(["a"], { atMs: [100, 110] });
  }, { losses: true });
});

Deno.test("the checkers accept that a value is missing if later writes replaced it, or if it may have been deleted", () => {
  verdict([], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]) });
    k.get(["b"]);
    k.final(["b"]);
  });
  verdict([], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]), outcome: "unknown" });
    k.put("c", { after: k.get(["b"]), outcome: "unknown" });
    k.final(["c"]);
  });
  for (const last of [["a"], []]) {
    verdict([], (k) => {
      k.put("a");
      k.del({ after: k.get(["a"]), outcome: "unknown" });
      k.get([]);
      k.final(last);
    });
  }
  verdict([], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]), outcome: "unknown" });
    k.del({ after: k.get(["b"]), outcome: "unknown" });
    k.final([]);
  });
});

Deno.test("the checkers report a missing value that no delete can have removed", () => {
  verdict([LOST], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]), outcome: "failed" });
    k.final([]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    k.del(); // without a context, this delete replaces nothing
    k.final([]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    const seen = k.get(["a"]);
    k.get([]);
    k.del({ after: seen });
    k.final([]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    const seen = k.get(["a"]);
    k.put("b");
    k.del({ after: seen });
    k.final([]); // the delete had not seen b
  });
});

Deno.test("the checkers report a read that returns a value that nobody wrote, a value from a later write, or the same value twice", () => {
  verdict(["a value that nobody wrote"], (k) => {
    k.get(["x"]);
    k.final([]);
  });
  verdict(["a value from the future"], (k) => {
    k.get(["a"]);
    k.put("a");
    k.final(["a"]);
  });
  verdict(["a write that certainly failed happened"], (k) => {
    k.put("a", { outcome: "failed" });
    k.final(["a"]);
  });
  verdict(["a write shows as two siblings"], (k) => {
    k.put("a");
    k.get(["a", "a"]);
    k.final(["a"]);
  });
  verdict(["a value that nobody wrote"], (k) => {
    k.put("a", { key: "other" });
    k.get(["a"]);
    k.final(["a"], { key: "other" });
    k.final([]);
  });
});

Deno.test("the checkers accept a read that shows a value while it is being written", () => {
  verdict([], (k) => {
    k.put("a", { atMs: [0, 100] });
    k.get(["a"], { atMs: [10, 20] });
    k.final(["a"]);
  });
});

Deno.test("the checkers report two reads of a key that differ after all faults have ended", () => {
  for (const [first, then] of [[[], ["a"]], [["a"], []]] as const) {
    verdict(["final reads differ"], (k) => {
      k.put("a", { outcome: "unknown" });
      k.final(first);
      k.final(then);
    });
  }
  verdict([], (k) => {
    k.put("a");
    k.put("b");
    k.final(["a", "b"]);
    k.final(["b", "a"]);
  });
  verdict([], (k) => {
    k.put("a", { outcome: "unknown", atMs: [0, 100] });
    k.final([], { atMs: [50, 60] });
    k.final(["a"], { atMs: [70, 80] }); // the write was still in flight, so the final reads may differ
  });
});

Deno.test("the checkers report a key that cannot be read, or was never read, after all faults have ended", () => {
  verdict(["unreadable after healing"], (k) => {
    k.final([]);
    k.final([], { outcome: "failed" });
  });
  verdict([], (k) => {
    k.final([], { outcome: "failed" }); // this read hit corrupted data, which was then repaired
    k.final([]);
  });
  verdict(["never read after healing", "not 3 replicas"], (k) => {
    k.put("a");
  });
});

Deno.test("the checkers report a call that ends too long after its deadline, or never ends", () => {
  verdict(["a request outlived its deadline"], (k) => {
    k.put("a", { outcome: "unknown", atMs: [0, 1_401] });
    k.final([]);
  });
  verdict([], (k) => {
    k.put("a", { outcome: "unknown", atMs: [0, 1_400] });
    k.final([]);
  });
  verdict(["a request never ended"], (k) => {
    k.put("a", { outcome: "open" });
    k.final(["a"]);
  });
});

Deno.test("the checkers judge each key only by the calls for this key", () => {
  verdict([LOST], (k) => {
    k.put("a", { key: "one" });
    k.put("b", { key: "two" });
    k.final(["a"], { key: "one" });
    k.final([], { key: "two" });
  });
});

Deno.test("the checkers need unique values, and throw an error if two recorded writes have the same value", () => {
  const scenario = new CheckerScenario();
  scenario.put("a");
  scenario.put("a");
  assertThrows(() => check(scenario.evidence()), TypeError, "two writes of the same value");
});

Deno.test("the checkers report a write that fails after all faults have ended", () => {
  const evidence = (outcome: "ok" | "failed") => {
    const scenario = new CheckerScenario();
    scenario.put("a", { outcome });
    scenario.final(outcome === "ok" ? ["a"] : []);
    const { operations, ...rest } = scenario.evidence();
    return { ...rest, operations: operations.map((operation) => ({ ...operation, isFinal: true })) };
  };
  const checkers = (outcome: "ok" | "failed") => check(evidence(outcome)).map(({ checker }) => checker);
  assertEquals(checkers("ok"), []);
  assertEquals(checkers("failed"), ["not writable after healing"]);
});

Deno.test("a violation names the sentence that it breaks", () => {
  const sentencesOf = (tell: (scenario: CheckerScenario) => unknown) => {
    const scenario = new CheckerScenario();
    tell(scenario);
    return check(scenario.evidence()).map(({ sentence }) => sentence);
  };
  assertEquals(sentencesOf((k) => [k.put("a"), k.final([])]), [1]);
  assertEquals(sentencesOf((k) => [k.put("a"), k.put("b", { after: k.get(["a"]) }), k.final(["a", "b"])]), [
    3,
  ]);
  assertEquals(sentencesOf((k) => [k.put("a"), k.get([]), k.final(["a"])]), [4]);
  assertEquals(
    sentencesOf((k) => [k.put("a", { asked: 2, outcome: "unknown" }), k.put("b"), k.final(["a"])]),
    [5],
  );
  assertEquals(sentencesOf((k) => k.final(["damaged"])), [undefined]);
});
