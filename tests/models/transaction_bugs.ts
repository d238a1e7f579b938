/**
 * Deliberate bugs that the model of transactions must detect. Each replaces a function of the product or the model. The
 * bugs that need a rare sequence of events are planted in `tests/scenarios/transactions/`.
 */

import * as finishModule from "../../actors/dynamo/atomic/finish.ts";
import * as ledgerModule from "../../actors/dynamo/atomic/ledger.ts";
import type { AtomicOutcome, Procedure } from "../../actors/dynamo/atomic/leader.ts";
import { ChangeBatch } from "../../actors/dynamo/atomic/batch.ts";
import { saysCommitted } from "../../actors/dynamo/atomic/ledger.ts";
import type { Part } from "../../actors/dynamo/atomic/part.ts";
import * as attemptModule from "../../actors/dynamo/transaction/attempt.ts";
import { CoordinatorRun } from "../../actors/dynamo/transaction/coordinator_run.ts";
import { substitute, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { ModelHost } from "./atomic_node.ts";
import type { TransactionMixName } from "./transaction_model.ts";
import { ModelCoordinator, TransactionStore } from "./transaction_store.ts";

/** A planted bug, with the mix and seed of a history that exposes it. */
export interface TransactionBug {
  readonly title: string;
  readonly mix: TransactionMixName;
  readonly seed: number;
  plant(): void;
}

const bug = (title: string, mix: TransactionMixName, seed: number, plant: () => void): TransactionBug => (
  { title, mix, seed, plant }
);

/** Lets the reads that `isMeant` selects answer from the value beside an intent. */
function ignoreIntents(isMeant: (change: Parameters<TransactionStore["read"]>[1]) => boolean): void {
  substituteMethod(
    TransactionStore.prototype,
    "read",
    (original) =>
      function (this: TransactionStore, name, change) {
        const blind = Object.create(this, { isHeld: { value: () => false } });
        return original.call(isMeant(change) ? blind : this, name, change);
      },
  );
}

/** A waiter keeps the object that showed it the intent, and resolves the intent in that object. */
function answerFromFirstRead(): void {
  substituteMethod(
    TransactionStore.prototype,
    "read",
    (original) =>
      function* (this: TransactionStore, name, change): Procedure<AtomicOutcome> {
        const [partition, index] = this.locate(name);
        const first = yield* this.atOwner(name, this.world.now + 50, (node) => node.read(index, null));
        const held = first.ok && first.object?.siblings.findLast(({ intent }) => intent);
        if (!held) return yield* original.call(this, name, change);
        yield* this.world.sleep(150);
        const verdict = yield* partition.decide!(held.intent!.attempt);
        if (!verdict.ok) return verdict;
        const { object } = finishModule.resolveIntent(first.object!, saysCommitted(verdict));
        const host = new ModelHost(partition.anyOwner(), index);
        return new ChangeBatch(host, object, host.wallMs(), [change]).outcome(0, null);
      },
  );
}

/** Each checked key is read again right after its first read, while other keys may still be being prepared. */
function validateEarly(): void {
  substituteMethod(
    ModelCoordinator.prototype,
    "hostFor",
    (original) =>
      function (this: ModelCoordinator, deadline) {
        const host = original.call(this, deadline);
        const early = new Map<number, AtomicOutcome>();
        function* read(...[key, part]: Parameters<typeof host.read>): Procedure<AtomicOutcome> {
          if (part.checks.length === 0) return early.get(key[0]!) ?? (yield* host.read(key, part));
          const first = yield* host.read(key, part);
          early.set(key[0]!, yield* host.read(key, { ...part, checks: [] }));
          return first;
        }
        return { ...host, read };
      },
  );
}

/** Changes each part on its way to the key's leader or owners. */
function changeParts(change: (part: Part) => Part): void {
  substituteMethod(
    ModelCoordinator.prototype,
    "hostFor",
    (original) =>
      function (this: ModelCoordinator, deadline) {
        const host = original.call(this, deadline);
        return {
          ...host,
          read: (key, part) => host.read(key, change(part)),
          change: (key, part) => host.change(key, change(part)),
        };
      },
  );
}

// deno-fmt-ignore
export const TRANSACTION_BUGS: readonly TransactionBug[] = [
  bug("a read ignores an intent", "crashes", 617, () => ignoreIntents(({ kind }) => kind === "read")),
  bug("a waiter answers from its first read", "calm", 6, answerFromFirstRead),
  bug("the ledger forgets a commit before all its finishes", "slowFinishes", 1, () =>
    substituteMethod(CoordinatorRun.prototype, "end", (original) => function (this: CoordinatorRun, attempt) {
      original.call(this, attempt);
      this.onFinished(attempt);
    })),
  bug("validation starts before all prepares have ended", "skew", 4, validateEarly),
  bug("validation ignores intents", "skew", 89, () =>
    ignoreIntents((change) => change.kind === "part" && change.checks.length === 0 && !change.showsValues)),
  bug("a refusal trusts the intents of an attempt that may have been aborted", "calm", 352, () =>
    substitute(attemptModule, () => ({ needsValidation: ({ changes }) => changes.length === 0 }))),
  bug("a snapshot is not validated", "calm", 4, () => substitute(attemptModule, () => ({ isUnchanged: () => true }))),
  bug("one witness confirms a read", "staleOwners", 25, () =>
    substituteMethod(TransactionStore.prototype, "witnessesOf", () => ({ witnesses }) => witnesses.slice(-1))),
  bug("an abort is not recorded", "crashes", 1, () =>
    substitute(ledgerModule, ({ changeLedger }) => ({
      changeLedger(value, change) {
        const verdict = changeLedger(value, change);
        return change.kind === "decide" ? { isCommitted: verdict.isCommitted } : verdict;
      },
    }))),
  bug("a finish takes any intent", "calm", 1, () =>
    substitute(finishModule, () => ({
      finishes: (change): change is finishModule.Finish => change.kind === "finish",
    }))),
  bug("a coordinator reuses its numbers after a restart", "crashes", 1, () =>
    substituteMethod(ModelCoordinator.prototype, "newRunName", (original) => function (this: ModelCoordinator) {
      return this.run?.name ?? original.call(this);
    })),
  bug("a computed prepare ignores what was read", "redis", 1, () => changeParts((part) => ({ ...part, checks: [] }))),
  bug("WATCH protects only the keys that are written", "redis", 1, () =>
    changeParts(({ watched, ...part }) => watched && part.changes.length > 0 ? { ...part, watched } : part)),
];
