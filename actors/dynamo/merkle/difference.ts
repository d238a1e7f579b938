import { compareBytes, equalBytes } from "../../../storage/util/bytes.ts";
import type { Cut } from "./digest.ts";

/** A range of keys that differs between two replicas. It begins after the key `after`, and ends with `upTo`. */
export interface Difference {
  readonly after: Cut;
  readonly upTo: Cut;
  /** True if a replica had no digest for the range. The range then counts as different, but may in fact be equal. */
  readonly isUnknown?: boolean;
}

type Encoded = Uint8Array | null;

/**
 * Returns the ranges in which two replicas differ. `cuts` are the boundaries between the ranges. `mine` and `theirs`
 * have one digest per range, or null if it is unknown. Neighbouring ranges with an unknown digest are joined into one.
 */
export function differences(
  cuts: readonly Cut[],
  mine: readonly Encoded[],
  theirs: readonly Encoded[],
): Difference[] {
  const found: Difference[] = [];
  let isOpen = false; // whether the range before this one has an unknown digest
  for (let i = 0; i + 1 < cuts.length; i++) {
    const a = mine[i] ?? null;
    const b = theirs[i] ?? null;
    const isUnknown = a === null || b === null;
    if (isUnknown || !equalBytes(a, b)) {
      const after = isOpen && isUnknown ? found.pop()!.after : cuts[i]!;
      found.push({ after, upTo: cuts[i + 1]!, isUnknown });
    }
    isOpen = isUnknown;
  }
  return found;
}

/** A key that differs between two replicas, and the hashes of its objects. Null: the replica lacks the key. */
export interface KeyDifference {
  readonly key: Uint8Array;
  readonly mine: Encoded;
  readonly theirs: Encoded;
}

/**
 * Compares two pages of keys, one from each replica. Returns the keys that differ in the range that both pages cover.
 * `next` is the key after which the comparison continues; null if no keys are left.
 */
export function keyDifferences(
  mine: KeyPage,
  theirs: KeyPage,
): { readonly differing: KeyDifference[]; readonly next: Uint8Array | null } {
  const next = earlier(mine.next, theirs.next);
  const differing: KeyDifference[] = [];
  let i = 0;
  let j = 0;
  while (true) {
    const a = mine.keys[i];
    const b = theirs.keys[j];
    if (a === undefined && b === undefined) break;
    const order = a === undefined ? 1 : b === undefined ? -1 : compareBytes(a.key, b.key);
    const { key } = order <= 0 ? a! : b!;
    if (next !== null && compareBytes(key, next) > 0) break;
    if (order <= 0) i++;
    if (order >= 0) j++;
    if (order === 0 && equalBytes(a!.hash, b!.hash)) continue;
    differing.push({ key, mine: order <= 0 ? a!.hash : null, theirs: order >= 0 ? b!.hash : null });
  }
  return { differing, next };
}

/** Returns the smaller of two keys. Null stands for the end of the range, and is greater than every key. */
function earlier(a: Uint8Array | null, b: Uint8Array | null): Uint8Array | null {
  if (a === null || b === null) return a ?? b;
  return compareBytes(a, b) <= 0 ? a : b;
}

/** One page of the keys of a range, in order, with the hashes of their objects. */
export type KeyPage = {
  /** False if the store refused the request, or cannot read its disk. */
  readonly ok: boolean;
  readonly keys: readonly {
    readonly key: Uint8Array;
    readonly hash: Uint8Array;
    readonly object?: Uint8Array;
  }[];
  /** The next page begins after this key; null if the range has no more keys. */
  readonly next: Cut;
  readonly isDamaged: boolean;
  readonly gcRound?: number;
};
