/** Turns the result of a batch of changes into one ordinary version, in the lead's own store. */

import { assert } from "../../../storage/util/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import type { KeyValue } from "../../datatypes/key_value.ts";
import type { CausalContext } from "../object/context.ts";
import { merge } from "../object/merge.ts";
import {
  buildVersion,
  checkLimits,
  hasSeen,
  isAbandoned,
  newestWriteMs,
  NOTHING,
  originOf,
  type Sibling,
  type StoredObject,
  type VersionOutcome,
} from "../object/object.ts";
import { compareDots, covers, type Dot, join, withDot } from "../object/version_vector.ts";
import {
  chooseWinner,
  isLeftover,
  isLosingBallot,
  noWriteTimeAt,
  type Term,
  type WriteTime,
  writeTimeOf,
} from "../object/winner.ts";

/** The version that a lead wants to create. */
export interface ChangeDraft {
  readonly term: Term;
  /** The object that the lead has read from a majority; null if there was none. */
  readonly read: StoredObject | null;
  /** The new value; null deletes the key. `same` is a rewrite: the winner of `read` gets a ballot of this term. */
  readonly next: KeyValue | null | "same";
  /** Whether the version replaces all siblings of `read`. Otherwise it replaces the winner and the losing ballots. */
  readonly replacesAll: boolean;
  /** The context of a compare-and-set. The version also replaces everything that this client has seen. */
  readonly seen: CausalContext | null;
}

/**
 * Adds the version of `draft` to `held`, the object in the lead's store. Versions that have arrived since the lead's
 * read stay as siblings. The errors are those of `createVersion`.
 *
 * @param dot the store's next unused dot. Its counter is also the serial number of the ballot.
 * @param wallMs the present time, in milliseconds since the Unix epoch
 */
export function createChange(
  held: StoredObject | null,
  draft: ChangeDraft,
  dot: Dot,
  wallMs: number,
): VersionOutcome {
  const { read, seen } = draft;
  const before = held && read ? merge(held, read) : held ?? read ?? NOTHING;
  const known = seen === null ? before.vector : join(before.vector, seen.vector);
  if (covers(known, dot)) {
    return { ok: false, code: "future-dot", message: "the store has used this version number before" };
  }
  assert(!hasMissedOwnChange(before, draft, dot), "a lead builds on a read that lacks its own last change");
  const replaced = chooseReplaced(draft);
  const kept = before.siblings.filter((one) =>
    !replaced.some((gone) => compareDots(gone.dot, one.dot) === 0) && !(seen && hasSeen(seen, one)) &&
    !isAbandoned(known, one)
  );
  const laterMs = Math.max(Math.trunc(wallMs), 1 + newestWriteMs(before.siblings));
  const change = buildChange(draft, dot, Math.min(Number.MAX_SAFE_INTEGER, laterMs));
  const version = draft.replacesAll && joinsValues(before, kept) ? asNewValue(change) : change;
  const siblings = [...kept, version].sort((a, b) => compareDots(a.dot, b.dot));
  const object = { vector: withDot(known, dot), siblings };
  // A rewrite makes no value larger. It must succeed, or nobody could read the key atomically.
  return draft.next !== "same" && checkLimits(before, object, version.tombstone) || { ok: true, object, dot };
}

/**
 * Whether the store holds a value that it has made under this term, and that the lead's read has not seen. Tombstones
 * do not count: repair may bring one back that this store has already collected.
 */
function hasMissedOwnChange({ siblings }: StoredObject, { term, read }: ChangeDraft, next: Dot): boolean {
  return siblings.some(({ dot, ballot, tombstone }) =>
    !tombstone && dot.writerId === next.writerId && ballot?.term === term &&
    !covers((read ?? NOTHING).vector, dot)
  );
}

/**
 * The siblings of the lead's read that the new version replaces. A change never destroys a value that it has not seen.
 * It also removes leftover tombstones, because they could beat the write time that it inherits.
 */
export function chooseReplaced({ read, replacesAll }: ChangeDraft): readonly Sibling[] {
  const { siblings } = read ?? NOTHING;
  const winner = chooseWinner(siblings);
  const isVoid = (one: Sibling) =>
    one.ballot ? isLosingBallot(one, siblings) : siblings.some((other) => isLeftover(one, other));
  return replacesAll ? siblings : siblings.filter((one) => one === winner || isVoid(one));
}

/** Whether a change that keeps these siblings of `before` replaces a value beside the winner. */
function joinsValues({ siblings }: StoredObject, kept: readonly Sibling[]): boolean {
  const winner = chooseWinner(siblings);
  return siblings.some((one) =>
    one !== winner && !one.tombstone && !kept.includes(one) && !isLosingBallot(one, siblings)
  );
}

/**
 * Gives a change the next write time after its inherited one, so that it does not count as a change of that value.
 *
 * A change that reaches no majority may lose to a later change of the winner. But merges still remove the siblings of
 * `put` that it has replaced. As a losing ballot it would vanish too, and nothing would be left of those values. With a
 * write time of its own, it stays as a sibling.
 */
export function asNewValue(change: Sibling): Sibling {
  const { wallMs, dot: { writerId, counter } } = writeTimeOf(change);
  const dot = { writerId, counter: Math.min(Number.MAX_SAFE_INTEGER, counter + 1) };
  return { ...change, inherited: { wallMs, dot } };
}

/** The write time that a change inherits from the value that it has read (`actors/dynamo/object/winner.ts`). */
export function inheritWriteTime(base: Sibling): WriteTime {
  const { wallMs, dot } = writeTimeOf(base);
  return { wallMs, dot };
}

function buildChange({ term, read, next, replacesAll }: ChangeDraft, dot: Dot, wallMs: number): Sibling {
  const base = read === null ? undefined : chooseWinner(read.siblings);
  // The request id is the store's own id, so that no retry marker can ever abandon the version.
  const ordered = {
    dot,
    requestId: dot.writerId,
    ballot: { term, serial: dot.counter },
    inherited: base === undefined ? noWriteTimeAt(wallMs) : inheritWriteTime(base),
  };
  // A rewrite remembers the version that it repeats, so that the contexts of clients stay valid.
  if (next === "same") {
    assert(base !== undefined, "a lead rewrites a key that has no version");
    return { ...base, ...ordered, rewriteOf: originOf(base) };
  }
  const content = next === null ? { value: null, crc32c: 0 } : { ...next, crc32c: crc32c(next.value) };
  const isOverwrite = replacesAll || base === undefined || base.isOverwrite === true;
  return { ...buildVersion({ ...content, ...ordered }, wallMs, isOverwrite), ...ordered };
}
