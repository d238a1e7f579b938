/**
 * Writes a source that has every change, each behind a switch. So one copy of the project serves all mutants:
 * nothing has to be written or compiled between two of them, and every run tells which mutants it has reached.
 */

import type { Mutation } from "./mutators.ts";

/** Changes with their numbers: the first has number `first`, the next one more. */
type Numbered = readonly { readonly change: Mutation; readonly number: number }[];

/**
 * The source with a switch around every changed place. Line numbers stay as they are up to the first changed place of
 * several lines.
 *
 * @param module the path with which the source imports `switch.ts`
 */
export function switchable(
  source: string,
  changes: readonly Mutation[],
  first: number,
  module: string,
): string {
  const numbered = changes
    .map((change, index) => ({ change, number: first + index }))
    .sort((a, b) => a.change.start - b.change.start || b.change.end - a.change.end);
  return `import { isOn as isOn_ } from "${module}"; ${write(source, 0, source.length, numbered)}`;
}

/** The text between two positions, with switches. `changes` are sorted, and outer ones come first. */
function write(source: string, start: number, end: number, changes: Numbered): string {
  let text = "";
  let at = start;
  for (let next = 0; next < changes.length;) {
    const { change: place } = changes[next]!;
    const after = changes.findIndex(({ change }, index) => index > next && change.start >= place.end);
    const here = changes.slice(next, after < 0 ? undefined : after);
    const isSame = ({ change }: Numbered[number]) => change.start === place.start && change.end === place.end;
    const original = write(source, place.start, place.end, here.filter((change) => !isSame(change)));
    text += source.slice(at, place.start) + choose(here.filter(isSame), original);
    at = place.end;
    next += here.length;
  }
  return text + source.slice(at, end);
}

/** Code that uses the changed text whose switch is on, or else the original. */
function choose(changes: Numbered, original: string): string {
  if (!changes[0]!.change.isStatement) {
    return `(${
      changes.map(({ change, number }) => `isOn_(${number}) ? ${change.text} : `).join("")
    }${original})`;
  }
  const others = changes.map(({ change, number }) => `if (isOn_(${number})) { ${change.text} } else `);
  return `${others.join("")}{ ${original} }`;
}
