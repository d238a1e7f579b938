/**
 * Plans histories in which atomic calls race with the plain `set` and `delete`, in rounds like those of
 * `atomic_calls.ts`. The guarantee for such a key ends with its first `set` or `delete` that a fault disturbs
 * (`../checkers/overwrites.ts`), so the clients move on to a fresh key every few rounds.
 */

import type { FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { AtomicVerb } from "../checkers/history.ts";
import { atomicCalls, drawRoundMs, drawStartMs } from "./atomic_calls.ts";
import type { Plan, PlannedCall } from "./plan.ts";

const KEYS = 10;
/** The writes that clients choose from. Repeating a write makes it more likely. */
const WRITES: readonly AtomicVerb[] = [
  ...["set", "set", "delete", "delete"] as const,
  ...[
    "compareAndSet",
    "compareAndSet",
    "SETXX",
    "SETNX",
    "GETSET",
    "APPEND",
    "APPEND",
    "DEL",
    "SET",
  ] as const,
];
const READS: readonly AtomicVerb[] = ["GET", "get"];
/** These histories have no faults of the clocks, because the guarantee is only as accurate as the clocks. */
export const CLOCK_FAULTS: ReadonlySet<FaultKind> = new Set(["clock-skew", "clock-jump", "clock-drift"]);

/** Replaces the calls of a plan with rounds in which each client writes and then reads. R and W become majorities. */
export function withOverwrites(plan: Plan, random: SimulatedRandom): Plan {
  const faults = plan.faults.filter(({ kind }) => !CLOCK_FAULTS.has(kind));
  const roundsMs = plan.clients[0]!.map(() => drawRoundMs({ ...plan, faults }, random)).sort((a, b) => a - b);
  const clients = plan.clients.map((_, index) => {
    const own = random.fork(`client${index}`);
    return roundsMs.flatMap((roundMs, round): PlannedCall[] => {
      const key = Math.floor(round * KEYS / roundsMs.length);
      const usual = { atMs: drawStartMs(roundMs, own), key, informed: false, quorum: 0, sizeBytes: 0 };
      return [own.pick(WRITES), own.pick(READS)]
        .flatMap((verb) => atomicCalls(verb, "overwritten", false, own))
        .map((call) => ({ ...usual, ...call }));
    }).sort((a, b) => a.atMs - b.atMs);
  });
  const { n } = plan.quorum;
  const majority = (n >> 1) + 1;
  return {
    ...plan,
    keys: KEYS,
    types: Array(KEYS).fill("overwritten"),
    quorum: { n, r: majority, w: majority },
    clients,
    faults,
    timeoutMs: LIMITS.defaultDeadlineMs,
  };
}
