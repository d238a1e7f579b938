/**
 * A planted bug is a known mistake that a test puts into a cluster. It replaces pure functions of the nodes or the
 * clients. The checkers must find the mistake in simulated histories.
 *
 * A checker that never finds anything proves nothing. So each bug has a plan that is written by hand, and that forces
 * the situation in which the bug shows. The test plays it with one seed after the other, until a checker catches the
 * bug. Most seeds must do so, because every change of the product shifts the timing that a seed gives. The test also
 * plays the same history without the bug (the control run), and then the checkers must find nothing.
 *
 * @module
 */

import { removeSubstitutes, turnAssertionsOff } from "../../../storage/util/testing/substitute.ts";
import type { Violation } from "../checkers/checkers.ts";
import { simulate, type SimulateOptions } from "../simulate.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { completePlan, type WrittenPlan } from "./script.ts";

/** The substitutes that plant a bug, as options of `simulate`. */
export type Plant = Pick<SimulateOptions, "internals" | "judgesTrees">;

/** A known mistake, and the histories in which the checkers must find it. */
export interface Bug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The consequence, and the system that had this bug, if there was one. */
  readonly breaks: string;
  /** The calls and faults under which the bug shows. */
  readonly plan: WrittenPlan;
  /** Whether anti-entropy is off, also in the control run. Otherwise it would repair the damage before it is seen. */
  readonly isUnmended?: boolean;
  /** Whether the nodes reserve no disk space, also in the control run. Only then does a full disk reach an engine. */
  readonly hasNoReserve?: boolean;
  /** Plants the bug, usually with `substitute`. It is called anew for every history. */
  plant(): Plant | void;
}

/** A bug must be caught within this many seeds. Otherwise its plan or the checkers are not good enough. */
export const SEEDS = 10;

/** How a bug was caught. */
export interface Detection {
  /** The first seed whose history had a violation. */
  readonly seed: number;
  /** The name of the checker's finding. */
  readonly checker: string;
  /** The finding. */
  readonly violation: Violation;
}

/** Adds the settings that the history with the bug and its control run share. */
function planted({ isUnmended, hasNoReserve }: Bug, plant: Plant): SimulateOptions {
  if (hasNoReserve) return { ...plant, node: { storage: { engine: "memory", reserveBytes: 0 } } };
  if (!isUnmended) return plant;
  stopAntiEntropy();
  return { ...plant, judgesTrees: false };
}

/** Plays the plan of a bug with one seed, and returns the first finding. */
export async function playPlanted(bug: Bug, seed: number): Promise<Violation | undefined> {
  turnAssertionsOff(); // the checkers must find the bug, not an assertion
  const { violations } = await simulate(completePlan(bug.plan, seed), planted(bug, bug.plant() ?? {}))
    .finally(removeSubstitutes);
  return violations[0];
}

/** Play one history after the other until the bug is caught. Returns null if no seed shows it. */
export async function hunt(bug: Bug, seeds = SEEDS): Promise<Detection | null> {
  for (let seed = 1; seed <= seeds; seed++) {
    const violation = await playPlanted(bug, seed);
    if (violation !== undefined) return { seed, checker: violation.checker, violation };
  }
  return null;
}

/**
 * Plays the histories that caught a bug again, without the bug. It keeps the results, because several bugs may
 * have the same history.
 */
export class ControlRuns {
  readonly #known = new Map<string, Promise<readonly Violation[]>>();

  /** Returns what the checkers find without the bug. If they find anything, denamo itself has a bug. */
  of(bug: Bug, { seed }: Detection): Promise<readonly Violation[]> {
    const plan = completePlan(bug.plan, seed);
    const name = JSON.stringify([plan, bug.isUnmended, bug.hasNoReserve]);
    let controlRun = this.#known.get(name);
    if (controlRun === undefined) {
      controlRun = simulate(plan, planted(bug, {})).finally(removeSubstitutes).then(({ violations }) =>
        violations
      );
      this.#known.set(name, controlRun);
    }
    return controlRun;
  }
}
