/**
 * Planted bugs in the commands for collections, in MULTI and in WATCH.
 *
 * @module
 */

import { KeyState } from "../../../actors/datatypes/key_space.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import type { ReadAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import * as storeModule from "../../../net/redis/store.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { AtomicVerb } from "../checkers/history.ts";
import type { PlannedCall } from "../plans/plan.ts";
import { type Bug, SHORT_MS, TWO_OF_THREE } from "./bug.ts";
import { fault, withFaults } from "./timetable.ts";
import { watchOnlyExistence, watchOnlyTheRead } from "./watch.ts";

/** Races of clients without faults, all on one key of the type `anytype`. */
const RACING: Bug["plan"] = {
  ...{ kind: "atomic", faults: [], quorum: TWO_OF_THREE, forMs: SHORT_MS },
  adjust(plan) {
    const isKept = ({ key }: PlannedCall) => plan.types![key] === "anytype";
    const clients = plan.clients.map((calls) => calls.filter(isKept).map((call) => ({ ...call, key: 0 })));
    return { ...plan, clients, keys: 1, types: ["anytype"] };
  },
};

const ROUNDS = 12;
const ROUND_MS = 500;

/** For bugs that need a rare order of calls: each client makes the same calls in every round. */
function inRounds(...verbs: readonly (readonly AtomicVerb[])[]): Bug["plan"] {
  const call = (round: number, verb: AtomicVerb): PlannedCall => ({
    ...{ kind: "atomic", verb, atMs: round * ROUND_MS, key: 0, informed: false, quorum: 0, sizeBytes: 0 },
    ...(verb === "PEXPIRE" && { ttlMs: 60_000 }),
  });
  const clients = verbs.map((own) =>
    Array.from({ length: ROUNDS }, (_, round) => own.map((verb) => call(round, verb))).flat()
  );
  return { ...RACING, adjust: (plan) => ({ ...RACING.adjust!(plan), clients, forMs: ROUNDS * ROUND_MS }) };
}

/** Calls that write nothing keep the lead busy, so that several transactions wait for the same batch. */
const BUSY = inRounds(["WATCH"], ["WATCH"], ["WATCH"], Array(8).fill("SREM"));

const BACK_MS = 12_000;
const PUSHING = inRounds(["RPUSH"], [], ["LRANGE"]);

/** A node misses the last writes to a large list. When it is back, its client is the first to read the list. */
const AWAY: Bug["plan"] = {
  ...PUSHING,
  adjust(drawn) {
    const plan = PUSHING.adjust!(drawn);
    const reads = plan.clients[2]!.slice(0, 1).map((call) => ({ ...call, atMs: BACK_MS }));
    const later = { ...plan, clients: plan.clients.with(2, reads), forMs: BACK_MS + ROUND_MS };
    return withFaults(later, [fault("kill", 2, 2_000, 7_000)]);
  },
};

/** Bugs in the steps of Redis clients. */
export const STEP_BUGS: readonly Bug[] = [
  {
    name: "a MULTI runs its commands one by one",
    breaks: "other clients see and change the key in between",
    plan: RACING,
    plant: () =>
      substitute(storeModule, ({ change }) => ({
        async change(client, key, calls, options) {
          if (options?.watched) return await change(client, key, calls, options);
          const replies = [];
          for (const call of calls) replies.push(...(await change(client, key, [call], options)).replies!);
          return { isWritten: true, replies };
        },
      })),
  },
  {
    name: "WATCH notices only that a key appears or disappears",
    breaks: "EXEC overwrites a value that its client never saw",
    plan: RACING,
    plant: watchOnlyExistence,
  },
  {
    name: "WATCH misses an earlier write of the same batch",
    breaks: "two transactions that have watched the same version both run",
    plan: { ...BUSY, from: 2 },
    plant: watchOnlyTheRead,
  },
  {
    name: "a command takes a key of another type for an absent one",
    breaks: "HSET destroys a list, instead of answering WRONGTYPE",
    plan: RACING,
    plant: () =>
      substituteMethod(KeyState.prototype, "collection", (honest) =>
        function (this: KeyState, type) {
          if (this.type !== type && this.space.setting.mayWrite) this.overwrite(null);
          return honest.call(this, type) as never;
        }),
  },
  {
    name: "a write to a collection drops its time to live",
    breaks: "the collection never expires",
    plan: inRounds(["HSET", "PEXPIRE", "HSET", "PERSIST"]),
    plant: () =>
      substitute(changeModule, ({ decideEffect }) => ({
        decideEffect(change, input) {
          const effect = decideEffect(change, input);
          if (!effect.next?.contentType || effect.next.expiresMs !== input.current?.expiresMs) return effect;
          const { expiresMs: _, ...next } = effect.next;
          return { ...effect, next };
        },
      })),
  },
  {
    name: "a collection that becomes empty is not written",
    breaks: "its last member returns",
    plan: RACING,
    plant: () =>
      substitute(changeModule, ({ decideEffect }) => ({
        decideEffect(change, input) {
          const effect = decideEffect(change, input);
          return effect.next === null && !effect.replacesAll ? { answer: effect.answer } : effect;
        },
      })),
  },
  {
    name: "a read takes an answer without values for equal to the answer with the value",
    breaks: "a node that was away shows an old value of a large key",
    plan: AWAY,
    isUnmended: true,
    plant() {
      const sent = new WeakMap<ReadQuorum, ReadAnswer>();
      substituteMethod(ReadQuorum.prototype, "add", (add) =>
        function (this: ReadQuorum, node, answer) {
          const isWhole = !("wholeHash" in answer && answer.wholeHash);
          if (isWhole) sent.set(this, answer);
          add.call(this, node, sent.get(this) ?? answer);
        });
    },
  },
];
