/** Turns the turns of `bench compare` into its table. */

import type { Contestant, TurnCost } from "../calls/contest.ts";
import { format } from "../calls/report.ts";
import { median } from "../rounds.ts";

/** The turns are divided into this many consecutive parts, whose ratios show how far the result can be trusted. */
export const PARTS = 4;

/** Returns a row for each checkout. Its ratios are the medians of the ratios to the first checkout in each round. */
export function compareTurns(
  contestants: readonly Pick<Contestant, "name" | "costs">[],
): Record<string, string>[] {
  const base = contestants[0]!.costs;
  return contestants.map(({ name, costs }) => {
    const figuresOf = (figure: keyof TurnCost) => costs?.map((cost) => cost[figure]) ?? [];
    const ratiosOf = (figure: keyof TurnCost) =>
      base === null ? [] : figuresOf(figure).map((cost, round) => cost / base[round]![figure]);
    return {
      "checkout": name,
      "CPU ms": format(median(figuresOf("cpuMs"))),
      "CPU / first": format(median(ratiosOf("cpuMs"))),
      "by quarters": rangeOfParts(ratiosOf("cpuMs")),
      "elapsed ms": format(median(figuresOf("elapsedMs"))),
      "elapsed / first": format(median(ratiosOf("elapsedMs"))),
    };
  });
}

function rangeOfParts(ratios: readonly number[]): string {
  if (ratios.length === 0) return "-";
  const parts = Map.groupBy(ratios, (_, round) => Math.floor(PARTS * round / ratios.length));
  const medians = Array.from(parts.values(), median);
  return `${format(Math.min(...medians))} to ${format(Math.max(...medians))}`;
}
