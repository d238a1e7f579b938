import * as fc from "fast-check";
import { assert, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { CONTRACT } from "../../../storage/testing/contract.ts";
import { FAULTS } from "../../../storage/testing/faults.ts";
import { type EngineBug, naiveEngine } from "../../../storage/testing/naive_engine.ts";
import { anyOperation } from "../../../storage/testing/operation.ts";
import { histories } from "../../../storage/testing/histories.ts";
import { simulatedWorld } from "../../../storage/testing/worlds.ts";
import { checkProperty } from "../../../storage/util/testing/properties.ts";
import { testOnSimulatedDisks } from "../suite.ts";

testOnSimulatedDisks(naiveEngine("none"));

const EVERY_CHANGE =
  "FAULTS 44: a crash at any change of the disk loses no acknowledged record and brings no removed one back";
const LIKE_A_MAP = "it behaves like a Map, also after compactions and restarts";
const ANYTHING =
  "random crashes and disk faults lose no acknowledged record, and the store works again afterwards";

/** Maps each planted bug to the check that must fail. */
const PLANTED: Readonly<Record<Exclude<EngineBug, "none">, string>> = {
  "acknowledges writes before the sync": EVERY_CHANGE,
  "loses a record while cleaning": EVERY_CHANGE,
  "removes old files before their copies are durable": EVERY_CHANGE,
  "forgets to write removals": EVERY_CHANGE,
  "loses the store id while cleaning": "the store id stays the same until the files are removed",
  "creates a new store id at every start": "the store id stays the same until the files are removed",
  "splits batches of writes": "FAULTS 15: after a crash, a batch of writes is there completely or not at all",
  "accepts writes after a failed sync": "FAULTS 38: after a failed sync, the store refuses all writes",
  "acknowledges writes on a full disk": ANYTHING,
  "never recovers from a full disk": ANYTHING,
  "treats a failed read as a missing key": ANYTHING,
  "restores keys that are removed during a compaction": ANYTHING,
  "never removes dead records": "a compaction removes dead records while writes continue",
  "restarts a scan whose last key was removed": ANYTHING,
  "mixes two states in one page of a scan": ANYTHING,
  "counts removed keys": LIKE_A_MAP,
  "shares its files with a copy": "a copy does not change when the store changes",
  "never syncs a copy":
    "FAULTS 43: after a crash, a copy is complete or does not open; a finished copy is complete",
};

for (const [bug, name] of Object.entries(PLANTED)) {
  Deno.test(`planted bug is caught: the engine ${bug}`, async () => {
    const check = { ...CONTRACT, ...FAULTS }[name]!;
    // One failure is enough, so do not shrink it. The fixed seed gives the same result in every run.
    fc.configureGlobal({ endOnFailure: true, seed: 1 });
    try {
      await assertRejects(() => check(naiveEngine(bug as EngineBug), simulatedWorld));
    } finally {
      fc.resetConfigureGlobal();
    }
  });
}

/** A failing history of up to 60 steps must shrink to at most this many. */
const FEW = 6;

for (
  const bug of [
    "forgets to write removals",
    "acknowledges writes on a full disk",
    "accepts writes after a failed sync",
    "counts removed keys",
  ] as const
) {
  Deno.test(`a failing random test of an engine that ${bug} is reduced to at most ${FEW} steps`, async () => {
    const every = histories(naiveEngine(bug), simulatedWorld, anyOperation);
    const { counterexample } = await checkProperty(every, { seed: 1, numRuns: 300 });
    assert(counterexample, "no random test has failed");
    const [, operations] = counterexample;
    assert(operations.length <= FEW, JSON.stringify(operations));
  });
}

Deno.test("planted bug is caught: an engine's crash test fails if its workload never writes one of the engine's declared file types", async () => {
  const subject = { ...naiveEngine("none"), files: { table: /\.sst$/ } };
  const error = await assertRejects(() => FAULTS[EVERY_CHANGE]!(subject, simulatedWorld));
  assertMatch(error.message, /none was before a write to a table file/);
});
