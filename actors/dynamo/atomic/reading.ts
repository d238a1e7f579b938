/**
 * Decides which answers of replicas count for an atomic call, and when a value that was read is final.
 *
 * A replica refuses nothing because of terms. It only names its term in each answer to an atomic call, and the sender
 * counts the answer or not. A replica whose copy may lack acknowledged writes names no term: it may have forgotten one.
 *
 * A change is chosen, in Paxos's sense, once a majority has stored it while knowing no later term: every later leader
 * then reads it. That stays true for ever, but a reader cannot tell it from the terms that the replicas hold now.
 * Without more knowledge, the first read of each key after a change of the leader would have to write the value again.
 * So a replica remembers if a change came late ({@link comesLate}).
 *
 * Every record that a move has copied is late. So a read that meets a late copy asks the remaining owners, whose timely
 * copies may still be a majority. All answers must be equal: a timely copy of another object proves nothing.
 */

import { expiresAt } from "../object/conflicts.ts";
import type { StoredObject } from "../object/object.ts";
import { chooseWinner, compareBallots, findLastChange, type Term } from "../object/winner.ts";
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
  /** Whether too few answers are timely: see {@link comesLate} and {@link timelyQuorum}. */
  readonly needsLateCopy: boolean;
}

/**
 * A leader gives way to the next owner if its own disk keeps a read waiting this much longer than a majority's disks.
 */
export const STALL_MS = 1_000;

/** How many of `owners` owners are a majority. */
export function majorityOf(owners: number): number {
  return (owners >> 1) + 1;
}

/**
 * Whether an answer to a read counts. For a leader, the replica must hold the leader's term: only then can no earlier
 * leader still get its acknowledgement. `term` is null for a reader that is no leader.
 */
export function countsForRead(answer: ReadAnswer, term: Term | null): boolean {
  return answer.ok && answer.term !== undefined && (term === null || answer.term === term);
}

/** Whether an acknowledgement counts for a leader: the replica has lost no data, and knows no later term. */
export function countsForWrite(answer: WriteAnswer, term: Term): boolean {
  return answer.ok && answer.term !== undefined && answer.term <= term;
}

/**
 * Whether the answers of a majority prove that every later majority will find the object. While the partition moves,
 * the next read may go to the other list of owners, so the answers must be a majority of that list, too.
 *
 * @param others the length of the other list; 0 at rest
 * @param answersOfOthers how many of the answers come from members of that list
 */
export function areEqual(haveSameObject: boolean, others: number, answersOfOthers: number): boolean {
  return haveSameObject && (others === 0 || answersOfOthers >= majorityOf(others));
}

/**
 * How many timely copies prove that a change was chosen: a majority of N, or all owners. A majority of a shorter list
 * is not enough, because the list may have shrunk since the change.
 */
export function timelyQuorum(owners: number, n: number): number {
  return Math.min(owners, majorityOf(n));
}

/**
 * Whether a replica that stores `object` must remember that the last change in it came late.
 *
 * @param timely the object that the replica has held so far; null if there is none, or if that one came late
 * @param term the replica's term. Undefined if its copy is incomplete or the partition moves: then the replica may lack
 * a term that a majority has promised.
 */
export function comesLate(
  object: StoredObject,
  timely: StoredObject | null,
  term: Term | undefined,
): boolean {
  const ballot = findLastChange(object.siblings)?.ballot;
  if (ballot === undefined) return false;
  if (term !== undefined && term <= ballot.term) return false;
  const heldBallot = timely && findLastChange(timely.siblings)?.ballot;
  return !heldBallot || compareBallots(heldBallot, ballot) !== 0;
}

/**
 * Whether a reading may be shown to a client without a write. Otherwise a later read could still find another value.
 *
 * A plain value is final when a majority holds it. A change is final when a majority holds it, and got it before any
 * later term. Otherwise a later leader may have missed the change, and may have made one of its own, which would win.
 */
export function isFinal({ object, term, isEqual, needsLateCopy }: MajorityReading): boolean {
  const winner = object === null ? undefined : chooseWinner(object.siblings);
  if (winner === undefined) return true;
  if (!isEqual) return false;
  return winner.ballot === undefined || !needsLateCopy || term <= winner.ballot.term;
}

/**
 * Whether no change that has failed so far can still replace the winner of a final reading by the leader of `term`. A
 * ballot of this term beats those of all earlier terms, and the leader has read its own changes from its own store. An
 * absent key and a plain value have no ballot, so they beat nothing.
 */
export function isSettled(object: StoredObject | null, term: Term): boolean {
  return object !== null && chooseWinner(object.siblings)?.ballot?.term === term;
}

/**
 * Whether the winner, or the last value, has expired at `nowMs`, and no tombstone says so yet. The leader writes one
 * before any atomic call finds the key absent. Otherwise the value could return: through an extension of its time to
 * live that is in doubt, or at a node whose clock is a little behind.
 */
export function needsTombstone(object: StoredObject | null, nowMs: number): boolean {
  return object !== null &&
    Math.min(chooseWinner(object.siblings)?.expiresMs ?? Infinity, expiresAt(object)) <= nowMs;
}
