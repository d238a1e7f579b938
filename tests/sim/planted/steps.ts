/**
 * Planted bugs in the commands for collections, in MULTI and in WATCH.
 *
 * @module
 */

import { CopyState } from "../../../actors/datatypes/key_space.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import * as storeModule from "../../../net/redis/store.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { type Bug, TWO_OF_THREE } from "./bug.ts";
import { watchOnlyExistence, watchOnlyTheRead } from "./watch.ts";

/** Races of clients without faults, all on one key of the type `mixed`. */
function racing(from: number): Bug["plan"] {
  return {
    ...{ kind: "atomic", faults: [], quorum: TWO_OF_THREE, from },
    adjust(plan) {
      const isMixed = ({ key }: { readonly key: number }) => plan.types![key] === "mixed";
      const clients = plan.clients.map((calls) => calls.filter(isMixed).map((call) => ({ ...call, key: 0 })));
      return { ...plan, clients, keys: 1, types: ["mixed"] };
    },
  };
}

/** Bugs in the steps of Redis clients. */
export const STEP_BUGS: readonly Bug[] = [
  {
    name: "a MULTI runs its commands one by one",
    breaks: "other clients see and change the key in between",
    plan: racing(1),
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
    plan: racing(1),
    plant: watchOnlyExistence,
  },
  {
    name: "WATCH misses an earlier write of the same batch",
    breaks: "two transactions that have watched the same version both run",
    plan: racing(1),
    plant: watchOnlyTheRead,
  },
  {
    name: "a command takes a key of another type for an absent one",
    breaks: "HSET destroys a list, instead of answering WRONGTYPE",
    plan: racing(1),
    plant: () =>
      substituteMethod(CopyState.prototype, "collection", (honest) =>
        function (this: CopyState, type) {
          if (this.type !== type && this.space.setting.mayWrite) this.overwrite(null);
          return honest.call(this, type) as never;
        }),
  },
  {
    name: "a write to a collection drops its time to live",
    breaks: "the collection never expires",
    plan: racing(1),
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
    plan: racing(1),
    plant: () =>
      substitute(changeModule, ({ decideEffect }) => ({
        decideEffect(change, input) {
          const effect = decideEffect(change, input);
          return effect.next === null && !effect.replacesAll ? { answer: effect.answer } : effect;
        },
      })),
  },
];
