/**
 * Planted bugs in garbage collection: of tombstones, and of the history of values.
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

/** A node merges a copy that may be outdated, and never drops it. */
function alwaysMerge(): void {
  substitute(recoveryModule, () => ({ chooseRecovery: () => "merge" }));
}

/** The collector goes on without the members that do not answer. */
function collectWithoutAll(): void {
  substituteMethod(Collector.prototype, "requireAll", () => () => {});
  substitute(gcRules, (original) => ({
    selectAgreedKeys: (keys, owners) => original.selectAgreedKeys(keys, owners.filter(({ ok }) => ok)),
  }));
  // The owner that was away notices that it has missed a round. It would drop its copy, and so hide the bug.
  alwaysMerge();
}

const AT_ALL = { quorum: 3 } as const;

/** A node is down while keys are deleted, and for longer than a collection would take without it. */
const AWAY_THROUGH_DELETES: WrittenPlan = {
  clients: onEveryKey([["put", 500, AT_ALL], ["get", 3_500], ["del", 4_500, INFORMED], ["get", 25_000]]),
  faults: [fault("kill", 2, 2_500, 20_000)],
};

/** The same, but the keys are overwritten twice. */
const AWAY_THROUGH_OVERWRITES: WrittenPlan = {
  ...NO_HINTS,
  ...AWAY_THROUGH_DELETES,
  clients: onEveryKey(
    [["get", 3_500], ["put", 4_500, INFORMED]],
    [["get", 5_500], ["put", 6_500, INFORMED]],
    [["put", 500, AT_ALL], ["get", 25_000]],
  ),
};

/** Repeats a plan with new keys and another absent node, because nothing is collected while the leader is away. */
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

/** The disk of a node is restored to its state before keys were deleted, after the tombstones were collected. */
const PUT_BACK: WrittenPlan = {
  clients: AWAY_THROUGH_DELETES.clients,
  faults: [fault("kill", 1, 2_500, 100), fault("disk-rollback", 1, 20_000, 100)],
};

/**
 * A node keeps hints while its disk is backed up. It delivers them, and the keys are deleted and collected. Then
 * the backup is restored, so that the node has the old hints again.
 */
const HINTS_PUT_BACK: WrittenPlan = {
  nodes: 4,
  sloppy: true,
  clients: onEveryKey([["put", 1_500], ["get", 7_000, AT_ALL], ["del", 8_000, { ...AT_ALL, ...INFORMED }]], [[
    "get",
    39_000,
  ]]),
  faults: [
    fault("kill", 0, 1_000, 3_000),
    fault("kill", 1, 3_000, 100),
    fault("disk-rollback", 1, 34_000, 100),
  ],
};

/** Two nodes are down in turn, and the others keep hints for them. Deletes of other keys make the collector work. */
const HINTS_THROUGH_COLLECTION: WrittenPlan = {
  ...{ nodes: 4, quorum: ONE_COPY, sloppy: true },
  clients: inRounds({ rounds: 36, everyMs: 400 }, [["put"]], [["put", 100], ["get", 100], [
    "del",
    100,
    INFORMED,
  ]]).map((calls, client) => calls.filter(({ key }) => key % 2 === client)),
  faults: [fault("kill", 3, 1_000, 6_000), fault("kill", 2, 8_000, 6_000)],
};

/** During a round, its keys are written and deleted again. One owner misses the second delete. */
const DELETED_AGAIN: WrittenPlan = {
  timeoutMs: 20_000, // so the round waits from second 15 to 41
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

/** A member collects whatever its index holds at the end of the round. */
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

/** Bugs that collect too early, or accept data that is older than a collection. */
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
      // The rounds are short. Otherwise the hints would be delivered before the collection.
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
