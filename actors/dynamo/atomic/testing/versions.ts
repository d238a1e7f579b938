/** Short ways to make plain writes and atomic changes, for tests. Each version is later than the one before. */

import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { crc32c } from "../../../../storage/util/crc32c.ts";
import { assert } from "../../../../storage/util/testing/assert.ts";
import type { TransactionAttempt } from "../../object/intent.ts";
import { createVersion, type StoredObject, type Write } from "../../object/object.ts";
import type { Dot } from "../../object/version_vector.ts";
import { chooseWinner, findLastChange, type Term } from "../../object/winner.ts";
import { type ChangeDraft, createChange } from "../draft.ts";

let versions = 0;

/** The dot of a store that has written nothing before. Its counter is higher than all earlier ones. */
export function newDot(): Dot {
  return { writerId: `ff${`${++versions}`.padStart(30, "0")}`, counter: versions };
}

/** The term with this number. */
export function termNumber(number: number, writerId = "ff".repeat(16)): Term {
  return number.toString(16).padStart(16, "0") + writerId;
}

/** The attempt with this number, of one coordinator's run. */
export function attemptNumber(number: number): TransactionAttempt {
  return { coordinator: "c".repeat(32), ledger: 0, run: "a".repeat(16), number, beganUs: number };
}

/** A store that holds `read` creates a plain version that replaces it. A text of null is a delete. */
export function put(read: StoredObject | null, text: string | null, over: Partial<Write> = {}): StoredObject {
  const dot = newDot();
  const value = text === null ? null : encodeUtf8(text);
  const outcome = createVersion(read, {
    ...{ context: read?.vector ?? [], dot, wallMs: dot.counter, requestId: `00${dot.writerId.slice(2)}` },
    ...{ value, crc32c: value === null ? 0 : crc32c(value) },
    ...over,
  });
  assert(outcome.ok);
  return outcome.object;
}

/** Like {@link put}, but the write is a `set` or `delete` of all values. */
export function set(read: StoredObject | null, text: string | null, over: Partial<Write> = {}): StoredObject {
  return put(read, text, { afterMs: 0, ...over });
}

/** A leader reads the key after its values have expired, and writes the tombstone. */
export function expire(read: StoredObject): StoredObject {
  const term = findLastChange(read.siblings)?.ballot?.term ?? termNumber(1);
  return change(read, null, { next: "same", term, nowMs: Number.MAX_SAFE_INTEGER });
}

/**
 * What a test may choose of a change. `held` is the object in the leader's store; default: the object that was read.
 */
export interface TestChange extends Partial<ChangeDraft> {
  readonly held?: StoredObject | null;
  readonly expiresMs?: number | undefined;
  readonly wallMs?: number;
}

/** Makes a {@link change} blind, like a Redis SET. */
export const BLIND = { replacesAll: true, isBlind: true } as const;

/** A leader that has read `read` changes its winner to a text, or deletes it. */
export function change(read: StoredObject | null, text: string | null, over: TestChange = {}): StoredObject {
  const dot = newDot();
  const { held = read, expiresMs, wallMs = dot.counter, ...draft } = over;
  const next = text === null
    ? null
    : { value: encodeUtf8(text), ...(expiresMs !== undefined && { expiresMs }) };
  const usual = { term: termNumber(1), read, next, replacesAll: false, nowMs: 0 };
  const outcome = createChange(held, { ...usual, ...draft }, dot, wallMs);
  assert(outcome.ok);
  return outcome.object;
}

/** A leader writes the winner of `read` again, under the term with this number. */
export function rewrite(read: StoredObject, number: number): StoredObject {
  return change(read, null, { next: "same", term: termNumber(number) });
}

/** The values as sorted texts. A tombstone is `-`. */
export function textsOf(
  values: readonly { readonly value: Uint8Array; readonly tombstone?: boolean }[],
): string[] {
  return values.map(({ value, tombstone }) => tombstone ? "-" : decodeUtf8(value)).sort();
}

/** The text of the sibling that wins. A tombstone is `-`. */
export function winnerOf({ siblings }: StoredObject): string {
  return textsOf([chooseWinner(siblings)!])[0]!;
}
