/**
 * Decides which answers of replicas count for an atomic call, and when a value that was read is final.
 *
 * A replica refuses nothing because of terms. It only names its term in each answer to an atomic call, and the sender
 * counts the answer or not. A replica whose copy may lack acknowledged writes names no term: it may have forgotten one.
 */

import type { StoredObject } from "../object/object.ts";
import { chooseWinner, type Term } from "../object/winner.ts";
import type { ReadAnswer, WriteAnswer } from "../quorum/answers.ts";

/** What a majority of a key's owners has answered to a read. */
export interface MajorityReading {
  /** The merge of the answers; null if no answer had an object. */
  readonly object: StoredObject | null;
  /** The earliest round of tombstone collection in which a part of `object` was read. */
  readonly gcRound: number;
  /** The highest term that the answers name. */
  readonly term: Term;
  /** Whether the answers are equal: see {@link areEqual}. */
  readonly isEqual: boolean;
}

/** A lead gives way to the next owner if its own disk keeps a read waiting this much longer than a majority's disks. */
export const STALL_MS = 1_000;

/** How many of `owners` owners are a majority. */
export function majorityOf(owners: number): number {
  return (owners >> 1) + 1;
}

/**
 * Whether an answer to a read counts. For a lead, the replica must hold the lead's term: only then can no earlier lead
 * still get its acknowledgement. `term` is null for a reader that is no lead.
 */
export function countsForRead(answer: ReadAnswer, term: Term | null): boolean {
  return answer.ok && answer.term !== undefined && (term === null || answer.term === term);
}

/** Whether an acknowledgement counts for a lead: the replica has lost no data, and knows no later term. */
export function countsForWrite(answer: WriteAnswer, term: Term): boolean {
  return answer.ok && answer.term !== undefined && answer.term <= term;
}

/**
 * Whether the answers of a majority prove that every later majority will find the object. While the partition moves,
 * they do not: the next read may go to the other list of owners.
 */
export function areEqual(haveSameObject: boolean, isMoving: boolean): boolean {
  return haveSameObject && !isMoving;
}

/**
 * Whether a reading may be shown to a client without a write. Otherwise a later read could still find another value.
 *
 * A plain value is final when a majority holds it. A change is final when a majority holds it and no later term has
 * begun. A later lead may have missed the change, and may have made one of its own, which would win.
 */
export function isFinal({ object, term, isEqual }: MajorityReading): boolean {
  const winner = object === null ? undefined : chooseWinner(object.siblings);
  return winner === undefined || isEqual && (winner.ballot === undefined || term <= winner.ballot.term);
}
