/**
 * A seeded random search for a run in which a challenge says "Solved" although an independent oracle disagrees. The
 * message of a failure has a link that replays the run in the page.
 */

import { CHALLENGES } from "../../cli/learn/playground/core/challenges.ts";
import type { GoalCondition } from "../../cli/learn/playground/core/goals.ts";
import { encodeLink, FIRST_RUN } from "../../cli/learn/playground/core/link.ts";
import { ownersIn, valuesOfCopy } from "../../cli/learn/playground/core/views.ts";
import { replacementScope, replaceMethod } from "../../net/test_cluster/instruments/methods.ts";
import { SimulatedNetwork } from "../../storage/env/simulated/network.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { IS_DAY } from "../day.ts";
import { WAIT } from "./search/moves.ts";
import { ORACLES } from "./search/oracles.ts";
import { Student } from "./search/student.ts";
import { CartWitness } from "./search/witness.ts";

/** A student gives up after this many actions. */
const MAX_ACTIONS = 70;
/** The search for each challenge ends after this many solved runs, and fails if it needs more than `MAX_RUNS`. */
const SOLVED_RUNS = IS_DAY ? 3 : 30;
const MAX_RUNS = IS_DAY ? 15 : 90;

/** Plays one run until it is solved. `contradiction` is null if the oracle agrees with the verdict. */
async function play(
  challenge: string,
  seed: number,
): Promise<{ isSolved: boolean; contradiction: string | null }> {
  const witness = await CartWitness.open(challenge, seed);
  const student = new Student(witness, challenge, seed);
  for (const action of student.actions().take(MAX_ACTIONS)) {
    await witness.act(action);
    if (witness.isSolved) break;
  }
  // Only a full recovery shows whether a write is lost for good. It also reveals a loss that was not accepted.
  const isLoss = challenge === "loss";
  for (const action of isLoss ? [...student.recover(), WAIT] : []) await witness.act(action);
  const { isSolved, steps } = witness;
  const isAgreed = (!isSolved && !isLoss) || ORACLES[challenge]!(steps) === isSolved;
  const link = encodeLink({ ...FIRST_RUN, challenge, seed, actions: steps.map(({ action }) => action) });
  return { isSolved, contradiction: isAgreed ? null : `seed ${seed}: #${link}` };
}

for (const { name } of CHALLENGES) {
  Deno.test(`careless students solve the challenge ${name}, and never against the cluster's state`, async (test) => {
    let solved = 0;
    let runs = 0;
    while (solved < SOLVED_RUNS && runs < MAX_RUNS) {
      const { isSolved, contradiction } = await play(name, ++runs);
      assertEquals(contradiction, null);
      if (isSolved) solved++;
    }
    await test.step(`${solved} of ${runs} runs are solved`, () => assertEquals(solved, SOLVED_RUNS));
  });
}

function replaceLastGoal(challenge: string, isMet: GoalCondition): void {
  replaceMethod(CHALLENGES.find(({ name }) => name === challenge)!.goals.at(-1)!, "isMet", () => isMet);
}

/** For each challenge, a bug and the function that plants it. The day plants only the first two. */
const PLANTED: readonly (readonly [challenge: string, bug: string, plant: (challenge: string) => void])[] = [
  [
    "loss",
    "a wiped machine still delivers what it had sent",
    () => replaceMethod(SimulatedNetwork.prototype, "discardUndelivered", () => () => {}),
  ],
  [
    "stale",
    "the present W counts",
    (challenge) =>
      replaceLastGoal(
        challenge,
        ({ action, ending, controls: { n, r, w } }) =>
          action.kind === "get" && ending?.ok === true && r + w > n,
      ),
  ],
  [
    "siblings",
    "a merge may drop items",
    (challenge) =>
      replaceLastGoal(
        challenge,
        ({ before, after }) =>
          ownersIn(before).some(({ copy }) => valuesOfCopy(copy).length > 1) &&
          ownersIn(after).every(({ copy }) => valuesOfCopy(copy).length === 1),
      ),
  ],
  [
    "sloppy",
    "one repaired owner is enough",
    (challenge) => replaceLastGoal(challenge, ({ repairs }) => repairs.length > 0),
  ],
  [
    "repair",
    "any repair counts while anti-entropy is on",
    (challenge) =>
      replaceLastGoal(
        challenge,
        ({ controls, repairs }) => controls.hasAntiEntropy && repairs.length > 0,
      ),
  ],
  [
    "split",
    "the network need not heal",
    (challenge) =>
      replaceLastGoal(challenge, ({ ending }) => ending?.ok === true && ending.values.length > 1),
  ],
  [
    "join",
    "a failed read counts",
    (challenge) => replaceLastGoal(challenge, ({ action }) => action.kind === "get"),
  ],
];

for (const [challenge, bug, plant] of IS_DAY ? PLANTED.slice(0, 2) : PLANTED) {
  Deno.test(`planted bug is caught in the challenge ${challenge}: ${bug}`, async () => {
    using _ = replacementScope();
    plant(challenge);
    let seed = 1;
    while ((await play(challenge, seed)).contradiction === null) assert(++seed <= 60, "no run shows the bug");
  });
}
