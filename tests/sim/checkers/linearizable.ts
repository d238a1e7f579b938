/**
 * Checks that the atomic calls of each key are linearizable (Herlihy and Wing, 1990): some order of the calls explains
 * all replies, and a call that ended before another one began comes first in that order.
 *
 * The search for that order follows Wing and Gong (1993), and caches the states that it has tried (Lowe, 2017). A call
 * in doubt (one whose outcome is unknown) takes effect once or never, at any time after its start. Each such call would
 * double the work, so the search uses two shortcuts:
 *
 * - If some reply contains the value of a call in doubt, that call must have taken effect before the reply.
 * - Otherwise only the size of its value matters. Such calls with the same command are interchangeable, so the search
 *   tries only the earliest unused one.
 *
 * denamo promises more than linearizability, because users expect more. The order must also obey two rules:
 *
 * - A call in doubt cannot take effect after an acknowledged write that began when the call had already failed, even if
 *   that write changed nothing.
 * - Once a call has found a value expired, the value never reappears.
 *
 * A value may expire up to `clockErrorMs` early or late, because the members' clocks are not exact.
 */

import { originsOf } from "../plans/key_types.ts";
import { atomicCallsByKey, isAcknowledgedWrite, isQuiet, isRead } from "./atomic_effects.ts";
import type { Evidence, Violation } from "./evidence.ts";
import { type AtomicVerb, type ClientOperation, describe, harmlessFromMs, WRITTEN } from "./history.ts";
import {
  isCollection,
  isStepVerb,
  READ_COMMANDS,
  runLines,
  STEPS,
  type StepVerb,
  WRONG_TYPE,
} from "./redis_model.ts";

/** The search for one key gives up after this many steps. */
export const MAX_STEPS = 200_000;

/** The value of a key, and the earliest and the latest true time at which it expires. */
interface Held {
  readonly value: string;
  readonly expiresMs: readonly [earliest: number, latest: number];
}

/** The effect of a call: its reply, and the key's new value (null deletes the key, and absent leaves it unchanged). */
interface Effect {
  readonly reply: readonly string[];
  readonly next?: Held | null;
}

const NEVER = [Infinity, Infinity] as const;
const ONE = ["1"], ZERO = ["0"];

type Rule = (found: Held | null, given: Held, call: ClientOperation) => Effect;

const shown = (found: Held | null) => found === null ? [] : [found.value];
const read: Rule = (found) => ({ reply: found && isCollection(found.value) ? [WRONG_TYPE] : shown(found) });
const increment: Rule = (found, { expiresMs }) => {
  const value = `${Number(found?.value ?? 0) + 1}`;
  return { reply: [value], next: { value, expiresMs: found?.expiresMs ?? expiresMs } };
};

const step: Rule = (found, given, { verb }) => {
  const start = found?.value ?? null;
  const { replies: reply, state: value, wasAbsent } = runLines(start, STEPS[verb as StepVerb], given.value);
  if (value === start && (value === null || !wasAbsent)) return { reply };
  return { reply, next: value === null ? null : { value, expiresMs: wasAbsent ? NEVER : found!.expiresMs } };
};

/**
 * The sequential specification: what each call does to a single copy of the key. `found` is the current value, and
 * `given` holds the value and the expiry time that the call sent.
 */
const RULES: Readonly<Record<AtomicVerb, Rule>> = {
  ...Object.fromEntries(Object.keys(STEPS).map((verb) => [verb, step])) as Record<StepVerb, Rule>,
  // EXEC may abort even if the key holds the state that the client read. `refusalsHaveCauses` checks that such an abort
  // had a cause.
  WATCH: (found, given, call) =>
    `${runLines(found?.value ?? null, READ_COMMANDS).replies}` === `${call.expected}` &&
      (call.outcome !== "ok" || call.values[0] === WRITTEN)
      ? { ...step(found, given, call), reply: [WRITTEN] }
      : { reply: [] },
  GET: read,
  get: read,
  SET: (_, next) => ({ reply: ["OK"], next }),
  SETNX: (found, next) => found ? { reply: [] } : { reply: ["OK"], next },
  SETXX: (found, next) => found ? { reply: ["OK"], next } : { reply: [] },
  set: (_, next) => ({ reply: [], next }),
  delete: () => ({ reply: [], next: null }),
  GETSET: (found, next) => ({ reply: shown(found), next }),
  DEL: (found) => found ? { reply: ONE, next: null } : { reply: ZERO },
  APPEND: (found, given) => {
    const value = (found?.value ?? "") + given.value;
    return { reply: [`${value.length}`], next: { value, expiresMs: found?.expiresMs ?? NEVER } };
  },
  INCR: increment,
  increment,
  PEXPIRE: (found, { expiresMs }) => found ? { reply: ONE, next: { ...found, expiresMs } } : { reply: ZERO },
  PERSIST: (found) =>
    found && found.expiresMs[0] < Infinity
      ? { reply: ONE, next: { ...found, expiresMs: NEVER } }
      : { reply: ZERO },
  // A compare-and-set may be refused even if the key holds the expected value. `refusalsHaveCauses` checks that such a
  // refusal had a cause.
  compareAndSet: (found, given, { expected = [], value, outcome, values }) =>
    expected.includes(found?.value ?? null) && (outcome !== "ok" || values[0] === WRITTEN)
      ? { reply: [WRITTEN], next: value === null ? null : given }
      : { reply: shown(found) },
};

/** An atomic call, with the time bounds that limit where the search may place it in the order. */
interface Step {
  readonly call: ClientOperation;
  readonly given: Held;
  /** The call has taken effect by this time. Infinity if it need not take effect at all. */
  readonly endMs: number;
  /**
   * For a call in doubt: the start of the first acknowledged write that began after the call had failed. The call
   * cannot be ordered after that write. Infinity if there is no such write, or if the call succeeded.
   */
  readonly fenceMs: number;
}

/** Selects which of the two additional rules in the module comment the search enforces besides linearizability. */
interface Promises {
  readonly writesEndDoubt: boolean;
  readonly expiryIsFinal: boolean;
}

const ALL_PROMISES: Promises = { writesEndDoubt: true, expiryIsFinal: true };

/** Searches with increasingly strict rules. A violation is named after the first search that finds no valid order. */
const FINDINGS: readonly (readonly [checker: string, Promises])[] = [
  ["atomic calls are not linearizable", { writesEndDoubt: false, expiryIsFinal: false }],
  ["an expired value is back", { writesEndDoubt: false, expiryIsFinal: true }],
  ["a failed write undoes a later write", ALL_PROMISES],
];

/** The result of a search: an order was found, the search gave up, or no valid order gets past the call `stuck`. */
export type Linearization = "found" | "undecided" | { readonly stuck: ClientOperation };

/** Searches for a linearization of the atomic calls on one key, which is initially absent. */
export function linearize(
  calls: readonly ClientOperation[],
  clockErrorMs = 0,
  maxSteps = MAX_STEPS,
  { writesEndDoubt, expiryIsFinal } = ALL_PROMISES,
): Linearization {
  const writes = new Set(writesEndDoubt ? calls.filter(isAcknowledgedWrite) : []);
  const steps = stepsOf(calls, clockErrorMs, [...writes]);
  const sure = steps.filter(({ endMs }) => endMs < Infinity);
  const doubtful = steps.filter(({ endMs }) => endMs === Infinity);
  const alike = Map.groupBy(
    doubtful,
    ({ call, given, fenceMs }) => JSON.stringify([call.verb, call.expected, given, fenceMs]),
  );
  const groups = [...alike.values()];
  const fencesMs = steps.map(({ fenceMs }) => fenceMs).filter(Number.isFinite);
  const isDone = sure.map(() => false);
  /** For each visited state: how many calls in doubt of each group the search had consumed on each earlier visit. */
  const tried = new Map<string, Used[]>();
  let left = maxSteps;
  let furthest = { first: -1, stuck: sure[0] };

  /**
   * Records a visit to a state, and returns whether to explore it. Returns false if the step budget is spent, or if an
   * earlier visit had consumed only a subset of these calls in doubt and so had at least as many options.
   */
  function isNew(state: string, used: Used): boolean {
    const before = tried.get(state) ?? [];
    if (before.some((fewer) => fewer.every((count, at) => count <= used[at]!))) return false;
    tried.set(state, [...before, used]);
    return --left >= 0;
  }

  /**
   * Whether the remaining calls can be ordered, starting from the value `start`. All calls in `sure` before index
   * `first` are already placed. `lastWriteMs` is the latest start time among the acknowledged writes placed so far.
   */
  function search(start: Held | null, usedBefore: Used, first: number, lastWriteMs: number): boolean {
    while (isDone[first]) first++;
    if (first === sure.length) return true;
    const ready: number[] = [];
    let due = sure[first]!;
    for (let at = first; at < sure.length && (at === first || sure[at]!.call.startMs <= due.endMs); at++) {
      if (isDone[at]) continue;
      ready.push(at);
      if (sure[at]!.endMs < due.endMs) due = sure[at]!;
    }
    if (first >= furthest.first) furthest = { first, stuck: due };
    const usedAtStart = groups.map((group, at) =>
      group[0]!.fenceMs <= lastWriteMs ? group.length : usedBefore[at]!
    );
    const outcomes = (step: Step, held: Held | null) =>
      step.fenceMs <= lastWriteMs ? [] : outcomesOf(step, held, due.endMs, expiryIsFinal);
    const take = (at: number, next: Held | null, used: Used) => {
      const { call } = sure[at]!;
      isDone[at] = true;
      return isDone[at] = search(
        next,
        used,
        first,
        Math.max(lastWriteMs, writes.has(call) ? call.startMs : -1),
      );
    };
    // Shortcut: if a call fits here, changes nothing, and rules out no call in doubt, place it now without
    // backtracking. Placing it later could not allow any additional order.
    const endsDoubt = ({ call }: Step) =>
      writes.has(call) && fencesMs.some((fenceMs) => lastWriteMs < fenceMs && fenceMs <= call.startMs);
    const fitting = ready.find((at) =>
      isQuiet(sure[at]!.call) && !endsDoubt(sure[at]!) && outcomes(sure[at]!, start).includes(start)
    );
    if (fitting !== undefined) return take(fitting, start, usedAtStart);
    // Try the calls in doubt breadth first, so that each value is first reached by consuming as few of them as
    // possible.
    const queue: [Held | null, Used][] = [[start, usedAtStart]];
    for (const [held, used] of queue) {
      if (!isNew(`${ready} ${held?.value} ${held?.expiresMs}`, used)) continue;
      for (const at of ready) {
        if (outcomes(sure[at]!, held).some((next) => take(at, next, used))) return true;
      }
      for (const [at, group] of groups.entries()) {
        const step = group[used[at]!];
        for (const next of step ? outcomes(step, held) : []) {
          if (next !== held) queue.push([blurred(next), used.with(at, used[at]! + 1)]);
        }
      }
    }
    return false;
  }

  if (search(null, groups.map(() => 0), 0, -1)) return "found";
  return left < 0 ? "undecided" : { stuck: furthest.stuck!.call };
}

/** For each group of interchangeable calls in doubt, how many of them have taken effect. */
type Used = readonly number[];

/**
 * Replaces a string with question marks if it contains a part that no reply ever returned (marked `?`). No reply can
 * have returned the whole string either, so only its length matters, and the search can merge equivalent states.
 */
function blurred(held: Held | null): Held | null {
  return held?.value.includes("?") && !isCollection(held.value)
    ? { ...held, value: "?".repeat(held.value.length) }
    : held;
}

/**
 * Returns the values that the key may hold if this call is placed next and takes effect by `limitMs`. The result is
 * empty if the call cannot come next.
 */
function outcomesOf(
  { call, given }: Step,
  held: Held | null,
  limitMs: number,
  expiryIsFinal: boolean,
): (Held | null)[] {
  if (call.startMs > limitMs) return [];
  const [earliestMs, latestMs] = held?.expiresMs ?? [-Infinity, -Infinity];
  const findings = [...latestMs >= call.startMs ? [held] : [], ...earliestMs <= limitMs ? [null] : []];
  return findings.flatMap((found) => {
    const { reply, next = expiryIsFinal && call.outcome === "ok" ? found : held } = RULES[call.verb!](
      found,
      given,
      call,
    );
    return call.outcome !== "ok" || `${reply}` === `${call.values}` ? [next] : [];
  });
}

/** The commands whose replies contain the key's value. */
const SHOWING: ReadonlySet<AtomicVerb> = new Set([
  "GET",
  "get",
  "GETSET",
  "INCR",
  "increment",
  "compareAndSet",
]);

/**
 * Converts calls into steps for the search, sorted by start time. Calls that definitely failed and unsuccessful reads
 * are left out, because they do not constrain the order.
 */
function stepsOf(
  calls: readonly ClientOperation[],
  clockErrorMs: number,
  writes: readonly ClientOperation[],
): Step[] {
  /** For each written value, the time of the first reply that contained it. */
  const seenMs = new Map<string, number>();
  for (const { key, verb, values, endMs, outcome, expected = [] } of calls) {
    const isShowing = outcome === "ok" && (SHOWING.has(verb!) || isStepVerb(verb));
    const texts = verb === "WATCH" ? expected : isShowing ? values : [];
    for (const origin of texts.flatMap((text) => originsOf(key, text!))) {
      seenMs.set(origin, Math.min(endMs, seenMs.get(origin) ?? Infinity));
    }
  }
  // A compare-and-set may expect a value that only a listing has shown, and whose write need not take effect.
  const expectedValues = new Set(calls.flatMap(({ expected = [] }) => expected));
  return calls.toSorted((a, b) => a.startMs - b.startMs).flatMap((call): Step[] => {
    const { key, outcome, value, startMs, ttlMs } = call;
    if (outcome === "failed" || outcome !== "ok" && isRead(call)) return [];
    const lastMs = outcome === "ok" ? call.endMs : Infinity;
    const expiresMs = typeof ttlMs === "number"
      ? [startMs + ttlMs - clockErrorMs, lastMs + ttlMs + clockErrorMs] as const
      : NEVER;
    const endMs = outcome === "ok" ? lastMs : seenMs.get(originsOf(key, value ?? "")[0] ?? "") ?? Infinity;
    const text = endMs < Infinity || expectedValues.has(value) ? value ?? "" : "?".repeat(value?.length ?? 0);
    const later = outcome === "ok" ? [] : writes.filter(({ startMs }) => startMs >= harmlessFromMs(call));
    const fenceMs = Math.min(...later.map(({ startMs }) => startMs));
    return [{ call, given: { value: text, expiresMs }, endMs, fenceMs }];
  });
}

/**
 * Guarantees 2 and 5: on each key that gets only atomic calls, the calls are linearizable, and a write in doubt never
 * undoes a later write.
 *
 * Assumes that all writes of a key have different values, and that fewer than half of its owners lose their disks.
 */
export function atomicCallsAreLinearizable(
  evidence: Pick<Evidence, "operations" | "clockErrorMs">,
): Violation[] {
  return atomicCallsByKey(evidence.operations).flatMap((calls) => {
    if (linearize(calls, evidence.clockErrorMs) === "found") return [];
    for (const [checker, promises] of FINDINGS) {
      const result = linearize(calls, evidence.clockErrorMs, MAX_STEPS, promises);
      if (typeof result === "string") continue;
      return [{
        checker,
        ...(promises === ALL_PROMISES && { sentence: 5 as const }),
        key: result.stuck.key,
        detail: `no order of the calls gets past ${describe(result.stuck)}`,
      }];
    }
    return [];
  });
}

/** Counts the keys for which the linearizability search ran out of steps. Such keys neither pass nor fail. */
export function countUndecided(evidence: Pick<Evidence, "operations" | "clockErrorMs">): number {
  return atomicCallsByKey(evidence.operations).filter((calls) =>
    linearize(calls, evidence.clockErrorMs) === "undecided"
  ).length;
}
