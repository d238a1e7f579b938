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
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { KeyQueue } from "../../storage/util/key_queue.ts";
import type { CallOptions } from "./client_options.ts";
import { abortedBy, type ClientFailure, type Outcome } from "./errors.ts";
import { inKeyOrder, type QueuedKey } from "./in_key_order.ts";
import { timeoutOf } from "./request_builder.ts";
import { TransactionRun, type TransactionScope } from "./transaction.ts";
import type { Transactor } from "./transactor.ts";

/** What a run whose reads were consistent has returned or thrown. */
export interface Transacted<T> {
  readonly ok: true;
  readonly settled: PromiseSettledResult<T>;
}

/** The end of a run whose reads have changed. `contended` has the keys of its failed checks. */
interface Conflict {
  readonly contended: readonly QueuedKey[];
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

export class TransactionLoop {
  readonly #turns = new KeyQueue<() => void>(({ value: begin }) => begin());

  constructor(readonly transactor: Transactor) {}

  async run<T>(body: TransactionFunction<T>, options: CallOptions): Promise<Outcome<Transacted<T>>> {
    const failure = validateTimeout(options.timeoutMs);
    if (failure) return failure;
    const { clock, retrier } = this.transactor;
    const { signal } = options;
    const deadline = clock.now() + timeoutOf(options);
    let contended: readonly QueuedKey[] = [];
    return await retrier.loop.run<Transacted<T>>("atomic", deadline, signal, async () => {
      const runOnce = () => this.#runOnce(body, deadline, options);
      const end = await inKeyOrder(this.#turns, contended, { clock, deadline, signal }, runOnce);
      if (end === "aborted") return abortedBy(signal!);
      if (end === "late") return CONTENDED;
      if (!("contended" in end)) return end;
      contended = end.contended;
      return CONTENDED;
    });
  }

  async #runOnce<T>(
    body: TransactionFunction<T>,
    deadline: number,
    options: CallOptions,
  ): Promise<Outcome<Transacted<T>> | Conflict> {
    const { clock, retrier } = this.transactor;
    const read = (key: Uint8Array) =>
      retrier.get(key, { ...retrier.until(deadline, options), linearizable: true });
    const run = new TransactionRun(read, clock);
    const settled = await settle(() => body(run));
    const { checks, writes } = run.end();
    const wanted = settled.status === "fulfilled" ? writes : [];
    if (checks.length + wanted.length === 0) return { ok: true, settled };
    // A commit without any time left would only end in doubt.
    if (clock.now() >= deadline) return TOO_SLOW;
    const outcome = await this.transactor.commit(checks, wanted, retrier.until(deadline, options));
    if (!outcome.ok) return outcome;
    const { isCommitted, failedChecks } = outcome.result;
    if (isCommitted) return { ok: true, settled };
    return { contended: failedChecks.map((at) => ({ key: checks[at]!.key, kind: "write" })) };
  }
}

async function settle<T>(run: () => T | Promise<T>): Promise<PromiseSettledResult<T>> {
  try {
    return { status: "fulfilled", value: await run() };
  } catch (reason) {
    return { status: "rejected", reason };
  }
}
