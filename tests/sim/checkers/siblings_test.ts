/**
 * Tests the checkers of guarantee 3 (concurrent puts are kept, and the last `set` wins): which values must be siblings,
 * which must not, and which must stay deleted.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { lateRetries } from "./checkers.ts";
import { CheckerScenario, type Told, verdict } from "./testing/scenario.ts";

const LOST = "an acknowledged write is lost";
const SIBLING = "a replaced value is a sibling";
const BACK = "a deleted value is back";

Deno.test("the checkers report a value that is shown beside the value that replaced it", () => {
  verdict([SIBLING], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]) });
    k.get(["a", "b"]);
    k.final(["b"]);
  });
  verdict([LOST, SIBLING], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]) });
    k.final(["a"]);
  });
  verdict([SIBLING], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]), outcome: "unknown" });
    k.final(["a", "b"]); // b is returned, so its write took effect and must have replaced a
  });
  verdict([SIBLING], (k) => {
    k.put("a", { quorum: 1 });
    k.put("b", { after: k.get(["a"], { quorum: 1 }) });
    k.final(["a", "b"]); // the read with R = 1 happened to return a, so b must have replaced a
  });
  verdict([SIBLING], (k) => {
    k.put("a", { quorum: 1 });
    k.put("b", { after: k.get(["a"], { quorum: 1 }), outcome: "unknown" });
    k.put("c", { after: k.get(["b"], { quorum: 1 }), outcome: "unknown" });
    k.final(["a", "c"]); // c replaced b, and b had replaced a
  });
});

Deno.test("the checkers let an overwritten value survive if its put was retried (seeds 987004059, 1800600361)", () => {
  const told = (isTwice: boolean, r = 1) => (k: CheckerScenario) => {
    k.put("a", { isTwice });
    k.put("b", { after: k.get(["a"], { quorum: r }) });
    k.final(["a", "b"]);
  };
  verdict([], told(true)); // a has two versions, and b may have replaced only the one that was read
  verdict([SIBLING], told(false));
  verdict([SIBLING], told(true, 2)); // with R = 2, the read must have seen a's acknowledged version
  verdict([], told(true, 2), { sloppy: true });
});

Deno.test("if the number of replicas N changes during a simulation, the checkers test R + W > N with the largest N (seed 1760000372)", () => {
  const tell = (k: CheckerScenario) => {
    k.put("a");
    k.del({ after: k.get(["a"]) });
    k.get(["a"], { quorum: 1 });
    k.final([]);
  };
  verdict([], tell, { members: 2, maxMembers: 3 });
  verdict([BACK], tell, { members: 2 });
});

Deno.test("the checkers report a read whose context does not cover a write acknowledged before the read", () => {
  const scenario = (r: number) => (k: CheckerScenario) => {
    k.put("a");
    k.del({ after: k.get(["a"]), outcome: "unknown" });
    k.put("b", { after: k.get([], { quorum: r }) });
    k.final(["a", "b"]);
  };
  // With R = 2, the read returns nothing because it saw the delete of a. Its context therefore covers a, so b must
  // replace a.
  verdict([SIBLING], scenario(2));
  // With R = 1, the read may have asked a replica that has neither a nor the delete.
  verdict([], scenario(1));
});

Deno.test("the checkers accept siblings if no writer had read the values of the others", () => {
  verdict([], (k) => {
    k.put("a");
    const seen = k.get(["a"]);
    k.put("b", { after: seen });
    k.put("c", { after: seen });
    k.final(["c", "b"]);
  });
  verdict([LOST], (k) => {
    k.put("a");
    const seen = k.get(["a"]);
    k.put("b", { after: seen });
    k.put("c", { after: seen });
    k.final(["c"]); // two writes with the same context do not replace each other
  });
  verdict([], (k) => {
    k.put("a", { quorum: 1 });
    k.put("b", { after: k.get(["a"], { quorum: 1 }), quorum: 1 });
    k.get(["a"], { quorum: 1 }); // with R = 1, the read may reach a replica that does not have b yet
    k.final(["b"]);
  });
  verdict([], (k) => {
    k.put("a");
    k.put("b", { after: k.get(["a"]), outcome: "unknown" });
    k.get(["b"]);
    k.get(["a"]); // b was never acknowledged, so this read may reach replicas that lack it
    k.final(["a"]); // an unacknowledged write such as b may be lost for good
  });
});

Deno.test("the checkers report a deleted value that comes back, and accept a value that the delete did not replace", () => {
  verdict([BACK], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]) });
    k.get(["a"]);
    k.final([]);
  });
  verdict([BACK, SIBLING], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]) });
    k.put("b", { after: k.get([]) });
    k.final(["a", "b"]);
  });
  verdict([], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]) });
    k.get([]);
    k.put("b");
    k.final(["b"]);
  });
  verdict([], (k) => {
    k.put("a");
    const seen = k.get(["a"]);
    k.put("b");
    k.del({ after: seen });
    k.final(["b"]); // the delete had not seen b
  });
  verdict([], (k) => {
    k.put("a");
    k.del({ after: k.get(["a"]), atMs: [100, 300] });
    k.get(["a"], { atMs: [150, 200] }); // a read concurrent with the delete may return a or nothing
    k.get([], { atMs: [150, 200] });
    k.final([], { atMs: [400, 410] });
  });
});

Deno.test("the checkers let a deleted value reappear only if its put took effect twice, and had not returned yet", () => {
  const scenario = (put: Told) => (k: CheckerScenario) => {
    k.put("a", { atMs: [0, 500], ...put });
    k.del({ after: k.get(["a"], { atMs: [100, 110] }), atMs: [200, 210] });
    k.get(["a"], { atMs: [600, 610] });
    k.final(["a"], { atMs: [700, 710] });
  };
  verdict([], scenario({ isTwice: true }));
  verdict([], scenario({ isTwice: true, outcome: "unknown" }));
  verdict([BACK], scenario({}));
  verdict([BACK], scenario({ outcome: "unknown" }));
  verdict([BACK], scenario({ isTwice: true, atMs: [0, 50] }));
  const told = new CheckerScenario();
  scenario({ isTwice: true })(told);
  assertEquals(lateRetries(told.evidence()), 2);
});

Deno.test("the checkers expect `set`, and `delete` without a context, to replace all earlier writes and no later ones", () => {
  verdict([], (k) => {
    k.put("a");
    k.put("b");
    k.put("c", { asked: 2 });
    k.final(["c"]);
  });
  verdict([SIBLING], (k) => {
    k.put("a");
    k.put("b", { asked: 2 });
    k.final(["a", "b"]);
  });
  verdict([BACK], (k) => {
    k.put("a");
    k.del({ asked: 2 });
    k.final(["a"]);
  });
  verdict([LOST], (k) => {
    k.put("a", { asked: 2 });
    k.put("b");
    k.final(["a"]); // the put of b began after the set of a had ended, so the set cannot have replaced b
  });
  verdict(["a set that has lost is shown"], (k) => {
    k.put("a", { asked: 1 });
    k.put("b", { asked: 1 }); // this set may not have seen a, but it is later and so must win
    k.final(["a", "b"]);
  });
  for (const last of [["a"], ["b"], ["a", "b"]]) {
    verdict(last.length > 1 ? ["a set that has lost is shown"] : [], (k) => {
      k.put("a", { asked: 2, atMs: [0, 20] });
      k.put("b", { asked: 2, atMs: [10, 30] }); // the writes overlap, so each of them may have seen the other
      k.final(last, { atMs: [100, 110] });
    });
  }
});

Deno.test("among sets and deletes the latest wins, as exactly as the clocks tell", () => {
  const shown = "a set that has lost is shown";
  const afterFailedSet = (value: string | null, ...values: string[]) => (scenario: CheckerScenario) => {
    scenario.put("failed", { asked: 2, outcome: "unknown", atMs: [0, 10] });
    if (value === null) scenario.del({ asked: 2, atMs: [100, 110] });
    else scenario.put(value, { asked: 2, atMs: [100, 110] });
    scenario.final(values);
  };
  verdict([], afterFailedSet("later", "later"));
  verdict([shown], afterFailedSet(null, "failed"), { clockErrorMs: 50 });
  verdict([shown, LOST], afterFailedSet("later", "failed"), { clockErrorMs: 50 });
  verdict([], afterFailedSet("later", "failed"), { clockErrorMs: 200 });
  verdict([shown], afterFailedSet("later", "failed", "later"), { clockErrorMs: 200 });
});
