/**
 * Applies all waiting changes of one key, one after the other, to the value that was read from a majority. However many
 * changes write, the batch creates one version. So a hot key pays for one read, one write and one sync per batch.
 */

import { assert } from "../../../storage/util/assert.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { KeyValue } from "../object/key_value.ts";
import { type Shown, shownValues, winningValue } from "../object/conflicts.ts";
import { type CausalContext, decodeSeen, encodeContext } from "../object/context.ts";
import {
  hasSeen,
  NOTHING,
  originOf,
  type Sibling,
  type SiblingValue,
  type StoredObject,
} from "../object/object.ts";
import { clientKeyOf } from "../object/stored_key.ts";
import { compareDots, covers, type Dot, EMPTY_VECTOR } from "../object/version_vector.ts";
import { chooseWinner, isHidden } from "../object/winner.ts";
import type { Failure } from "../quorum/failure.ts";
import {
  type AtomicChange,
  type ChangeEffect,
  type DataTypes,
  decideEffect,
  ImpossibleChange,
  isBlind,
  isReadOnly,
  liveAt,
} from "./change.ts";
import { type ChangeDraft, intentDotAfter, type IntentDraft, NO_VERSION } from "./draft.ts";
import { encodeReport, isPrepare, nameState, type PartFindings, type Prepare } from "./part.ts";

/**
 * The answer to an atomic change. `values` is empty, except for a read and for a compare-and-set that did not match.
 */
export interface ChangeSuccess extends Shown {
  /** Distinguishes a success from a failure. */
  readonly ok: true;
  /** Whether the change has written. False if its condition did not hold. */
  readonly isWritten: boolean;
  /** The replies for `commands`, the sum for `increment`, the report of a part, a ledger's verdict, otherwise null. */
  readonly answer: Uint8Array | null;
  /** The write time that readers will see as the new value's `writtenMs`. Absent if the change wrote no value. */
  readonly writtenMs?: number;
  /** The causal context: the versions that the caller has seen, for use in its next write or compare-and-set. */
  readonly context: Uint8Array;
  /**
   * The cluster's time when the key was read, in milliseconds since the Unix epoch; null if the leader did not know it.
   */
  readonly nowMs: number | null;
}

/** Assigning the optional fields is much faster than spreading them. */
type NewSuccess = { -readonly [Field in keyof ChangeSuccess]: ChangeSuccess[Field] };

/** The key of a batch, and what is needed to encode and decode its causal contexts. */
export interface BatchKey {
  readonly key: Uint8Array;
  readonly clusterId: string;
  readonly types: DataTypes;
  /**
   * Reports an unexpected exception from a change, and returns the error to answer that change with. Without this
   * callback, the whole batch throws.
   */
  onBug?(error: unknown): ImpossibleChange;
}

/** A version that the leader's store has created, and the object that holds it. */
export interface CreatedChange {
  readonly object: StoredObject;
  readonly dot: Dot;
}

/** The state of the key after one change of the batch. */
interface BatchState {
  readonly current: KeyValue | null;
  /** The values of the siblings other than the winner. */
  readonly others: readonly SiblingValue[];
  /** How many changes of the batch have written so far. */
  readonly writes: number;
}

/**
 * A batch stops accepting changes once its new values and answers reach this total size. This bounds its memory,
 * because each change copies the whole value and the batch keeps every copy until it has answered.
 */
const BATCH_BYTES = 2 * LIMITS.valueBytes;

export class ChangeBatch {
  /** The intent that the batch must store. It comes from the last change that the batch has applied. */
  intent: IntentDraft | undefined;
  readonly #read: StoredObject;
  readonly #shown: Shown;
  /** For each change: its effect or why it is impossible, and the key afterwards. */
  readonly #applied: (readonly [ChangeEffect | ImpossibleChange, BatchState])[] = [];
  #state: BatchState;
  #replacesAll = false;
  /** Whether a blind change has written. The changes after it build on its value, and not on the read. */
  #isBlind = false;
  #writtenBytes = 0;
  #work = 0;

  /** @param nowMs the cluster's time when the read began; null if it is unknown, and nothing can expire */
  constructor(
    readonly of: BatchKey,
    read: StoredObject | null,
    readonly nowMs: number | null,
    readonly changes: readonly AtomicChange[],
  ) {
    this.#read = read ?? NOTHING;
    this.#shown = shownValues(this.#read, () => nowMs);
    const current = winningValue(this.#shown);
    this.#state = { current, others: this.#shown.values.filter((value) => value !== current), writes: 0 };
    for (const change of changes) {
      if (this.#writtenBytes >= BATCH_BYTES || this.#work >= LIMITS.sliceWork || this.intent) break;
      this.#applied.push([this.#apply(change), this.#state]);
    }
  }

  /** How many of the changes the batch has applied, counting from the first. The rest need another batch. */
  get size(): number {
    return this.#applied.length;
  }

  /** Whether any change has written. */
  get hasWrites(): boolean {
    return this.#state.writes > 0;
  }

  /** The content of the version that the batch must create; null if no change has written. */
  get write(): Pick<ChangeDraft, "next" | "replacesAll" | "isBlind"> | null {
    const { current, writes } = this.#state;
    return writes === 0 ? null : { next: current, replacesAll: this.#replacesAll, isBlind: this.#isBlind };
  }

  /** Whether the version of the batch replaces all values of the key. False if no change has written. */
  overwrites(): boolean {
    return this.#replacesAll;
  }

  /** Whether the change at `index` has written the value, a delete or an intent, and so needs the batch's version. */
  hasWritten(index: number): boolean {
    if (this.#isIntentAt(index)) return true;
    const [effect] = this.#applied[index]!;
    return !(effect instanceof ImpossibleChange) && effect.next !== undefined;
  }

  /**
   * Whether the change at `index` is a write that has run, or whose arithmetic has failed. Even if it writes nothing,
   * it must settle the key: ensure that no earlier failed change can still take effect (`leader.ts`).
   */
  settles(index: number): boolean {
    const [change, [effect]] = [this.changes[index]!, this.#applied[index]!];
    if (effect instanceof ImpossibleChange) {
      return effect.code === "not-a-number" || effect.code === "overflow";
    }
    return !isReadOnly(change) && change.kind !== "finish";
  }

  #isIntentAt(index: number): boolean {
    return this.intent !== undefined && index === this.size - 1;
  }

  #apply(change: AtomicChange): ChangeEffect | ImpossibleChange {
    const effect = this.#decide(change);
    if (effect instanceof ImpossibleChange) {
      this.#writtenBytes += effect.neededBytes ?? 0;
      return effect;
    }
    this.#writtenBytes += effect.answer?.length ?? 0;
    if (isPrepare(change) && effect.findings!.failedChecks.length === 0) return this.#prepare(change, effect);
    const { next, replacesAll = false } = effect;
    if (next === undefined) return effect;
    this.#replacesAll ||= replacesAll;
    this.#isBlind ||= replacesAll && (effect.isBlind ?? isBlind(change, this.of.types));
    this.#writtenBytes += next?.value.length ?? 0;
    this.#state = {
      current: liveAt(next, this.nowMs),
      others: replacesAll ? [] : this.#state.others,
      writes: this.#state.writes + 1,
    };
    return effect;
  }

  #prepare(
    { attempt, maxKeptBytes = Infinity }: Prepare,
    effect: ChangeEffect,
  ): ChangeEffect | ImpossibleChange {
    const { current, others } = this.#state;
    const keptBytes = others.reduce((sum, { value }) => sum + value.length, current?.value.length ?? 0);
    if (keptBytes > maxKeptBytes) {
      return new ImpossibleChange("too-large", "the old value is large", keptBytes);
    }
    const { next = "same", replacesAll = false, isBlind = false } = effect;
    this.intent = { attempt, next, replacesAll, isBlind };
    return { ...effect, isWritten: true, findings: { ...effect.findings!, keptBytes } };
  }

  #decide(change: AtomicChange): ChangeEffect | ImpossibleChange {
    const { current, others, writes } = this.#state;
    try {
      return decideEffect(change, {
        name: clientKeyOf(this.of.key),
        current,
        hasSiblings: others.length > 0,
        nowMs: this.nowMs,
        types: this.of.types,
        onWork: (units) => this.#work += units,
        matches: (context) => this.#matches(this.#decode(context)),
        expectsAbsence: (context) => this.#decode(context).isAbsent === true,
        isUnwritten: (context) => hasSeenAll(this.#decode(context), this.#read) && writes === 0,
      });
    } catch (error) {
      if (error instanceof ImpossibleChange) return error;
      if (this.of.onBug === undefined) throw error;
      return this.of.onBug(error);
    }
  }

  #decode(context: Uint8Array): CausalContext {
    const seen = decodeSeen(context, this.of.key, this.of.clusterId);
    if (seen !== null) return seen;
    throw new ImpossibleChange("bad-context", "the context is damaged, or belongs to another key or cluster");
  }

  #matches(seen: CausalContext): boolean {
    const { current, others, writes } = this.#state;
    if (seen.isAbsent) return current === null && others.length === 0;
    return (current !== null || others.length > 0) && writes === 0 && hasSeenAll(seen, this.#read);
  }

  /** The answer to the change at `index`. `created` is the version of the batch; null if no change has written. */
  outcome(index: number, created: CreatedChange | null): ChangeSuccess | Failure {
    const [effect, state] = this.#applied[index]!;
    if (effect instanceof ImpossibleChange) {
      const { code, message, neededBytes } = effect;
      return { ok: false, code, message, definite: true, ...(neededBytes !== undefined && { neededBytes }) };
    }
    assert(state.writes === 0 || created !== null, "a change is answered, but its version does not exist");
    const { answer, findings, showsValues = false } = effect;
    const { key, clusterId } = this.of;
    const isIntent = this.#isIntentAt(index);
    const seen = isIntent && effect.next !== undefined
      ? this.#seenAfterCommit(state, created!)
      : this.#seenAt(state, showsValues, created);
    const success: NewSuccess = {
      ok: true,
      values: [],
      isWritten: effect.isWritten ?? effect.next !== undefined,
      answer: findings ? this.#report(findings, state, created) : answer,
      context: encodeContext(seen, key, clusterId),
      nowMs: this.nowMs,
    };
    if (effect.next) success.writtenMs = (isIntent ? intentOf(created!) : versionOf(created!)).wallMs;
    return showsValues ? Object.assign(success, this.#show(state, created)) : success;
  }

  /** Returns the answer to a part. A state between two writes of the batch has no version, and so no name. */
  #report(
    { failedChecks, hasFailedForGood, answers, expiresMs, keptBytes }: PartFindings,
    { current, writes }: BatchState,
    created: CreatedChange | null,
  ): Uint8Array {
    const exists = current !== null;
    const encode = (state: string, isPlain: boolean) =>
      encodeReport({ failedChecks, hasFailedForGood, answers, expiresMs, keptBytes, state, exists, isPlain });
    if (writes > 0) return encode(writes < this.#state.writes ? "" : nameState(created!.dot, exists), false);
    const winner = chooseWinner(this.#read.siblings);
    const isPlain = winner !== undefined && winner.ballot === undefined;
    return encode(nameState(winner ? originOf(winner) : NO_VERSION, exists), isPlain);
  }

  /**
   * Returns the context that the caller of a prepare gets if its transaction commits. The finish repeats the intent as
   * a rewrite, so a context that covers the intent matches the committed value.
   */
  #seenAfterCommit({ others }: BatchState, { object, dot }: CreatedChange): CausalContext {
    const { next, replacesAll } = this.intent!;
    const vector = replacesAll || others.length === 0 ? this.#read.vector : EMPTY_VECTOR;
    const isAbsent = next !== "same" && liveAt(next, this.nowMs) === null;
    const own = intentDotAfter(dot);
    const isOwn = (sibling: Sibling) =>
      compareDots(sibling.dot, dot) === 0 || compareDots(sibling.dot, own) === 0;
    const hasUnseen = object.siblings.some((sibling) => !isOwn(sibling) && !covers(vector, sibling.dot));
    return hasUnseen ? { vector, own, isAbsent } : { vector: object.vector, isAbsent };
  }

  #show({ current, others, writes }: BatchState, created: CreatedChange | null): Shown {
    if (writes === 0) return this.#shown;
    if (current === null) {
      return others.length === 0 ? { values: [] } : { values: others, isDeleted: true };
    }
    const version = versionOf(created!);
    const checksum = current.value === version.value ? version.crc32c : crc32c(current.value);
    return { values: [{ ...current, crc32c: checksum, writtenMs: version.wallMs }, ...others] };
  }

  /**
   * Returns the causal context for one change's caller. The caller has not seen siblings that were not returned to it,
   * nor the results of later changes in the batch. Its context must not cover those, or its next write would destroy
   * them.
   */
  #seenAt(
    { current, others, writes }: BatchState,
    showsValues: boolean,
    created: CreatedChange | null,
  ): CausalContext {
    const hasSeenOthers = showsValues || others.length === 0;
    const vector = hasSeenOthers ? this.#read.vector : EMPTY_VECTOR;
    const isAbsent = current === null && (others.length === 0 || !showsValues);
    // If the winner is a rewrite (a copy of an earlier version under a new ballot), add the original's dot to the
    // context. Garbage collection may have removed that dot from the vector, and the next rewrite will refer only to
    // the original.
    const own = writes === 0 && !isAbsent && hasSeenOthers && chooseWinner(this.#read.siblings)?.rewriteOf;
    if (own && !covers(vector, own)) return { vector, own, isAbsent };
    if (writes === 0 || writes < this.#state.writes) return { vector, isAbsent };
    const { object, dot } = created!;
    const hasUnseen = object.siblings.some((sibling) =>
      compareDots(sibling.dot, dot) !== 0 && !covers(vector, sibling.dot)
    );
    return hasUnseen ? { vector, own: dot, isAbsent } : { vector: object.vector, isAbsent };
  }
}

function versionOf({ object, dot }: CreatedChange): Sibling {
  return object.siblings.find((sibling) => compareDots(sibling.dot, dot) === 0)!;
}

/** The finish of an intent keeps its write time. */
function intentOf({ object, dot }: CreatedChange): Sibling {
  return versionOf({ object, dot: intentDotAfter(dot) });
}

/**
 * Whether a client has seen every version of an object, ignoring hidden siblings and rewrites of an absent key. If its
 * context names one specific version, that version must still be the winner (`seenByReader` explains why).
 */
export function hasSeenAll(seen: CausalContext, { siblings }: StoredObject): boolean {
  const winner = chooseWinner(siblings);
  if (seen.own && winner && compareDots(seen.own, originOf(winner)) !== 0) return false;
  return siblings.every((sibling) =>
    hasSeen(seen, sibling) || isHidden(sibling, siblings) || compareDots(originOf(sibling), NO_VERSION) === 0
  );
}
