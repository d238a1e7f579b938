/**
 * Planted bugs in transactions. Without a fault, a key is held for only a millisecond or two. So each plan comes with
 * delays of the commits or the finishes, as on a slow network, which no promise of a transaction may depend on.
 *
 * @module
 */

import { HeldKeys } from "../../../actors/coordinator/atomic/held_keys.ts";
import { LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { pauseUntil } from "../../../actors/coordinator/common/operation.ts";
import { isReadOnly } from "../../../actors/dynamo/atomic/change.ts";
import * as finishModule from "../../../actors/dynamo/atomic/finish.ts";
import * as leaderModule from "../../../actors/dynamo/atomic/leader.ts";
import * as ledgerModule from "../../../actors/dynamo/atomic/ledger.ts";
import * as unseenModule from "../../../actors/dynamo/atomic/unseen.ts";
import { decodeObject } from "../../../actors/dynamo/object/codec.ts";
import * as conflictsModule from "../../../actors/dynamo/object/conflicts.ts";
import * as intentModule from "../../../actors/dynamo/object/intent.ts";
import * as pruningModule from "../../../actors/dynamo/object/pruning.ts";
import * as upkeepModule from "../../../actors/dynamo/object/upkeep.ts";
import * as attemptModule from "../../../actors/dynamo/transaction/attempt.ts";
import { CoordinatorRun } from "../../../actors/dynamo/transaction/coordinator_run.ts";
import * as endingModule from "../../../actors/dynamo/transaction/ending.ts";
import * as keyPagesModule from "../../../actors/key_lister/key_pages.ts";
import * as bulkLoadModule from "../../../net/redis/keys/bulk_load.ts";
import { Grouping } from "../../../net/redis/ordering/grouping.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { KeyType } from "../plans/key_types.ts";
import type { PlannedCall, PlannedPart } from "../plans/plan.ts";
import type { Bug } from "./bug.ts";
import { letEveryNodeLead } from "./race.ts";
import { fault, type WrittenPlan } from "./script.ts";

/** Makes every coordinator wait before it sends a commit, and before it sends the finishes. */
function delay(commitMs: number, finishMs: number): () => void {
  return () =>
    substitute(endingModule, ({ commitAttempt, finishAttempt }) => ({
      *commitAttempt(host, ...rest) {
        yield* host.wait(() => {}, host.now() + commitMs);
        return yield* commitAttempt(host, ...rest);
      },
      *finishAttempt(host, attempt, ...rest) {
        host.run.end(attempt);
        yield* host.wait(() => {}, host.now() + finishMs);
        yield* finishAttempt(host, attempt, ...rest);
      },
    }), { keepsAssertions: true });
}

const SLOW_FINISHES = delay(0, 2_000);
const SLOW_COMMITS = delay(50, 100);

function call(
  atMs: number,
  key: number,
  options: Pick<PlannedCall, "kind"> & Partial<PlannedCall>,
): PlannedCall {
  return { atMs, key, informed: false, quorum: 0, sizeBytes: 0, ...options };
}

function transaction(atMs: number, ...parts: readonly PlannedPart[]): PlannedCall {
  return call(atMs, parts[0]!.key, { kind: "transaction", parts });
}

function sets(atMs: number, ...keys: readonly number[]): PlannedCall {
  return transaction(atMs, ...keys.map((key) => ({ key, write: "set" } as const)));
}

/** Plans the calls of `clients` clients, on `keys` keys of one type. */
function planFor(
  [clients, keys, type]: readonly [number, number, KeyType],
  callsOf: (client: number) => readonly PlannedCall[],
): WrittenPlan {
  const calls = Array.from({ length: clients }, (_, client) => callsOf(client));
  return { types: Array(keys).fill(type), clients: calls, timeoutMs: 5_000 };
}

function times(count: number): number[] {
  return [...Array(count).keys()];
}

/** A transaction creates two keys, and its client then makes this read. */
function readAfterCommit(kind: "get" | "list"): WrittenPlan {
  return { ...planFor([1, 2, "account"], () => [sets(0, 0, 1), call(0, 0, { kind })]), isSpread: true };
}

/** Each transaction has keys of its own. Nobody reads them until all have committed. */
const ONE_AFTER_ANOTHER = planFor([1, 12, "account"], () => [
  ...times(6).map((pair) => sets(0, 2 * pair, 2 * pair + 1)),
  transaction(0, ...times(12).map((key) => ({ key }))),
]);

/** In each round, two transactions race. Each writes one of two keys if the other is absent, so only one may commit. */
const WRITE_SKEW = planFor(
  [2, 16, "account"],
  (client) =>
    times(8).map((round) =>
      transaction(
        round * 1_000,
        { key: 2 * round + client, write: "set" },
        { key: 2 * round + 1 - client, isChecked: true },
      )
    ),
);

/** Transactions increment the same three tallies at once, so that older ones abort younger ones. */
const CONTENDED = planFor(
  [3, 3, "tally"],
  (client) =>
    times(6).map((round) =>
      transaction(
        round * 1_000,
        ...times(3).map((at) => ({ key: (client + at) % 3, write: "increment" } as const)),
      )
    ),
);

/** After a commit, a second transaction prepares one key, but its check of another fails. Then the key is read. */
const REFUSED_AFTER_COMMIT = planFor([1, 3, "account"], () => [
  sets(0, 0, 1),
  transaction(0, { key: 0, write: "set" }, { key: 1, isChecked: true }, { key: 2, write: "set" }),
  call(0, 2, { kind: "get" }),
]);

/** All nodes are killed after a transaction has created two keys, and before its finishes. Nobody reads the keys. */
const ORPHANS: WrittenPlan = {
  ...planFor([1, 2, "account"], () => [sets(0, 0, 1)]),
  timeoutMs: 1_000,
  faults: times(3).map((node) => fault("kill", node, 500, 100)),
};

/**
 * In each round, a transaction sets two keys. Between its two prepares, a Redis client sets both keys, too. Its first
 * `SET`, of a third key, makes its node the leader, which may then skip the read of the next one.
 */
const SET_BETWEEN_PREPARES: WrittenPlan = {
  ...planFor(
    [4, 7, "account"],
    (client) =>
      client === 3
        ? times(3).map((round) => sets(round * 2_000, 2 * round, 2 * round + 1))
        : [6, 2 * client, 2 * client + 1].map((key) =>
          call(client * 2_000 + 100, key, { kind: "atomic", verb: "SET" })
        ),
  ),
  isTagged: true,
};

/** In each round, two scripts at different nodes replace the same two keys, and return what they have replaced. */
const RACING_SCRIPTS = planFor([2, 2, "account"], () =>
  times(8).map((round) => ({
    ...transaction(
      round * 1_000,
      ...times(2).map((key) => ({ key, isChecked: true, write: "set" } as const)),
    ),
    via: "script",
  })));

/** In each round, a pipeline sets three keys. Another client reads them while the first write is delayed. */
const READ_DURING_PIPELINE = planFor(
  [2, 3, "account"],
  (client) =>
    times(3).flatMap((round) =>
      client === 0
        ? times(3).map((key) => ({ ...sets(round * 1_000, key), via: "command", isPipelined: key > 0 }))
        : transaction(round * 1_000 + 20, ...times(3).map((key) => ({ key })))
    ),
);

/** Delays the writes of the first key on their way to its leader. */
function delayFirstKey(): void {
  substituteMethod(LeaderRouter.prototype, "route", (route) =>
    function* (this: LeaderRouter, call, begunAt) {
      const isDelayed = decodeUtf8(call.key) === "account0" && !isReadOnly(call.change);
      if (isDelayed) yield* pauseUntil(this.messenger.now() + 50);
      return yield* route.call(this, call, begunAt);
    });
}

/** A pipeline sets three keys, and reads each one after its write. */
const READS_OWN_WRITES = planFor(
  [1, 3, "account"],
  () =>
    times(3).flatMap((round) =>
      times(3).flatMap((key) => [sets(round * 1_000, key), transaction(round * 1_000, { key })])
        .map((call, at) => ({ ...call, via: "command", isPipelined: at > 0 }))
    ),
);

/** Makes every node lead its own calls, keeps intents from one owner, and delays the prepare of each second key. */
function hideIntents(): void {
  letEveryNodeLead();
  substituteMethod(Messenger.prototype, "write", (write) =>
    function (this: Messenger, to, body) {
      const missing = this.preferenceListOf(body.key).replicas.findLast((owner) => owner !== this.self);
      const isLost = to === missing &&
        intentModule.findIntent(decodeObject(body.object).siblings) !== undefined;
      return isLost || write.call(this, to, body);
    });
  substituteMethod(
    attemptModule.Attempt.prototype,
    "prepare",
    (prepare) =>
      function (this: attemptModule.Attempt) {
        const { host, parts } = this;
        const { change } = Object.getPrototypeOf(host) as typeof host;
        host.change = function* (key, ...rest) {
          if (key !== parts[0]!.key) yield* host.wait(() => {}, host.now() + 200);
          return yield* change.call(host, key, ...rest);
        };
        return prepare.call(this);
      },
  );
}

/** Plants a bug: the reads of a transaction neither wait for an intent nor notice one. */
function readPastIntents(): void {
  const isRead = ({ change }: leaderModule.WaitingChange) => change.kind === "part" && isReadOnly(change);
  substituteMethod(HeldKeys.prototype, "admit", (admit) =>
    function (this: HeldKeys<never>, key, batch) {
      return batch.every(isRead) ? batch : admit.call(this, key, batch);
    });
  substitute(leaderModule, ({ passIntent }) => ({
    passIntent: (host, open, read) => open.values().every(isRead) ? null : passIntent(host, open, read),
  }));
}

/** Turns off the shortcut that reads an intent from its bytes, so that a bug in the rules for objects takes effect. */
function decodeIntentsForUpkeep(): void {
  substitute(upkeepModule, () => ({ usualIntentAt: () => -1 }));
}

/** The bugs in transactions that a simulated history exposes. `tests/models/` plants those that need a precise race. */
export const TRANSACTION_BUGS: readonly Bug[] = [
  {
    name: "a read ignores an intent",
    breaks: "it misses a transaction that was acknowledged",
    plan: readAfterCommit("get"),
    arrange: SLOW_FINISHES,
    plant: () => substituteIn("plain/get_operation.ts", intentModule, { findIntent: () => undefined }),
  },
  {
    name: "a listing skips a key that a committed intent creates",
    breaks: "it misses a transaction that was acknowledged",
    plan: readAfterCommit("list"),
    arrange: SLOW_FINISHES,
    plant: () =>
      substitute(keyPagesModule, ({ keepExisting }) => ({
        keepExisting(part, wallMs) {
          const { keys, next } = keepExisting(part, wallMs);
          const hasValue = ({ object }: keyPagesModule.FoundKey) =>
            !pruningModule.isDeleted(intentModule.beforeIntents(object));
          return { keys: keys.filter(hasValue), next };
        },
      })),
  },
  {
    name: "the ledger forgets a commit before all finishes",
    breaks: "a reader drops the intents of a transaction that was acknowledged",
    plan: ONE_AFTER_ANOTHER,
    arrange: SLOW_FINISHES,
    plant: () =>
      substituteMethod(CoordinatorRun.prototype, "end", (end) =>
        function (this: CoordinatorRun, attempt) {
          end.call(this, attempt);
          this.onFinished(attempt);
        }),
  },
  {
    name: "the ledger never forgets a commit",
    breaks: "it grows with every transaction",
    plan: ONE_AFTER_ANOTHER,
    plant: () => substituteMethod(CoordinatorRun.prototype, "onFinished", () => () => {}),
  },
  {
    name: "validation starts before all prepares",
    breaks: "two transactions commit, although each has checked that the other has not (write skew)",
    plan: WRITE_SKEW,
    plant: () =>
      substituteMethod(
        attemptModule.Attempt.prototype,
        "run",
        (run) =>
          function* (this: attemptModule.Attempt) {
            const reads = this.parts.filter(({ changes }) => changes.length === 0);
            const early = new attemptModule.Attempt(this.host, reads, this.id, this.holdMs);
            const obstacle = (yield* early.prepare()) ?? (yield* early.validate());
            // deno-lint-ignore require-yield -- it replaces a generator
            this.validate = function* () {
              return obstacle;
            };
            return yield* run.call(this);
          },
      ),
  },
  {
    name: "validation ignores intents",
    breaks: "two transactions commit, although each has checked that the other has not (write skew)",
    plan: WRITE_SKEW,
    arrange: SLOW_COMMITS,
    plant: readPastIntents,
  },
  {
    name: "the ledger does not record an abort",
    breaks: "an attempt commits after a waiter has dropped one of its intents",
    plan: CONTENDED,
    arrange: SLOW_COMMITS,
    plant: () =>
      substitute(ledgerModule, ({ changeLedger }) => ({
        changeLedger(value, change) {
          const verdict = changeLedger(value, change);
          return change.kind === "decide" ? { isCommitted: verdict.isCommitted } : verdict;
        },
      })),
  },
  {
    name: "a finish takes any intent",
    breaks: "the late finish of one attempt decides the fate of another on one key",
    plan: CONTENDED,
    arrange: SLOW_COMMITS,
    plant: () =>
      substitute(finishModule, () => ({
        finishes: (change): change is finishModule.Finish => change.kind === "finish",
      })),
  },
  {
    name: "an attempt reuses the number of an earlier one",
    breaks: "the ledger reports a transaction as committed whose check has failed",
    plan: REFUSED_AFTER_COMMIT,
    arrange: SLOW_FINISHES,
    plant: () =>
      substituteMethod(
        CoordinatorRun.prototype,
        "begin",
        (begin) =>
          function (this: CoordinatorRun, ledger, beganUs) {
            const attempt = begin.call(this, ledger, beganUs);
            this.end(attempt);
            return { ...attempt, number: 1 };
          },
      ),
  },
  {
    name: "a blind SET passes an intent",
    breaks: "the transaction comes before the SET on one key, and after a later write on another",
    plan: SET_BETWEEN_PREPARES,
    isUnmended: true,
    arrange: hideIntents,
    plant: () =>
      substitute(unseenModule, ({ holdsUnseen }) => ({
        holdsUnseen: (held, sent) => holdsUnseen(intentModule.beforeIntents(held), sent),
      })),
  },
  {
    name: "the collector drops an intent",
    breaks: "a key that a committed transaction creates is lost",
    plan: ORPHANS,
    arrange: SLOW_FINISHES,
    plant: () => {
      substitute(pruningModule, () => ({
        isDeleted: ({ siblings }) =>
          siblings.every(({ tombstone, intent }) => tombstone || intent !== undefined),
      }));
      decodeIntentsForUpkeep();
    },
  },
  {
    name: "the expirer overlooks an intent",
    breaks: "a key whose coordinator has died stays held until somebody reads it",
    plan: ORPHANS,
    arrange: SLOW_FINISHES,
    plant: () => {
      substitute(conflictsModule, ({ expiresAt }) => ({
        expiresAt: (object) => intentModule.findIntent(object.siblings) ? Infinity : expiresAt(object),
      }));
      decodeIntentsForUpkeep();
    },
  },
  {
    name: "a computed prepare ignores what was read",
    breaks: "two scripts replace the same value (lost update)",
    plan: RACING_SCRIPTS,
    plant: () =>
      substituteMethod(
        attemptModule.Attempt.prototype,
        "prepare",
        (prepare) =>
          function (this: attemptModule.Attempt) {
            const { host } = this;
            const { change } = Object.getPrototypeOf(host) as typeof host;
            host.change = (key, sent, ...rest) =>
              change.call(
                host,
                key,
                host.compute && sent.kind === "part" ? { ...sent, checks: [] } : sent,
                ...rest,
              );
            return prepare.call(this);
          },
      ),
  },
  {
    name: "every pipeline counts as a bulk load",
    breaks: "a reader sees a later write of a pipeline, and then misses an earlier one",
    plan: READ_DURING_PIPELINE,
    arrange: delayFirstKey,
    plant: () => substitute(bulkLoadModule, () => ({ isBulk: () => true })),
  },
  {
    name: "a group runs its commands in reverse",
    breaks: "a read misses the write before it in its pipeline",
    plan: READS_OWN_WRITES,
    plant: () =>
      substituteMethod(Grouping.prototype, "run", (run) =>
        async function (this: Grouping, members) {
          return (await run.call(this, members.toReversed())).toReversed();
        }),
  },
];
