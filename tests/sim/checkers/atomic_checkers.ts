/** Checkers of keys that only atomic calls write, for the parts of sentence 2 that need no search for an order. */

import { atomicCallsByKey, isQuiet, isRead } from "./atomic_effects.ts";
import type { Ending, Evidence, Violation } from "./evidence.ts";
import { brief, type ClientOperation, describe } from "./history.ts";
import { WRONG_TYPE } from "./redis_model.ts";

/**
 * A read changes nothing that a client can see. So a compare-and-set or a WATCH is refused only if the key may have
 * been written or may have expired since its caller saw it. `siblingsAreConcurrent` checks the same for plain writes.
 */
export function refusalsHaveCauses(
  { operations, clockErrorMs = 0 }: Pick<Evidence, "operations" | "clockErrorMs">,
): Violation[] {
  return atomicCallsByKey(operations).flatMap((calls) => {
    const writes = calls.filter((call) => call.outcome !== "failed" && !isRead(call) && !isQuiet(call));
    return calls.filter(isQuiet).flatMap((refused) => {
      const seen = refused.verb === "WATCH" ? refused : calls.find(({ id }) => id === refused.context);
      if (seen === undefined) return [];
      const isCause = (write: ClientOperation) => {
        const { startMs, endMs, outcome, ttlMs } = write;
        if (startMs > refused.endMs) return false;
        if (outcome !== "ok" || write !== seen && endMs > seen.startMs) return true;
        return typeof ttlMs === "number" && startMs + ttlMs - clockErrorMs <= refused.endMs &&
          endMs + ttlMs + clockErrorMs >= seen.startMs;
      };
      if (writes.some(isCause)) return [];
      return [{
        checker: "a call is refused although nobody wrote",
        key: refused.key,
        detail: describe(refused),
      }];
    });
  });
}

/**
 * After healing, a plain read of all replicas shows exactly the one value that a Redis client gets, or none. For a
 * collection it shows one value. Before that, `atomicCallsAreLinearizable` lets no linearizable read show two values.
 */
export function portsAgree({ ending }: { readonly ending: Pick<Ending, "ports"> }): Violation[] {
  return (ending.ports ?? [])
    .filter(({ redis, native }) =>
      native.length !== redis.length || redis[0] !== WRONG_TYPE && redis[0] !== native[0]
    )
    .map(({ key, redis, native }) => ({
      checker: "the ports disagree",
      key,
      detail: `GET ${key} -> [${redis.map(brief)}], but get -> [${native.map(brief)}]`,
    }));
}
