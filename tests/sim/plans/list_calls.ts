/**
 * Plans histories that test `list`. All keys share one prefix, and get plain writes, compare-and-sets or increments.
 * Clients list ranges of these keys, continue each other's listings, and write with the contexts that listings return.
 */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import type { ListQuery } from "../checkers/history.ts";
import { ttlOf } from "./call_options.ts";
import { keysOf, type KeyType, listedPrefixOf } from "./key_types.ts";
import type { Plan, PlannedCall } from "./plan.ts";
import { withTypes } from "./typed_calls.ts";

/** The key types in these histories. Unlike elsewhere, `shared` keys are written only with `compareAndSet`. */
const TYPES: readonly KeyType[] = ["plain", "shared", "plain", "counter", "plain"];
/** The share of reads that are turned into listings, and the share of listings that continue from another's cursor. */
const LISTINGS = 0.6, CONTINUED = 0.4;
/** The share of writes with a context that are preceded by a listing, so that they use the listing's context. */
const AFTER_LISTING = 0.5;
/** The share of plain values that expire. */
const EXPIRING = 0.25;
/** The share of histories whose prefix has no tag. */
const SPREAD = 0.5;
const MAX_LIMIT = 4;

/** Gives all keys of a plan one prefix, with or without a tag, and turns most reads into listings. */
export function withListings(drawn: Plan, random: SimulatedRandom): Plan {
  const naming = random.fork("spread").chance(SPREAD) ? { isSpread: true } : { isTagged: true };
  const plan: Plan = { ...withTypes(drawn, random, TYPES), ...naming };
  const keys = keysOf(plan);
  const clients = plan.clients.map((calls, index) => {
    const own = random.fork(`listings${index}`);
    return calls.flatMap((call): PlannedCall[] => {
      const list = { ...call, kind: "list" } as const;
      if (call.kind === "list" || call.kind === "get" && own.chance(LISTINGS)) {
        return [{
          ...list,
          query: drawQuery(listedPrefixOf(plan), keys, own),
          continues: own.chance(CONTINUED),
        }];
      }
      const typed = typedCall(call, plan.types![call.key]!, own);
      return call.kind !== "get" && typed.informed && own.chance(AFTER_LISTING) ? [list, typed] : [typed];
    });
  });
  return { ...plan, clients };
}

function typedCall(call: PlannedCall, type: KeyType, random: SimulatedRandom): PlannedCall {
  const { kind, key } = call;
  if (type === "counter") return call;
  if (type === "shared") {
    const verb = kind === "get" ? "get" : "compareAndSet";
    return { ...call, kind: "atomic", verb, informed: true, deletes: kind === "del" };
  }
  // Depending on its index, a plain key gets only overwrites, only writes with a context, or a mix of both.
  const informed = [false, true, call.informed][key % 3]!;
  return { ...call, informed, ...(kind === "put" && random.chance(EXPIRING) && { ttlMs: ttlOf(random) }) };
}

function drawQuery(common: string, keys: readonly string[], random: SimulatedRandom): ListQuery {
  const prefix = random.chance(0.7) ? common : random.pick(keys).slice(0, -1);
  const within = keys.filter((key) => key.startsWith(prefix));
  // A range bound is either an existing key or, with "!" appended, a string that sorts between two keys.
  const drawBound = () => random.pick(within) + random.pick(["", "", "!"]);
  const [from, to] = [drawBound(), drawBound()].sort() as [string, string];
  return {
    prefix,
    ...(random.chance(0.3) && { from }),
    ...(random.chance(0.3) && { to }),
    ...(random.chance(0.5) && { reverse: true }),
    ...(random.chance(0.6) && { limit: 1 + random.integer(MAX_LIMIT) }),
  };
}
