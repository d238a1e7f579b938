/**
 * Checks the histories of `transaction_model.ts` for strict serializability. Every written value is unique, and the
 * checker uses only the clients' requests and responses.
 */

import type { ModelValue } from "./atomic_checker.ts";
import { TICKS } from "./atomic_world.ts";

/** What a call does to one key. */
export interface KeyAccess {
  readonly key: number;
  /** The value that a check demands. Absent if there is no check. */
  readonly expected?: ModelValue | null;
  /** All values that the client got with the context of the check. */
  readonly saw?: readonly ModelValue[];
  /** The value to write; null for a delete. Absent if the key is not written. */
  readonly written?: ModelValue | null;
  /** The text that the response showed as the key's value before the call. */
  found?: string | null;
  /** For a read: the winner, and all values. */
  winner?: ModelValue | null;
  shown?: readonly ModelValue[];
  hasFailedCheck?: boolean;
}

/** A transaction, or a call on a single key. Its times are ticks. */
export interface ModelTransaction {
  readonly kind: string;
  readonly accesses: readonly KeyAccess[];
  readonly beganAt: number;
  returnedAt: number;
  /** `failed` means that the call definitely had no effect. With `unknown`, it may or may not have taken effect. */
  outcome: "ok" | "failed" | "unknown";
}

type State = readonly (ModelValue | null)[];

/** The search gives up after this many steps, and the history is then counted as undecided. */
const MAX_STEPS = 500_000;

/**
 * Searches for a serial order of the calls that respects real time and explains all responses. A call in doubt may be
 * left out, or take effect at any time after it began. Returns null if the search takes too long.
 */
export function isStrictlySerializable(history: readonly ModelTransaction[], keys: number): boolean | null {
  const writes = (call: ModelTransaction) => call.accesses.some(({ written }) => written !== undefined);
  const known = history.filter(({ outcome }) => outcome === "ok");
  const calls = [...known, ...history.filter((call) => call.outcome === "unknown" && writes(call))];
  const isDone = calls.map(() => false);
  const tried = new Map<string, bigint[]>();
  let steps = 0;
  function search(state: State, left: number, done: bigint, used: bigint): boolean {
    if (left === 0) return true;
    const name = `${done.toString(32)} ${state.map((value) => value?.text)}`;
    const before = tried.get(name) ?? [];
    if (++steps > MAX_STEPS || before.some((fewer) => (fewer & used) === fewer)) return false;
    tried.set(name, [...before, used]);
    const limit = Math.min(...known.map(({ returnedAt }, at) => isDone[at] ? Infinity : returnedAt));
    return calls.some((call, at) => {
      if (isDone[at] || call.beganAt > limit) return false;
      const [isOpen, bit] = [at >= known.length, 1n << BigInt(at)];
      return withExpiries(state, call, limit).some((found) => {
        const next = applyTo(found, call);
        if (next === null) return false;
        isDone[at] = true;
        const isFound = isOpen
          ? search(next, left, done, used | bit)
          : search(next, left - 1, done | bit, used);
        isDone[at] = false;
        return isFound;
      });
    });
  }
  return search(Array(keys).fill(null), known.length, 0n, 0n) || (steps > MAX_STEPS ? null : false);
}

/** Returns the states that a call may find. Near its expiry time, a value may count as either present or absent. */
function withExpiries(state: State, { accesses, beganAt }: ModelTransaction, latestAt: number): State[] {
  return accesses.reduce((states, { key }) => {
    const expiresAt = state[key]?.expiresAt ?? Infinity;
    return [
      ...expiresAt > beganAt - TICKS.skew ? states : [],
      ...expiresAt <= latestAt + TICKS.skew ? states.map((other) => other.with(key, null)) : [],
    ];
  }, [state]);
}

/** The sequential specification. Returns the state after the call, or null if its response rules this state out. */
function applyTo(state: State, { accesses, outcome }: ModelTransaction): State | null {
  const textAt = (key: number) => state[key]?.text ?? null;
  const fails = ({ key, expected }: KeyAccess) =>
    expected !== undefined && (expected?.text ?? null) !== textAt(key);
  for (const access of accesses) {
    if (access.found !== undefined && access.found !== textAt(access.key)) return null;
    if (fails(access) !== (access.hasFailedCheck ?? false)) return null;
  }
  if (outcome === "ok" && accesses.some(fails)) return state;
  return accesses.reduce(
    (next, { key, written }) => written === undefined ? next : next.with(key, written),
    state,
  );
}
