/**
 * Decides which replica responses count towards the quorum of an atomic call, and when a value that was read is final.
 *
 * A replica never rejects a request because of its term. It only reports its term in each response to an atomic call,
 * and the sender decides whether to count the response. A replica that may have lost data reports no term,
 * because it may have forgotten one.
 *
 * An atomic change is chosen, in the Paxos sense, once a majority has stored it before learning of a later term: every
 * later leader will read it. That stays true for ever, but a reader cannot deduce it from the replicas' current terms.
 * Without more information, the first read of each key under a new leader would have to write the value again. So each
 * replica records whether it received a change "late", that is, possibly after it had learned of a later term
 * ({@link comesLate}). The other copies are called "timely".
 *
 * Every record that was copied during a partition move counts as late. So a read that finds a late copy may also ask
 * the remaining owners, whose timely copies may still form a majority. All responses must be equal, because a timely
 * copy of a different object proves nothing.
 */

import { expiresAt } from "../object/conflicts.ts";
import type { StoredObject } from "../object/object.ts";
import { chooseWinner, compareBallots, findLastChange, type Term } from "../object/winner.ts";
import type { ReadAnswer, WriteAnswer } from "../quorum/answers.ts";

/** The combined responses of a majority of a key's owners to a read. */
export interface MajorityReading {
  /** The merge of the answers; null if no answer had an object. */
  readonly object: StoredObject | null;
  /** The earliest tombstone collection round in which any of the objects merged into `object` was read. */
  readonly gcRound: number;
  /** The highest term that any of the replicas reported. */
  readonly term: Term;
  /** Whether the answers are equal: see {@link areEqual}. */
  readonly isEqual: boolean;
  /**
   * Whether too few replicas are known to have stored the last atomic change before they learned of a later term. See
   * {@link comesLate} and {@link timelyQuorum}.
   */
  readonly needsLateCopy: boolean;
}

/**
 * A leader yields to the next owner if its local read is still pending this long after a majority of the replicas has
 * responded.
 */
export const STALL_MS = 1_000;

/** The size of a majority among `owners` owners. */
export function majorityOf(owners: number): number {
  return (owners >> 1) + 1;
}

/**
 * Whether a replica's response counts towards the quorum of an atomic read. If the reader is a leader, the replica must
 * hold that leader's term, which guarantees that its acknowledgements no longer count for any earlier leader. `term` is
 * null if the reader is not a leader.
 */
export function countsForRead(answer: ReadAnswer, term: Term | null): boolean {
  return answer.ok && answer.term !== undefined && (term === null || answer.term === term);
}

/**
 * Whether an acknowledgement counts towards a leader's quorum: the replica has lost no data and knows of no later term.
 */
export function countsForWrite(answer: WriteAnswer, term: Term): boolean {
  return answer.ok && answer.term !== undefined && answer.term <= term;
}

/**
 * Whether the responses of a majority prove that every later majority will find the object. A partition that is moving
 * has two owner lists, the old and the new. The next read may use the other list, so the responses must form a majority
 * of that list, too.
 *
 * @param others the length of the other owner list; 0 if the partition is not moving
 * @param answersOfOthers how many of the responses come from members of the other list
 */
export function areEqual(haveSameObject: boolean, others: number, answersOfOthers: number): boolean {
  return haveSameObject && (others === 0 || answersOfOthers >= majorityOf(others));
}

/**
 * How many copies that are not late ({@link comesLate}) prove that an atomic change was chosen: a majority of N, or all
 * owners if there are fewer. A majority of a shorter owner list is not enough, because the list may have shrunk since
 * the change was made.
 */
export function timelyQuorum(owners: number, n: number): number {
  return Math.min(owners, majorityOf(n));
}

/**
 * Whether a replica that stores `object` must mark it as late, because the object's last atomic change may have arrived
 * after the replica learned of a later term.
 *
 * @param timely the object that the replica currently holds; null if it holds none, or if that object is marked as late
 * @param term the replica's term. Undefined if its copy is incomplete or the partition is moving, because the replica
 *   may then be unaware of a term that a majority has promised.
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
 * Whether the result of a read may be returned to a client without being written back first. If the result is not
 * final, a later read could still find a different value.
 *
 * The value of a plain (non-atomic) write is final when a majority holds it. An atomic change is final when a majority
 * holds it and received it before learning of any later term. Otherwise a later leader may have missed the change and
 * made a change of its own, which would win.
 */
export function isFinal({ object, term, isEqual, needsLateCopy }: MajorityReading): boolean {
  const winner = object === null ? undefined : chooseWinner(object.siblings);
  if (winner === undefined) return true;
  if (!isEqual) return false;
  return winner.ballot === undefined || !needsLateCopy || term <= winner.ballot.term;
}

/**
 * Whether the winning version, as read by the leader of `term`, is safe from being replaced by an earlier atomic change
 * that failed. The read must be final ({@link isFinal}). The winner is safe if it was written in this term: its ballot
 * beats those of all earlier terms, and the leader has read its own changes from its own store. An absent key or a
 * plain write has no ballot, so it is never safe.
 */
export function isSettled(object: StoredObject | null, term: Term): boolean {
  return object !== null && chooseWinner(object.siblings)?.ballot?.term === term;
}

/**
 * Whether the winning version, or the last remaining value, has expired at `nowMs` but has not been replaced by a
 * tombstone yet. The leader writes the tombstone before any atomic call reports the key as absent. Otherwise the value
 * could reappear, either through a TTL extension whose outcome is unknown, or on a node whose clock is slightly behind.
 */
export function needsTombstone(object: StoredObject | null, nowMs: number): boolean {
  return object !== null &&
    Math.min(chooseWinner(object.siblings)?.expiresMs ?? Infinity, expiresAt(object)) <= nowMs;
}
