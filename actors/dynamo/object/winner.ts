/**
 * Decides which sibling is the value of a key for an atomic change, and for a reader that expects one value.
 *
 * The problem: two kinds of writes meet in one object. Plain writes are ordered by their times. Atomic changes are
 * ordered by the leader that made them (`actors/dynamo/atomic/leader.ts`).
 *
 * The naive attempt: let the newest version win. Then a clock could undo an acknowledged change. And a `set` that
 * resets a busy counter would lose to the next increment, which has not seen it.
 *
 * The rule:
 *  1. Among changes, the highest ballot wins. So clocks have no effect on a key that only atomic calls write.
 *  2. A plain write beats that change if it is newer than the change's write time. A change that depends on what it
 *     read inherits the write time of what it read (the carstamps of Gryff: Burke, Cheng, Lloyd, NSDI 2020, section 3;
 *     `rankChange` in `draft.ts` has the details). Plain writes and blind changes have a time of their own, from the
 *     cluster's clock.
 *  3. A sibling that loses stays visible, unless it has lost to an overwrite, or is a change that has failed
 *     ({@link isHidden}). So among `set`s and `delete`s the latest wins, and a value written by `put` is never hidden
 *     by a write that has not seen it.
 *
 * Merging ignores these rules: a merge that dropped the hidden siblings would not be associative, because a third
 * object may replace the winner. Hidden siblings stay in the object until a write, the expirer or the collector removes
 * them.
 *
 * The intent of a transaction (`intent.ts`) takes no part in any of this: it is always hidden, and never wins or loses.
 */

import type { Sibling } from "./object.ts";
import { compareDots, type Dot } from "./version_vector.ts";

/**
 * A leadership term: the Paxos promise under which a leader orders the atomic changes of a partition. It has 48 hex
 * digits: a number (8 bytes), followed by the writer id of the leader's store. Terms are ordered by string comparison.
 */
export type Term = string;

/** Bytes of an encoded {@link Term}. */
export const TERM_BYTES = 24;

/** The term of a partition that has never had a leader. */
export const NO_TERM: Term = "0".repeat(2 * TERM_BYTES);

/** The position of an atomic change in the order of all changes of its partition. */
export interface ChangeBallot {
  /** The term of the leader that made the change. */
  readonly term: Term;
  /** Grows with each version that the leader creates. */
  readonly serial: number;
}

/** When a value was written. Its dot breaks ties, so no two writes have the same write time. */
export interface WriteTime {
  /** Milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** The id of the version that the write created. */
  readonly dot: Dot;
}

/**
 * An atomic change that has missed a `set` or `delete` counts as racing with it for this long. The overwrite then wins,
 * and hides the change. A later change either wins, if it starts a new value, or stays visible as a sibling.
 */
export const RACE_MS = 1_000;

/**
 * The write time that is used to choose the winner: the sibling's inherited time if it has one, and otherwise its own.
 */
export function writeTimeOf(sibling: Sibling): WriteTime {
  return sibling.inherited ?? sibling;
}

/** Positive if `a` is newer than `b`, negative if it is older, and 0 if both refer to the same write. */
export function compareWriteTimes(a: WriteTime, b: WriteTime): number {
  return a.wallMs - b.wallMs || compareDots(a.dot, b.dot);
}

/** Positive if ballot `a` is later than ballot `b`, negative if it is earlier, and 0 if they are equal. */
export function compareBallots(a: ChangeBallot, b: ChangeBallot): number {
  if (a.term === b.term) return a.serial - b.serial;
  return a.term > b.term ? 1 : -1;
}

/** Returns the change with the highest ballot; undefined if all siblings are plain writes. */
export function findLastChange(siblings: readonly Sibling[]): Sibling | undefined {
  let change: Sibling | undefined;
  for (const sibling of siblings) {
    if (sibling.intent !== undefined) continue;
    if (sibling.ballot && (!change || compareBallots(sibling.ballot, change.ballot!) > 0)) change = sibling;
  }
  return change;
}

/**
 * Returns the sibling that determines the key's value. It may be a tombstone, or may have expired. Returns undefined if
 * there are no siblings.
 */
export function chooseWinner(siblings: readonly Sibling[]): Sibling | undefined {
  if (siblings.length < 2) return siblings[0]?.intent ? undefined : siblings[0];
  let winner = findLastChange(siblings);
  for (const sibling of siblings) {
    if (!sibling.ballot && (!winner || isYounger(sibling, winner))) winner = sibling;
  }
  return winner;
}

/** Whether a sibling is hidden from readers, even after the winner has expired. The next atomic change removes it. */
export function isHidden(sibling: Sibling, siblings: readonly Sibling[]): boolean {
  if (sibling.intent !== undefined) return true;
  if (siblings.length < 2) return false;
  if (!sibling.isOverwrite && !sibling.ballot) return false;
  return hasLostTo(sibling, findLastOverwrite(siblings)) || isLosingBallot(sibling, siblings);
}

/**
 * Returns the winner among the siblings that are overwrites. Of the atomic changes, only the one with the highest
 * ballot is considered.
 */
export function findLastOverwrite(siblings: readonly Sibling[]): Sibling | undefined {
  const change = findLastChange(siblings);
  return chooseWinner(
    siblings.filter((sibling) => sibling.isOverwrite && (!sibling.ballot || sibling === change)),
  );
}

/**
 * Whether `overwrite` hides a concurrent sibling. It hides an older `set` or `delete`, and an atomic change of an older
 * value that raced with it. Such a change is treated as if it had happened before the overwrite.
 */
export function hasLostTo(sibling: Sibling, overwrite: Sibling | undefined): boolean {
  if (overwrite === undefined || sibling.intent !== undefined || !isYounger(overwrite, sibling)) return false;
  return sibling.ballot
    ? sibling.wallMs < writeTimeOf(overwrite).wallMs + RACE_MS
    : isPlainOverwrite(sibling);
}

/** Whether a version was written by a plain `set` or `delete`, rather than by an atomic change. */
export function isPlainOverwrite({ isOverwrite, ballot }: Sibling): boolean {
  return isOverwrite === true && ballot === undefined;
}

/**
 * Whether a sibling is an atomic change that has failed, or that was made before an overwrite.
 *
 * A leader reads every acknowledged change with a lower ballot. So a change must have failed if it is a sibling of a
 * later change that kept no siblings, or that modified the same value. A change is also superseded by an overwrite that
 * was made after it. In all other cases the change may have been acknowledged, so it stays visible as an ordinary
 * sibling: for example next to a `put`, or next to an earlier `set` that failed and arrived late.
 */
function isLosingBallot(sibling: Sibling, siblings: readonly Sibling[]): boolean {
  const { ballot } = sibling;
  if (ballot === undefined) return false;
  return siblings.some((other) => {
    if (other.intent !== undefined) return false;
    const writeTime = writeTimeOf(other);
    if (other.ballot) {
      if (compareBallots(other.ballot, ballot) <= 0) return false;
      if (!other.keepsSiblings || compareWriteTimes(writeTime, writeTimeOf(sibling)) === 0) return true;
    }
    return other.isOverwrite && writeTime.wallMs > sibling.wallMs;
  });
}

function isYounger(a: Sibling, b: Sibling): boolean {
  return compareWriteTimes(writeTimeOf(a), writeTimeOf(b)) > 0;
}
