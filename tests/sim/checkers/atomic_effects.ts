/** Infers from the command and the reply of an atomic call whether the call modified its key. */

import { typeOf } from "../plans/key_types.ts";
import { type ClientOperation, WRITTEN } from "./history.ts";
import { hasWrittenNothing, isStepVerb, onlyRead, STEPS } from "./redis_model.ts";

/** Groups the calls on linearizable keys (those that get only atomic calls) by key, except for tallies. */
export function atomicCallsByKey(operations: readonly ClientOperation[]): ClientOperation[][] {
  const calls = operations.filter(({ kind, key }) =>
    kind === "atomic" && !["overwritten", "tally"].includes(typeOf(key)!)
  );
  return [...Map.groupBy(calls, ({ key }) => key).values()];
}

/** Whether the call is read-only, regardless of the key's state. */
export function isRead({ verb }: ClientOperation): boolean {
  return isStepVerb(verb) ? onlyRead(STEPS[verb]) : verb === "GET" || verb === "get";
}

/** Whether the reply of a call proves that the call wrote nothing. */
export function isQuiet(call: ClientOperation): boolean {
  const { verb, outcome, values } = call;
  if (outcome !== "ok") return false;
  if (isStepVerb(verb)) return hasWrittenNothing(verb, values);
  const [reply] = values;
  if (verb === "compareAndSet") return reply !== WRITTEN;
  if (verb === "SETNX" || verb === "SETXX") return reply === undefined;
  return isRead(call) || reply === "0";
}

/**
 * Whether the call is a write command that got a successful reply. It counts even if it changed nothing, for example
 * because its condition did not hold.
 */
export function isAcknowledgedWrite(call: ClientOperation): boolean {
  return call.outcome === "ok" && !isRead(call);
}
