/**
 * Tests that the checkers raise no false alarms: they must accept random histories of a model store that is obviously
 * correct. They must also report the same scripts when the store has a planted bug, which shows that the scripts are
 * demanding enough to expose bugs.
 */

import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { checkProperty } from "../../../storage/util/testing/properties.ts";
import { check, lateRetries } from "./checkers.ts";
import { type Apply, applyWrite, play, type ScriptedCall, type Temper } from "./testing/single_copy.ts";

const RUNS = 500;

const FATES = ["ok", "is tried twice", "failed", "happens", "does not happen", "happens later"] as const;

const call: fc.Arbitrary<ScriptedCall> = fc.record({
  client: fc.nat(3),
  kind: fc.constantFrom("get", "get", "put", "del"),
  key: fc.constantFrom(0, 0, 1),
  informed: fc.boolean(),
  pauseMs: fc.nat(20),
  lastsMs: fc.integer({ min: 1, max: 40 }),
  effect: fc.double({ min: 0, max: 1, noNaN: true }),
  fate: fc.oneof({ weight: 3, arbitrary: fc.constant("ok" as const) }, fc.constantFrom(...FATES)),
  quorum: fc.integer({ min: 1, max: 3 }),
  staleMs: fc.nat(100),
});

const scripts = fc.array(call, { minLength: 1, maxLength: 60, size: "max" });

const TEMPERS: Readonly<Record<string, Temper>> = {
  "overlapping quorums": { loose: false, lossy: false },
  "quorums of one": { loose: true, lossy: false },
  "a disk that loses data": { loose: false, lossy: true },
  "quorums of one, and a disk that loses data": { loose: true, lossy: true },
};

for (const [name, temper] of Object.entries(TEMPERS)) {
  Deno.test(`the checkers find no error in a correct store with a single copy: ${name}`, async () => {
    await fc.assert(fc.property(scripts, (script) => assertEquals(check(play(script, temper)), [])), {
      numRuns: RUNS,
    });
  });
}

Deno.test("if a retry creates a second version of a write, the checkers accept a stale read that sees only the first version", () => {
  const base = {
    key: 0,
    informed: true,
    pauseMs: 0,
    lastsMs: 1,
    effect: 0,
    fate: "ok",
    quorum: 1,
    staleMs: 0,
  } as const;
  const history = play([
    { ...base, client: 1, kind: "put", lastsMs: 2, fate: "is tried twice" },
    { ...base, client: 2, kind: "get" },
    { ...base, client: 2, kind: "put" }, // replaces client 1's put before its retry creates a second version
    { ...base, client: 0, kind: "get", pauseMs: 10, staleMs: 10 },
    { ...base, client: 0, kind: "put" },
  ], TEMPERS["quorums of one"]!);
  assertEquals(history.operations.at(-1)!.values.toSorted(), ["v0", "v2", "v4"]);
  assertEquals(check(history), []);
});

Deno.test("lateRetries() finds random histories in which a retry brings back an overwritten value", async () => {
  const isCalm = (script: ScriptedCall[]) => lateRetries(play(script, TEMPERS["overlapping quorums"]!)) === 0;
  assert((await checkProperty(fc.property(scripts, isCalm), { numRuns: 10 * RUNS })).failed);
});

/** Bugs to plant in the model store's write path, each with the violation that the checkers must report. */
const BUGS: Readonly<Record<string, { readonly apply: Apply; readonly seenAs: string }>> = {
  "a write also replaces values that its client has not read": {
    apply: (copy, write, value, context) =>
      applyWrite(copy, write, value, new Set([...copy.seen, ...context])),
    seenAs: "an acknowledged write is lost",
  },
  "a write ignores its context": {
    apply: (copy, write, value) => applyWrite(copy, write, value, new Set()),
    seenAs: "a replaced value is a sibling",
  },
  "every third write is lost": {
    apply: (copy, write, value, context) => write % 3 === 0 ? copy : applyWrite(copy, write, value, context),
    seenAs: "an acknowledged write is lost",
  },
  "a delete ignores its context": {
    apply: (copy, write, value, context) =>
      applyWrite(copy, write, value, value === null ? new Set() : context),
    seenAs: "a deleted value is back",
  },
};

for (const [name, { apply, seenAs }] of Object.entries(BUGS)) {
  Deno.test(`planted bug in a store with a single copy: ${name}; the checkers report it`, async () => {
    const isAcquitted = (script: ScriptedCall[]) =>
      check(play(script, TEMPERS["overlapping quorums"]!, apply)).every(({ checker }) => checker !== seenAs);
    const { failed, counterexample } = await checkProperty(fc.property(scripts, isAcquitted), {
      numRuns: RUNS,
    });
    assert(failed, `${RUNS} scripts did not catch it`);
    assert(counterexample![0].length <= 6, "the smallest script that catches it is short");
  });
}
