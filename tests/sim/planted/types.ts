/**
 * Planted bugs in counters, and in values that expire.
 *
 * @module
 */

import type { KeyType } from "../plans/key_types.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, onEveryKey, type TimedCall, type WrittenPlan } from "./script.ts";
import { LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import * as conflictsModule from "../../../actors/dynamo/object/conflicts.ts";
import * as expirerModule from "../../../actors/repair/expirer.ts";
import * as givingUp from "../../../net/client/giving_up.ts";

/**
 * Plants a bug: when a node's expirer reports that its own copy of a key has expired, the key is deleted even if the
 * current value has not expired.
 */
function deleteWhatExpirerNames(): void {
  const named = new WeakSet<Uint8Array>();
  substitute(expirerModule, ({ expire }) => ({
    expire(context, key) {
      named.add(key);
      return expire(context, key);
    },
  }));
  substituteMethod(LeaderRouter.prototype, "route", (route) =>
    function* (this: LeaderRouter, call, begunAt) {
      const found = yield* route.call(this, call, begunAt);
      if (!found.ok || !named.has(call.key)) return found;
      const change = { kind: "compareAndSet", context: found.context, value: null } as const;
      return yield* route.call(this, { ...call, change }, begunAt);
    });
}

const KEYS = 4;

/** Plans one client per script, which repeats that script in 20 rounds that cycle through four keys of type `type`. */
function onKeysOf(type: KeyType, ...scripts: readonly (readonly TimedCall[])[]): WrittenPlan {
  const clients = inRounds({ rounds: 20, everyMs: 500, keys: KEYS }, ...scripts);
  return { clients, types: Array(KEYS).fill(type), replaces: true, timeoutMs: 5_000 };
}

/** All nodes are killed after they have received increments, but before their slow disks let them respond. */
const INTERRUPTED: WrittenPlan = {
  ...onKeysOf("counter", [["add", 450]], [["add", 450]], [["add", 450]]),
  faults: [3_000, 6_000, 9_000].flatMap((atMs) =>
    [0, 1, 2].flatMap((
      node,
    ) => [fault("slow-disk", node, atMs - 100, 100, 400), fault("kill", node, atMs, 50)])
  ),
};

/** The keys' times to live are removed while node 2 is down. When node 2 returns, its stale copies have expired. */
const EXTENDED: WrittenPlan = {
  ...{ types: Array(12).fill("counter"), replaces: true, timeoutMs: 5_000 },
  clients: onEveryKey([["put", 0, { ttlMs: 4_000 }], ["expire", 2_000], ["get", 10_000]]),
  faults: [fault("kill", 2, 1_000, 4_000)],
};

/** Bugs in counters and expiry. */
export const TYPE_BUGS: readonly Bug[] = [
  {
    name: "a client reports an unanswered increment as certainly failed",
    breaks: "its caller repeats it, so it counts twice",
    plan: INTERRUPTED,
    plant: () => substitute(givingUp, () => ({ isDefinite: () => true })),
  },
  {
    name: "an increment does not notice that the counter has expired",
    breaks: "the increment is acknowledged, and gone",
    plan: onKeysOf("counter", [["put", 0, { ttlMs: 100 }], ["add", 300], ["get", 400]]),
    plant: () => {
      const { shownValues } = conflictsModule;
      substituteIn("atomic/batch.ts", conflictsModule, {
        shownValues: (object) => shownValues(object, () => null),
      });
    },
  },
  {
    name: "the expirer trusts its own copy",
    breaks: "a node that was away deletes a value whose time to live was extended meanwhile",
    plan: EXTENDED,
    isUnmended: true,
    plant: deleteWhatExpirerNames,
  },
];
