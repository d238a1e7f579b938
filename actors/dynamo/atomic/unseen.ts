/**
 * How an overwrite that has skipped its read still replaces every acknowledged value.
 *
 * The problem: a leader builds a blind overwrite on its own copy of the key (`leader.ts`). That copy may have missed a
 * `put` that the other owners have acknowledged. The overwrite's version does not cover the `put`, so the old value
 * would stay beside it as a sibling.
 *
 * The idea: the majority that acknowledges the overwrite shares a replica with the quorum of every acknowledged `put`.
 * So each acknowledgement says whether the replica holds a sibling that the overwrite has not seen. Only if one does,
 * the leader reads the key after all, and removes such siblings before it replies. It creates no second version: that
 * would overwrite the key twice, and could undo a write that has replaced the first version in between.
 *
 * The copy may also have missed the intent of a transaction. That transaction could still prepare another key after
 * the overwrite has returned, and then commit, although it has used the value from before the overwrite. So the leader
 * has the ledger decide the transaction first. Whatever its fate, it then lies before the overwrite.
 *
 * Missed `set`s and atomic changes need none of this, because `../object/winner.ts` orders them with the overwrite.
 */

import type { Sibling, StoredObject } from "../object/object.ts";
import { compareDots, covers, type Dot } from "../object/version_vector.ts";
import { findLastChange } from "../object/winner.ts";

/** Whether a replica that has merged `sent` into the object `held` has a sibling that an overwrite must remove. */
export function holdsUnseen(held: StoredObject, sent: StoredObject): boolean {
  return held.siblings.some((sibling) => outlivesOverwrite(sibling) && !covers(sent.vector, sibling.dot));
}

/**
 * Returns `read` without the siblings that the overwrite with this dot has missed. Returns `read` itself if there are
 * none, or if a later write has already replaced the overwrite.
 */
export function withoutUnseen(read: StoredObject, overwrite: Dot): StoredObject {
  const isCurrent = read.siblings.some(({ dot }) => compareDots(dot, overwrite) === 0);
  if (!isCurrent || !read.siblings.some(outlivesOverwrite)) return read;
  return { vector: read.vector, siblings: read.siblings.filter((sibling) => !outlivesOverwrite(sibling)) };
}

/**
 * Whether the leader may be about to remove siblings from `object`. A linearizable read then asks the leader, and so
 * waits for the removal, rather than report a conflict that the overwrite ends.
 */
export function mayAwaitRemoval({ siblings }: StoredObject): boolean {
  if (siblings.length < 2) return false;
  const change = findLastChange(siblings);
  const isBlind = change?.isOverwrite === true && change.inherited === undefined;
  return isBlind && siblings.some(outlivesOverwrite);
}

function outlivesOverwrite({ ballot, isOverwrite, intent }: Sibling): boolean {
  if (intent !== undefined) return true;
  return ballot === undefined && !isOverwrite;
}
