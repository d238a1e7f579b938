/** Turns the measurements of `bench calls` into its table. */

/** The CPU time of one call, in milliseconds. A figure is missing if that system lacks the call, or it has failed. */
export interface Costs {
  readonly own?: number;
  /** Deno KV or `redis-server`. */
  readonly rival?: number;
}

export interface RowResult {
  readonly label: string;
  readonly nodes: number;
  /** At the usual size, and at ten times that. */
  readonly costs: Costs[];
}

function ratioOf(cost = NaN, other = NaN): number {
  return cost / other;
}

/** The highest figure that exists; 0 if none does. */
function highest(figures: readonly number[]): number {
  return Math.max(0, ...figures.filter((figure) => !Number.isNaN(figure)));
}

/** Shows three significant digits, or a dash for a missing figure. */
export function format(figure = NaN): string {
  return Number.isNaN(figure) ? "-" : figure.toLocaleString("en", { maximumSignificantDigits: 3 });
}

/** Returns the rows of the table: first by their ratio to the rival, and those without one by their CPU time. */
export function tabulate(
  results: readonly RowResult[],
): Record<string, string | number>[] {
  const worstRatio = ({ costs }: RowResult) => highest(costs.map(({ own, rival }) => ratioOf(own, rival)));
  const worstMs = ({ costs }: RowResult) => highest(costs.map(({ own = NaN }) => own));
  return results
    .toSorted((a, b) => worstRatio(b) - worstRatio(a) || worstMs(b) - worstMs(a))
    .map(({ label, nodes, costs: [usual = {}, large = {}] }) => ({
      "call": label,
      nodes,
      "CPU ms": format(usual.own),
      "at 10x": format(large.own),
      "growth": format(ratioOf(large.own, usual.own)),
      "/ rival": format(ratioOf(usual.own, usual.rival)),
      "/ rival at 10x": format(ratioOf(large.own, large.rival)),
    }));
}
