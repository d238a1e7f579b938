/**
 * Planted bugs in the recovery of replicas whose files are damaged, or were restored from an old backup.
 *
 * @module
 */

import { CopyRecovery } from "../../../actors/repair/recovery.ts";
import * as salvageModule from "../../../storage/lsm/salvage.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { fault, onEveryKey, type WrittenPlan } from "./script.ts";

/**
 * The cluster starts with existing data. On node 2, a bit then flips in an SSTable block whose removal markers hide the
 * older values of deleted keys.
 */
const DAMAGED_MARKERS: WrittenPlan = {
  engine: "lsm",
  hasPast: true,
  clients: [[]],
  faults: [fault("bit-rot", 2, 1_000, 100, 1)],
};

/**
 * Node 2 misses some writes, which nodes 0 and 1 store. Node 0's disk is then restored from an old backup, so node 0
 * discards its outdated copy and fetches the data again. Before its slow disk has finished, node 1 loses its data.
 */
const LOSS_AFTER_DROP: WrittenPlan = {
  hasPast: true,
  clients: onEveryKey([["put", 5_000]]),
  faults: [
    fault("two-way-partition", 2, 0, 12_000),
    fault("kill", 0, 7_000, 100),
    fault("disk-rollback", 0, 15_000, 100),
    fault("slow-disk", 0, 15_500, 10_000, 500),
    fault("wipe", 1, 19_000, 100),
  ],
};

/** Bugs that lose writes or bring back deleted keys while a replica is being recovered. */
export const SALVAGE_BUGS: readonly Bug[] = [
  {
    name: "a salvage uncovers the older records below a hole",
    breaks: "deleted keys return, because their removal markers were in the hole",
    plan: DAMAGED_MARKERS,
    plant: () =>
      substitute(salvageModule, (original) => ({
        findRemovals: (job, damaged, version) =>
          original.findRemovals(job, { ...damaged, holes: [] }, version),
      })),
  },
  {
    name: "an outdated copy is dropped before its other owners have exchanged",
    breaks: "a write that one of them has missed is on a single disk, and is lost with it",
    plan: LOSS_AFTER_DROP,
    isUnmended: true,
    plant: () =>
      substituteMethod(CopyRecovery.prototype, "exchangeAmongOwners", () => () => Promise.resolve(null)),
  },
];
