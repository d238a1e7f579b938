/** Short runs of the campaigns `absence` and `grow`, and a test of the ledger that checks their reads. */

import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { CliWorld } from "../../cli/testing/world.ts";
import { IS_DAY } from "../day.ts";
import { absenceRun } from "./absence_campaign.ts";
import { growRun } from "./grow_campaign.ts";
import { Ledger } from "./ledger.ts";
import type { RealRun } from "./real_run.ts";

const SHORT: RealRun = {
  keys: 2_000,
  valueBytes: 100,
  perSecond: 1_000,
  flags: ["--partitions", "32"],
  everyMs: 1_000,
  calmMs: 0,
  calmRequests: 300,
  limitMs: 120_000,
};

Deno.test("the load test's checker accepts a read only if it returns the last acknowledged value or a later written one", () => {
  const ledger = new Ledger(3, 100);
  const [first, second, third] = [ledger.begin(1), ledger.begin(1), ledger.begin(1)];
  assertEquals([first.number, third.number, first.value.length], [1, 3, 100]);
  ledger.acknowledge(1, 2);
  assertEquals(ledger.acknowledged(1), 2);
  const judge = (...texts: string[]) => ledger.judge(1, ledger.acknowledged(1), texts);
  assertEquals(
    [judge(second.value), judge(third.value), judge(first.value, second.value)],
    [null, null, null],
  );
  assertMatch(judge()!, /^key-000000001: number 2 was acknowledged, .* shows nothing$/);
  assertMatch(judge(first.value)!, /shows 1$/);
  assertMatch(judge(second.value, ledger.begin(2).value)!, /was never written$/);
  assertMatch(judge("key-000000001 9 x")!, /was never written$/);
  assertEquals(ledger.judge(0, 0, []), null);
});

if (!IS_DAY) {
  Deno.test("real processes: a node that was down receives its hints, and an empty node can later replace it", async () => {
    const world = new CliWorld();
    const problems = await absenceRun({ ...SHORT, nodes: 4, secondsAway: 0 }, world);
    assertEquals(problems, [], world.stdout);
    assertMatch(world.stdout, /\n\d+ hints? kept for it; it starts again\n/);
    assertMatch(world.stdout, /\nfilled in .*: it holds 1,?\d+ keys/);
  });
}

Deno.test("real processes: a node joins and leaves under load, and no more data moves than necessary", async () => {
  const world = new CliWorld();
  const problems = await growRun({ ...SHORT, from: 3, to: 4 }, world);
  assertEquals(problems, [], world.stdout);
  assertMatch(world.stdout, /joins: 4 members, 24 transfers to make, .*, at least 24 must move\n/);
  assertMatch(world.stdout, /has ended by itself: exit code 0; .*this node has left the cluster/);
  assert(/ 0 failed; tried again: /.test(world.stdout), world.stdout);
});
