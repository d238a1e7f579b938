/**
 * Shrinks the plan of a failing history to a small plan that still fails.
 *
 * Of two hundred calls and sixty faults, perhaps five matter. Removing them one at a time is slow: finding a single one
 * to remove may take as many simulations as there are calls and faults. Delta debugging removes halves, then quarters,
 * and so on, and starts over after a success, so most irrelevant steps are gone after a few runs. In the end, no single
 * remaining step can be removed (Zeller and Hildebrandt 2002, "Simplifying and Isolating Failure-Inducing Input", the
 * algorithm `ddmin`). Unlike `ddmin`, this module never tries a chunk on its own, because a small part of a history
 * hardly ever fails by itself.
 *
 * Removing a call also changes all later random delays. A failure that needs exact timing may then disappear, although
 * the call had nothing to do with it. So each smaller plan is tried with several seeds.
 */

import type { Plan } from "./plan.ts";
import { busyClients, earlierEnd, QUICKER, SIMPLER, withCalls, withClients } from "./simpler.ts";

/** Options of {@link shrink}. */
export interface ShrinkOptions {
  /** Returns whether a plan fails in the same way as the original plan. */
  readonly fails: (plan: Plan) => Promise<boolean>;
  /** The maximum number of plans to try. Default: 500. */
  readonly runs?: number;
  /** How many plans to try at the same time. This does not change the result. Default: 1. */
  readonly atOnce?: number;
  /** How many seeds to try each smaller plan with. Default: 1. */
  readonly chances?: number;
  /** Returns whether a candidate plan is valid. Invalid ones are skipped. By default, all plans are valid. */
  readonly isFair?: (plan: Plan) => boolean;
  /** Returns true when the search should stop, for example because its time is up. */
  readonly isOver?: () => boolean;
  /** Receives the progress: the number of plans tried so far, and the smallest one that fails. */
  readonly onProgress?: (runs: number, smallest: Plan) => void;
}

/** The result of {@link shrink}. */
export interface Shrunk {
  /** The smallest plan found that fails. */
  readonly plan: Plan;
  /** The number of plans tried. */
  readonly runs: number;
  /** True if no known simplification is left that preserves the failure. False if the search was stopped early. */
  readonly isMinimal: boolean;
}

/** Searches for the smallest plan that fails in the same way as `plan`. */
export async function shrink(plan: Plan, options: ShrinkOptions): Promise<Shrunk> {
  const search = new Search(plan, options);
  await search.improve(earlierEnd);
  let before: Plan;
  do {
    before = search.smallest;
    await search.thin(before.faults, (plan, faults) => ({ ...plan, faults }));
    for (const quicker of QUICKER) await search.improve(quicker); // a shorter history speeds up all later runs
    await search.thin(busyClients(search.smallest), (plan, kept) => withClients(plan, new Set(kept)));
    await search.thin(search.smallest.clients.flat(), (plan, kept) => withCalls(plan, new Set(kept)));
    for (const simpler of SIMPLER) await search.improve(simpler);
  } while (search.smallest !== before && !search.isOver);
  return { plan: search.smallest, runs: search.runs, isMinimal: !search.isOver };
}

/**
 * A candidate plan with one seed. `index` is the candidate's position in its list, and is the same for all its seeds.
 */
interface Try {
  readonly index: number;
  readonly plan: Plan;
  /** The plan as JSON text. */
  readonly text: string;
}

/** Holds the smallest plan that is known to fail, and looks for smaller ones. */
class Search {
  smallest: Plan;
  runs = 0;
  isOver = false;
  readonly #options: ShrinkOptions;
  /** The JSON texts of the plans that did not fail, so that they are not simulated again. */
  readonly #innocent = new Set<string>();

  constructor(plan: Plan, options: ShrinkOptions) {
    this.smallest = plan;
    this.#options = options;
  }

  /**
   * Removes as many `items` as the failure allows. Tries removing all of them, then halves, and so on to single items.
   */
  async thin<T>(items: readonly T[], keep: (plan: Plan, items: readonly T[]) => Plan): Promise<void> {
    let left = items;
    for (let size = left.length; size > 0;) {
      let spared = 0;
      for (let at = 0; at < left.length && !this.isOver;) {
        const rest = (nth: number) => left.toSpliced(at + nth * size, size);
        const rests = Array.from({ length: Math.ceil((left.length - at) / size) }, (_, nth) => nth);
        const found = await this.#first(rests.values().map((nth) => keep(this.smallest, rest(nth))));
        if (found < 0) break;
        left = rest(found);
        at += found * size; // skip the earlier chunks, which the failure needs
        spared++;
      }
      // Halve the chunk size. At size 1, repeat until a pass removes nothing, because each removal may make another
      // item unnecessary.
      if (size > 1) size = Math.ceil(Math.min(size, left.length) / 2);
      else if (spared === 0) break;
      if (this.isOver) break;
    }
  }

  /**
   * Replaces the smallest plan with its first simplification that still fails, and repeats until none of them fails.
   */
  async improve(simpler: (plan: Plan) => readonly Plan[]): Promise<void> {
    while (!this.isOver && await this.#first(simpler(this.smallest)) >= 0);
  }

  /** Tries plans in order, and keeps the first failing one as `smallest`. Returns its index, or -1 if none fails. */
  async #first(plans: Iterable<Plan>): Promise<number> {
    let together: Try[] = [];
    for (const candidate of this.#tries(plans)) {
      together.push(candidate);
      if (together.length < (this.#options.atOnce ?? 1)) continue;
      const found = await this.#firstOf(together);
      if (found >= 0 || this.isOver) return found;
      together = [];
    }
    return await this.#firstOf(together);
  }

  /** Yields each valid plan once per seed to try, skipping the combinations that are already known not to fail. */
  *#tries(plans: Iterable<Plan>): Generator<Try> {
    const { isFair = () => true } = this.#options;
    let index = 0;
    for (const plan of plans) {
      for (let chance = 0; isFair(plan) && chance < (this.#options.chances ?? 1); chance++) {
        const candidate = { ...plan, seed: plan.seed + chance };
        const text = JSON.stringify(candidate);
        if (!this.#innocent.has(text)) yield { index, plan: candidate, text };
      }
      index++;
    }
  }

  async #firstOf(together: readonly Try[]): Promise<number> {
    if (together.length === 0 || this.#isUp(together.length)) return -1;
    const fail = await Promise.all(together.map(({ plan }) => this.#options.fails(plan)));
    this.runs += together.length;
    together.forEach(({ text }, at) => fail[at] || this.#innocent.add(text));
    const found = together[fail.indexOf(true)];
    if (found) this.smallest = found.plan;
    this.#options.onProgress?.(this.runs, this.smallest);
    return found?.index ?? -1;
  }

  #isUp(more: number): boolean {
    const { runs = 500, isOver } = this.#options;
    this.isOver ||= this.runs + more > runs || isOver?.() === true;
    return this.isOver;
  }
}
