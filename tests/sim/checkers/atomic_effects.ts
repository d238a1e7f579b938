/** Tells from the verb and the reply of an atomic call what it has done to its key. */

import { type ClientOperation, WRITTEN } from "./history.ts";
import { hasWrittenNothing, isStepVerb, onlyRead, STEPS } from "./redis_model.ts";

/** The calls of each key that gets only atomic calls. */
export function atomicCallsByKey(operations: readonly ClientOperation[]): ClientOperation[][] {
  return [...Map.groupBy(operations.filter(({ kind }) => kind === "atomic"), ({ key }) => key).values()];
}

/** Whether a call only reads, whatever it finds. */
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
  if (verb === "SETNX") return reply === undefined;
  return isRead(call) || reply === "0";
}

/** Whether a call is an acknowledged write. It counts even if it was refused, or has found nothing to do. */
export function isAcknowledgedWrite(call: ClientOperation): boolean {
  return call.outcome === "ok" && !isRead(call);
}
