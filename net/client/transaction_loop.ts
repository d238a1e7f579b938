/**
 * Runs the function of `Client.transact` until its reads are still valid at its commit (optimistic concurrency).
 *
 * The function reads one key after the other, so it may see a state that never existed, and may return or throw because
 * of it. Therefore every run ends with a commit that checks all its reads, even if it has no writes or has thrown.
 *
 * Of the runs that compete for a key, only one commits. The others back off, and those of the same client then take
 * turns, so that n callers need about 2n runs rather than n squared. Turns have their own queue, because the function
 * may make ordinary calls on the same keys.
 */

import { validateTimeout } from "../../actors/kv/validate.ts";
import { clientKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { decodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import { KeyQueue } from "../../storage/util/key_queue.ts";
import { printable } from "../../storage/util/printable.ts";
import type { CallOptions } from "./client_options.ts";
import { abortedBy, type ClientFailure, type Outcome } from "./errors.ts";
import { inKeyOrder, type QueuedKey } from "./in_key_order.ts";
import { timeoutOf } from "./request_builder.ts";
import { TransactionRun, type TransactionScope } from "./transaction.ts";
import type { Transactor } from "./transactor.ts";
import { waitFor } from "./wait_for.ts";

/** What a run whose reads were consistent has returned or thrown. */
export interface Transacted<T> {
  readonly ok: true;
  readonly settled: PromiseSettledResult<T>;
}

/** The end of a run whose reads have changed. */
interface Conflict {
  /** The keys of its failed checks. */
  readonly contended: readonly Uint8Array[];
  /** One of these keys that the same client has written while the function ran. */
  readonly selfWritten?: Uint8Array | undefined;
}

type TransactionFunction<T> = (transaction: TransactionScope) => T | Promise<T>;

const CONTENDED: ClientFailure = definiteFailure(
  "overloaded",
  "other calls kept changing the keys that the transaction reads; try again",
);
const TOO_SLOW: ClientFailure = definiteFailure(
  "timeout",
  "the timeout has passed before the transaction's function ended; nothing was written",
);
const ABORTED = "the call was aborted before the transaction's function ended; nothing was written";
const MISSING_AWAIT: ClientFailure = definiteFailure(
  "bad-request",
  "the transaction's function has returned before all its calls had finished, so an await is missing; " +
    "nothing was written",
);

export class TransactionLoop {
  readonly #turns = new KeyQueue<() => void>(({ value: begin }) => begin());

  constructor(readonly transactor: Transactor) {}

  async run<T>(body: TransactionFunction<T>, options: CallOptions): Promise<Outcome<Transacted<T>>> {
    const failure = validateTimeout(options.timeoutMs);
    if (failure) return failure;
    const { clock, retrier } = this.transactor;
    const { signal } = options;
    const deadline = clock.now() + timeoutOf(options);
    let conflict: Conflict = { contended: [] };
    const outcome = await retrier.loop.run<Transacted<T>>("atomic", deadline, signal, async () => {
      const { contended } = conflict;
      const turns = contended.map((key): QueuedKey => ({ key, kind: "write" }));
      const runOnce = () => this.#runOnce(body, contended, deadline, options);
      const end = await inKeyOrder(this.#turns, turns, { clock, deadline, signal }, runOnce);
      if (end === "aborted") return abortedBy(signal!);
      if (end === "late") return CONTENDED;
      if (!("contended" in end)) return end;
      conflict = end;
      return CONTENDED;
    });
    const hasKeptLosing = outcome === CONTENDED || outcome === TOO_SLOW;
    return hasKeptLosing && conflict.selfWritten ? selfDefeated(conflict.selfWritten) : outcome;
  }

  /** @param contended the keys on which this run has its turn */
  async #runOnce<T>(
    body: TransactionFunction<T>,
    contended: readonly Uint8Array[],
    deadline: number,
    options: CallOptions,
  ): Promise<Outcome<Transacted<T>> | Conflict> {
    const { clock, retrier } = this.transactor;
    const read = (key: Uint8Array) =>
      retrier.get(key, { ...retrier.until(deadline, options), linearizable: true });
    const run = new TransactionRun(read, clock);
    const endWatch = retrier.keyQueue.watchWrites(contended);
    const settling = settle(body, run);
    const end = await waitFor(clock, deadline, options.signal, (done) => {
      void settling.then(done);
      return () => {};
    });
    const written = endWatch();
    if (end !== "done") {
      run.end(); // the function cannot be stopped, but its next call throws
      return end === "late" ? TOO_SLOW : abortedBy(options.signal!, ABORTED);
    }
    const settled = await settling;
    // This run is dropped, but not ended: nobody awaits its remaining work, so an error there would end the process.
    if (settled === null) return MISSING_AWAIT;
    const { checks, writes } = run.end();
    const wanted = settled.status === "fulfilled" ? writes : [];
    if (checks.length + wanted.length === 0) return { ok: true, settled };
    // A commit without any time left would only end in doubt.
    if (clock.now() >= deadline) return TOO_SLOW;
    const outcome = await this.transactor.commit(checks, wanted, retrier.until(deadline, options));
    if (!outcome.ok) return outcome;
    const { isCommitted, failedChecks } = outcome.result;
    if (isCommitted) return { ok: true, settled };
    const changed = failedChecks.map((at) => checks[at]!.key);
    const selfWritten = written.find((key) => changed.some((other) => equalBytes(key, other)));
    return { contended: changed, selfWritten };
  }
}

/** Runs the function. Returns null if it has returned without waiting for all its calls. */
async function settle<T>(
  body: TransactionFunction<T>,
  run: TransactionRun,
): Promise<PromiseSettledResult<T> | null> {
  try {
    const value = await body(run);
    return await run.isStillUsed() ? null : { status: "fulfilled", value };
  } catch (reason) {
    return { status: "rejected", reason };
  }
}

/** The client cannot tell the function's own calls from those of other callers, so the message names both causes. */
function selfDefeated(key: Uint8Array): ClientFailure {
  return definiteFailure(
    "overloaded",
    `the same client kept changing the key "${
      printable(decodeUtf8(clientKeyOf(key)))
    }" while the transaction read it; ` +
      "if its function does that, write the key through the transaction instead, and otherwise try again",
  );
}
