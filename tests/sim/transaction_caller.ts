/**
 * Makes the transactions of one client. The history records a transaction as one atomic call for each of its keys, all
 * with the same start and end. A checked write is a `compareAndSet`, an unchecked one is a `SET` or a `delete`, and a
 * check alone is a `get`. So the checkers of single keys judge transactions without knowing them.
 */

import { DenamoError } from "../../net/client/errors.ts";
import type { GetResult } from "../../net/client/results.ts";
import type { TransactionScope } from "../../net/client/transaction.ts";
import { asPlainCall, type AtomicCaller, textsOf } from "./atomic_caller.ts";
import { type AtomicVerb, type ClientOperation, type History, WRITTEN } from "./checkers/history.ts";
import { typeOf, uniqueValue } from "./plans/key_types.ts";
import type { PlannedPart } from "./plans/plan.ts";
import { REDIS_TIMEOUT_MS } from "./redis_strings.ts";

/** What a transaction does to one key, which is given by its name. */
export type NamedPart = Omit<PlannedPart, "key"> & { readonly key: string };

interface TransactionOptions {
  readonly isFinal?: boolean;
  /** Aborts a commit. */
  readonly signal?: AbortSignal;
}

/** A tally gets no more increments than this, so that its sum stays an exact JavaScript number. */
const MAX_INCREMENTS = 52;
const timeoutMs = REDIS_TIMEOUT_MS;

export class TransactionCaller {
  /** @param atomic has the client, and remembers in which state the client has last seen each key */
  constructor(readonly atomic: AtomicCaller) {}

  /** Commits the parts, or reads their keys at one instant if none checks or writes. Returns the first part's call. */
  async call(parts: readonly NamedPart[], options: TransactionOptions = {}): Promise<ClientOperation> {
    const { history } = this.atomic;
    const transaction = history.operations.length;
    const usable = parts.map((part) => usablePart(part, history));
    const calls = usable.map((part) => this.#begin(part, transaction, options));
    try {
      if (usable.some(({ isChecked, write }) => isChecked || write)) await this.#commit(calls, options);
      else await this.#read(calls);
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      for (const call of calls) history.fail(call, error);
    }
    return calls[0]!;
  }

  /**
   * Runs a function that reads the checked keys, and then writes. Each run that gets past its reads is recorded as a
   * transaction, which has failed if the function runs again.
   */
  async transact(parts: readonly NamedPart[], { signal }: TransactionOptions): Promise<ClientOperation> {
    const { name, client, history } = this.atomic;
    const usual = { client: name, kind: "atomic", verb: "get", timeoutMs, quorum: 1 } as const;
    const beginReads = () =>
      parts.filter(({ isChecked }) => isChecked).map(({ key }) => history.begin({ ...usual, key }));
    let calls: readonly ClientOperation[] = [];
    let hasFailed = false;
    const body = async (scope: TransactionScope) => {
      for (const call of calls) history.fail(call, { definite: true, message: "the function runs again" });
      calls = beginReads();
      const results = await scope.getMany(calls.map(({ key }) => key));
      if (hasFailed) return; // the timeout or the signal has ended the call just before these results
      this.#recordReads(calls, results);
      const transaction = history.operations.length;
      calls = parts.map((part) => this.#begin(part, transaction, {}));
      for (const call of calls) write(scope, call);
    };
    try {
      await client.transact(body, { timeoutMs, ...(signal && { signal }) });
      for (const call of calls) history.succeed(call, replyOf(call));
    } catch (error) {
      if (!(error instanceof DenamoError)) throw error;
      hasFailed = true;
      if (calls.length === 0) calls = [history.begin({ ...usual, key: parts[0]!.key })];
      for (const call of calls) history.fail(call, error);
    }
    return calls[0]!;
  }

  #begin(part: NamedPart, transaction: number, { isFinal = false }: TransactionOptions): ClientOperation {
    const { name: client, history } = this.atomic;
    const { key, isChecked, ttlMs } = part;
    const seen = this.atomic.lastSeen(key);
    const verb = verbOf(part);
    const value = valueOf(part, history);
    return history.begin({
      ...{ client, kind: "atomic", verb, key, value, timeoutMs, isFinal, quorum: 1, transaction },
      ...(ttlMs !== undefined && { ttlMs }),
      ...(isChecked && { context: seen?.id ?? null, expected: seen?.expected ?? [null] }),
      ...(typeOf(key) === "shared" && asPlainCall(verb, value)),
    });
  }

  async #read(calls: readonly ClientOperation[]): Promise<void> {
    const keys = calls.map(({ key }) => key);
    this.#recordReads(calls, await this.atomic.client.getMany(keys, { linearizable: true, timeoutMs }));
  }

  #recordReads(calls: readonly ClientOperation[], results: readonly GetResult[]): void {
    for (const [at, call] of calls.entries()) {
      this.atomic.remember(call.key, call.id, results[at]!);
      this.atomic.history.succeed(call, textsOf(call.key, results[at]!));
    }
  }

  async #commit(calls: readonly ClientOperation[], { signal }: TransactionOptions): Promise<void> {
    const { client, history } = this.atomic;
    const operation = client.atomic();
    const checked = calls.filter(({ expected }) => expected !== undefined);
    for (const { key } of checked) {
      operation.check({ key, context: this.atomic.lastSeen(key)?.context ?? null });
    }
    for (const call of calls) {
      if (call.verb === "increment") operation.increment(call.key, Number(call.value));
      else write(operation, call);
    }
    const { isCommitted, failedChecks } = await operation.commit({ timeoutMs, ...(signal && { signal }) });
    for (const at of failedChecks) checked[at]!.hasFailedCheck = true;
    for (const call of calls) {
      if (isCommitted) history.succeed(call, replyOf(call));
      else history.fail(call, { definite: true, message: "a check has failed" });
    }
  }
}

/** Returns the part, or only a check of its key if it would increment a tally that is full. */
export function usablePart(part: NamedPart, history: History): NamedPart {
  const isExhausted = part.write === "increment" && countIncrements(part.key, history) >= MAX_INCREMENTS;
  return isExhausted ? { key: part.key, isChecked: true } : part;
}

/** Returns the unique value or amount that a part writes if it is the next call of the history; null for none. */
export function valueOf({ key, write }: NamedPart, history: History): string | null {
  if (write === "increment") return `${2 ** countIncrements(key, history)}`;
  return write === "set" ? uniqueValue(key, history.operations.length) : null;
}

function countIncrements(key: string, { operations }: History): number {
  return operations.filter((call) => call.key === key && call.verb === "increment").length;
}

/** Adds the set or the delete that a call records, if any, to a transaction. */
function write(
  to: Pick<TransactionScope, "set" | "delete">,
  { key, verb, value, ttlMs }: ClientOperation,
): void {
  if (verb === "get") return;
  if (value === null) to.delete(key);
  else to.set(key, value, { contentType: null, ...(typeof ttlMs === "number" && { ttlMs }) });
}

function verbOf({ isChecked, write }: NamedPart): AtomicVerb {
  if (write === undefined) return "get";
  if (write === "increment") return write;
  return isChecked ? "compareAndSet" : write === "set" ? "SET" : "delete";
}

/** Returns the reply that the single call would have got, for a part of a transaction that has committed. */
function replyOf({ kind, verb, expected = [] }: ClientOperation): string[] {
  if (verb === "get") return expected.filter((value) => value !== null);
  if (kind !== "atomic") return [];
  return verb === "compareAndSet" ? [WRITTEN] : verb === "SET" ? ["OK"] : [];
}
