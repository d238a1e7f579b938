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

/** Whether a call has certainly overwritten or deleted its key. A `DEL` counts even if it has found nothing. */
export function isOverwrite(call: ClientOperation): boolean {
  const { verb, outcome } = call;
  if (outcome !== "ok") return false;
  if (verb === "compareAndSet" || verb === "SETNX" || verb === "WATCH") return !isQuiet(call);
  const lines: readonly string[] = isStepVerb(verb) ? STEPS[verb] : [verb!];
  return lines.some((line) => ["SET", "GETSET", "DEL"].includes(line));
}
