/**
 * Runs `getMany`, which shows each transaction wholly or not at all.
 *
 * A linearizable one is a transaction that only reads. A plain one first reads each key on its own. Every version that
 * a transaction leaves has a ballot, so if no key has one, those answers show no part of any transaction. Otherwise all
 * keys are read again, at one instant.
 */

import { validateTimeout } from "../../actors/kv/validate.ts";
import { sizeOfValues } from "../../actors/kv/kv_request.ts";
import { checkTransactionSize, readTimeoutMs } from "../../actors/dynamo/transaction/transaction.ts";
import { definiteFailure, type GetSuccess } from "../../actors/messages/coordinator_protocol.ts";
import { decodeLatin1, equalBytes } from "../../storage/util/bytes.ts";
import { KeyQueue } from "../../storage/util/key_queue.ts";
import type { GetOptions } from "./client_options.ts";
import { abortedBy, type ClientFailure, type Outcome } from "./errors.ts";
import { inKeyOrder } from "./in_key_order.ts";
import { timeoutOf } from "./request_builder.ts";
import type { Retrier } from "./retrier.ts";

type Outcomes = Outcome<GetSuccess>[];

const KEEP_CHANGING = definiteFailure(
  "overloaded",
  "the values are too large for a node's memory, and other calls keep changing them; read fewer keys at once",
);

/** Reads keys at one instant. The outcomes all succeed, or are all the same failure. */
export async function getManyAtOnce(
  retrier: Retrier,
  keys: readonly Uint8Array[],
  options: GetOptions,
): Promise<Outcomes> {
  const distinct = distinctKeys(keys);
  if (distinct.size < 2) return await retrier.getMany(keys, options);
  const refusal = validateTimeout(options.timeoutMs) ?? checkTransactionSize(distinct.size, 0, false);
  if (refusal) return keys.map(() => refusal);
  // As in any batch, the timeout counts only from the end of the wait.
  const wait = { clock: retrier.environment.clock, deadline: Infinity, signal: options.signal };
  const accesses = Array.from(distinct.values(), (key) => ({ key, kind: "read" as const }));
  const found = await inKeyOrder(retrier.keyQueue, accesses, wait, () => readAtOnce(retrier, keys, options));
  if (Array.isArray(found)) return found;
  const failure = typeof found === "string" ? abortedBy(options.signal!) : found;
  return keys.map(() => failure);
}

/** Reads keys without a leader. The results say `sloppy` if they may show a part of a transaction. */
export function getManyPlainly(
  retrier: Retrier,
  keys: readonly Uint8Array[],
  options: GetOptions,
): Promise<Outcomes> {
  const isReadOnce = options.r === 1 || keys.length < 2;
  return retrier.getMany(keys, options, retrier.keyQueue, async (outcomes) => {
    if (isReadOnce || !outcomes.some((outcome) => outcome.ok && outcome.hasBallot)) return outcomes;
    const { size } = distinctKeys(keys);
    const sizeBytes = outcomes.reduce((sum, outcome) => sum + (outcome.ok ? sizeOfValues(outcome) : 0), 0);
    if (size < 2 || checkTransactionSize(size, sizeBytes, false) !== null) return outcomes;
    // If a key lacks its majority, a transaction would only fail later.
    const hasMajorities = outcomes.every((outcome) => outcome.ok && !outcome.sloppy);
    const again = hasMajorities ? await readAtOnce(retrier, keys, options) : null;
    if (Array.isArray(again)) return again;
    if (again?.code === "too-large") return outcomes;
    const mustFail = again !== null && (options.sloppy === false || options.signal?.aborted);
    if (mustFail) return keys.map(() => again);
    return outcomes.map((outcome) => outcome.ok ? { ...outcome, sloppy: true } : outcome);
  });
}

/** The caller must have its turn on the keys. */
async function readAtOnce(
  retrier: Retrier,
  keys: readonly Uint8Array[],
  options: GetOptions,
): Promise<Outcomes | ClientFailure> {
  const distinct = distinctKeys(keys);
  const parts = Array.from(distinct.values(), (key) => ({ key, checks: [], changes: [], showsValues: true }));
  const deadline = retrier.environment.clock.now() + readTimeoutMs(parts.length, timeoutOf(options));
  const send = () => retrier.requests.transact(parts, retrier.until(deadline, options));
  const outcome = await retrier.loop.run("plain", deadline, options.signal, send);
  if (!outcome.ok) {
    return outcome.code === "too-much-memory" ? await readTwice(retrier, keys, options) : outcome;
  }
  const found = new Map(Array.from(distinct.keys(), (name, at) => [name, outcome.parts[at]!]));
  return keys.map((key) => ({ ok: true, ...found.get(decodeLatin1(key))! }));
}

/**
 * Does without a node's memory for all values together. If no key changes between two linearizable reads, all had these
 * values at the instant between the two rounds.
 */
async function readTwice(
  retrier: Retrier,
  keys: readonly Uint8Array[],
  { r: _r, sloppy: _sloppy, ...options }: GetOptions,
): Promise<Outcomes | ClientFailure> {
  const read = () =>
    retrier.getMany(keys, { ...options, linearizable: true }, new KeyQueue(({ value }) => value()));
  const [first, second] = [await read(), await read()];
  for (const [at, later] of second.entries()) {
    const earlier = first[at]!;
    if (!earlier.ok) return earlier;
    if (!later.ok) return later;
    if (!equalBytes(earlier.context, later.context)) return KEEP_CHANGING;
  }
  return second;
}

function distinctKeys(keys: readonly Uint8Array[]): Map<string, Uint8Array> {
  return new Map(keys.map((key) => [decodeLatin1(key), key]));
}
