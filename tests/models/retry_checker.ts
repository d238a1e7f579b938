/**
 * The invariants of `retry_model.ts`. The checker uses only what clients can observe: their requests, the responses,
 * and the results of reads.
 */

import type { Shown } from "../../actors/dynamo/object/conflicts.ts";
import { ModelViolation } from "./scheduler.ts";
import { namesIn } from "./values.ts";

/**
 * The kinds of write. `put` sends no causal context, so it replaces nothing. `update` is a get followed by a put with
 * the context that the get returned. `set` and `delete` overwrite whatever the key holds.
 */
export const KINDS = ["set", "delete", "put", "update"] as const;

/** How far the wall clock of a node may be from the true time. */
export const SKEW_MS = 300;

/** One call of a client. `beganAt` and `endedAt` are step numbers of the scheduler. */
export interface RetryCall {
  readonly name: string;
  readonly kind: typeof KINDS[number];
  readonly beganAt: number;
  /** When the call returned, with a success or a failure. Infinity while it is under way. */
  endedAt: number;
  /** The simulated times at which the call began and ended, without any clock error. */
  readonly beganMs: number;
  endedMs: number;
  /**
   * A call first reads the values that it will replace. `sloppy` means that it succeeded although that read reached no
   * quorum, so values that the read has missed may remain as siblings.
   */
  outcome: "ok" | "sloppy" | "unknown";
  /**
   * For an update, the calls whose values its get returned. A tombstone does not show which call wrote it, so if the
   * get found one, all deletes that had begun are listed.
   */
  saw: readonly string[];
}

/** Whether a call replaces values that its client has not seen. */
export function isBlind({ kind }: RetryCall): boolean {
  return kind === "set" || kind === "delete";
}

/** The values that a reader gets, and whether the object also holds a tombstone. */
export type RetryRead = Pick<Shown, "values"> & { readonly hasTombstone: boolean };

/**
 * Checks that a read could correctly return these values now, given the calls so far. `where` names the replicas that
 * were read.
 *
 * @throws {ModelViolation} if a rule is broken
 */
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
    // A retried write may take effect more than once while its call is running. So its value must be replaced only by
    // calls that began after that call returned.
    const later = calls.find((by) => by.outcome === "ok" && by.kind !== "put" && by.beganAt > call.endedAt);
    if (later !== undefined && names.includes(call.name)) {
      throw new ModelViolation(
        "a replaced value returns",
        `a read of ${where} shows ${call.name} after ${later.name}`,
      );
    }
  }
}

/**
 * Whether a read is consistent with the write `call`: either the read returned its value, or a chain of writes, each of
 * which may have replaced the previous one, leads from `call` to a write whose value the read returned.
 */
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

/**
 * Whether an earlier overwrite may beat a later one because of clock skew. Timestamps decide between the two only if
 * the later write's read may have missed the earlier write.
 */
function mayWinByClock(earlier: RetryCall, later: RetryCall): boolean {
  return isBlind(earlier) && isBlind(later) && (earlier.outcome === "unknown" || later.outcome !== "ok") &&
    earlier.endedMs + 2 * SKEW_MS >= later.beganMs;
}
