/**
 * Decides which sibling is the value of a key for an atomic change, and for a reader that expects one value.
 *
 * The problem: two kinds of writes meet in one object. Plain writes are ordered by their times. Atomic changes are
 * ordered by the lead that made them (`actors/dynamo/atomic/lead.ts`). A `SET` that races with an `INCR` must come
 * either before the increment, which then builds on it, or after it. The increment has not seen the `SET`, so only the
 * second order is possible, whatever the clocks say.
 *
 * The idea: a change has no write time of its own. It inherits the write time of the value that it read, and carries a
 * ballot. Ballots order the changes among themselves, and a plain write beats the whole line of changes if it is
 * younger than the value with which the line began (the carstamps of Gryff: Burke, Cheng, Lloyd, NSDI 2020, section 3).
 *
 * Merging knows nothing of this. The siblings that lose stay in the object until the next write removes them.
 */

import type { Sibling } from "./object.ts";
import { compareDots, type Dot } from "./version_vector.ts";

/**
 * The promise under which a lead orders the changes of a partition: 48 hex digits, a number (8 bytes) and the writer id
 * of the lead's store. A greater text is a later term.
 */
export type Term = string;

/** Bytes of an encoded {@link Term}. */
export const TERM_BYTES = 24;

/** The term of a partition that has never had a lead. */
export const NO_TERM: Term = "0".repeat(2 * TERM_BYTES);

/** The place of a change among all changes of its partition. */
export interface ChangeBallot {
  /** The term of the lead that made the change. */
  readonly term: Term;
  /** Grows with each version that the lead creates. */
  readonly serial: number;
}

/** When a plain write was made. Its dot breaks ties, so no two plain writes have the same write time. */
export interface WriteTime {
  /** Milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** The id of the version that the write created. */
  readonly dot: Dot;
}

/** The write time of a change that found no object. Every plain write is younger. */
export const NO_WRITE_TIME: WriteTime = { wallMs: 0, dot: { writerId: "0".repeat(32), counter: 1 } };

/**
 * {@link NO_WRITE_TIME} for a change that is made at `wallMs`. The dot names no version, so its counter is free to keep
 * that time. All later changes of the value inherit it, and {@link isLeftover} reads it.
 */
export function noWriteTimeAt(wallMs: number): WriteTime {
  return { ...NO_WRITE_TIME, dot: { ...NO_WRITE_TIME.dot, counter: Math.max(1, wallMs) } };
}

/**
 * A plain tombstone is a leftover if it is this much older than a change that found no object. A request lives for a
 * shorter time, and the collector waits for a longer time before it removes a tombstone.
 */
export const LEFTOVER_MS = 120_000;

/** The write time by which a sibling competes: its own, or the inherited one. */
export function writeTimeOf(sibling: Sibling): WriteTime {
  return sibling.inherited ?? sibling;
}

/** Positive if `a` is younger than `b`, negative if it is older, and 0 if both name the same plain write. */
export function compareWriteTimes(a: WriteTime, b: WriteTime): number {
  return a.wallMs - b.wallMs || compareDots(a.dot, b.dot);
}

/** Positive if the change with the ballot `a` comes after that with `b`, negative if it comes before it. */
export function compareBallots(a: ChangeBallot, b: ChangeBallot): number {
  return a.term === b.term ? a.serial - b.serial : a.term > b.term ? 1 : -1;
}

/**
 * Returns the sibling that counts: the change with the highest ballot, unless a plain write is younger than the time
 * that this change has inherited. The winner may be a tombstone, or may have expired. Undefined without siblings.
 */
export function chooseWinner(siblings: readonly Sibling[]): Sibling | undefined {
  if (siblings.length < 2) return siblings[0];
  let change: Sibling | undefined;
  for (const one of siblings) {
    if (one.ballot && (!change || compareBallots(one.ballot, change.ballot!) > 0)) change = one;
  }
  let winner = change;
  for (const one of siblings) {
    if (one.ballot || change && isLeftover(one, change)) continue;
    if (!winner || isYounger(one, winner)) winner = one;
  }
  return winner;
}

/**
 * Whether a plain tombstone was collected at some owners, and not at others, before a change found the key absent. The
 * change then has no write time, and the tombstone must not beat it, nor the later changes of its value.
 *
 * Only the time of that first change counts. Otherwise a delete that has long been at a minority would beat one change
 * of a value and lose to the next one, and the value would return after a read has found it deleted.
 */
export function isLeftover(plain: Sibling, change: Sibling): boolean {
  const { writerId, counter: beganMs } = writeTimeOf(change).dot;
  return plain.tombstone && writerId === NO_WRITE_TIME.dot.writerId && beganMs - plain.wallMs > LEFTOVER_MS;
}

/**
 * Whether a sibling is a losing ballot. Readers never get it, and the next change removes it.
 *
 * A change loses to a later change of the same value, and to a later write that was to replace all values of the key.
 * It does not lose to a `put`, nor to a change of that `put`'s value. Their callers may never have seen it, so it stays
 * as an ordinary sibling.
 */
export function isLosingBallot(sibling: Sibling, siblings: readonly Sibling[]): boolean {
  const { ballot } = sibling;
  if (ballot === undefined) return false;
  return siblings.some((other) => {
    if (!other.ballot) return other.isOverwrite && isYounger(other, sibling) && !isLeftover(other, sibling);
    if (compareBallots(other.ballot, ballot) <= 0) return false;
    return other.isOverwrite || compareWriteTimes(writeTimeOf(other), writeTimeOf(sibling)) === 0;
  });
}

function isYounger(a: Sibling, b: Sibling): boolean {
  return compareWriteTimes(writeTimeOf(a), writeTimeOf(b)) > 0;
}
