/**
 * Checkers for keys that only atomic calls write. They verify the parts of guarantee 2 (atomic calls are linearizable)
 * that do not require searching for an order of the calls.
 */

import { atomicCallsByKey, isQuiet, isRead } from "./atomic_effects.ts";
import type { Ending, Evidence, Violation } from "./evidence.ts";
import { brief, type ClientOperation, describe } from "./history.ts";
import { WRONG_TYPE } from "./redis_model.ts";

/**
 * Checks that a compare-and-set, a check or a WATCH transaction is refused only if the key may have been written, or
 * may have expired, since the caller read it. Neither a read nor an aborted transaction may cause a refusal.
 * `siblingsAreConcurrent` checks likewise that reads do not affect plain writes.
 */
export function refusalsHaveCauses(
  { operations, clockErrorMs = 0 }: Pick<Evidence, "operations" | "clockErrorMs">,
): Violation[] {
  const causeless = new Set(
    atomicCallsByKey(operations).flatMap((calls) => {
      const writes = calls.filter((call) => call.outcome !== "failed" && !isRead(call) && !isQuiet(call));
      return calls.filter(isRefused).filter((refused) => {
        const seen = refused.verb === "WATCH" ? refused : calls.find(({ id }) => id === refused.context);
        return seen !== undefined &&
          !writes.some((write) => mayHaveCaused(write, seen, refused, clockErrorMs));
      });
    }),
  );
  // A write of any one watched key explains why EXEC has answered nil.
  const explained = new Set(
    operations.filter((call) => call.hasBrokenWatch && !causeless.has(call)).map(({ transaction }) =>
      transaction
    ),
  );
  return [...causeless].filter(({ transaction }) => !explained.has(transaction)).map((refused) => ({
    checker: "a call is refused although nobody wrote",
    key: refused.key,
    detail: describe(refused),
  }));
}

function isRefused(call: ClientOperation): boolean {
  return call.hasFailedCheck === true || call.hasBrokenWatch === true || isQuiet(call) && !isRead(call);
}

/** Whether a write, or the expiry of its value, may have changed the key between the calls `seen` and `refused`. */
function mayHaveCaused(
  write: ClientOperation,
  seen: ClientOperation,
  refused: ClientOperation,
  clockErrorMs: number,
): boolean {
  const { startMs, endMs, outcome, ttlMs } = write;
  if (startMs > refused.endMs) return false;
  if (outcome !== "ok" || write !== seen && endMs > seen.startMs) return true;
  return typeof ttlMs === "number" && startMs + ttlMs - clockErrorMs <= refused.endMs &&
    endMs + ttlMs + clockErrorMs >= seen.startMs;
}

/**
 * Checks that the native port and the Redis port agree after all faults have healed. A plain `get` from all replicas
 * must return exactly the value that Redis `GET` returns, or nothing if the key is absent. For a collection, it must
 * return a single value. During the history, `atomicCallsAreLinearizable` rejects any linearizable read that returns
 * two values.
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
