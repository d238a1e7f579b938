/**
 * Classifies what became of the elements that clients have added to sets.
 *
 * Several clients add elements to the same sets: they read a set, add an element, and write the set with the
 * context of the read. They also put elements under keys of their own, read them back, and remove most of them
 * again. In the end every element is in one of the classes below, as in the set tests of Jepsen (Kingsbury,
 * "Jepsen: Riak", 2013). `lost` and `resurrected` break a promise of the store. `stale` does so only if R + W > N
 * and no fallback took part.
 */

/** What became of an element. */
export type ElementState =
  /** The add was acknowledged, and the element is there in the end. */
  | "stable"
  /** The add was acknowledged, and the element is not there in the end. */
  | "lost"
  /** The add was not acknowledged, and the element is not there. */
  | "never read"
  /** The add was not acknowledged, but the element is there. */
  | "recovered"
  /** As `stable`, but a read that began after the acknowledgement did not show the element. */
  | "stale"
  /** The removal was acknowledged, and the element is there again. */
  | "resurrected"
  /** The removal was acknowledged, and the element is gone. */
  | "removed"
  /** The removal was not acknowledged, so the element may be there or not. */
  | "in doubt";

/** All fates, in the order of the table. */
export const FATES: readonly ElementState[] = [
  "stable",
  "removed",
  "recovered",
  "never read",
  "in doubt",
  "stale",
  "lost",
  "resurrected",
];

/** The clients' knowledge of one element. All times are of the same clock. */
export interface Element {
  /** When the add was acknowledged; null if it never was. */
  addedAt: number | null;
  /** Whether a removal has begun, or was acknowledged. */
  removal: "none" | "begun" | "acknowledged";
  /** Whether a read missed the element that began after the acknowledgement, and before the removal. */
  wasMissed: boolean;
}

/** A new element. */
export function newElement(): Element {
  return { addedAt: null, removal: "none", wasMissed: false };
}

/** The fate of an element. `isThere`: whether it is there in the end. */
export function fateOf({ addedAt, removal, wasMissed }: Element, isThere: boolean): ElementState {
  if (removal === "acknowledged") return isThere ? "resurrected" : "removed";
  if (removal === "begun") return "in doubt";
  if (addedAt === null) return isThere ? "recovered" : "never read";
  if (!isThere) return "lost";
  return wasMissed ? "stale" : "stable";
}

/** How many elements had each fate. */
export type Fates = Readonly<Record<ElementState, number>>;

/** Count the fates of all elements. */
export function countFates(
  elements: ReadonlyMap<string, Element>,
  isThere: (name: string) => boolean,
): Fates {
  const counts = Object.fromEntries(FATES.map((fate) => [fate, 0])) as Record<ElementState, number>;
  for (const [name, element] of elements) counts[fateOf(element, isThere(name))]++;
  return counts;
}
