/**
 * Decides which sibling is the value of a key for an atomic change, and for a reader that expects one value.
 *
 * The problem: two kinds of writes meet in one object. Plain writes are ordered by their times. Atomic changes are
 * ordered by the leader that made them (`actors/dynamo/atomic/leader.ts`).
 *
 * The naive attempt: let the youngest version win. Then a clock could undo an acknowledged change. And a `set` that
 * resets a busy counter would lose to the next increment, which has not seen it.
 *
 * The rule:
 *  1. Among changes, the highest ballot wins. So no clock decides on a key that only atomic calls write.
 *  2. A plain write beats that change if it is younger than the change's write time. A change that builds on a value
 *     inherits the write time of that value (the carstamps of Gryff: Burke, Cheng, Lloyd, NSDI 2020, section 3). All
 *     other writes have a time of their own, from the cluster's clock.
 *  3. A sibling that loses stays visible, unless it has lost to an overwrite, or is a change that has failed
 *     ({@link isHidden}). So among `set`s and `delete`s the latest wins, and a value of `put` never loses unseen.
 *
 * Merging knows nothing of this: a merge that dropped the hidden siblings would not be associative, because a third
 * object may replace the winner. They stay in the object until a write, the expirer or the collector removes them.
 */

import type { Sibling } from "./object.ts";
import { compareDots, type Dot } from "./version_vector.ts";

/**
 * The promise under which a leader orders the changes of a partition: 48 hex digits, a number (8 bytes) and the writer
 * id of the leader's store. A greater text is a later term.
 */
export type Term = string;

/** Bytes of an encoded {@link Term}. */
export const TERM_BYTES = 24;

/** The term of a partition that has never had a leader. */
export const NO_TERM: Term = "0".repeat(2 * TERM_BYTES);

/** The place of a change among all changes of its partition. */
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

/** A change that is made this long after a `set`, without having seen it, was not merely in a race with it. */
const RACE_MS = 1_000;

/** The write time by which a sibling competes: its own, or the inherited one. */
export function writeTimeOf(sibling: Sibling): WriteTime {
  return sibling.inherited ?? sibling;
}

/** Positive if `a` is younger than `b`, negative if it is older, and 0 if both name the same write. */
export function compareWriteTimes(a: WriteTime, b: WriteTime): number {
  return a.wallMs - b.wallMs || compareDots(a.dot, b.dot);
}

/** Positive if the change with the ballot `a` comes after that with `b`, negative if it comes before it. */
export function compareBallots(a: ChangeBallot, b: ChangeBallot): number {
  if (a.term === b.term) return a.serial - b.serial;
  return a.term > b.term ? 1 : -1;
}

/** Returns the change with the highest ballot; undefined if all siblings are plain writes. */
export function findLastChange(siblings: readonly Sibling[]): Sibling | undefined {
  let change: Sibling | undefined;
  for (const sibling of siblings) {
    if (sibling.ballot && (!change || compareBallots(sibling.ballot, change.ballot!) > 0)) change = sibling;
  }
  return change;
}

/** Returns the sibling that counts. It may be a tombstone, or may have expired. Undefined without siblings. */
export function chooseWinner(siblings: readonly Sibling[]): Sibling | undefined {
  if (siblings.length < 2) return siblings[0];
  let winner = findLastChange(siblings);
  for (const sibling of siblings) {
    if (!sibling.ballot && (!winner || isYounger(sibling, winner))) winner = sibling;
  }
  return winner;
}

/** Whether readers never get a sibling, even after the winner has expired. The next change removes it. */
export function isHidden(sibling: Sibling, siblings: readonly Sibling[]): boolean {
  if (siblings.length < 2) return false;
  if (!sibling.isOverwrite && !sibling.ballot) return false;
  return hasLostTo(sibling, findLastOverwrite(siblings)) || isLosingBallot(sibling, siblings);
}

/** Returns the overwrite that beats all others. Among changes, only the highest ballot competes. */
export function findLastOverwrite(siblings: readonly Sibling[]): Sibling | undefined {
  const change = findLastChange(siblings);
  return chooseWinner(
    siblings.filter((sibling) => sibling.isOverwrite && (!sibling.ballot || sibling === change)),
  );
}

/**
 * Whether an overwrite ends a sibling that it has not seen: an older `set` or `delete`, or a change of an older value
 * that has raced with it. Such a change counts as having come before the overwrite.
 */
export function hasLostTo(sibling: Sibling, overwrite: Sibling | undefined): boolean {
  if (overwrite === undefined || !isYounger(overwrite, sibling)) return false;
  return sibling.ballot
    ? sibling.wallMs < writeTimeOf(overwrite).wallMs + RACE_MS
    : isPlainOverwrite(sibling);
}

/** Whether a version comes from `set` or `delete`, and not from a leader. */
export function isPlainOverwrite({ isOverwrite, ballot }: Sibling): boolean {
  return isOverwrite === true && ballot === undefined;
}

/**
 * Whether a sibling is a change that has failed, or that was made before an overwrite.
 *
 * A leader reads every acknowledged change with a lower ballot. So a change has failed if it stands beside a later
 * change that has kept no sibling, or that continues the same value. A change also ends with an overwrite that was made
 * after it. In all other cases it may have been acknowledged, and stays as an ordinary sibling: beside a `put`, and
 * beside an earlier `set` that has failed and appears late.
 */
function isLosingBallot(sibling: Sibling, siblings: readonly Sibling[]): boolean {
  const { ballot } = sibling;
  if (ballot === undefined) return false;
  return siblings.some((other) => {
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
