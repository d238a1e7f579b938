/** Runs commands on this node, on values that have already been read. */

import { UNCOUNTED_BYTES } from "../../../actors/kv/kv.ts";
import { commandNames } from "../../../actors/kv/slow_log.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { SHORT_STEP_WORK } from "../../../actors/runtime/long_work.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { replyBytesOf } from "../client/gather.ts";
import { asLongWork, inSlice } from "../client/scheduling.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { KeySpace, StepAborted, type StepSetting } from "../datatypes/key_space.ts";
import { EncodedReply } from "../datatypes/reply.ts";
import { runStep } from "../datatypes/step.ts";
import { runScript } from "../lua/engine.ts";
import { RequestFailed, takeMemory } from "./store.ts";

/** Keys with their values. Null: the key does not exist. */
export type FoundKeys = StepSetting["keys"];

export interface LocalStepOptions extends Pick<StepSetting, "mayEndEarly" | "databases"> {
  /** The reservation to which the values are charged. Default: that of the command that uses the first key. */
  readonly hold?: MemoryReservation;
}

/**
 * Runs read-only commands. The replies take over the memory reserved for the values. If the replies need more memory
 * and none is free, they are discarded, and the commands run again once memory is available.
 *
 * @throws {RequestFailed}
 */
export async function runHere(
  client: CommandClient,
  keys: FoundKeys,
  calls: readonly Arguments[],
  options: LocalStepOptions = {},
  paidBytes: number = keys.reduce((sum, [, found]) => sum + (found?.value.length ?? 0), 0),
): Promise<EncodedReply[]> {
  const { mayEndEarly, databases } = options;
  const replies = await withinWork(client, (maxWork) => {
    const space = openSpace(client, { keys, maxWork, mayEndEarly, databases, mayWrite: false });
    return runTimed(client, space, calls);
  });
  const sizeBytes = replyBytesOf(replies);
  if (Math.max(sizeBytes, paidBytes) <= UNCOUNTED_BYTES) return replies;
  const hold = options.hold ?? client.reservationOf(keys[0]?.[0]);
  if (hold.tryTake(Math.max(sizeBytes - paidBytes, -hold.sizeBytes))) return replies;
  return takeMemory(hold, sizeBytes - paidBytes).then(() => runHere(client, keys, calls, options, sizeBytes));
}

/**
 * Calls `step` in a time slice, with a small work limit. If it needs more, it runs again as long-running work.
 *
 * @throws {RequestFailed} if the step is aborted
 */
export async function withinWork<T>(client: CommandClient, step: (maxWork: number) => T): Promise<T> {
  const { shortStepWork = SHORT_STEP_WORK } = client.server.options;
  try {
    return await inSlice(client, () => step(shortStepWork));
  } catch (error) {
    if (!(error instanceof StepAborted) || error.code !== "too-much-work") throw asFailure(error);
  }
  try {
    return await asLongWork(client, () => {
      client.refuseIfStale();
      return step(LIMITS.stepWork);
    });
  } catch (error) {
    throw asFailure(error);
  }
}

function asFailure(error: unknown): unknown {
  return error instanceof StepAborted ? new RequestFailed(definiteFailure(error.code, error.message)) : error;
}

export function openSpace(
  { server: { options, environment } }: CommandClient,
  setting: Omit<StepSetting, "nowMs" | "seed"> & Partial<StepSetting>,
): KeySpace {
  return new KeySpace({
    nowMs: options.wallMs(),
    seed: environment.random.integer(2 ** 32),
    runScript,
    ...setting,
  });
}

/** Runs a step, and records it in the slow log if it is slow. @throws {StepAborted} */
export function runTimed(
  client: CommandClient,
  space: KeySpace,
  calls: readonly Arguments[],
): EncodedReply[] {
  const step = () => runStep(space, calls, client.protocol);
  const describe = () => ({
    command: commandNames(calls),
    key: space.keys[0]?.name,
    user: client.user?.name,
  });
  const replies = client.server.options.metrics.slow?.timeStep(step, describe) ?? step();
  return replies.map((bytes) => new EncodedReply(bytes));
}
