/**
 * Planted bugs in the Redis commands for collections (such as hashes and lists), in MULTI and in WATCH.
 *
 * @module
 */

import { KeyState } from "../../../net/redis/datatypes/key_space.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import type { ReadAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import * as storeModule from "../../../net/redis/keys/store.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { AtomicVerb } from "../checkers/history.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, onEveryKey, type TimedCall, type WrittenPlan } from "./script.ts";
import { watchOnlyExistence, watchOnlyTheRead } from "./watch.ts";

/**
 * Plans one client per list of commands. In every round, all clients send their commands at the same time to a single
 * key, which may hold any Redis type.
 */
function racing(...verbs: readonly (readonly AtomicVerb[])[]): WrittenPlan {
  const call = (verb: AtomicVerb): TimedCall => [verb, 0, verb === "PEXPIRE" ? { ttlMs: 3_600_000 } : {}];
  const scripts = verbs.map((own) => own.map(call));
  return { types: ["anytype"], clients: inRounds({ rounds: 12, everyMs: 200, keys: 1 }, ...scripts) };
}

/**
 * Six clients run WATCH transactions on one key. A seventh keeps the leader busy with SREMs that remove nothing, so
 * that several transactions queue up and run in the same batch.
 */
const BUSY = racing(...Array(6).fill(["WATCH"]), Array(8).fill("SREM"));

/** Node 2 is down during the last push to some large lists. After it has returned, its client reads them first. */
const AWAY: WrittenPlan = {
  types: Array(12).fill("anytype"),
  clients: onEveryKey([["RPUSH"], ["RPUSH"], ["RPUSH", 3_000]], [], [["LRANGE", 8_000]]),
  faults: [fault("kill", 2, 2_000, 3_000)],
};

/** Bugs in Redis transactions, and in the commands for collections. */
export const STEP_BUGS: readonly Bug[] = [
  {
    name: "a MULTI runs its commands one by one",
    breaks: "other clients see and change the key in between",
    plan: racing(["MULTI list"], ["MULTI list"], ["MULTI list"]),
    plant: () =>
      substitute(storeModule, ({ change }) => ({
        async change(client, key, calls, options) {
          if (options?.watched) return await change(client, key, calls, options);
          const replies = [];
          for (const call of calls) replies.push(...(await change(client, key, [call], options))!);
          return replies;
        },
      })),
  },
  {
    name: "WATCH notices only that a key appears or disappears",
    breaks: "EXEC overwrites a value that its client never saw",
    plan: BUSY,
    plant: watchOnlyExistence,
  },
  {
    name: "WATCH misses an earlier write of the same batch",
    breaks: "two transactions that have watched the same version both run",
    plan: BUSY,
    plant: watchOnlyTheRead,
  },
  {
    name: "a command takes a key of another type for an absent one",
    breaks: "HSET destroys a list, instead of answering WRONGTYPE",
    plan: racing(["RPUSH", "HSET"]),
    plant: () =>
      substituteMethod(KeyState.prototype, "collection", (original) =>
        function (this: KeyState, type) {
          if (this.type !== type && this.space.setting.mayWrite) this.overwrite(null);
          return original.call(this, type) as never;
        }),
  },
  {
    name: "a write to a collection drops its time to live",
    breaks: "the collection never expires",
    plan: racing(["HSET", "PEXPIRE", "HSET", "PERSIST"]),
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
    plan: racing(["RPUSH", "LPOP", "LRANGE"]),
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
