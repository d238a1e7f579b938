/**
 * A planted bug is a known mistake that a test deliberately puts into a cluster, by replacing functions of the nodes or
 * the clients. The checkers must then detect the mistake in a history (one simulated run of the cluster).
 *
 * A checker that never finds anything proves nothing. So each bug has a hand-written plan of calls and faults, which
 * forces the situation in which the bug shows. The test runs that plan with one seed after another, until a checker
 * catches the bug. Most seeds must catch it, because every change to the product shifts the timing that a seed
 * produces. The test also runs the same history without the bug (the control run), where the checkers must find
 * nothing.
 *
 * @module
 */

import { removeSubstitutes, turnAssertionsOff } from "../../../storage/util/testing/substitute.ts";
import type { Violation } from "../checkers/checkers.ts";
import { simulate, type SimulateOptions } from "../simulate.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { completePlan, type WrittenPlan } from "./script.ts";

/** The options of `simulate` that a bug may set in order to plant itself, such as a faulty storage engine. */
export type Plant = Pick<SimulateOptions, "internals" | "judgesTrees">;

/** A deliberate bug, and the plan of calls and faults under which the checkers must detect it. */
export interface Bug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The harm that the bug does. If a real system once had this bug, its name follows in parentheses. */
  readonly breaks: string;
  /** The calls and faults under which the bug shows. */
  readonly plan: WrittenPlan;
  /**
   * Whether anti-entropy is turned off, because it would repair the bug's damage before a checker sees it. This also
   * applies to the control run without the bug.
   */
  readonly isUnmended?: boolean;
  /**
   * Whether the nodes keep no reserve of free disk space, so that a "disk full" error can reach the storage engine.
   * This also applies to the control run without the bug.
   */
  readonly hasNoReserve?: boolean;
  /** Changes the timing of the nodes in a way that is no bug. This also applies to the control run without the bug. */
  readonly arrange?: () => void;
  /** Plants the bug, usually by replacing a function with `substitute`. Called again before every simulated run. */
  plant(): Plant | void;
}

/** How many seeds are tried for each bug. If none of them catches the bug, its plan or the checkers are too weak. */
export const SEEDS = 10;

/** How a bug was caught. */
export interface Detection {
  /** The first seed whose history had a violation. */
  readonly seed: number;
  /** The name under which the checker reported the violation. */
  readonly checker: string;
  /** The first violation that the checkers reported for that seed. */
  readonly violation: Violation;
}

/** Adds the settings that the bug needs (delays, no anti-entropy, no disk reserve). The control run gets them too. */
function planted({ arrange, isUnmended, hasNoReserve }: Bug, plant: Plant): SimulateOptions {
  arrange?.();
  if (hasNoReserve) return { ...plant, node: { storage: { engine: "memory", reserveBytes: 0 } } };
  if (!isUnmended) return plant;
  stopAntiEntropy();
  return { ...plant, judgesTrees: false };
}

/** Plants a bug, runs its plan with one seed, and returns the first violation that the checkers report. */
export async function playPlanted(bug: Bug, seed: number): Promise<Violation | undefined> {
  turnAssertionsOff(); // the checkers must find the bug, not an assertion
  const { violations } = await simulate(completePlan(bug.plan, seed), planted(bug, bug.plant() ?? {}))
    .finally(removeSubstitutes);
  return violations[0];
}

/** Runs the bug's plan with one seed after another until a checker catches it. Returns null if no seed does. */
export async function hunt(bug: Bug, seeds = SEEDS): Promise<Detection | null> {
  for (let seed = 1; seed <= seeds; seed++) {
    const violation = await playPlanted(bug, seed);
    if (violation !== undefined) return { seed, checker: violation.checker, violation };
  }
  return null;
}

/**
 * Repeats the history that caught a bug, this time without the bug, to show that the bug caused the violation. The
 * results are cached, because several bugs may share a plan and a seed.
 */
export class ControlRuns {
  readonly #known = new Map<string, Promise<readonly Violation[]>>();

  /** Returns what the checkers find without the bug. If they find anything, denamo itself has a bug. */
  of(bug: Bug, { seed }: Detection): Promise<readonly Violation[]> {
    const plan = completePlan(bug.plan, seed);
    const name = JSON.stringify([plan, bug.isUnmended, bug.hasNoReserve, bug.arrange && bug.name]);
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
