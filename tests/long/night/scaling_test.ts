import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { measureWork } from "../../bench/paper/work.ts";

Deno.test("from 3 to 30 nodes, the busiest node's bytes per call fall at least eightfold, and leaders are balanced", async () => {
  // One client is the hard case: the preferences of many clients would even out.
  const [small, large] = [await measureWork(3, 1), await measureWork(30, 1)];
  const falls = small.calls.map(({ call, busiestBytes }, at) => ({
    call,
    fall: busiestBytes / large.calls[at]!.busiestBytes,
  }));
  assertEquals(falls.filter(({ fall }) => !(fall >= 8)), []);
  assert(large.leaderBalance >= 0.9, `the balance of leaders is ${large.leaderBalance}`);
});
