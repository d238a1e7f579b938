/** Plans calls for counters, plain keys, and strings (`key_types.ts`). */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { ttlOf, withOneWrongClock } from "./call_options.ts";
import type { KeyType } from "./key_types.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const TYPES: readonly KeyType[] = ["counter", "plain", "string"];
/**
 * The maximum number of writes to all counters together. Each write uses the next power of ten, and a counter overflows
 * at about 10^308. Further writes are turned into reads.
 */
const MAX_AMOUNTS = 300;
/** `INCREMENTS` is the share of counter writes that increment; `LISTINGS` is the share of plain-key reads that list. */
const INCREMENTS = 0.75;
const LISTINGS = 0.4;
/** The share of a string's writes that change only its time to live. Of these, the share `PERSISTS` removes it. */
const EXPIRIES = 0.5;
const PERSISTS = 0.3;
/** The share of values that expire. */
const EXPIRING = 0.25;
/** Half of the histories limit a scan to this many keys, so that a listing takes several pages. */
const PAGE_KEYS = 2;
/** The timeout of all calls. It equals the fixed timeout that the Redis port applies to commands. */
const TIMEOUT_MS = 5_000;

/** Assigns one of the types in `choice` to each key of a plan, and converts each call to suit its key's type. */
export function withTypes(plan: Plan, random: SimulatedRandom, choice = TYPES): Plan {
  const offset = random.integer(choice.length);
  const types = Array.from({ length: plan.keys }, (_, key) => choice[(key + offset) % choice.length]!);
  let amounts = 0;
  const clients = plan.clients.map((calls, index) => {
    const own = random.fork(`client${index}`);
    return calls.map((call) => {
      const typed = typedCall(call, types[call.key]!, own);
      const isAmount = types[call.key] === "counter" && (typed.kind === "put" || typed.kind === "add");
      return isAmount && ++amounts > MAX_AMOUNTS ? { ...typed, kind: "get" as const } : typed;
    });
  });
  const faults = withOneWrongClock(plan, random.fork("clock"));
  const pages = random.fork("pages").chance(0.5) ? { pageKeys: PAGE_KEYS } : {};
  return { ...plan, ...pages, types, clients, faults, replaces: true, timeoutMs: TIMEOUT_MS };
}

function typedCall(call: PlannedCall, type: KeyType, random: SimulatedRandom): PlannedCall {
  const { kind } = call;
  if (type === "plain" && kind === "get" && random.chance(LISTINGS)) {
    return { ...call, quorum: 0, kind: "list" };
  }
  if (type !== "counter" && type !== "string") return call;
  const isChange = random.chance(type === "counter" ? INCREMENTS : EXPIRIES);
  const ttlMs = ttlOf(random);
  const expires = random.chance(EXPIRING);
  const isPersist = random.chance(PERSISTS);
  const blind = { ...call, quorum: 0, informed: false, sizeBytes: 0 };
  if (kind !== "put") return blind;
  if (!isChange) return { ...blind, ...(expires && { ttlMs }) };
  if (type === "counter") return { ...blind, kind: "add" };
  return { ...blind, kind: "expire", ...(!isPersist && { ttlMs }) };
}
