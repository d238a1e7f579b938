/** Spreads the keys of a fill over the levels, by the size limits of the checkout that will read them. */

import type { LsmSettings } from "../../../storage/lsm/options.ts";
import { LEVELS } from "../../../storage/lsm/version.ts";

/** About so many bytes of a table belong to one key. The deepest level also has the local records. */
const STORED_BYTES = { plain: 1_102, compressed: 661 };
/** The levels are filled to this share of their limits. No compaction is due, but the next one reaches all levels. */
const FULLNESS = 0.995;

/** How the tables of a fill differ from those that a node would write. */
export interface TableShape {
  /** The tables and levels are so many times smaller than usual. */
  readonly shrink: number;
  /** If false, no level is compressed, as if the values were incompressible. */
  readonly isCompressed: boolean;
}

/** Returns the number of keys for each level from 1 on, so that all tables together have about `sizeBytes`. */
export type LevelPlan = (sizeBytes: number) => number[];

/** Returns the settings of an engine whose memtables, tables and levels are `shrink` times smaller. */
export function shrunk(settings: LsmSettings, shrink: number): LsmSettings {
  const sizes = (["memtableBytes", "flushBytes", "tableBytes", "levelBytes"] as const)
    .map((name) => [name, Math.floor(settings[name] / shrink)]);
  return { ...settings, ...Object.fromEntries(sizes) };
}

export async function loadLevelPlan(root: URL, { shrink, isCompressed }: TableShape): Promise<LevelPlan> {
  const load = (name: string) => import(new URL(`storage/lsm/${name}`, root).href);
  const settings = shrunk((await load("options.ts")).DEFAULTS, shrink);
  const { levelTarget } = await load("levels.ts");
  const upperSizes = (lastBytes: number): number[] =>
    Array.from(
      { length: LEVELS - 2 },
      (_, i) => FULLNESS * levelTarget(i + 1, lastBytes, settings),
    );
  return (sizeBytes) => {
    const lastBytes = findLeast((lastBytes) => lastBytes + sum(upperSizes(lastBytes)) >= sizeBytes);
    let leftBytes = sizeBytes;
    const keys = [...upperSizes(lastBytes), lastBytes].map((limitBytes, i) => {
      const levelBytes = Math.min(leftBytes, limitBytes);
      leftBytes -= levelBytes;
      const isPlain = !isCompressed || i + 1 < settings.compressFrom;
      return Math.floor(levelBytes / STORED_BYTES[isPlain ? "plain" : "compressed"]);
    });
    return keys.slice(0, keys.findLastIndex((count) => count > 0) + 1);
  };
}

/** The number of keys that take about `sizeBytes` on the disk. */
export function countKeys(plan: LevelPlan, sizeBytes: number): number {
  return sum(plan(sizeBytes));
}

/** Returns the number of keys for each level from 1 on. They add up to `keys`. */
export function keysByLevel(plan: LevelPlan, keys: number): number[] {
  const upper = plan(findLeast((sizeBytes) => countKeys(plan, sizeBytes) >= keys)).slice(0, -1);
  return [...upper, keys - sum(upper)];
}

/** Finds the least size in bytes that is enough, by bisection. */
function findLeast(isEnough: (sizeBytes: number) => boolean): number {
  let tooSmall = -1;
  for (let step = 2 ** 40; step >= 1; step /= 2) if (!isEnough(tooSmall + step)) tooSmall += step;
  return tooSmall + 1;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
