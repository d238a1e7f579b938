/** Lets a test stop a transaction at one of its steps, and look at what the stores hold meanwhile. */

import { LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import { until } from "../../../actors/coordinator/common/operation.ts";
import type { AtomicChange } from "../../../actors/dynamo/atomic/change.ts";
import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Stage } from "./stage.ts";

export interface HeldStep extends Disposable {
  /** The partition of the ledger of the attempt that has reached the step; null before that. */
  ledger: number | null;
  isReleased: boolean;
}

/**
 * Keeps coordinators from sending a step, until it is released: their commits, their finishes, or the prepare of a key.
 * The finishes that waiting leaders send after a decision pass.
 */
export function holdStep(step: "commit" | "finish" | `prepare ${string}`): HeldStep {
  const held: HeldStep = { ledger: null, isReleased: false, ...replacementScope() };
  const decided = new Set<number>();
  const isMeant = (key: Uint8Array, change: AtomicChange) => {
    if (change.kind === "decide") decided.add(change.attempt.number);
    if (change.kind === "finish") return step === "finish" && !decided.has(change.attempt.number);
    return step === (change.kind === "part" ? `prepare ${decodeUtf8(key)}` : change.kind);
  };
  replaceMethod(LeaderRouter.prototype, "route", (original) =>
    function* (this: LeaderRouter, call, begunAt) {
      const { key, change } = call;
      if (!isMeant(key, change) || !("attempt" in change)) return yield* original.call(this, call, begunAt);
      held.ledger = change.attempt!.ledger;
      yield* until(() => held.isReleased, Infinity);
      const now = this.messenger.stalls.tick();
      const deadline = call.deadline + now - begunAt;
      return yield* original.call(this, { ...call, deadline, createBy: deadline }, now);
    });
  return held;
}

/** Moves one unit from the key `from` to the key `to`. Resolves to the error instead of rejecting. */
export function transfer(client: Client, from = "a", to = "b", timeoutMs = 30_000): Promise<unknown> {
  return client.atomic().increment(from, -1).increment(to, 1).commit({ timeoutMs })
    .then(({ isCommitted }) => isCommitted, (error: unknown) => error);
}

/** Waits until a transaction has reached the step, and its other steps in flight have ended. */
export async function reach({ until, sleep }: Stage, step: HeldStep): Promise<void> {
  await until(() => step.ledger !== null);
  await sleep(100);
}
