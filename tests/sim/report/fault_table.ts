/** The table that `--list-faults` prints. It helps users to choose faults, or to write a plan by hand. */

import { FAULT_KINDS, FAULTS } from "../../../storage/env/simulated/faults.ts";
import { paint, table } from "../../../cli/common/paint.ts";

const HEADINGS = ["kind", "what", "befalls", "loses data", "amount drawn", "at all", "unit", "for"];
const WHOM = { one: "a node", some: "some nodes", all: "all" } as const;

/** Return the table, with one row for each kind of fault. */
export function faultTable({ coloured }: { readonly coloured: boolean }): string {
  const rows = FAULT_KINDS.map((kind) => {
    const { what, on, loses, amount, lastsMs, unit, range } = FAULTS[kind];
    const amounts = unit === "" ? ["-", "-", "-"] : [span(amount), span(range), unit];
    return [kind, what, WHOM[on], loses ? "yes" : "no", ...amounts, `${lastsMs.join(" to ")} ms`];
  });
  return table(paint(coloured), HEADINGS, rows);
}

/** Formats a range compactly without rounding, for example `-3.1536e11 to 3.1536e11`. */
function span(range: readonly [number, number]): string {
  return range.map((n) => Math.abs(n) < 1e6 ? `${n}` : n.toExponential().replace("+", "")).join(" to ");
}
