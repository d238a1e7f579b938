/**
 * These tests prove that the checkers can fail. Every planted bug (`planted/`) must be caught within a few seeds, by
 * what clients saw or by what the replicas hold at the end. The same history without the bug must pass the checkers.
 */

import { createVersion } from "../../../actors/dynamo/object/object.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { planOf } from "../plans/plan.ts";
import { RACE_BUGS } from "../planted/atomic.ts";
import { type Bug, ControlRuns, hunt, playPlanted, SEEDS } from "../planted/bug.ts";
import { PLANTED, row } from "../planted/planted.ts";
import { PROMISE_BUGS } from "../planted/promises.ts";
import { playRace } from "../planted/race.ts";
import { completePlan } from "../planted/script.ts";
import { TORN } from "../planted/timetable.ts";
import { simulate } from "../simulate.ts";
import { substituteCreate } from "../planted/versions.ts";

const controlRuns = new ControlRuns();
for (const bug of PLANTED) {
  testWithSubstitutes(`planted bug is caught within ${SEEDS} seeds: ${bug.name}`, async () => {
    const detection = await hunt(bug);
    Deno.stdout.writeSync(new TextEncoder().encode(`${row(bug, detection)}\n`));
    assert(detection !== null, `${SEEDS} seeds did not catch it: ${bug.breaks}`);
    const plan = () => JSON.stringify(completePlan(bug.plan, detection.seed));
    assertEquals(await controlRuns.of(bug, detection), [], `a real bug, with nothing planted: ${plan()}`);
  });
}

// These tests take minutes, so they run only if ALL_SEEDS is set. Run them after adding or changing a bug's plan.
for (const bug of Deno.env.has("ALL_SEEDS") ? PLANTED : []) {
  testWithSubstitutes(`planted bug is caught by most seeds: ${bug.name}`, async () => {
    let caught = 0;
    for (let seed = 1; seed <= SEEDS; seed++) if (await playPlanted(bug, seed)) caught++;
    assert(caught > SEEDS / 2, `only ${caught} of ${SEEDS} seeds catch it`);
  });
}

for (const { name, race, plant } of RACE_BUGS) {
  testWithSubstitutes(`planted bug is caught in a race: ${name}`, async () => {
    assertEquals(await playRace(race).finally(removeSubstitutes), [], "a real bug, with nothing planted");
    plant();
    assertEquals((await playRace(race)).map(({ checker }) => checker), ["atomic calls are not linearizable"]);
  });
}

for (const { name, finding, play, plant } of PROMISE_BUGS) {
  testWithSubstitutes(`planted bug breaks a promise: ${name}`, async () => {
    assertEquals(await play().finally(removeSubstitutes), [], "a real bug, with nothing planted");
    plant();
    assertEquals([...new Set((await play()).map(({ checker }) => checker))], [finding]);
  });
}

Deno.test("without a planted bug, the checkers find no violation", async () => {
  const nothing: Bug = { name: "nothing", breaks: "nothing", plan: TORN, plant: () => ({}) };
  assertEquals(await hunt(nothing, 2), null);
});

/**
 * Returns a `createVersion` that corrupts every second value on one node, like a memory error after the node has
 * verified the client's CRC. The other nodes are spared, because a key cannot be repaired if all copies are corrupt.
 */
function damagingCreate(): typeof createVersion {
  let count = 0;
  let culprit: string | null = null;
  return (local, write) => {
    culprit ??= write.dot.writerId;
    if (write.dot.writerId !== culprit || write.value === null || ++count % 2 > 0) {
      return createVersion(local, write);
    }
    const value = write.value.slice();
    value[0]! ^= 1;
    return createVersion(local, { ...write, value });
  };
}

testWithSubstitutes(
  "values damaged in memory are never served, and do not make their keys unreadable",
  async () => {
    for (let seed = 1; seed <= 4; seed++) {
      substituteCreate(damagingCreate());
      const { violations } = await simulate(planOf(seed, { nodes: 3, faults: ["kill"] })).finally(
        removeSubstitutes,
      );
      const served = violations.filter(({ checker }) => /nobody wrote|unreadable/.test(checker));
      assertEquals(served, []);
    }
  },
);
