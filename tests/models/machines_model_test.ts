/**
 * Runs `machines_model.ts` with many seeds, to check that no single machine ever holds all copies of an acknowledged
 * sloppy-quorum write. Two planted bugs show that the model detects violations.
 */

import * as machinesModule from "../../actors/dynamo/ring/machines.ts";
import * as handoffModule from "../../actors/repair/handoff.ts";
import { assert, assertRejects } from "../../storage/util/testing/assert.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { MachinesModel } from "./machines_model.ts";

const RUNS = Number(Deno.env.get("MODEL_RUNS") ?? 3_000);

async function playAll(): Promise<void> {
  let sloppy = 0;
  for (let seed = 0; seed < RUNS; seed++) if (await new MachinesModel(seed).play()) sloppy++;
  assert(sloppy > RUNS / 5, `only ${sloppy} writes were sloppy`);
}

Deno.test(
  "any two machines take a sloppy write, and it stays on two until all its hints are delivered",
  playAll,
);

testWithSubstitutes(
  "planted bug: a sloppy write counts nodes, and one machine acknowledges it alone",
  async () => {
    substitute(machinesModule, () => ({
      countCopies: (_, owners, fallbacks) => new Set([...owners, ...fallbacks]).size,
    }));
    await assertRejects(playAll, Error, "machine");
  },
);

testWithSubstitutes(
  "planted bug: a hint goes only to its target, and joins the other copy on one machine",
  async () => {
    substitute(handoffModule, () => ({ chooseSecondOwners: () => [] }));
    await assertRejects(playAll, Error, "deletes its hint");
  },
);
