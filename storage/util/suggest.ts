/**
 * Finds the known word that is nearest to an unknown one, to ask "did you mean".
 *
 * The distance is that of Levenshtein: insertions, deletions and substitutions count one each. One swap of neighbours
 * also counts one and not two, because it is a frequent typing error.
 */

import { levenshteinDistance } from "@std/text/levenshtein-distance";

/** Returns the smallest number of edits that turn `a` into `b`. The first edit may swap two neighbours. */
export function editDistance(a: string, b: string): number {
  let min: number = levenshteinDistance(a, b);
  for (let i = 1; i < a.length; i++) {
    const swapped = a.slice(0, i - 1) + a[i] + a[i - 1] + a.slice(i + 1);
    min = Math.min(min, 1 + levenshteinDistance(swapped, b));
  }
  return min;
}

/**
 * Returns the known word that `word` most likely stands for: the only one that begins with `word`, or else the one with
 * the smallest edit distance. Returns undefined if the distance is too large: more than 1, and more than a third of the
 * length of `word`.
 */
export function nearest(word: string, known: readonly string[]): string | undefined {
  const wanted = word.toLowerCase();
  const begun = wanted.length >= 2 ? known.filter((name) => name.startsWith(wanted)) : [];
  if (begun.length === 1) return begun[0];
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(wanted.length / 3)) + 1;
  for (const name of known) {
    // The distance is at least the difference of the lengths, so a word of a very different length is skipped.
    if (Math.abs(name.length - wanted.length) >= bestDistance) continue;
    const distance = editDistance(wanted, name.toLowerCase());
    if (distance < bestDistance) [best, bestDistance] = [name, distance];
  }
  return best;
}

/** Returns the text `"; did you mean X?"`, or an empty text if no known word is near. */
export function didYouMean(word: string, known: readonly string[]): string {
  const name = nearest(word, known);
  return name === undefined ? "" : `; did you mean ${name}?`;
}
