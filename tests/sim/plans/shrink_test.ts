/** Tests the shrinking of failing plans. Most tests fake the failure with a predicate; one simulates a planted bug. */

import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { FAULTS } from "../../../storage/env/simulated/faults.ts";
import { callsOf, isFair, keysUsedBy, type Plan, planOf } from "./plan.ts";
import { shrink } from "./shrink.ts";
import { cutOff } from "./simpler.ts";
import { ALL_WRITE } from "../planted/timetable.ts";
import { failsAs, judge } from "../checkers/verdict.ts";
import { removeSubstitutes, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { fault } from "../planted/script.ts";
import { changeWrites } from "../planted/quorums.ts";

/** A fake failure, which occurs if a plan has all of these faults (identified by `draw`) and calls (by `atMs`). */
interface Needs {
  readonly faults: ReadonlySet<number>;
  readonly calls: ReadonlySet<number>;
}

/** The random input of {@link made}. */
const CASE = fc.record({
  seed: fc.nat(10_000),
  ops: fc.integer({ min: 1, max: 60 }),
  faults: fc.array(fc.nat(), { maxLength: 4 }),
  calls: fc.array(fc.nat(), { maxLength: 5 }),
});

/** Creates a plan whose calls all have distinct times, and picks the faults and calls that the fake failure needs. */
function made({ seed, ops, faults, calls }: typeof CASE extends fc.Arbitrary<infer T> ? T : never) {
  let dueMs = 0;
  const drawn = planOf(seed, { ops });
  const clients = drawn.clients.map((calls) => calls.map((call) => ({ ...call, atMs: dueMs++ })));
  const plan: Plan = { ...drawn, clients };
  const needs: Needs = {
    faults: new Set(faults.map((n) => plan.faults[n % plan.faults.length]!.draw)),
    calls: new Set(calls.map((n) => n % dueMs)),
  };
  return { plan, needs };
}

function has({ faults, clients }: Plan, needs: Needs): boolean {
  const draws = new Set(faults.map(({ draw }) => draw));
  const times = new Set(clients.flat().map(({ atMs }) => atMs));
  return needs.faults.isSubsetOf(draws) && needs.calls.isSubsetOf(times);
}

/** Returns all plans that result from removing a single fault or call from `plan`. */
function oneLess(plan: Plan): Plan[] {
  return [
    ...plan.faults.map((_, at) => ({ ...plan, faults: plan.faults.toSpliced(at, 1) })),
    ...plan.clients.flatMap((calls, client) =>
      calls.map((_, at) => ({ ...plan, clients: plan.clients.with(client, calls.toSpliced(at, 1)) }))
    ),
  ];
}

const BUDGET = 20_000;

Deno.test("a minimized failing test plan has only the faults and calls that the failure needs", async () => {
  await fc.assert(fc.property(CASE, async (testCase) => {
    const { plan, needs } = made(testCase);
    const shrunk = await shrink(plan, { runs: BUDGET, fails: (plan) => Promise.resolve(has(plan, needs)) });
    assert(shrunk.isMinimal);
    assertEquals(new Set(shrunk.plan.faults.map(({ draw }) => draw)), needs.faults);
    assertEquals(new Set(shrunk.plan.clients.flat().map(({ atMs }) => atMs)), needs.calls);
    // Shrinking merges all keys into one, unless the plan has key types. Then it only drops the unused keys.
    const used = new Set(shrunk.plan.clients.flat().flatMap(keysUsedBy));
    assertEquals(shrunk.plan.keys, shrunk.plan.types ? Math.max(1, used.size) : 1);
    assertEquals([shrunk.plan.nodes, shrunk.plan.members], [1, 1]);
  }));
});

Deno.test("a minimized test plan still fails and has no needless step, even if the failure is erratic", async () => {
  await fc.assert(
    fc.property(CASE, fc.integer({ min: 2, max: 5 }), async (testCase, modulus) => {
      const { plan, needs } = made(testCase);
      const whim = (callsOf(plan) + plan.faults.length) % modulus;
      const fails = (plan: Plan) =>
        has(plan, needs) && (callsOf(plan) + plan.faults.length) % modulus === whim;
      const shrunk = await shrink(plan, { runs: BUDGET, fails: (plan) => Promise.resolve(fails(plan)) });
      assert(shrunk.isMinimal && fails(shrunk.plan));
      assertEquals(oneLess(shrunk.plan).filter(fails), []);
    }),
  );
});

Deno.test("minimizing a failing test plan gives the same result with sequential and parallel runs", async () => {
  await fc.assert(
    fc.property(CASE, fc.integer({ min: 2, max: 7 }), async (testCase, atOnce) => {
      const { plan, needs } = made(testCase);
      const fails = (plan: Plan) => Promise.resolve(has(plan, needs));
      const [alone, together] = [await shrink(plan, { fails }), await shrink(plan, { fails, atOnce })];
      if (alone.isMinimal && together.isMinimal) assertEquals(together.plan, alone.plan);
    }),
    { numRuns: 30 },
  );
});

Deno.test("minimizing a test plan stops at its limit of runs, and returns a plan that still fails", async () => {
  await fc.assert(fc.property(CASE, fc.nat(80), async (testCase, runs) => {
    const { plan, needs } = made(testCase);
    let tried = 0;
    const fails = (plan: Plan) => {
      tried++;
      return Promise.resolve(has(plan, needs));
    };
    const shrunk = await shrink(plan, { fails, runs, atOnce: 2 });
    assertEquals(tried, shrunk.runs);
    assert(tried <= runs && has(shrunk.plan, needs));
  }));
});

Deno.test("minimizing a test plan never lets more nodes lose data than a cluster can survive", async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const plan = planOf(seed);
    assert(isFair(plan));
    const loses = (plan: Plan) => plan.faults.some(({ kind }) => FAULTS[kind].loses);
    const fails = (smaller: Plan) => {
      assert(isFair(smaller));
      return Promise.resolve(loses(smaller) === loses(plan));
    };
    const small = await shrink(plan, { fails, isFair });
    assert(small.isMinimal);
    assertEquals(small.plan.members, loses(plan) ? 3 : 1);
  }
});

Deno.test("a test plan whose failure depends on chance can be minimized by trying several seeds", async () => {
  const plan = planOf(1);
  // Every plan fails with every second seed, whatever it contains.
  const fails = (plan: Plan) => Promise.resolve((plan.seed + callsOf(plan) + plan.faults.length) % 2 === 0);
  const [once, twice] = [await shrink(plan, { fails }), await shrink(plan, { fails, chances: 2 })];
  assertEquals([callsOf(twice.plan), twice.plan.faults.length], [0, 0]);
  assert(callsOf(once.plan) + once.plan.faults.length <= 1);
});

testWithSubstitutes(
  "a test plan that fails because of a planted bug is minimized to at most six steps (calls and faults together)",
  async () => {
    changeWrites(() => ({ needed: 1 }));
    const LOST = "an acknowledged write is lost";
    const fails = async (plan: Plan) => failsAs(await judge(plan), LOST);
    let plan: Plan;
    // Search for a failing seed. With R = 1, a read can miss a write that the planted bug acknowledged too early, so
    // each plan gets a long network partition in addition to its random faults.
    for (let seed = 1;; seed++) {
      const drawn = planOf(seed, {
        nodes: 3,
        ops: 120,
        engine: "memory",
        faults: ["two-way-partition", "message-delay"],
      });
      const faults = [fault("two-way-partition", 0, 0, 8_000), ...drawn.faults];
      plan = { ...cutOff({ ...drawn, faults }, 8_000), quorum: ALL_WRITE, sloppy: false };
      if (await fails(plan)) break;
    }
    let smallest = plan;
    const isSmall = () => callsOf(smallest) + smallest.faults.length <= 6;
    const onProgress = (_: number, plan: Plan) => void (smallest = plan);
    const shrunk = await shrink(plan, { fails, runs: 800, chances: 3, onProgress, isOver: isSmall });
    assert(await fails(shrunk.plan));
    assert(isSmall(), JSON.stringify(shrunk));
    removeSubstitutes();
    assert(!failsAs(await judge(shrunk.plan), LOST), "without the bug, the plan does not fail");
  },
);
