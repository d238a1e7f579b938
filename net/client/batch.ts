/**
 * Runs the calls of `getMany`, `setMany` and `deleteMany`: one ordinary call for each key, a limited number at a time.
 *
 * All calls join the queues of their keys at once. So they stay in order, relative to each other and to the client's
 * other calls. A call begins when no earlier call blocks its key and the batch is below its concurrency limits
 * (`storage/util/waves.ts`), and its timeout counts only from then.
 */

import { validateTimeout } from "../../actors/kv/validate.ts";
import {
  definiteFailure,
  type GetSuccess,
  type PutSuccess,
} from "../../actors/messages/coordinator_protocol.ts";
import { Queue } from "../../actors/runtime/queue.ts";
import type { Clock } from "../../storage/env/environment.ts";
import type { AccessKind, KeyQueue } from "../../storage/util/key_queue.ts";
import { Waves } from "../../storage/util/waves.ts";
import type { CallOptions } from "./client_options.ts";
import { abortedBy, type ClientFailure, type Outcome } from "./errors.ts";
import { onAbort } from "./on_abort.ts";
import { timeoutOf } from "./request_builder.ts";

/** A batch starts no further call while the values in flight total at least this many bytes. */
const MAX_BYTES = 8 * 1024 * 1024;
/**
 * The initial estimate of a read's size, for `MAX_BYTES`. Each response multiplies the estimate by `DECAY`, or raises
 * it to the size of that response, so that it tracks the largest recent value.
 */
const FIRST_READ_BYTES = 512 * 1024;
const DECAY = 0.9;

/** One call of a batch. `key` is a stored key, and `value` is the value that the call writes, if any. */
export interface BatchCall {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | null;
}

/** May replace the outcomes of a batch. Until it has, later calls wait for the keys whose answers had a ballot. */
export type Revision<T extends { readonly ok: true }> = (outcomes: Outcome<T>[]) => Promise<Outcome<T>[]>;

/**
 * Runs all calls, and returns their outcomes in order. If no call has succeeded for twice the timeout, the calls that
 * have not begun fail at once. Otherwise 100,000 calls would take an hour to find out that the cluster is down.
 */
export function runBatch<C extends BatchCall, T extends GetSuccess | PutSuccess>(
  keyQueue: KeyQueue<() => void>,
  clock: Clock,
  kind: AccessKind,
  calls: readonly C[],
  options: CallOptions,
  run: (call: C, deadline: number) => Promise<Outcome<T>>,
  revise?: Revision<T>,
): Promise<Outcome<T>[]> {
  const { signal } = options;
  const refusal = validateTimeout(options.timeoutMs) ?? (signal?.aborted ? abortedBy(signal) : null);
  if (refusal) return Promise.resolve(calls.map(() => refusal));
  return new Promise((resolve, reject) => {
    const timeoutMs = timeoutOf(options);
    const outcomes = new Array<Outcome<T>>(calls.length);
    /** The indexes of the calls that have not started. `ready` holds those that no earlier call on their key blocks. */
    const unsent = new Set(calls.keys());
    const ready = new Queue<number>(Infinity);
    let [running, runningBytes] = [0, 0];
    let readBytes = kind === "read" ? FIRST_READ_BYTES : 0;
    let servedAt: number | null = null;
    let isEnded = false;
    const kept: number[] = [];

    const waves = new Waves();
    const hasRoom = () => runningBytes + running * readBytes < MAX_BYTES;
    const advance = () => {
      const maxCalls = waves.limitAt(running);
      while (running < maxCalls && ready.length > 0 && hasRoom()) {
        const at = ready.take()!;
        if (unsent.delete(at)) send(at).catch(reject);
      }
      if (running > 0 || unsent.size > 0) return;
      stopListening();
      const leaveKept = () => kept.forEach((at) => keyQueue.leave(joined[at]!));
      if (!isEnded) resolve(revise ? revise(outcomes).finally(leaveKept) : outcomes);
      isEnded = true;
    };
    const send = async (at: number) => {
      const sizeBytes = calls[at]!.value?.length ?? 0;
      running++;
      runningBytes += sizeBytes;
      const sentAt = clock.now();
      servedAt ??= sentAt;
      const outcome = await run(calls[at]!, sentAt + timeoutMs);
      waves.onEnd(clock.now() - sentAt);
      outcomes[at] = outcome;
      running--;
      runningBytes -= sizeBytes;
      if (outcome.ok) readBytes = Math.max(readBytes * DECAY, sizeOfValues(outcome));
      if (outcome.ok) servedAt = clock.now();
      else if (clock.now() - servedAt >= 2 * timeoutMs) {
        giveUp(
          definiteFailure(outcome.code, `not sent, because the keys before it failed: ${outcome.message}`),
        );
      }
      if (revise && "hasBallot" in outcome && outcome.hasBallot) kept.push(at);
      else keyQueue.leave(joined[at]!);
      advance();
    };
    const giveUp = (failure: ClientFailure) => {
      const dropped = [...unsent];
      unsent.clear();
      for (const at of dropped) {
        outcomes[at] = failure;
        keyQueue.leave(joined[at]!);
      }
      advance();
    };

    const stopListening = onAbort(signal, () => giveUp(abortedBy(signal!)));
    const joined = calls.map(({ key }, at) => {
      const entry = keyQueue.join(key, kind, () => {
        ready.force(at);
        advance();
      });
      if (entry.state === "running") ready.force(at);
      return entry;
    });
    advance();
  });
}

function sizeOfValues(success: GetSuccess | PutSuccess): number {
  return "values" in success ? success.values.reduce((sum, { value }) => sum + value.length, 0) : 0;
}
