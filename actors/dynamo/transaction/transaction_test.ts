/** Tests the rules that the model of transactions does not reach, with a host that follows a script. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { ChangeSuccess } from "../atomic/batch.ts";
import type { AtomicChange } from "../atomic/change.ts";
import type { AtomicOutcome, Procedure } from "../atomic/leader.ts";
import { encodeReport, type PartReport } from "../atomic/part.ts";
import { CoordinatorRun } from "./coordinator_run.ts";
import { runTransaction, type TransactionHost } from "./transaction.ts";

const ADD = { kind: "increment", amount: "1", isWhole: true } as const;
const PARTS = [1, 2].map((key) => ({ key: Uint8Array.of(key), checks: [], changes: [ADD] }));
const IN_DOUBT = { ok: false, code: "timeout", message: "", definite: false } as const;
const NO_MAJORITY = { ...IN_DOUBT, code: "quorum-unmet", definite: true } as const;

function success(answer: Uint8Array, nowMs = 0): ChangeSuccess {
  return { ok: true, values: [], isWritten: true, answer, context: new Uint8Array(0), nowMs };
}

function prepared(more: Partial<PartReport> = {}, nowMs = 0): ChangeSuccess {
  const usual = { failedChecks: [], hasFailedForGood: false, answers: [], state: "s", isPlain: false };
  return success(encodeReport({ ...usual, ...more }), nowMs);
}

/** Runs a transfer whose steps all answer at once. Returns its result and its steps, each with its attempt's number. */
function play(
  script: Record<string, AtomicOutcome | (() => AtomicOutcome)>,
  more: Partial<TransactionHost> = {},
  isOnlyNode = false,
): string[] {
  const steps: string[] = [];
  const exhaust = <T>(procedure: Procedure<T>) => procedure.next().value as T;
  // deno-lint-ignore require-yield
  function* answer(key: Uint8Array, change: AtomicChange): Procedure<AtomicOutcome> {
    const kind = change.kind === "finish" ? change.isCommitted ? "apply" : "drop" : change.kind;
    const name = `${kind}${key.length === 1 ? ` ${key}` : ""} of ${
      "attempt" in change && change.attempt.number
    }`;
    steps.push(name);
    const given = script[name] ??
      (change.kind === "part" ? prepared() : success(Uint8Array.of(Number(kind === "commit"))));
    return typeof given === "function" ? given() : given;
  }
  const host: TransactionHost = {
    ...{ run: new CoordinatorRun("node", "run"), createBy: 1_000, deadline: 1_000, mayHold: () => true },
    ...{
      now: () => steps.length,
      wallMs: () => 0,
      clusterMs: () => 0,
      chooseLedger: () => 0,
      reachesMajority: () => true,
    },
    ...{ logMark: () => 0, read: answer, send: answer, spawn: exhaust, *pause() {} },
    // deno-lint-ignore require-yield
    *confirm() {
      return new Set();
    },
    wait: () => {
      throw new Error("no step takes time");
    },
    *change(key, part, onLogged) {
      const outcome = yield* answer(key, part);
      if (isOnlyNode && outcome.ok) onLogged!(outcome);
      return outcome;
    },
    ...more,
  };
  const outcome = exhaust(runTransaction(host, PARTS));
  if (!outcome.ok && outcome.message.includes("its ledger")) steps.push("blames the ledger");
  return [...steps, outcome.ok ? "committed" : `${outcome.code}, definite: ${outcome.definite}`];
}

const prepares = (number: number) => [`part 1 of ${number}`, `part 2 of ${number}`];
const drops = (number: number) => [`drop 1 of ${number}`, `drop 2 of ${number}`];
const ending = (
  number: number,
) => [`commit of ${number}`, `apply 1 of ${number}`, `apply 2 of ${number}`, "committed"];

Deno.test("an attempt with a prepare in doubt is dropped, and repeated under a new number", () => {
  assertEquals(play({ "part 2 of 1": IN_DOUBT }), [
    ...prepares(1),
    ...drops(1),
    ...prepares(2),
    ...ending(2),
  ]);
});

Deno.test("an attempt that lacks a majority for one key frees the others, and fails definitely", () => {
  assertEquals(play({ "part 2 of 1": NO_MAJORITY }), [
    ...prepares(1),
    "drop 1 of 1",
    "quorum-unmet, definite: true",
  ]);
});

Deno.test("if a commit lacks a majority, the next attempt uses another ledger, or the error names the ledger", () => {
  const script = { "commit of 1": NO_MAJORITY };
  const refused = [...prepares(1), "commit of 1", ...drops(1)];
  const ledgers = [0, 1, 1];
  assertEquals(play(script, { chooseLedger: () => ledgers.shift()! }), [
    ...refused,
    ...prepares(2),
    ...ending(2),
  ]);
  assertEquals(play(script), [...refused, "blames the ledger", "quorum-unmet, definite: true"]);
});

Deno.test("an attempt is repeated if a value that it has used expires before its last prepare", () => {
  const script = (lastMs: number) => ({
    "part 1 of 1": prepared({ expiresMs: 5 }),
    "part 2 of 1": prepared({}, lastMs),
  });
  assertEquals(play(script(4)), [...prepares(1), ...ending(1)]);
  assertEquals(play(script(5)), [...prepares(1), ...drops(1), ...prepares(2), ...ending(2)]);
});

Deno.test("a commit in doubt is repeated until the ledger answers, even after a definite failure", () => {
  const answers = [IN_DOUBT, NO_MAJORITY, success(Uint8Array.of(1))];
  const steps = play({ "commit of 1": () => answers.shift()! });
  assertEquals(steps, [...prepares(1), "commit of 1", "commit of 1", ...ending(1)]);
});

Deno.test("a single node never commits an attempt whose unsynced intents its store may have lost", () => {
  let faults = 0;
  const host = { logMark: () => faults };
  const afterFault = (outcome: AtomicOutcome) => () => {
    faults++;
    return outcome;
  };
  const retry = [...drops(1), ...prepares(2), ...ending(2)];
  assertEquals(play({ "part 2 of 1": afterFault(prepared()) }, host, true), [...prepares(1), ...retry]);
  const steps = play({ "commit of 1": afterFault(IN_DOUBT) }, host, true);
  assertEquals(steps, [...prepares(1), "commit of 1", "decide of 1", ...retry]);
  assertEquals(play({ "part 2 of 1": afterFault(prepared()) }, host), [...prepares(1), ...ending(1)]);
});
