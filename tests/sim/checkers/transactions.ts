/**
 * Turns the calls of a history into transactions, for `serializable.ts`. The history records a transaction as one call
 * for each of its keys, so that the checkers of single keys see it, too. This file joins those calls again. A single
 * atomic call becomes a transaction of one key.
 */

import { typeOf } from "../plans/key_types.ts";
import { type ClientOperation, describe, WRITTEN } from "./history.ts";

/** What a transaction has read and written on `account` and `tally` keys. Null stands for an absent key. */
export interface TransactionFacts {
  /** The recorded calls. Empty for the initial state, and for the expiry of a value. */
  readonly calls: readonly ClientOperation[];
  readonly startMs: number;
  /** The transaction has taken effect by this time. Infinity if it need not have happened at all. */
  readonly endMs: number;
  readonly reads: ReadonlyMap<string, string | null>;
  readonly writes: ReadonlyMap<string, string | null>;
  /** The sums that it has read from tallies. */
  readonly sums: ReadonlyMap<string, bigint>;
  /** The powers of two that it adds to tallies. */
  readonly amounts: ReadonlyMap<string, bigint>;
  /** For the expiry of a value: the transaction that has written the value. */
  readonly expiryOf?: TransactionFacts;
}

const NOTHING = {
  calls: [],
  reads: new Map(),
  writes: new Map(),
  sums: new Map(),
  amounts: new Map(),
} as const;

/** Whether only transactions and atomic calls write the key, so that all of those must be strictly serializable. */
export function isSerializable(key: string): boolean {
  return typeOf(key) === "account" || typeOf(key) === "tally";
}

/**
 * Returns everything that may have happened: the initial state, each transaction that has not certainly failed, and the
 * expiry of each value with a time to live. `operations` must have reads in place of listings.
 */
export function transactionsOf(
  operations: readonly ClientOperation[],
  clockErrorMs: number,
): TransactionFacts[] {
  const possible = operations.filter(({ key, verb, transaction, outcome }) =>
    verb !== undefined && outcome !== "failed" && (transaction !== undefined || isSerializable(key))
  );
  const groups = Map.groupBy(possible, ({ id, transaction = id }) => transaction);
  const transactions = Array.from(groups.values(), (calls) => join(calls, operations));
  const keys = new Set(operations.map(({ key }) => key).filter(isSerializable));
  const writes = new Map(keys.values().map((key) => [key, null]));
  return [
    { ...NOTHING, startMs: -Infinity, endMs: -Infinity, writes },
    ...transactions,
    ...transactions.flatMap((writer) => expiriesOf(writer, clockErrorMs)),
  ];
}

function join(calls: readonly ClientOperation[], operations: readonly ClientOperation[]): TransactionFacts {
  const [reads, writes] = [new Map<string, string | null>(), new Map<string, string | null>()];
  const [sums, amounts] = [new Map<string, bigint>(), new Map<string, bigint>()];
  for (const call of calls.filter(({ key }) => isSerializable(key))) {
    const { key, verb, value } = call;
    const { read, write } = accessOf(call);
    if (typeOf(key) === "account") {
      if (read !== undefined) reads.set(key, read);
      if (write !== undefined) writes.set(key, write);
    } else if (verb === "increment") {
      amounts.set(key, BigInt(value!));
      // INCRBY replies with the new sum.
      if (call.values.length > 0) sums.set(key, BigInt(call.values[0]!) - BigInt(value!));
    } else if (read !== undefined) sums.set(key, BigInt(read ?? 0));
  }
  const { startMs, endMs, outcome } = calls[0]!;
  const doneMs = outcome === "ok" ? endMs : firstSeenMs(calls, operations);
  return { calls, startMs, endMs: doneMs, reads, writes, sums, amounts };
}

/** Returns the value that a call has found if it took effect, and the one that it has left. Either may be unknown. */
function accessOf(call: ClientOperation): { read?: string | null | undefined; write?: string | null } {
  const { verb, value, outcome, values: [reply = null], expected } = call;
  const isAnswered = outcome === "ok";
  switch (verb) {
    case "get":
    case "GET":
      return { read: isAnswered ? reply : expected?.[0] };
    case "GETSET":
      return { read: isAnswered ? reply : undefined, write: value };
    case "compareAndSet":
      return isAnswered && reply !== WRITTEN ? { read: reply } : { read: expected![0], write: value };
    case "SETNX":
      return isAnswered && reply === null ? {} : { read: null, write: value };
    case "DEL":
      return reply === "0" ? { read: null } : { write: null };
    case "SET":
    case "delete":
    case "increment":
      return { write: value };
    default:
      throw new TypeError(`the checker of transactions does not know the call ${describe(call)}`);
  }
}

/**
 * Returns when a client first saw an effect of calls in doubt; Infinity if none did. A plain read proves the commit
 * only of a transaction with several keys, because it may show a single atomic write that never takes effect.
 */
function firstSeenMs(calls: readonly ClientOperation[], operations: readonly ClientOperation[]): number {
  const proofs = operations.filter((read) =>
    read.outcome === "ok" && (read.verb !== undefined || calls.length > 1) &&
    calls.some((call) => shows(read, call))
  );
  return Math.min(...proofs.map(({ endMs }) => endMs));
}

function shows({ key, values, losers = [] }: ClientOperation, write: ClientOperation): boolean {
  if (key !== write.key || write.value === null) return false;
  if (typeOf(key) !== "tally") return values.includes(write.value) || losers.includes(write.value);
  return values.some((sum) => (BigInt(sum) & BigInt(write.value!)) !== 0n);
}

/** An expiry counts as a delete in doubt, which can replace only its own value. */
function expiriesOf(writer: TransactionFacts, clockErrorMs: number): TransactionFacts[] {
  return writer.calls.flatMap(({ key, value, ttlMs, startMs }) => {
    if (typeof ttlMs !== "number" || !writer.writes.has(key)) return [];
    const [reads, writes] = [new Map([[key, value]]), new Map([[key, null]])];
    return {
      ...NOTHING,
      startMs: startMs + ttlMs - clockErrorMs,
      endMs: Infinity,
      reads,
      writes,
      expiryOf: writer,
    };
  });
}

/** Describes a transaction in one human-readable line. */
export function describeTransaction({ calls, reads, expiryOf }: TransactionFacts): string {
  if (expiryOf !== undefined) return `the expiry of ${[...reads.values()]}`;
  return calls.length === 0 ? "the initial state" : `{ ${calls.map(describe).join("; ")} }`;
}
