/**
 * Checks the keys that get atomic calls together with the plain `set` and `delete`. All these calls must be
 * linearizable, so no change that depends on what it read may undo an overwrite that it has missed.
 *
 * denamo promises this only while each `set` and `delete` is prompt: it reaches a majority of the owners within a
 * second, at its first attempt, and by a correct clock. A key is therefore judged up to its first other one.
 */

import { typeOf } from "../plans/key_types.ts";
import { isRead } from "./atomic_effects.ts";
import { hasMetConflict } from "./conflicts.ts";
import type { Evidence, Violation } from "./evidence.ts";
import { type ClientOperation, describe } from "./history.ts";
import { RACE_MS, WRITE_TIME_ERROR_MS } from "./key_history.ts";
import { type Linearization, linearize, MAX_STEPS } from "./linearizable.ts";

type Facts = Pick<Evidence, "operations" | "n" | "clockErrorMs" | "wrongClocks">;

/** An overwrite that takes this long may be over a second old when a change misses it. */
const PROMPT_MS = RACE_MS - 2 * WRITE_TIME_ERROR_MS;

/**
 * Guarantee 2 for a mixture: atomic calls, `set` and `delete` are linearizable. A failed atomic call may take effect at
 * any time, because only the clocks order it among the plain writes.
 */
export function changesUndoNoOverwrite(facts: Facts): Violation[] {
  return judgedCalls(facts).flatMap((calls) => {
    const result = findOrder(calls, facts);
    if (typeof result === "string") return [];
    const stuck = calls.find(({ id }) => id === result.stuck.id)!;
    const detail = `no order of the calls gets past ${describe(stuck)}`;
    return [{ checker: "atomic calls and overwrites are not linearizable", key: stuck.key, detail }];
  });
}

/**
 * Checks that the loser of a race does not remain as a sibling. It may remain if it was made over a second after the
 * overwrite, so a key is judged only until a write fails, or is so slow that two such writes could span that second.
 */
export function racesLeaveNoSiblings(facts: Facts): Violation[] {
  const isQuick = ({ outcome, startMs, endMs }: ClientOperation) =>
    outcome === "ok" && endMs - startMs < PROMPT_MS / 2;
  return judgedCalls(facts).flatMap((calls) => {
    const ofKey = facts.operations.filter(({ key }) => key === calls[0]?.key);
    const happened = ofKey.filter(({ outcome }) => outcome !== "failed");
    const untilMs = firstStartMs(
      happened.filter((call) => !isRead(call) && !isQuick(call) || isPlain(call) && !isPrompt(call, facts.n)),
    );
    return ofKey.filter((call) => call.endMs < untilMs && (call.losers?.length || hasMetConflict(call))).map((
      call,
    ) => ({
      checker: "the loser of a race is a sibling",
      key: call.key,
      detail: `${describe(call)}${call.losers ? `, beside [${call.losers}]` : ""}`,
    }));
  });
}

/** Counts the acknowledged `set`s and `delete`s that these checkers judge. */
export function countJudgedOverwrites(facts: Facts): number {
  return judgedCalls(facts).flat().filter((call) => isPlain(call) && call.outcome === "ok").length;
}

/** Counts the `overwritten` keys for which the search for an order ran out of steps. */
export function countUndecidedOverwritten(facts: Facts): number {
  return judgedCalls(facts).filter((calls) => findOrder(calls, facts) === "undecided").length;
}

function findOrder(calls: readonly ClientOperation[], { clockErrorMs = 0 }: Facts): Linearization {
  // A blind SET may skip its read, and the clocks then order it among the plain writes that it has missed.
  const timed = calls.map((call) =>
    call.verb === "SET" ? { ...call, startMs: call.startMs - 2 * clockErrorMs } : call
  );
  return linearize(timed, 0, MAX_STEPS, { writesEndDoubt: false, expiryIsFinal: false });
}

/**
 * Returns the calls of each `overwritten` key that began before its first overwrite that was not prompt. The replies
 * that came after that moment are discarded.
 */
function judgedCalls({ operations, n, wrongClocks }: Facts): ClientOperation[][] {
  if (wrongClocks) return [];
  const all = operations.filter(({ key, outcome }) => typeOf(key) === "overwritten" && outcome !== "failed");
  return Array.from(Map.groupBy(all, ({ key }) => key).values(), (calls) => {
    const untilMs = firstStartMs(calls.filter((call) => isPlain(call) && !isPrompt(call, n)));
    return calls
      .filter(({ startMs }) => startMs < untilMs)
      .map((call) => call.endMs < untilMs ? call : { ...call, outcome: "unknown", values: [], losers: [] });
  });
}

function isPlain({ verb }: ClientOperation): boolean {
  return verb === "set" || verb === "delete";
}

function isPrompt(write: ClientOperation, n: number): boolean {
  const { outcome, saidSloppy, isDisturbed, quorum, startMs, endMs } = write;
  const hasMajority = outcome === "ok" && !saidSloppy && 2 * quorum > n;
  return hasMajority && !isDisturbed && endMs - startMs < PROMPT_MS;
}

function firstStartMs(calls: readonly ClientOperation[]): number {
  return Math.min(...calls.map(({ startMs }) => startMs));
}
