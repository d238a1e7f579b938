/** How a key's leader ends the hold of a transaction: it turns the intent into a value, or drops it. */

import { findIntent, type IntentSibling, isSameAttempt } from "../object/intent.ts";
import type { Sibling, StoredObject } from "../object/object.ts";
import { compareDots } from "../object/version_vector.ts";
import { compareBallots, findLastChange, isHidden } from "../object/winner.ts";
import type { AtomicChange } from "./change_layout.ts";

export type Finish = AtomicChange & { readonly kind: "finish" };

/** An object whose intents have been resolved in memory. The leader's next version makes that durable. */
export interface FinishedObject {
  readonly object: StoredObject;
  /**
   * The committed version, unless the key has moved past it. It still has the dot of the intent, under which the
   * replicas hold something else. So the leader's version must repeat it or replace it.
   */
  readonly applied?: Sibling;
}

/** Whether `change` is the finish of the attempt that has left this intent. */
export function finishes(change: AtomicChange, { intent }: IntentSibling): change is Finish {
  return change.kind === "finish" && isSameAttempt(change.attempt, intent.attempt);
}

/** Resolves the intent that holds the key, and drops the failed intents beside it. */
export function resolveIntent({ vector, siblings }: StoredObject, isCommitted: boolean): FinishedObject {
  const held = findIntent(siblings)!;
  const { intent: { effect, replaces }, ...fields } = held;
  const versions = siblings.filter(({ intent }) => intent === undefined);
  if (!isCommitted || effect === "none") return { object: { vector, siblings: versions } };

  const others = versions.filter(({ dot }) => !replaces.some((replaced) => compareDots(replaced, dot) === 0));
  if (isOvertaken(held, others)) return { object: { vector, siblings: others } };
  const applied = { ...fields, tombstone: effect === "delete" };
  const object = { vector, siblings: [...others, applied].sort((a, b) => compareDots(a.dot, b.dot)) };
  return isHidden(applied, object.siblings) ? { object } : { object, applied };
}

/**
 * Whether a change has a later ballot than the intent. Only a blind overwrite can pass an intent that a majority holds
 * (`unseen.ts`). It comes after the transaction, so the finish must not undo it.
 */
export function isOvertaken(intent: Sibling, others: readonly Sibling[]): boolean {
  const change = findLastChange(others);
  return change !== undefined && compareBallots(change.ballot!, intent.ballot!) > 0;
}
