/** The rules of `retry_model.ts`. The checker knows only what clients have asked, were told, and can read. */

import type { Shown } from "../../actors/dynamo/object/conflicts.ts";
import { ModelViolation } from "./scheduler.ts";
import { namesIn } from "./values.ts";

/** `put` has no context. `update` is a get, and a put with its context. `delete` has no context, like `set`. */
export const KINDS = ["set", "delete", "put", "update"] as const;

/** How far the wall clock of a node may be from the true time. */
export const SKEW_MS = 300;

/** One call of a client. Its times are step numbers. */
export interface RetryCall {
  readonly name: string;
  readonly kind: typeof KINDS[number];
  readonly beganAt: number;
  /** When the call returned, with a success or a failure. Infinity while it is under way. */
  endedAt: number;
  /** The true times of `beganAt` and `endedAt`. */
  readonly beganMs: number;
  endedMs: number;
  /** `sloppy` is a success that may have left older values of `put` as siblings. */
  outcome: "ok" | "sloppy" | "unknown";
  /** The calls that the get of an update has shown. A delete that is shown has no name, so it stands for all. */
  saw: readonly string[];
}

/** Whether a call replaces values that its client has not seen. */
export function isBlind({ kind }: RetryCall): boolean {
  return kind === "set" || kind === "delete";
}

/** The values that a reader gets, and whether the object also holds a tombstone. */
export type RetryRead = Pick<Shown, "values"> & { readonly hasTombstone: boolean };

/** Checks the result of a read that happens now. @throws {ModelViolation} */
export function checkRead(
  calls: readonly RetryCall[],
  { values, hasTombstone }: RetryRead,
  where: string,
): void {
  const names = namesIn(values);
  if (new Set(names).size < names.length) {
    throw new ModelViolation("one write is two siblings", `a read of ${where} shows [${names}]`);
  }
  const shown = calls.filter(({ name, kind }) => kind === "delete" ? hasTombstone : names.includes(name));
  if (shown.filter(({ kind }) => kind === "set").length > 1) {
    throw new ModelViolation("a set that has lost is shown", `a read of ${where} shows [${names}]`);
  }
  for (const call of calls) {
    if (call.outcome === "unknown") continue;
    if (!isExplained(call, shown, calls)) {
      throw new ModelViolation(
        "an acknowledged write is lost",
        `a read of ${where} shows [${names}], not ${call.name}`,
      );
    }
    // This is the one allowance for a re-sent write: only calls that began after it had returned must replace it.
    const later = calls.find((by) => by.outcome === "ok" && by.kind !== "put" && by.beganAt > call.endedAt);
    if (later !== undefined && names.includes(call.name)) {
      throw new ModelViolation(
        "a replaced value returns",
        `a read of ${where} shows ${call.name} after ${later.name}`,
      );
    }
  }
}

/** Whether `call` is shown, or a chain of calls that may have replaced each other leads from it to a shown call. */
function isExplained(call: RetryCall, shown: readonly RetryCall[], calls: readonly RetryCall[]): boolean {
  const heirs = new Set([call]);
  for (const heir of heirs) { // the loop also visits the calls that it adds
    if (shown.includes(heir)) return true;
    for (const by of calls) {
      const mayReplace = isBlind(by) ? by.endedAt > heir.beganAt : by.saw.includes(heir.name);
      if (mayReplace && by.endedAt > call.beganAt || mayWinByClock(by, heir)) heirs.add(by);
    }
  }
  return false;
}

/** The clocks order two overwrites if the later one may have missed the earlier one. */
function mayWinByClock(earlier: RetryCall, later: RetryCall): boolean {
  return isBlind(earlier) && isBlind(later) && (earlier.outcome === "unknown" || later.outcome !== "ok") &&
    earlier.endedMs + 2 * SKEW_MS >= later.beganMs;
}
