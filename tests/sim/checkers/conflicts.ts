/**
 * An increment, or a Redis command that needs the value, is refused while its key has several values. A refused call
 * constrains nothing else in the history, so this checks that the key can have had such a conflict.
 */

import { typeOf } from "../plans/key_types.ts";
import type { Evidence, Violation } from "./evidence.ts";
import { type ClientOperation, describe } from "./history.ts";

/** Whether a call has failed because its key had several values. */
export function hasMetConflict({ error }: Pick<ClientOperation, "error">): boolean {
  return error?.includes("the key has several values") ?? false;
}

/**
 * Checks that a conflict is reported only after a plain write and one other write of the key have begun. Atomic calls
 * alone never create siblings. For `overwritten` keys, `racesLeaveNoSiblings` demands more.
 */
export function conflictsHaveCauses({ operations }: Pick<Evidence, "operations">): Violation[] {
  return operations.filter(hasMetConflict).flatMap((refused) => {
    const writes = operations.filter((call) =>
      call.key === refused.key && call.outcome !== "failed" && call.startMs <= refused.endMs && mayWrite(call)
    );
    // A retried write may have created two versions.
    const hasTwoVersions = writes.length > 1 || writes.some(({ isTwice }) => isTwice);
    if (hasTwoVersions && writes.some(isPlainValue)) return [];
    return [{
      checker: "a conflict is reported without a cause",
      key: refused.key,
      detail: describe(refused),
    }];
  });
}

function mayWrite({ kind, value }: ClientOperation): boolean {
  return value !== null || kind === "expire";
}

function isPlainValue({ kind, key, verb, adds }: ClientOperation): boolean {
  return verb === "set" || kind === "put" && verb === undefined && !adds && typeOf(key) !== "string";
}
