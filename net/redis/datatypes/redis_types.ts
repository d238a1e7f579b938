/** Connects Redis's commands to the atomic changes of a leader (`actors/dynamo/atomic/change.ts`). */

import { LIMITS } from "../../../storage/util/limits.ts";
import {
  type AtomicChange,
  type ChangeEffect,
  type ChangeInput,
  type DataTypes,
  ImpossibleChange,
} from "../../../actors/dynamo/atomic/change.ts";
import { encodeEntries } from "../../../storage/collections/entries.ts";
import { KeySpace, type ScriptRunner, StepAborted } from "./key_space.ts";
import { redisTypeOf } from "../../../storage/collections/key_value.ts";
import { decodeCalls, findDataCommand, runStep } from "./step.ts";

/** Returns how much work a step may do. */
type WorkLimit = (change: AtomicChange, input: ChangeInput) => number;

/** Returns Redis's data types for a leader. Without `runScript`, scripts are refused. */
export function redisTypes(
  runScript?: ScriptRunner,
  maxWorkOf: WorkLimit = () => LIMITS.stepWork,
): DataTypes {
  return {
    runStep: (change, input) => decideStep(change, input, runScript, maxWorkOf(change, input)),
    typeOf: redisTypeOf,
  };
}

/** Whether a change writes no new value, so that a node with a full disk may still make it. */
export function needsNoSpace(change: AtomicChange): boolean {
  if (change.kind === "compareAndSet") return change.value === null;
  if (change.kind !== "commands") return change.kind === "read";
  return (decodeCalls(change.calls) ?? []).map(findDataCommand).every((one) =>
    !one?.isWrite || one.mayDelete
  );
}

function decideStep(
  change: AtomicChange & { kind: "commands" },
  input: ChangeInput,
  runScript: ScriptRunner | undefined,
  maxWork: number,
): ChangeEffect {
  const { name, current, hasSiblings, nowMs } = input;
  const { protocol, seed, mayWrite, inputs = [] } = change;
  const calls = decodeCalls(change.calls);
  if (calls === null) throw new ImpossibleChange("bad-request", "the commands are damaged");
  const keys = [[name, current] as const, ...inputs.map((one) => [one.name, one.held] as const)];
  const space = new KeySpace({ keys, nowMs, seed, mayWrite, runScript, maxWork });
  try {
    const answer = encodeEntries(runStep(space, calls, protocol as 2 | 3));
    const key = space.key(name);
    const { isChanged, isOverwritten: replacesAll } = key;
    return isChanged || replacesAll && hasSiblings
      ? { next: key.value(), replacesAll, answer }
      : { replacesAll, answer };
  } catch (error) {
    throw error instanceof StepAborted ? new ImpossibleChange(error.code, error.message) : error;
  } finally {
    input.onWork?.(maxWork - space.workLeft);
  }
}
