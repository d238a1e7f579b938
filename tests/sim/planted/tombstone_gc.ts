/**
 * Planted bugs in garbage collection, which removes tombstones and prunes obsolete entries from version vectors.
 *
 * @module
 */

import type { Bug } from "./bug.ts";
import { fault, INFORMED, inRounds, onEveryKey, type WrittenPlan } from "./script.ts";
import { NO_HINTS, ONE_COPY } from "./timetable.ts";
import * as gcRoundsModule from "../../../actors/dynamo/recovery/gc_rounds.ts";
import * as gcRules from "../../../actors/dynamo/recovery/gc_rules.ts";
import * as recoveryModule from "../../../actors/repair/recovery.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import * as agreedList from "../../../actors/repair/agreed_list.ts";
import { Collector } from "../../../actors/repair/tombstone_collector.ts";

/**
 * Plants a bug: a node whose data may predate a tombstone collection always merges that data with the other replicas,
 * even when it should discard it.
 */
function alwaysMerge(): void {
  substitute(recoveryModule, () => ({ chooseRecovery: () => "merge" }));
}

/** Plants a bug: tombstone collection continues without the members that do not respond, instead of requiring all. */
function collectWithoutAll(): void {
  substituteMethod(Collector.prototype, "requireAll", () => () => {});
  substitute(gcRules, (original) => ({
    selectAgreedKeys: (keys, owners) => original.selectAgreedKeys(keys, owners.filter(({ ok }) => ok)),
  }));
  // Otherwise the owner that was down would notice the missed collection and discard its copy, hiding the bug.
  alwaysMerge();
}

const AT_ALL = { quorum: 3 } as const;

/** Node 2 is down while keys are deleted, and stays down long enough for a buggy collector to remove the tombstones. */
const AWAY_THROUGH_DELETES: WrittenPlan = {
  clients: onEveryKey([["put", 500, AT_ALL], ["get", 3_500], ["del", 4_500, INFORMED], ["get", 25_000]]),
  faults: [fault("kill", 2, 2_500, 20_000)],
};

/** Node 2 is down while keys are overwritten twice, and long enough for their version vectors to be pruned. */
const AWAY_THROUGH_OVERWRITES: WrittenPlan = {
  ...NO_HINTS,
  ...AWAY_THROUGH_DELETES,
  clients: onEveryKey(
    [["get", 3_500], ["put", 4_500, INFORMED]],
    [["get", 5_500], ["put", 6_500, INFORMED]],
    [["put", 500, AT_ALL], ["get", 25_000]],
  ),
};

/**
 * Extends a plan with a second pass on new keys, in which the faults hit node 1. The node that is down in the first
 * pass may happen to lead tombstone collection, and then nothing would be collected in that pass.
 */
function againWithNode1({ clients, faults = [], ...settings }: WrittenPlan): WrittenPlan {
  const laterMs = 40_000, keys = 12;
  return {
    ...settings,
    clients: clients.map((
      calls,
    ) => [...calls, ...calls.map((call) => ({ ...call, atMs: call.atMs + laterMs, key: call.key + keys }))]),
    faults: [...faults, ...faults.map((fault) => ({ ...fault, atMs: fault.atMs + laterMs, nodes: [1] }))],
  };
}

/** Keys are deleted, and their tombstones are collected. Then node 1 is restored from a backup that has the values. */
const PUT_BACK: WrittenPlan = {
  clients: AWAY_THROUGH_DELETES.clients,
  faults: [fault("kill", 1, 2_500, 100), fault("disk-rollback", 1, 20_000, 100)],
};

/**
 * Node 1's disk is backed up while it holds hints. The node delivers the hints, the keys are deleted, and their
 * tombstones are collected. Then the backup is restored, so that node 1 has the old hints again.
 */
const HINTS_PUT_BACK: WrittenPlan = {
  nodes: 4,
  sloppy: true,
  clients: onEveryKey(
    [["put", 1_500], ["get", 7_000, AT_ALL], ["del", 8_000, { ...AT_ALL, ...INFORMED }]],
    [[
      "get",
      39_000,
    ]],
  ),
  faults: [
    fault("kill", 0, 1_000, 3_000),
    fault("kill", 1, 3_000, 100),
    fault("disk-rollback", 1, 34_000, 100),
  ],
};

/**
 * Nodes 3 and 2 are down in turn, and other nodes store hints for them. Meanwhile a second client deletes other keys,
 * so that there are tombstones to collect.
 */
const HINTS_THROUGH_COLLECTION: WrittenPlan = {
  ...{ nodes: 4, quorum: ONE_COPY, sloppy: true },
  clients: inRounds(
    { rounds: 36, everyMs: 400 },
    [["put"]],
    [["put", 100], ["get", 100], ["del", 100, INFORMED]],
  ).map((calls, client) => calls.filter(({ key }) => key % 2 === client)),
  faults: [fault("kill", 3, 1_000, 6_000), fault("kill", 2, 8_000, 6_000)],
};

/**
 * While a round of tombstone collection is under way, the keys that it has listed for removal are written and deleted
 * again. A network partition makes node 2 miss the second delete.
 */
const DELETED_AGAIN: WrittenPlan = {
  timeoutMs: 20_000, // a collection waits longer than this timeout: from about 15 s to 41 s
  clients: onEveryKey([
    ["put", 500, AT_ALL],
    ["get", 900],
    ["del", 1_300, { ...AT_ALL, ...INFORMED }],
    ["put", 3_000, AT_ALL],
    ["get", 4_000],
    ["del", 29_000, INFORMED],
    ["get", 46_000, AT_ALL],
  ]),
  faults: [fault("two-way-partition", 2, 17_000, 16_000)],
};

/**
 * Plants a bug: at the end of a collection round, a member removes all tombstones that it holds by then, instead of
 * only those that were listed at the start.
 */
function ignoreList(): void {
  substituteMethod(
    agreedList.AgreedList.prototype,
    "first",
    (original) =>
      function (this: agreedList.AgreedList, count) {
        return original.call(this, count).map((slice) => ({ ...slice, upTo: null }));
      },
  );
  substitute(agreedList, () => ({
    selectListed: (_, { keys, hashes }) => keys.map((key, at) => ({ key, hash: hashes[at]! })),
  }));
}

/** Bugs that collect tombstones too early, or that accept data from before a collection. */
export const COLLECTION_BUGS: readonly Bug[] = [
  {
    name: "writes from before a tombstone collection are accepted",
    breaks: "a late message brings back a value whose tombstone was collected (Riak's doomstone)",
    plan: HINTS_PUT_BACK,
    plant: () => {
      substitute(gcRoundsModule, () => ({ predatesRound: () => false }));
    },
  },
  {
    name: "a tombstone is collected before all owners have it",
    breaks: "an owner that was away brings back the deleted value",
    plan: againWithNode1(AWAY_THROUGH_DELETES),
    plant: collectWithoutAll,
  },
  {
    name: "a tombstone that was written after the listing is collected",
    breaks: "an owner that has missed the delete brings back the value",
    plan: DELETED_AGAIN,
    isUnmended: true,
    plant: ignoreList,
  },
  {
    name: "the history of a value is collected before all owners agree",
    breaks: "an owner that was away brings back the replaced value",
    plan: againWithNode1(AWAY_THROUGH_OVERWRITES),
    plant: collectWithoutAll,
  },
  {
    name: "tombstones are collected while nodes still keep older hints",
    breaks: "the owners refuse the hints as outdated, so acknowledged writes are lost",
    plan: HINTS_THROUGH_COLLECTION,
    plant: () => {
      substituteIn("replica_store/hint_store.ts", gcRoundsModule, { predatesRound: () => false });
      // Collect often and without waiting. Otherwise the hints would be delivered before any collection.
      return { internals: { tuning: { gcEveryMs: 100, gcWaitMs: 0 } } };
    },
  },
  {
    name: "a restored node merges data from before a tombstone collection",
    breaks: "a directory restored from a backup brings back values that were deleted since",
    plan: PUT_BACK,
    plant: alwaysMerge,
  },
];
