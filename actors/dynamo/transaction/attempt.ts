/** One attempt of a transaction, from its prepares to its commit. `transaction.ts` explains the steps. */

import { LIMITS } from "../../../storage/util/limits.ts";
import type { ChangeSuccess } from "../atomic/batch.ts";
import type { AtomicOutcome, Procedure } from "../atomic/leader.ts";
import { decodeReport, type PartReport } from "../atomic/part.ts";
import type { TransactionAttempt } from "../object/intent.ts";
import type { Failure } from "../quorum/failure.ts";
import { commitAttempt, dropIntent, finishAttempt } from "./ending.ts";
import { forEachKey } from "./fan_out.ts";
import { aboutKey } from "./key_failure.ts";
import type { TransactionHost, TransactionPart } from "./transaction.ts";

export type AttemptEnd =
  /** The attempt has committed, or has found that a check fails. There is one outcome for each part. */
  | { readonly kind: "answered"; readonly outcomes: readonly ChangeSuccess[] }
  /** A key that was only read has changed before the validation. */
  | { readonly kind: "read-changed" }
  /** A waiter has aborted the attempt, or a value has expired during it. */
  | { readonly kind: "aborted" }
  /** The attempt has had no effect. */
  | { readonly kind: "failed"; readonly failure: Failure }
  /** The commit was sent, but the ledger has not answered in time. */
  | { readonly kind: "in-doubt"; readonly failure: Failure };

/** What the first round has found out about one key. */
export interface KeyFinding {
  readonly outcome: ChangeSuccess;
  readonly report: PartReport;
}

/** A commit that was sent just before the deadline may take this much longer, so that it need not end in doubt. */
export const COMMIT_GRACE_MS = 200;

const ABORTED: AttemptEnd = { kind: "aborted" };
const READ_CHANGED: AttemptEnd = { kind: "read-changed" };
const IN_DOUBT: AttemptEnd = {
  kind: "in-doubt",
  failure: {
    ok: false,
    code: "timeout",
    message: "the transaction's ledger did not confirm the commit in time",
    definite: false,
  },
};

export class Attempt {
  readonly #findings: KeyFinding[] = [];
  /** The keys that have an intent of this attempt, or may have one. */
  readonly #held: Uint8Array[] = [];
  readonly #mayWrite: boolean;
  readonly #logMark: number;
  /** Whether an intent was counted as soon as it was in the log of the only node, and before it was synced. */
  #reliesOnLog = false;
  #isAbandoned = false;
  /** The size of the values that were read. */
  #readBytes = 0;

  /** @param holdMs for how long leaders should delay younger writes of the keys that are read; 0 for not at all */
  constructor(
    readonly host: TransactionHost,
    readonly parts: readonly TransactionPart[],
    readonly id: TransactionAttempt,
    readonly holdMs: number,
  ) {
    this.#mayWrite = parts.some(({ changes }) => changes.length > 0);
    this.#logMark = host.logMark();
  }

  *run(): Procedure<AttemptEnd> {
    const { host } = this;
    const unprepared = yield* this.prepare();
    const hasFailedCheck = this.#findings.some(({ report }) => report.failedChecks.length > 0);
    if (unprepared !== null || hasFailedCheck) this.#abandon();
    const obstacle = unprepared ?? (yield* this.validate());
    if (this.#isAbandoned) return obstacle ?? this.#answer();
    const mayCommit = host.now() < host.deadline && host.reachesMajority(this.id.ledger);
    if (obstacle === null && this.#mayWrite && mayCommit) return yield* this.#commit();
    this.#abandon();
    return obstacle ?? (this.#mayWrite ? ABORTED : this.#answer());
  }

  /** Step 1. Returns null if every key has been prepared or read. */
  *prepare(): Procedure<AttemptEnd | null> {
    const obstacle = yield* forEachKey(this.host, this.parts, (part, at) => this.#begin(part, at));
    if (obstacle !== null) return obstacle;
    if (this.#readBytes > Math.min(this.host.maxBytes, LIMITS.transactionBytes)) {
      return failed(tooLargeToRead(this.#readBytes));
    }
    return isOneInstant(this.#findings) ? null : ABORTED;
  }

  /** Step 2. Returns null if every key that no intent protects is as the first round has found it. */
  *validate(): Procedure<AttemptEnd | null> {
    const unheld = [...this.parts.keys()].filter((at) =>
      needsValidation(this.parts[at]!, this.#findings[at]!, this.#isAbandoned)
    );
    let hasChanged = false;
    // A changed key does not end the round, because the other keys' holds must be released.
    const obstacle = yield* forEachKey(this.host, unheld, (at) => this.#reread(at, () => hasChanged = true));
    return obstacle ?? (hasChanged ? READ_CHANGED : null);
  }

  *#begin(part: TransactionPart, at: number): Procedure<AttemptEnd | null> {
    const { key, checks, changes, showsValues = false } = part;
    const read = { kind: "part", checks, changes, showsValues, ...this.#asReader(this.holdMs) } as const;
    const outcome = yield* changes.length > 0 ? this.#prepareKey(part) : this.host.read(key, read);
    if (!outcome.ok) return failed(aboutKey(outcome, key));
    this.#readBytes += outcome.values.reduce((sum, { value }) => sum + value.length, 0);
    // Above the limit, the round continues only to learn how much memory the values need.
    const kept = this.#readBytes > this.host.maxBytes ? { ...outcome, values: [] } : outcome;
    this.#findings[at] = { outcome: kept, report: decodeReport(outcome.answer) };
    return this.#readBytes > LIMITS.transactionBytes ? failed(tooLargeToRead(this.#readBytes)) : null;
  }

  /** Returns the outcome of a key's prepare. On the only node, that is known before the intent is synced. */
  *#prepareKey({ key, checks, changes }: TransactionPart): Procedure<AtomicOutcome> {
    const { host } = this;
    const prepare = { kind: "part", checks, changes, showsValues: false, attempt: this.id } as const;
    let first: AtomicOutcome | undefined;
    let wake = () => {};
    const onOutcome = (outcome: AtomicOutcome) => {
      if (first !== undefined) return;
      first = outcome;
      const mayHaveIntent = outcome.ok ? outcome.isWritten : !outcome.definite;
      if (mayHaveIntent) this.#noteIntent(key);
      wake();
    };
    const onLogged = (outcome: ChangeSuccess) => {
      this.#reliesOnLog = true;
      onOutcome(outcome);
    };
    host.spawn(function* () {
      onOutcome(yield* host.change(key, prepare, onLogged));
    }());
    while (first === undefined) yield* host.wait((resume) => wake = resume, Infinity);
    return first;
  }

  #noteIntent(key: Uint8Array): void {
    if (this.#isAbandoned) this.host.spawn(dropIntent(this.host, this.id, key));
    else this.#held.push(key);
  }

  *#reread(at: number, onChanged: () => void): Procedure<AttemptEnd | null> {
    const { key, showsValues } = this.parts[at]!;
    // Plain writes ignore holds. So that they cannot starve a pure read, it takes their newer value.
    const takesPlainValue = this.holdMs > 0 && showsValues === true && this.#isPureRead();
    const part = { kind: "part", checks: [], changes: [], showsValues: takesPlainValue } as const;
    const outcome = yield* this.host.read(key, { ...part, ...this.#asReader(0) });
    if (!outcome.ok) return failed(outcome);
    const report = decodeReport(outcome.answer);
    if (isUnchanged(this.#findings[at]!.report, report)) return null;
    if (takesPlainValue && report.isPlain) this.#findings[at] = { outcome, report };
    else onChanged();
    return null;
  }

  #isPureRead(): boolean {
    return !this.#mayWrite && this.parts.every(({ checks }) => checks.length === 0);
  }

  /**
   * Returns the fields by which a read takes part in conflicts. An attempt that has neither intents nor holds can be in
   * no deadlock, so it names no age, and aborts nobody.
   */
  #asReader(holdMs: number): { attempt?: TransactionAttempt; holdMs?: number } {
    if (this.holdMs > 0) return { attempt: this.id, holdMs };
    return this.#mayWrite ? { attempt: this.id } : {};
  }

  /** Steps 3 and 4. They continue after the caller has left. */
  *#commit(): Procedure<AttemptEnd> {
    const { host, id } = this;
    const [held, answered] = [this.#held, this.#answer()];
    const mayHaveLostIntents = () => this.#reliesOnLog && host.logMark() !== this.#logMark;
    let end: AttemptEnd | undefined;
    let wake = () => {};
    host.spawn(function* () {
      const fate = yield* commitAttempt(host, id, mayHaveLostIntents);
      if (typeof fate === "string") end = fate === "committed" ? answered : ABORTED;
      else end = failed(fate);
      wake();
      yield* finishAttempt(host, id, held, fate === "committed");
    }());
    if (end === undefined) yield* host.wait((resume) => wake = resume, host.deadline + COMMIT_GRACE_MS);
    return end ?? IN_DOUBT;
  }

  /** Ends an attempt that has sent no commit. Prepares that are still in flight are dropped when they return. */
  #abandon(): void {
    const { host, id } = this;
    this.#isAbandoned = true;
    if (this.#mayWrite) host.spawn(finishAttempt(host, id, this.#held, false));
    else host.run.end(id);
  }

  #answer(): AttemptEnd {
    return { kind: "answered", outcomes: this.#findings.map(({ outcome }) => outcome) };
  }
}

/**
 * Whether the second round must read the key. An intent keeps its key unchanged, but only the commit proves that nobody
 * has aborted the attempt. So if a check has failed, the keys whose checks have passed are validated like reads. A key
 * whose checks have failed for good needs no second look.
 */
export function needsValidation(
  { checks, changes }: TransactionPart,
  { report }: KeyFinding,
  hasFailedCheck: boolean,
): boolean {
  if (changes.length === 0) return true;
  return hasFailedCheck && checks.length > 0 && !report.hasFailedForGood;
}

export function isUnchanged(first: PartReport, second: PartReport): boolean {
  return first.state !== "" && first.state === second.state;
}

/** Whether all values that the attempt has used were still alive when its last key was prepared or read. */
export function isOneInstant(findings: readonly KeyFinding[]): boolean {
  const lastMs = findings.reduce((latest, { outcome }) => Math.max(latest, outcome.nowMs ?? 0), 0);
  return findings.every(({ report }) => (report.expiresMs ?? Infinity) > lastMs);
}

/** An attempt without a commit has no effect, so its failure is definite, even if a prepare is in doubt. */
function failed({ code, message, answered, needed, neededBytes }: Failure): AttemptEnd {
  const failure: Failure = {
    ok: false,
    code,
    message,
    definite: true,
    ...(answered !== undefined && needed !== undefined && { answered, needed }),
    ...(neededBytes !== undefined && { neededBytes }),
  };
  return { kind: "failed", failure };
}

function tooLargeToRead(sizeBytes: number): Failure {
  const message = `the values that the transaction reads have more than ${LIMITS.transactionBytes} bytes`;
  if (sizeBytes > LIMITS.transactionBytes) return { ok: false, code: "too-large", message, definite: true };
  const neededBytes = sizeBytes + (sizeBytes >> 4);
  return {
    ok: false,
    code: "overloaded",
    message: "the values need more memory",
    definite: true,
    neededBytes,
  };
}
