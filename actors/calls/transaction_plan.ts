/**
 * Callers write a transaction as a list of checks and a list of writes, whereas a node runs one part for each key
 * (`../dynamo/transaction/transaction.ts`). The client and the HTTP port use this module to convert between the two.
 */

import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { PartChange } from "../dynamo/atomic/change_layout.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import {
  checkTransactionSize,
  type PartResult,
  type TransactionPart,
  type TransactionSuccess,
} from "../dynamo/transaction/transaction.ts";

/** Demands that a stored key is unchanged since `context`. An empty context demands that the key is absent. */
export interface PlannedCheck {
  readonly key: Uint8Array;
  readonly context: Uint8Array;
}

/** A change of a stored key. */
export interface PlannedChange {
  readonly key: Uint8Array;
  readonly change: PartChange;
}

/** What a committed transaction reports about one write. */
export interface WriteReport extends Pick<PartResult, "times"> {
  /** The context of the key after all of the transaction's writes. */
  readonly context: Uint8Array;
  /** The sum of an increment, as decimal text; otherwise null. */
  readonly answer: Uint8Array | null;
}

interface GrowingPart extends TransactionPart {
  readonly checks: Uint8Array[];
  readonly changes: PartChange[];
}

/** Where a check or a write has gone: the index of its part, and its index within that part. */
type Place = readonly [part: number, at: number];

export class TransactionPlan {
  readonly #parts: GrowingPart[] = [];
  readonly #partOfKey = new Map<string, number>();
  readonly #checks: Place[] = [];
  readonly #writes: Place[] = [];

  constructor(checks: Iterable<PlannedCheck>, writes: Iterable<PlannedChange>) {
    for (const { key, change } of writes) {
      const part = this.#findOrAddPart(key);
      const { changes } = this.#parts[part]!;
      this.#writes.push([part, changes.length]);
      changes.push(change);
    }
    for (const { key, context } of checks) {
      const part = this.#findOrAddPart(key);
      const { checks } = this.#parts[part]!;
      this.#checks.push([part, checks.length]);
      checks.push(context);
    }
  }

  /** One part for each key. The written keys come first. */
  get parts(): readonly TransactionPart[] {
    return this.#parts;
  }

  /** Returns why the transaction has too many keys, checks or writes, or null. */
  checkCounts(): Failure | null {
    const steps = this.#checks.length + this.#writes.length;
    if (steps <= LIMITS.transactionSteps) return checkTransactionSize(this.#parts.length, 0);
    const message = `the transaction has ${steps} checks and writes, the limit is ${LIMITS.transactionSteps}`;
    return { ok: false, code: "too-large", message, definite: true };
  }

  /** Returns the positions of the failed checks, in ascending order. */
  findFailedChecks({ parts }: TransactionSuccess): number[] {
    return this.#checks.flatMap(([part, at], position) =>
      parts[part]!.failedChecks.includes(at) ? [position] : []
    );
  }

  /** Returns one report for each write, in order; none if the transaction has not committed. */
  reportWrites({ isCommitted, parts }: TransactionSuccess): WriteReport[] {
    if (!isCommitted) return [];
    return this.#writes.map(([part, at]) => {
      const { context, answers, times } = parts[part]!;
      return { context, answer: answers[at] ?? null, ...(times && { times }) };
    });
  }

  #findOrAddPart(key: Uint8Array): number {
    const name = decodeLatin1(key);
    const found = this.#partOfKey.get(name);
    if (found !== undefined) return found;
    this.#partOfKey.set(name, this.#parts.length);
    this.#parts.push({ key, checks: [], changes: [] });
    return this.#parts.length - 1;
  }
}
