/**
 * Kills processes that write to a store on the real file system, at each kind of system call in turn. After each
 * kill it checks that everything is there that the process has acknowledged.
 *
 * This shows that the files are good at every moment, whatever the process was doing: writing, renaming, removing,
 * or recovering from the last kill. It does not show that anything was synced, because the page cache outlives the
 * process. So an engine that never syncs passes. Only a power cut would reveal it, and power cuts are simulated
 * (`storage/testing/faults.ts`): there every change of the disk is a crash point, and unsynced data are dropped,
 * torn and reordered.
 */

import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { TestedEngine } from "../../storage/testing/engines.ts";
import { KillLane } from "./kill_lane.ts";
import type { VictimBug } from "./kill_victim.ts";
import { CALLS, maxCalls, type SystemCall } from "./strace.ts";

/** Options of a campaign. */
export interface KillOptions {
  /** The engine to test. */
  readonly engine: TestedEngine;
  /** Number of kills. */
  readonly kills: number;
  /** Number of stores that are tested at the same time. */
  readonly lanes: number;
  /** Decides what the victims do and, as far as possible, where they are killed. */
  readonly seed: number;
  /** The system calls at which to kill. Default: all. */
  readonly calls?: readonly SystemCall[];
  /** The bug to plant in the victims. Default: none. */
  readonly bug?: VictimBug;
  /** Called after each run of a victim. */
  readonly onLife?: (totals: KillTotals) => void;
}

/** The result of a campaign. */
export interface KillTotals {
  /** Number of kills, by system call. */
  readonly kills: Map<SystemCall, number>;
  /** Number of runs that ended normally, because the victim made fewer such calls. */
  spared: number;
  /** Number of kills before the engine was opened. They show nothing, so they do not count. */
  early: number;
  /** Number of acknowledged operations that were checked. */
  done: number;
  /** The first mistake of each store, in words for people. */
  readonly violations: string[];
}

/** The number of all kills. */
export function killsOf({ kills }: KillTotals): number {
  return [...kills.values()].reduce((sum, count) => sum + count, 0);
}

/** Run a campaign. */
export async function killCampaign(options: KillOptions): Promise<KillTotals> {
  const { engine, kills, lanes, seed, bug = "none", onLife = () => {} } = options;
  const totals: KillTotals = { kills: new Map(), spared: 0, early: 0, done: 0, violations: [] };
  const root = Deno.makeTempDirSync({ prefix: `denamo-kill-${engine}-` });
  let begun = 0;
  const fates = new Fates(seed, options.calls ?? Object.keys(CALLS));
  await Promise.all(Array.from({ length: Math.min(lanes, kills) }, async (_, index) => {
    const directory = `${root}/${index}/store`;
    const lane = new KillLane({ engine, directory, seed: seed + index, bug });
    let fate: { call: SystemCall; n: number } | null = null;
    try {
      await firstLife(lane, `${root}/${index}.calls`, fates);
      while (begun < kills && totals.violations.length === 0) {
        begun++;
        fate = fates.next();
        const { wasKilled, hadBegun, done } = await lane.live(fate);
        fates.learn(fate, wasKilled);
        totals.done += done.length;
        if (wasKilled && hadBegun) totals.kills.set(fate.call, (totals.kills.get(fate.call) ?? 0) + 1);
        else begun--;
        if (!wasKilled) totals.spared++;
        else if (!hadBegun) totals.early++;
        onLife(totals);
      }
    } catch (error) {
      const when = fate ? `killed instead of ${fate.call} number ${fate.n}` : "in its first life";
      totals.violations.push(`${directory}, seed ${seed + index}, ${when}: ${(error as Error).message}`);
    }
  }));
  if (totals.violations.length === 0) Deno.removeSync(root, { recursive: true });
  return totals;
}

/** Run a victim to its end, to count its system calls. */
async function firstLife(lane: KillLane, file: string, fates: Fates): Promise<void> {
  await lane.live({ countIn: file });
  fates.count(maxCalls(Deno.readTextFileSync(file)));
}

/** Chooses where to kill: at each kind of system call in turn, and at a number that the victim probably reaches. */
class Fates {
  readonly #random: SimulatedRandom;
  readonly #calls: readonly SystemCall[];
  readonly #maxCounts = new Map<SystemCall, number>();
  #rotation = 0;

  constructor(seed: number, calls: readonly SystemCall[]) {
    this.#calls = calls;
    this.#random = new SimulatedRandom(`fates/${seed}`);
  }

  count(max: ReadonlyMap<SystemCall, number>): void {
    for (const call of this.#calls) {
      const count = max.get(call) ?? 0;
      if (count > 0) this.#maxCounts.set(call, Math.max(count, this.#maxCounts.get(call) ?? 0));
    }
  }

  /** Half of the numbers are drawn evenly. The others are mostly small, because a victim begins with a recovery. */
  next(): { call: SystemCall; n: number } {
    const calls = [...this.#maxCounts.keys()];
    const call = calls[this.#rotation++ % calls.length]!;
    const max = this.#maxCounts.get(call)!;
    const draw = this.#random.next();
    return { call, n: Math.floor(this.#random.chance(0.5) ? 1 + max * draw : (max + 1) ** draw) };
  }

  /**
   * Adapt the highest number of a call: lower it if the victim did not reach it, and raise it after a kill near it.
   */
  learn({ call, n }: { call: SystemCall; n: number }, wasKilled: boolean): void {
    const max = this.#maxCounts.get(call)!;
    if (!wasKilled) this.#maxCounts.set(call, Math.max(1, Math.min(max, 0.95 * n)));
    else if (n > 0.9 * max) this.#maxCounts.set(call, max * 1.05 + 0.1);
  }
}
