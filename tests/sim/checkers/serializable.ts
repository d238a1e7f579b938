/**
 * Checks that transactions and atomic calls are strictly serializable together. Like Elle (Kingsbury and Alvaro, 2020),
 * it infers from the replies which transaction must precede which, and reports a cycle of such dependencies:
 *
 * - A transaction that has ended precedes every one that begins later.
 * - An acknowledged transaction of a pipeline precedes those that were sent after it.
 * - Values are unique, so a read names its writer, which precedes it.
 * - Any other write of that key precedes the writer, or follows the read. Once the graph excludes one of the two, the
 *   other becomes an edge. A checked write is also a read, so this orders the versions of a key as Elle's appends do.
 * - Each increment of a tally adds a different power of two, so a sum says which increments precede it.
 *
 * A read of an absent key does not name its writer. It gains edges only if a single delete or expiry can explain it.
 * A transaction in doubt gains edges once one of its effects is seen. So a transaction that takes effect on only some
 * of its keys forms a cycle with the final reads of the others.
 */

import { typeOf } from "../plans/key_types.ts";
import { Dependencies } from "./dependencies.ts";
import type { Evidence, Violation } from "./evidence.ts";
import { type ClientOperation, describe, harmlessFromMs } from "./history.ts";
import { withListingsAsReads } from "./listings.ts";
import {
  describeTransaction,
  isSerializable,
  type TransactionFacts,
  transactionsOf,
} from "./transactions.ts";

type Facts = Pick<Evidence, "operations" | "n" | "restores" | "clockErrorMs">;

/**
 * Guarantee 2 for transactions, and guarantee 4 for the plain reads and listings of their keys: such a read sees every
 * acknowledged transaction, and none that has not committed.
 */
export function transactionsAreSerializable(facts: Facts): Violation[] {
  if (!facts.operations.some(({ key }) => isSerializable(key))) return [];
  const operations = withListingsAsReads(facts.operations);
  const transactions = transactionsOf(operations, facts.clockErrorMs ?? 0);
  const plainReads = operations.filter(({ key, kind, outcome }) =>
    kind === "get" && outcome === "ok" && isSerializable(key)
  );
  const order = new SerialOrder(transactions);
  const unreal = order.findUnrealValues(plainReads);
  if (unreal.length > 0) return unreal;
  const contradiction = order.infer();
  if (contradiction !== null) return [contradiction];
  return plainReads.filter((read) => meetsMajority(read, facts) && order.missesWrite(read)).map((read) => ({
    sentence: 4,
    checker: "a plain read misses an acknowledged transaction",
    key: read.key,
    detail: describe(read),
  }));
}

/** Whether a plain read has asked a replica of every majority. A restored node may answer a read of R = 1 alone. */
function meetsMajority({ quorum, saidSloppy }: ClientOperation, { n, restores }: Facts): boolean {
  return !saidSloppy && 2 * quorum >= n && !(restores && quorum < 2);
}

/** What the replies of a history imply about the order of its transactions. */
class SerialOrder {
  readonly #graph: Dependencies<TransactionFacts>;
  /** The transactions that have certainly taken effect. */
  readonly #happened: Set<TransactionFacts>;
  readonly #writers = new Map<string, TransactionFacts[]>();

  constructor(readonly transactions: readonly TransactionFacts[]) {
    this.#graph = new Dependencies(transactions);
    this.#happened = new Set(transactions.filter(({ endMs }) => endMs < Infinity));
    for (const writer of transactions) {
      for (const key of [...writer.writes.keys(), ...writer.amounts.keys()]) {
        this.#writers.getOrInsert(key, []).push(writer);
      }
    }
  }

  /** Finds the reads that show a value or an amount which no transaction can have committed by then, or two values. */
  findUnrealValues(plainReads: readonly ClientOperation[]): Violation[] {
    const isReal = (key: string, value: string, endMs: number) => {
      const writers = this.#writers.get(key)!.filter(({ startMs }) => startMs < endMs);
      if (typeOf(key) === "account") return writers.some(({ writes }) => writes.get(key) === value);
      return writers.reduce((rest, { amounts }) => rest & ~(amounts.get(key) ?? 0n), BigInt(value)) === 0n;
    };
    const atomicReads = this.transactions.flatMap(({ calls, reads, sums }) =>
      calls.filter(({ outcome }) => outcome === "ok").map((call) => {
        const found = reads.get(call.key) ?? sums.get(call.key);
        return { call, found: found === undefined ? [] : [`${found}`] };
      })
    );
    return [...atomicReads, ...plainReads.map((call) => ({ call, found: call.values }))]
      .filter(({ call, found }) =>
        found.length > 1 || found.some((value) => !isReal(call.key, value, call.endMs))
      )
      .map(({ call }) => ({
        checker: "a read shows what has not committed",
        key: call.key,
        detail: describe(call),
      }));
  }

  /** Adds edges until no more follow. Returns the first contradiction, or null. */
  infer(): Violation | null {
    const graph = this.#graph;
    this.#orderPipelines();
    for (let known = -1; known < graph.edgeCount + this.#happened.size;) {
      known = graph.edgeCount + this.#happened.size;
      for (const transaction of this.#happened) {
        for (const [key, value] of transaction.reads) {
          const sources = this.#findSources(key, value, transaction);
          if (sources.length === 0) return unexplainedAbsence(key, transaction);
          if (sources.length === 1) this.#orderRead(key, sources[0]!, transaction);
        }
        for (const [key, sum] of transaction.sums) this.#orderSum(key, sum, transaction);
        this.#orderDoubt(transaction);
        if (graph.cycle !== null) return this.#describeCycle();
      }
    }
    return null;
  }

  /** Whether a plain read shows a state that a transaction had replaced, and acknowledged, before the read began. */
  missesWrite({ key, values, startMs, endMs }: ClientOperation): boolean {
    const value = values[0] ?? null;
    const acknowledged = this.#writers.get(key)!.filter(({ calls: [call] }) =>
      call?.outcome === "ok" && call.endMs <= startMs
    );
    if (typeOf(key) === "tally") {
      return acknowledged.some(({ amounts }) => (BigInt(value ?? 0) & amounts.get(key)!) === 0n);
    }
    return this.#writersOf(key, value).every((source) =>
      source.startMs > endMs || acknowledged.some((writer) => this.#replaces(writer, source))
    );
  }

  /** A transaction in doubt may take effect after the next ones of its pipeline, unless they write its keys. */
  #orderPipelines(): void {
    const lastAcknowledged = new Map<number, TransactionFacts>();
    for (const transaction of this.transactions) {
      const [call] = transaction.calls;
      if (call?.pipeline === undefined) continue;
      const earlier = lastAcknowledged.get(call.pipeline);
      if (earlier !== undefined) this.#graph.add(earlier, "was sent in one pipeline before", transaction);
      if (call.outcome === "ok") lastAcknowledged.set(call.pipeline, transaction);
    }
  }

  #writersOf(key: string, value: string | null): TransactionFacts[] {
    return this.#writers.get(key)!.filter(({ writes }) => writes.get(key) === value);
  }

  /** Returns the transactions whose write `reader` may have read. */
  #findSources(key: string, value: string | null, reader: TransactionFacts): TransactionFacts[] {
    const sources = this.#writersOf(key, value);
    if (value !== null || sources.length === 1) return sources;
    const earlier = this.#writers.get(key)!.filter((writer) =>
      this.#happened.has(writer) && this.#graph.isBefore(writer, reader)
    );
    return sources.filter((source) =>
      source !== reader && !this.#graph.isBefore(reader, source) &&
      !earlier.some((writer) => this.#replaces(writer, source))
    );
  }

  /** Whether `writer` comes after `source`. An expiry can only come directly after the write of its value. */
  #replaces(writer: TransactionFacts, source: TransactionFacts): boolean {
    return writer !== source && this.#graph.isBefore(source.expiryOf ?? source, writer);
  }

  #orderRead(key: string, source: TransactionFacts, reader: TransactionFacts): void {
    const graph = this.#graph;
    this.#happened.add(source);
    graph.add(source, `wrote the ${key} that was read by`, reader);
    for (const writer of this.#writers.get(key)!) {
      if (writer === source || !this.#happened.has(writer)) continue;
      if (graph.isBefore(source, writer)) graph.add(reader, `read the ${key} from before`, writer);
      if (graph.isBefore(writer, reader)) graph.add(writer, `wrote ${key} before`, source);
    }
  }

  #orderSum(key: string, sum: bigint, reader: TransactionFacts): void {
    for (const adder of this.#writers.get(key)!) {
      const amount = adder.amounts.get(key);
      if (amount === undefined || !this.#happened.has(adder)) continue;
      if ((sum & amount) === 0n) this.#graph.add(reader, `read the ${key} from before`, adder);
      else this.#graph.add(adder, `added to the ${key} that was read by`, reader);
    }
  }

  /**
   * Guarantee 5: a transaction in doubt precedes each acknowledged write of its keys that began after its failure, or
   * that follows it in its pipeline.
   */
  #orderDoubt(transaction: TransactionFacts): void {
    const [call] = transaction.calls;
    if (call?.outcome !== "unknown") return;
    for (const key of transaction.writes.keys()) {
      for (const writer of this.#writers.get(key)!) {
        const [other] = writer.calls;
        if (other?.outcome !== "ok") continue;
        const isBehind = call.pipeline !== undefined && other.pipeline === call.pipeline &&
          other.id > call.id;
        const isLater = isBehind || writer.startMs >= harmlessFromMs(call);
        if (isLater) this.#graph.add(transaction, `failed before ${key} was written by`, writer);
      }
    }
  }

  #describeCycle(): Violation {
    const cycle = this.#graph.cycle!;
    const steps = cycle.map(({ from, reason }) => `${describeTransaction(from)} ${reason}`);
    const key = cycle.flatMap(({ from }) => from.calls)[0]!.key;
    return { checker: NOT_SERIALIZABLE, key, detail: `${steps.join(" ")} the first of these` };
  }
}

const NOT_SERIALIZABLE = "transactions are not strictly serializable";

function unexplainedAbsence(key: string, reader: TransactionFacts): Violation {
  const detail = `no delete or expiry explains that ${key} was absent for ${describeTransaction(reader)}`;
  return { checker: NOT_SERIALIZABLE, key, detail };
}
