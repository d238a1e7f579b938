/**
 * A planted bug is a known mistake that a test puts into a cluster. It replaces pure functions of the nodes or the
 * clients. The checkers must find the mistake in simulated histories.
 *
 * A checker that never finds anything proves nothing. So the test plays histories with the bug, one seed after the
 * other, until a checker convicts it. This would prove nothing either if the same history failed without the bug.
 * So the test also plays the same plan without the bug (the honest twin), and the checkers must find nothing.
 *
 * @module
 */

import { removeSubstitutes, turnAssertionsOff } from "../../../storage/util/testing/substitute.ts";
import type { Violation } from "../checkers/checkers.ts";
import { type Plan, planOf, type PlanOptions } from "../plans/plan.ts";
import { simulate, type SimulateOptions } from "../scenario.ts";
import { cutOff } from "../plans/simpler.ts";
import { stopAntiEntropy } from "../stop_anti_entropy.ts";

/** The substitutes that plant a bug, as options of `simulate`. */
export type Plant = Pick<SimulateOptions, "internals" | "judgesTrees">;

/** A known mistake, and the histories in which the checkers must find it. */
export interface Bug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The consequence, and the system that had this bug, if there was one. */
  readonly breaks: string;
  /** The histories in which the bug can show, above all their kinds of faults. */
  readonly plan: PlanOptions & {
    /** Replaces the quorum that the seed gives. */
    readonly quorum?: Plan["quorum"];
    /** Whether stand-ins may take writes for replicas that are away. Default: false. */
    readonly sloppy?: boolean;
    /** The first seed. It is chosen so that a bug shows soon. Default: 1. */
    readonly from?: number;
    /** How much of each history is played, in simulated milliseconds. Default: all of it. */
    readonly forMs?: number;
    /** Makes further changes to the plan. */
    readonly adjust?: (plan: Plan) => Plan;
  };
  /** Whether anti-entropy is off, also in the honest twin. Otherwise it would repair the damage before it is seen. */
  readonly isUnmended?: boolean;
  /** Whether the nodes reserve no disk space, also in the honest twin. Only then does a full disk reach an engine. */
  readonly hasNoReserve?: boolean;
  /** Plants the bug, usually with `substitute`. It is called anew for every history. */
  plant(): Plant | void;
}

/** A bug must be caught within this many seeds. Otherwise the checkers are not good enough. */
export const SEEDS = 30;

/** How a bug was caught. */
export interface Detection {
  /** The first seed whose history was convicted. */
  readonly seed: number;
  /** The name of the checker's finding. */
  readonly checker: string;
  /** The finding. */
  readonly violation: Violation;
}

/** All replicas must acknowledge a write, and a read asks only one. So a false acknowledgement soon shows. */
export const ALL_WRITE = { n: 3, r: 1, w: 3 } as const;

/** The default quorum of a cluster. */
export const TWO_OF_THREE = { n: 3, r: 2, w: 2 } as const;

/** A read asks only one of two replicas. With three nodes, one node holds no replica and takes the first answer. */
export const ONE_OF_TWO = { n: 2, r: 1, w: 2 } as const;

/** If faults happen at random, most bugs show in the first part of a history. */
export const SHORT_MS = 15_000;

/** Faults that separate the replicas, so that they hold different data. */
export const APART: Bug["plan"] = {
  faults: ["two-way", "majority", "kill", "delay"],
  forMs: SHORT_MS,
  from: 3,
};

/** Faults that lose answers, so that clients retry writes through other nodes. */
export const TORN: Bug["plan"] = { faults: ["pause", "two-way", "one-way", "reset"], forMs: SHORT_MS };

/** Bugs that show without faults, or after them, when one node is down. */
export const CALM: Bug["plan"] = { faults: ["delay"], forMs: 5_000 };

/** Histories whose calls have options, for example a time to live or a bad context. */
export const OPTIONS: Bug["plan"] = { kind: "options", faults: [], forMs: SHORT_MS, from: 3 };

/** A small cluster, so that a history takes little time and a node with a bug is soon asked. */
const NODES = 3;

/** The plan that a seed stands for when this bug is hunted. */
export function planFor(
  { plan: { quorum, sloppy = false, from: _, forMs, adjust, ...options } }: Pick<Bug, "plan">,
  seed: number,
): Plan {
  const whole = { ...planOf(seed, { nodes: NODES, engine: "memory", ...options }), sloppy, hintBytes: 0 };
  const drawn = forMs === undefined ? whole : cutOff(whole, forMs);
  const plan = quorum === undefined ? drawn : { ...drawn, quorum };
  return adjust === undefined ? plan : adjust(plan);
}

/** Adds the settings that the history with the bug and its honest twin share. */
function planted({ isUnmended, hasNoReserve }: Bug, plant: Plant): SimulateOptions {
  if (hasNoReserve) return { ...plant, node: { storage: { engine: "memory", reserveBytes: 0 } } };
  if (!isUnmended) return plant;
  stopAntiEntropy();
  return { ...plant, judgesTrees: false };
}

/** Play one history after the other until the bug is caught. Returns null if no seed shows it. */
export async function hunt(bug: Bug, seeds = SEEDS): Promise<Detection | null> {
  const { from = 1 } = bug.plan;
  for (let seed = from; seed < from + seeds; seed++) {
    turnAssertionsOff(); // the checkers must find the bug, not an assertion
    const { violations: [violation] } = await simulate(planFor(bug, seed), planted(bug, bug.plant() ?? {}))
      .finally(removeSubstitutes);
    if (violation !== undefined) return { seed, checker: violation.checker, violation };
  }
  return null;
}

/**
 * Plays the histories that convicted a bug again, without the bug. It keeps the results, because several bugs may
 * have the same history.
 */
export class HonestTwins {
  readonly #known = new Map<string, Promise<readonly Violation[]>>();

  /** Returns what the checkers find without the bug. If they find anything, denamo itself has a bug. */
  of(bug: Bug, { seed }: Detection): Promise<readonly Violation[]> {
    const plan = planFor(bug, seed);
    const name = JSON.stringify([plan, bug.isUnmended, bug.hasNoReserve]);
    let twin = this.#known.get(name);
    if (twin === undefined) {
      twin = simulate(plan, planted(bug, {})).finally(removeSubstitutes).then(({ violations }) => violations);
      this.#known.set(name, twin);
    }
    return twin;
  }
}
