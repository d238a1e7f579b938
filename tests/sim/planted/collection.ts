/**
 * Planted bugs in garbage collection: of tombstones, and of the history of values.
 *
 * @module
 */

import type { Bug } from "./bug.ts";
import {
  awayThroughCollection,
  awayThroughOverwrites,
  hintsPutBack,
  hintsThroughCollection,
  putBackAfterCollection,
} from "./timetable.ts";
import * as gcRoundsModule from "../../../actors/dynamo/recovery/gc_rounds.ts";
import * as gcRules from "../../../actors/dynamo/recovery/gc_rules.ts";
import * as refillerModule from "../../../actors/repair/refiller.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { Collector } from "../../../actors/repair/collector.ts";

/** A node merges a copy that may be outdated, and never drops it. */
function alwaysMerge(): void {
  substitute(refillerModule, () => ({ chooseRecovery: () => "merge" }));
}

/** The collector goes on without the members that do not answer. */
function collectWithoutAll(): void {
  substituteMethod(Collector.prototype, "requireAll", () => () => {});
  substitute(gcRules, (honest) => ({
    selectAgreedKeys: (keys, owners) => honest.selectAgreedKeys(keys, owners.filter(({ ok }) => ok)),
  }));
  // The owner that was away notices that it has missed a round. It would drop its copy, and so hide the bug.
  alwaysMerge();
}

/** The default quorum. Calls of the timetables may ask for more replicas. */
const STRICT = { n: 3, r: 2, w: 2 } as const;
/** One acknowledgement is enough, and it may come from a stand-in. */
const ONE_WRITES = { n: 3, r: 3, w: 1 } as const;

/** Bugs that collect too early, or accept data that is older than a collection. */
export const COLLECTION_BUGS: readonly Bug[] = [
  {
    name: "writes from before a tombstone collection are accepted",
    breaks: "a late message brings back a value whose tombstone was collected (Riak's doomstone)",
    plan: { nodes: 4, quorum: STRICT, sloppy: true, faults: [], adjust: hintsPutBack },
    plant: () => {
      substitute(gcRoundsModule, () => ({ isStale: () => false }));
    },
  },
  {
    name: "a tombstone is collected before all owners have it",
    breaks: "an owner that was away brings back the deleted value",
    plan: { quorum: STRICT, faults: [], adjust: awayThroughCollection },
    plant: collectWithoutAll,
  },
  {
    name: "the history of a value is collected before all owners agree",
    breaks: "an owner that was away brings back the replaced value",
    plan: { quorum: STRICT, faults: [], adjust: awayThroughOverwrites },
    plant: collectWithoutAll,
  },
  {
    name: "tombstones are collected while nodes still keep older hints",
    breaks: "the owners refuse the hints as outdated, so acknowledged writes are lost",
    plan: { nodes: 6, quorum: ONE_WRITES, sloppy: true, faults: [], adjust: hintsThroughCollection },
    plant: () => {
      substituteIn("replica_store/hint_store.ts", gcRoundsModule, { isStale: () => false });
      // The rounds are short. Otherwise the hints would be delivered before the collection.
      return { internals: { tuning: { gcEveryMs: 100, gcWaitMs: 0 } } };
    },
  },
  {
    name: "a restored node merges data from before a tombstone collection",
    breaks: "a directory restored from a backup brings back values that were deleted since",
    plan: { quorum: STRICT, faults: [], adjust: putBackAfterCollection },
    plant: alwaysMerge,
  },
];
