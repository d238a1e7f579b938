/**
 * Helpers for writing the plans (the calls and faults) of planted bugs by hand. Nothing here is random, so these plans
 * stay the same when the simulator's generator gains new kinds of calls or faults.
 *
 * @module
 */

import type { Fault, FaultKind } from "../../../storage/env/simulated/faults.ts";
import { ATOMIC_VERBS, type AtomicVerb } from "../checkers/history.ts";
import { keysUsedBy, type Plan, type PlannedCall } from "../plans/plan.ts";

/**
 * A hand-written plan. It gives the clients' calls, and only those settings that differ from {@link USUAL}. The number
 * of keys and the duration are derived from the calls and faults.
 */
export type WrittenPlan = Partial<Omit<Plan, "seed" | "keys" | "forMs">> & Pick<Plan, "clients">;

/** The default settings of a plan. The cluster is small, so that a run is fast and requests soon reach every node. */
const USUAL = {
  nodes: 3,
  engine: "memory",
  quorum: { n: 3, r: 2, w: 2 },
  sloppy: false,
  hintBytes: 0,
  timeoutMs: 1_000,
} as const;

/**
 * Turns a hand-written plan into a full one by adding the defaults. The seed decides only the details that a plan
 * cannot specify: delays, ids, and which unsynced data survives a crash.
 */
export function completePlan(written: WrittenPlan, seed: number): Plan {
  const calls = written.clients.flat();
  const faults = (written.faults ?? []).toSorted((a, b) => a.atMs - b.atMs);
  const keys = 1 + Math.max(0, ...calls.flatMap(keysUsedBy));
  const forMs = Math.max(
    ...calls.map(({ atMs }) => atMs),
    ...faults.map((fault) => fault.atMs + fault.lastsMs),
  );
  return { ...USUAL, members: written.nodes ?? USUAL.nodes, ...written, seed, faults, keys, forMs };
}

/** Describes a fault that hits one node, several, or all. For the unit of `amount`, see {@link Fault}. */
export function fault(
  kind: FaultKind,
  nodes: number | readonly number[] | "all",
  atMs: number,
  lastsMs: number,
  amount = 0,
): Fault {
  return { kind, nodes: nodes === "all" ? [] : [nodes].flat(), atMs, lastsMs, amount, draw: atMs };
}

/** Returns three faults of the same kind, which hit nodes 0, 1 and 2 one after another. */
export function inTurn(kind: FaultKind, lastsMs: number, amount = 0): Fault[] {
  return [0, 1, 2].map((node) => fault(kind, node, 1_000 + node * (lastsMs + 500), lastsMs, amount));
}

/** One call in a client's script: the operation, its time from the start of the round, and its options. */
export type TimedCall = readonly [
  what: PlannedCall["kind"] | AtomicVerb,
  atMs?: number,
  options?: Partial<PlannedCall>,
];

/** Makes a write pass the context (the versions seen) from its client's last read of the key. */
export const INFORMED = { informed: true } as const;

function planCall([what, atMs = 0, options]: TimedCall, fromMs: number, key: number): PlannedCall {
  const verb = ATOMIC_VERBS.find((verb) => verb === what && verb !== "get");
  const call = verb ? { kind: "atomic" as const, verb } : { kind: what as PlannedCall["kind"] };
  return { ...call, atMs: fromMs + atMs, key, informed: false, quorum: 0, sizeBytes: 0, ...options };
}

/**
 * Plans one client per script, which repeats that script in every round. All calls of a round use the same key. By
 * default each round has a new key; with `keys`, the rounds cycle through that many keys.
 */
export function inRounds(
  { rounds, everyMs, keys = rounds }: Readonly<{ rounds: number; everyMs: number; keys?: number }>,
  ...scripts: readonly (readonly TimedCall[])[]
): Plan["clients"] {
  return scripts.map((script) =>
    Array.from(
      { length: rounds },
      (_, round) => script.map((call) => planCall(call, round * everyMs, round % keys)),
    )
      .flat().sort((a, b) => a.atMs - b.atMs)
  );
}

/**
 * Plans one client per script, which runs that script on twelve keys, 30 ms apart. With so many keys, every node is
 * likely to be the first owner of some of them.
 */
export function onEveryKey(...scripts: readonly (readonly TimedCall[])[]): Plan["clients"] {
  return inRounds({ rounds: 12, everyMs: 30 }, ...scripts);
}

/** The call sequences that the clients of {@link traffic} cycle through. Each client starts at a different entry. */
const HABITS: readonly (readonly TimedCall[])[] = [
  [["get"], ["put", 0, INFORMED], ["get"]],
  [["put"]],
  [["get"], ["del", 0, INFORMED]],
  [["get"]],
  [["put", 0, INFORMED], ["get"]],
  [["del", 0, INFORMED], ["get"]],
  [["get"], ["put", 0, INFORMED]],
];
const HOT_KEYS = 5;

/**
 * Plans three clients that read, write and delete a few keys, sometimes the same key at the same time. Their writes
 * pass a current context, an outdated one, or none.
 */
export function traffic(forMs: number, everyMs = 250): Plan["clients"] {
  return [1, 2, 3].map((client) =>
    Array.from(
      { length: forMs / everyMs },
      (_, round) =>
        HABITS[(round + client) % HABITS.length]!.map((call) =>
          planCall(call, round * everyMs, round * client % HOT_KEYS)
        ),
    ).flat()
  );
}
